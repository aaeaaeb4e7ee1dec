/** Servers that only take time, for tests of the client under load. They work through every request in order. */
import { KarstClient } from '../../src/client/client.js'
import type { KarstError } from '../../src/client/errors.js'
import { createPdClient } from '../../src/client/pd-client.js'
import { emptyBytes, utf8 } from '../../src/common/encoding/bytes.js'
import { PackedRows } from '../../src/common/encoding/rows.js'
import type { ServerError } from '../../src/common/errors.js'
import { err, ok } from '../../src/common/result.js'
import { engineKeyOf } from '../../src/rawkv/codec.js'
import type { CallOptions, CallResult, RpcChannel } from '../../src/transport/api.js'
import type { Requests, RpcName } from '../../src/wire/messages.js'
import type { WaitCause } from '../../src/wire/queue-report.js'
import { TestEnv } from '../world.js'
import { makeRegion } from './kit.js'

const engineKey = (key: string): Uint8Array => engineKeyOf(utf8(`x\0\0\0${key}`))

export const overloadRefusal: ServerError = {
  kind: 'ServerIsBusy',
  reason: 'overload',
  backoffMs: 50,
  estimatedWaitMs: 100,
}

/** Raw keys and transactional keys below `m` are led by store 1, and the others by store 2. */
const regionsOf = (hasFollower: boolean) => [
  { ...makeRegion(1, '', '', 1, hasFollower ? [1, 2] : [1]), endKey: engineKey('m') },
  { ...makeRegion(2, '', '', 1, [2]), startKey: engineKey('m'), endKey: emptyBytes },
]

export class QueueingServer {
  /** The time that the server works on a request, and a further delay that does not occupy it. */
  costMs: (name: RpcName) => number = () => 0
  delayMs: (name: RpcName) => number = () => 1
  /** For how long the channel reports that it still holds a request. */
  uploadMs = 0
  refuses: (name: RpcName) => boolean = () => false
  /** What its responses report that they have waited for. Default: nothing. */
  reports: WaitCause | undefined
  /** The part of a wait for admission that it sees. The rest is spent in its socket. */
  reportedShare = 1
  /** Such a request costs its time too, but responds without waiting for the others. */
  overtakes: (name: RpcName) => boolean = () => false
  freeAtMs = 0
  readonly received: { readonly name: RpcName; readonly request: Requests[RpcName] }[] = []

  countOf(name: RpcName): number {
    return this.received.filter(one => one.name === name).length
  }
}

export class QueueingCluster {
  readonly env = new TestEnv()
  readonly pd = new QueueingServer()
  readonly stores = [new QueueingServer(), new QueueingServer()] as const
  /** Whether store 2 has a replica of the first region. Set it before the first call. */
  hasFollower = false
  #logical = 0

  client(timeoutMs = 3_000): KarstClient {
    const { env } = this
    const pd = createPdClient({ env, addresses: ['pd:1'], channelFor: address => this.#channel(address, this.pd) })
    const openChannel = (address: string): RpcChannel =>
      this.#channel(address, this.stores[address === 'store:1' ? 0 : 1])
    return new KarstClient({ env, pd, openChannel }, { timeoutMs })
  }

  #channel(address: string, server: QueueingServer): RpcChannel {
    const { env } = this
    const send = <N extends RpcName>(
      name: N,
      request: Requests[N],
      options: CallOptions,
      done: (result: CallResult<N>) => void,
    ): void => {
      server.received.push({ name, request })
      const { upload } = options
      if (upload !== undefined && server.uploadMs > 0) {
        upload.isUploading = true
        env.setTimer(server.uploadMs, () => {
          upload.isUploading = false
        })
      }
      const isRefused = server.refuses(name)
      if (!isRefused) server.freeAtMs = Math.max(server.freeAtMs, env.nowMs) + server.costMs(name)
      const tookMs = isRefused || server.overtakes(name) ? 1 : server.freeAtMs - env.nowMs + server.delayMs(name)
      const cause = server.reports
      const queued = cause && {
        cause,
        ms: cause === 'admission' ? server.reportedShare * (server.freeAtMs - env.nowMs) : tookMs,
      }
      const result =
        tookMs > options.timeoutMs
          ? { answered: false, failure: { kind: 'Timeout', sent: true, reason: 'no response in time' } }
          : { answered: true, result: isRefused ? err(overloadRefusal) : ok(this.#responseTo(name, request)), queued }
      env.setTimer(Math.min(tookMs, options.timeoutMs), () => {
        done(result as CallResult<N>)
      })
    }
    return {
      address,
      isConnected: true,
      send,
      call: (name, request, options) =>
        new Promise(resolve => {
          send(name, request, options, resolve)
        }),
      close: () => undefined,
    }
  }

  #responseTo(name: RpcName, request: Requests[RpcName]): object {
    if (name === 'GetMembers')
      return { clusterId: 1n, generation: 0, members: [{ isLeader: true, clientUrls: ['pd:1'] }] }
    if (name === 'GetStores')
      return { stores: [1, 2].map(storeId => ({ storeId, address: `store:${storeId}`, labels: {}, state: 'up' })) }
    if (name === 'GetRegion') {
      const regions = regionsOf(this.hasFollower)
      const region = regions[Buffer.compare((request as Requests['GetRegion']).key, engineKey('m')) < 0 ? 0 : 1]!
      return { route: { region, leader: region.peers[0] }, heardStoreId: 0 }
    }
    if (name === 'Tso') {
      const { count } = request as Requests['Tso']
      return { physicalMs: 1_000, logical: (this.#logical += count), count }
    }
    if (name === 'KvGet')
      return { errors: [], rows: PackedRows.of([]), commitTs: [], keysRead: (request as Requests['KvGet']).keys.length }
    if (name === 'KvPrewrite') {
      // A prewrite that carries its reads commits in one phase, as on a real store without conflicts.
      const { minCommitTs, startTs, readTs } = request as Requests['KvPrewrite']
      return readTs === undefined
        ? { errors: [], minCommitTs, onePcCommitTs: 0n }
        : { errors: [], minCommitTs: 0n, onePcCommitTs: startTs + 1n }
    }
    if (name === 'KvPessimisticLock') {
      const { keys } = request as Requests['KvPessimisticLock']
      return { errors: [], locked: keys.map(() => ({ value: utf8('v'), exists: true })) }
    }
    return { errors: [] }
  }

  /** `TestEnv.advance` at a fraction of its cost: one promise for each event. */
  async advance(ms: number): Promise<void> {
    const { world } = this.env
    const endMs = world.nowMs + ms
    do
      await new Promise(resolve => {
        process.nextTick(resolve)
      })
    while (world.step(endMs))
    world.nowMs = endMs
  }

  /** Starts calls at a fixed rate. The outcomes are added to the returned list as the calls end. */
  offer(
    perSecond: number,
    fromMs: number,
    toMs: number,
    call: () => Promise<unknown>,
    outcomes: Outcome[] = [],
  ): Outcome[] {
    const { env } = this
    const startMs = env.nowMs
    const next = (dueMs: number): void => {
      if (dueMs >= toMs) return
      env.world.at(startMs + dueMs, () => {
        const end = (error?: unknown): void => {
          outcomes.push({ dueMs, endMs: env.nowMs - startMs, error: error as KarstError | undefined })
        }
        call().then(() => {
          end()
        }, end)
        next(dueMs + 1_000 / perSecond)
      })
    }
    next(fromMs)
    return outcomes
  }

  /** Runs `callers` loops for `ms`. @returns how many calls succeeded, and the errors of the others */
  async closedLoop(
    callers: number,
    ms: number,
    call: () => Promise<unknown>,
  ): Promise<{ done: number; errors: unknown[] }> {
    const untilMs = this.env.nowMs + ms
    const result = { done: 0, errors: [] as unknown[] }
    const loop = async (): Promise<void> => {
      while (this.env.nowMs < untilMs) {
        await call().then(
          () => result.done++,
          (error: unknown) => result.errors.push(error),
        )
      }
    }
    const loops = Promise.all(Array.from({ length: callers }, loop))
    await this.advance(ms)
    await this.env.settle(loops)
    return result
  }
}

/** The times are since `offer` was called. */
export interface Outcome {
  readonly dueMs: number
  readonly endMs: number
  readonly error: KarstError | undefined
}

export function clusterOf(costMs: number, reports?: WaitCause): QueueingCluster {
  const cluster = new QueueingCluster()
  for (const store of cluster.stores) Object.assign(store, { costMs: () => costMs, reports })
  return cluster
}

export const failures = (outcomes: readonly Outcome[]): Outcome[] => outcomes.filter(({ error }) => error !== undefined)
export const transfer = (client: KarstClient): Promise<void> =>
  client.transact(
    async txn => {
      await txn.batchGet(['a', 'z'])
      txn.put('a', '1')
      txn.put('z', '1')
    },
    { withinMs: 3_000 },
  )
