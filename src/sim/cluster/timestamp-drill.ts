/**
 * Provokes the races that arise when a store obtains a timestamp for a client, on a small cluster without other faults. Each race lasts
 * one round trip to PD, so random faults rarely hit it. The drill widens each by delaying one link.
 */
import type { ReadFrom } from '../../client/arguments.js'
import type { KarstClient } from '../../client/client.js'
import type { Snapshot } from '../../client/txn/snapshot.js'
import { fromUtf8, utf8 } from '../../common/encoding/bytes.js'
import type { Ts } from '../../common/ids.js'
import { regionContains } from '../../common/cluster/region.js'
import { tsNext, tsZero } from '../../common/keys/ts-codec.js'
import { engineKeyOf, wireKeyOf } from '../../verify/transactions/txn-keys.js'
import type { PeerInfo, Requests, Responses, RpcName } from '../../wire/messages.js'
import { OracleFailure } from '../failure.js'
import type { Outcome } from '../outcome.js'
import type { RunOptions } from '../raft-level/run.js'
import type { SimEnv } from '../sim-env.js'
import { channelsFrom, connectFrom } from './connect-from.js'
import { endsRuleOf, pause, runDrill, sendTo } from './drill.js'
import type { StoreHost } from './store-host.js'
import type { ClusterWorld } from './world.js'

const file = 'sim/cluster/timestamp-drill.ts'
const title = 'the drill of timestamps'
const rules = {
  fresh: 'a store obtains a timestamp after the request has arrived',
  exact: 'a snapshot shows the data at its one timestamp',
  commit: 'a repeated prewrite keeps its commit timestamp',
  ends: endsRuleOf(title),
} as const
/** How long a link is delayed: less than a store waits for a timestamp from PD. */
const heldMs = 300
const drillMsMax = 60_000
/** Two keys that lie in different regions. */
const keys = ['a', 'z'] as const

/** A snapshot, or a transaction that only reads. */
type Reader = Pick<Snapshot, 'get' | 'ts'>

export const runTimestampDrill = (options: RunOptions): Promise<Outcome> =>
  runDrill({ stream: 'timestamp-drill', title, file, msMax: drillMsMax, run: world => new Drill(world).run() }, options)

function check(holds: boolean, rule: keyof typeof rules, text: string): void {
  if (!holds) throw new OracleFailure(rules[rule], file, text)
}

class Drill {
  readonly #world: ClusterWorld
  readonly #env: SimEnv
  /** A client that lets the stores fetch its timestamps. */
  readonly #far: KarstClient
  /** A client that fetches its timestamps from PD itself. */
  readonly #near: KarstClient
  readonly #channel: ReturnType<typeof channelsFrom>
  readonly #pdName: string

  constructor(world: ClusterWorld) {
    this.#world = world
    this.#env = world.addGuest('near').boot()
    this.#near = connectFrom(this.#env, world.pdAddresses, { pdTimeoutMs: 10_000 })
    this.#far = connectFrom(world.addGuest('far').boot(), world.pdAddresses, {
      pdTimeoutMs: 10_000,
      prefersStoreTimestamps: true,
    })
    this.#channel = channelsFrom(this.#env)
    this.#pdName = world.pdHosts[0]!.node.name
  }

  async run(): Promise<void> {
    await this.#write()
    await this.#send('SplitRegion', { keys: [engineKeyOf('m')] })
    await pause(this.#env, 1_000)
    for (const readFrom of ['leader', 'follower'] satisfies ReadFrom[]) {
      const snapshot = (): Reader => this.#far.snapshot(undefined, { readFrom })
      const transaction = (): Reader => {
        const txn = this.#far.begin({ readFrom })
        return {
          get: txn.get.bind(txn),
          get ts() {
            return txn.startTs
          },
        }
      }
      await this.#far.snapshot(undefined, { readFrom }).batchGet(keys)
      await this.#afterArrival(snapshot)
      await this.#lockMeanwhile(snapshot())
      for (const open of [snapshot, transaction]) {
        await this.#concurrentReads(open())
        await this.#secondRegion(open())
        await this.#retry(open())
      }
      await this.#successorMeanwhile(snapshot())
    }
    await this.#commits()
    check(
      this.#far.metrics()['client_store_timestamps_total']! > 20,
      'ends',
      'the client has hardly used timestamps from stores',
    )
  }

  /** Checks that reads get fresh, distinct timestamps while PD's response to the store's earlier request is delayed. */
  async #afterArrival(open: () => Reader): Promise<void> {
    // A store that kept timestamps for later requests would have some after this read.
    await open().get('a')
    const [earlier, ...later] = [open(), open(), open()]
    this.#hold(this.#pdName, this.#leader.name)
    const reads = [earlier.get('a')]
    await pause(this.#env, 50)
    const floor = await this.#near.pd.tso(1)
    await Promise.all([...reads, ...later.map(reader => reader.get('a'))])
    for (const { ts } of later)
      check(ts! > floor, 'fresh', `a read sent after ${floor} was issued has the timestamp ${ts}`)
    check(later[0].ts !== later[1].ts, 'fresh', `two snapshots share the timestamp ${later[0].ts}`)
  }

  /** An async commit locks the key while the store waits for PD, and stays unfinished until after the read. */
  async #lockMeanwhile(reader: Reader): Promise<void> {
    this.#hold(this.#leader.name, this.#pdName)
    const read = reader.get('a')
    await pause(this.#env, 20)
    const startTs = await this.#near.pd.tso(1)
    const { minCommitTs } = await this.#prewrite(startTs, { secondaries: [] })
    await pause(this.#env, heldMs + 20)
    await this.#send('KvCommit', { keys: [wireKeyOf('a')], startTs, commitTs: minCommitTs })
    await this.#compare(reader, 'a', read, 'a lock was written while the store waited for PD')
  }

  /** The leader is replaced while it waits for PD, and does not hear of its successor's commit. */
  async #successorMeanwhile(reader: Reader): Promise<void> {
    const { name, host } = this.#leader
    const successor = this.#world.storeHosts.find(other => other !== host)!
    this.#hold(name, this.#pdName)
    const read = reader.get('a')
    await pause(this.#env, 20)
    await this.#send('TransferLeader', { toStoreId: successor.identity!.storeId })
    await pause(this.#env, 20)
    this.#hold(successor.node.name, name)
    await this.#near.transact(txn => {
      txn.put('a', String(this.#world.nextValue()))
    })
    await this.#compare(reader, 'a', read, 'another leader committed while the store waited for PD')
    await pause(this.#env, heldMs)
  }

  /** The response to the first read is held, and a second read gets a later timestamp first. */
  async #concurrentReads(reader: Reader): Promise<void> {
    this.#holdResponses()
    const first = reader.get('a')
    await pause(this.#env, 20)
    await this.#write()
    const second = reader.get('z')
    await pause(this.#env, 20)
    const { ts } = reader
    await this.#compare(reader, 'a', first, 'two first reads ran together')
    await this.#compare(reader, 'z', second, 'two first reads ran together')
    check(reader.ts === ts, 'exact', `the timestamp changed from ${ts} to ${reader.ts}`)
  }

  async #secondRegion(reader: Reader): Promise<void> {
    const first = reader.get('a')
    await first
    await this.#write()
    await this.#compare(reader, 'z', reader.get('z'), 'it was read in a second region')
    await this.#compare(reader, 'a', first, 'another region was read afterwards')
  }

  /** The first read meets a lock, whose transaction commits before the retry. */
  async #retry(reader: Reader): Promise<void> {
    const startTs = await this.#near.pd.tso(1)
    await this.#prewrite(startTs, {})
    this.#holdResponses()
    const read = reader.get('a')
    await pause(this.#env, 20)
    await this.#send('KvCommit', { keys: [wireKeyOf('a')], startTs, commitTs: await this.#near.pd.tso(1) })
    await this.#compare(reader, 'a', read, 'the first read was retried after a lock')
  }

  async #commits(): Promise<void> {
    for (const written of [['a'], keys]) {
      const txn = this.#far.begin()
      await txn.batchGet(written)
      for (const key of written) txn.put(key, String(this.#world.nextValue()))
      const floor = await this.#near.pd.tso(2)
      const commitTs = await txn.commit()
      check(
        commitTs > floor + 1n,
        'fresh',
        `a commit that began after ${floor + 1n} was issued has the timestamp ${commitTs}`,
      )
    }
    await pause(this.#env, 50)
    const startTs = await this.#near.pd.tso(1)
    const prewrite = (): Promise<Responses['KvPrewrite']> =>
      this.#prewrite(startTs, { secondaries: [], obtainsTs: true })
    const first = await prewrite()
    const again = await prewrite()
    check(
      first.minCommitTs === again.minCommitTs,
      'commit',
      `it was ${first.minCommitTs}, and then ${again.minCommitTs}`,
    )
  }

  /** Reads the key again at the reader's timestamp, in the ordinary way. */
  async #compare(reader: Reader, key: string, read: Promise<Uint8Array | undefined>, situation: string): Promise<void> {
    const found = fromUtf8((await read)!)
    const expected = fromUtf8((await this.#near.snapshot(reader.ts).get(key))!)
    check(found === expected, 'exact', `${situation}: ${key} was read as ${found}, and is ${expected} at ${reader.ts}`)
  }

  async #write(): Promise<void> {
    const value = String(this.#world.nextValue())
    await this.#near.transact(txn => {
      for (const key of keys) txn.put(key, value)
    })
    await pause(this.#env, 20)
  }

  #prewrite(startTs: Ts, more: Partial<Requests['KvPrewrite']>): Promise<Responses['KvPrewrite']> {
    const key = wireKeyOf('a')
    const value = utf8(String(this.#world.nextValue()))
    return this.#send('KvPrewrite', {
      mutations: [
        {
          op: 'Put',
          key,
          value,
          pessimisticAction: 'SkipPessimisticCheck',
          assertion: 'None',
          expectedForUpdateTs: undefined,
        },
      ],
      primary: key,
      startTs,
      forUpdateTs: tsZero,
      tryOnePc: false,
      skipConstraintCheck: false,
      isRetryRequest: false,
      assertionLevel: 'Off',
      generation: 0n,
      lockTtl: 3_000n,
      txnSize: 1n,
      minCommitTs: tsNext(startTs),
      maxCommitTs: tsZero,
      txnSource: 0n,
      secondaries: undefined,
      ...more,
    })
  }

  /** Sends a request to the leader of `a`. */
  #send<N extends RpcName>(name: N, request: Omit<Requests[N], 'context'>): Promise<Responses[N]> {
    return sendTo(this.#channel, this.#leader, name, request)
  }

  get #leader(): { readonly host: StoreHost; readonly name: string; readonly info: PeerInfo } {
    const found = this.#world
      .infos()
      .find(({ info }) => info.role === 'leader' && regionContains(info.region, engineKeyOf('a')))!
    return { ...found, name: found.host.node.name }
  }

  #hold(from: string, to: string): void {
    this.#world.links.clog(from, to, this.#world.scheduler.now + heldMs)
  }
  #holdResponses(): void {
    for (const { node } of this.#world.storeHosts) this.#hold(node.name, 'far')
  }
}
