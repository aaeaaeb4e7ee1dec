import { ignore } from '../../../common/assert.js'
import { compareBytes, fromUtf8 } from '../../../common/encoding/bytes.js'
import type { PeerId, Ts } from '../../../common/ids.js'
import { endWithin } from '../../../common/cluster/region.js'
import { tsZero } from '../../../common/keys/ts-codec.js'
import type { PdClient } from '../../../pd/api.js'
import type { RpcChannel } from '../../../transport/api.js'
import { openChannel } from '../../../transport/outgoing/rpc-channel.js'
import type { StoredVersion } from '../../../verify/isolation/stored-versions.js'
import { noExtras } from '../../../wire/context.js'
import { protocolVersion, type Hello, type PeerInfo, type RequestExtras } from '../../../wire/messages.js'
import { OracleFailure } from '../../failure.js'
import { textOfTxnKey, txnEngineKeyOf } from '../../gateway/stored-keys.js'
import type { SimRandom } from '../../random.js'
import type { SimEnv } from '../../sim-env.js'
import type { ClusterPlan } from '../plan.js'
import type { Scene } from '../scene.js'
import type { StoreHost } from '../store-host.js'

const file = 'sim/cluster/checks/replica-prober.ts'
const meanMs = 70
/** The timeout is longer than a slow disk's delay. */
const timeoutMs = 8_000
const slowScanChance = 0.1
/** The time in which a request reaches a store that is close by. */
const arrivalMs = 3

interface Replica {
  readonly host: StoreHost
  readonly info: PeerInfo
}

interface Scanned {
  readonly who: string
  readonly regionId: number
  readonly ts: Ts
  readonly start: Uint8Array
  readonly end: Uint8Array
  /** The rows as `key=value`, in order. */
  readonly rows: readonly string[]
}

/** `ts` was issued after a leader of `term` had been elected. */
interface Succession {
  readonly term: number
  ts: Ts | undefined
}

/**
 * Scans the transactional keys on any replica at the limits of what it may serve: its safe timestamp, its safe point, and a
 * fresh timestamp through its leader. At the end, each result is compared with the full version history.
 */
export class ReplicaProber {
  readonly #random: SimRandom
  readonly #slowReads: SimRandom
  readonly #channels = new Map<string, RpcChannel>()
  readonly #scanned: Scanned[] = []
  /** Leaders that were seen unaware of their successor. */
  readonly #deposed = new Map<PeerId, Succession>()

  constructor(
    readonly world: Scene,
    readonly env: SimEnv,
    readonly pd: PdClient,
    readonly replicas: () => readonly Replica[],
  ) {
    this.#random = world.random.fork('replica-prober')
    this.#slowReads = world.random.fork('slow-scans')
  }

  /** Runs until the cluster is healed. */
  start(): void {
    this.world.scheduler.after(this.#random.exponential(meanMs), () => {
      if (this.world.isHealed) return
      this.env.node.enter(this.env, () => {
        this.#act()
      })
      this.start()
    })
  }

  #act(): void {
    const replicas = this.replicas().filter(({ info }) => info.region.regionId !== 0)
    this.#checkDeposed(replicas.filter(({ info }) => info.role === 'leader'))
    if (this.world.txnKeys.length === 0) return
    const replica = this.#random.pick(replicas.filter(({ info }) => rangeIn(info, this.world.plan) !== undefined))
    if (replica === undefined) return
    const { host, info } = replica
    const edge = this.#random.pick(['safe ts', 'safe point', 'now'])
    if (edge === 'now')
      this.#withNow(ts => {
        this.#scan(replica, ts, 'replica')
      })
    else if (edge === 'safe ts') this.#scan(replica, host.safeTs(info.region), 'stale')
    else this.#scanAtSafePoint(replica)
  }

  /** In runs with slow reads, some of these scans last until GC has passed their timestamp. */
  #scanAtSafePoint(replica: Replica): void {
    const { plan, scheduler } = this.world
    const ts = replica.host.store?.safePoint ?? tsZero
    if (ts !== tsZero && plan.disk.slowReadChance > 0 && this.#slowReads.chance(slowScanChance)) {
      replica.host.disk.slowReadsUntil = scheduler.now + arrivalMs
    }
    this.#scan(replica, ts, 'replica')
  }

  #withNow(use: (ts: Ts) => void): void {
    this.pd.tso(1).then(use, (error: unknown) => {
      ignore(error, 'PD may be down')
    })
  }

  /** Checks a deposed leader's safe timestamp directly, because a successor rarely commits in time for a read to expose the bug. */
  #checkDeposed(leaders: readonly Replica[]): void {
    for (const {
      host,
      info: { region, peerId, term },
    } of leaders) {
      const successors = leaders.filter(({ info }) => info.region.regionId === region.regionId && info.term > term)
      if (successors.length === 0) continue
      // A safe timestamp that came from a later leader is valid.
      const isOwn = host.safeTsTerm(region) <= term
      const known = this.#deposed.get(peerId)
      if (known === undefined || known.term <= term) {
        const succession: Succession = { term: successors[0]!.info.term, ts: undefined }
        this.#deposed.set(peerId, succession)
        this.#withNow(ts => {
          succession.ts = ts
        })
      } else if (isOwn && known.ts !== undefined && host.safeTs(region) >= known.ts) {
        const text = `${host.node.name} leads term ${term} and calls ${host.safeTs(region)} safe; term ${known.term} was led at ${known.ts}`
        throw new OracleFailure('a deposed leader does not advance its safe timestamp', file, text, [region.regionId])
      }
    }
  }

  #scan({ host, info }: Replica, ts: Ts, readMode: RequestExtras['readMode']): void {
    if (ts === tsZero) return
    const {
      region: { regionId, epoch },
      peerId,
    } = info
    const range = rangeIn(info, this.world.plan)!
    const who = `${host.node.name}, ${readMode} read at ${Math.round(this.world.scheduler.now)} ms`
    this.#channel(host).send(
      'KvScan',
      {
        context: { regionId, epoch, peerId, timeoutMs, extras: { ...noExtras, readMode } },
        ...range,
        at: {
          ts,
          isolation: 'SI',
          resolvedLocks: [],
          committedLocks: [],
          isReplicaRead: false,
          isIssued: true,
          needCommitTs: false,
        },
        isReverse: false,
        rowsMax: 16,
        keysOnly: false,
        sampleStep: 0,
      },
      { timeoutMs },
      response => {
        if (!response.answered || !response.result.ok || response.result.value.errors.length > 0) return
        const { rows, resume = range.end } = response.result.value
        const texts = rows.unpack().map(({ key, value }) => `${textOfTxnKey(key)}=${fromUtf8(value)}`)
        this.#scanned.push({ who, regionId, ts, start: range.start, end: resume, rows: texts })
      },
    )
  }

  #channel({ address }: StoreHost): RpcChannel {
    const hello = (): Hello => ({ protocolVersion, clusterId: 0n, role: 'client', nodeId: 0 })
    const channel = this.#channels.get(address) ?? openChannel({ env: this.env, address, hello })
    this.#channels.set(address, channel)
    return channel
  }

  /** @param versions  in key order, newest first @throws OracleFailure */
  check(versions: readonly StoredVersion[]): void {
    const keys = [...new Set(versions.map(({ key }) => key))].map(key => ({
      key,
      engineKey: txnEngineKeyOf(this.world.plan, key),
      own: versions.filter(version => version.key === key),
    }))
    for (const { who, regionId, ts, start, end, rows } of this.#scanned) {
      const expected = keys.flatMap(({ key, engineKey, own }) => {
        const value = own.find(({ commitTs }) => commitTs <= ts)?.value
        return value === undefined || compareBytes(engineKey, start) < 0 || compareBytes(engineKey, end) >= 0
          ? []
          : `${key}=${value}`
      })
      if (rows.join() === expected.join()) continue
      const text = `${who}: at ${ts} it shows ${without(rows, expected)} in place of ${without(expected, rows)}`
      throw new OracleFailure('a snapshot is the same wherever it is read', file, text, [regionId])
    }
  }
}

const without = (rows: readonly string[], others: readonly string[]): string =>
  rows
    .filter(row => !others.includes(row))
    .map(row => row.slice(0, 200))
    .join(' ') || 'nothing'

/** The part of a region's range that can hold transactional keys; undefined if there is none. */
function rangeIn({ region }: PeerInfo, plan: ClusterPlan): Pick<Scanned, 'start' | 'end'> | undefined {
  const txnRange = { start: txnEngineKeyOf(plan, 't'), end: txnEngineKeyOf(plan, 'u') }
  const start = compareBytes(region.startKey, txnRange.start) > 0 ? region.startKey : txnRange.start
  const end = endWithin(txnRange.end, region)
  return compareBytes(start, end) < 0 ? { start, end } : undefined
}
