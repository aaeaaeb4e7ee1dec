/**
 * Seeded random gRPC requests of every kind, raw and transactional over the same keys, with warm and cold caches. No node may exit,
 * no replica may be declared damaged, and no request may end in an internal error. `--seed=N` draws other requests.
 */
import { mkdtempSync, rmSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { inspect } from 'node:util'
import { status } from '@grpc/grpc-js'
import t, { type Test } from 'tap'
import type { BatchCommandsRequest, BatchCommandsResponse } from '../../src/kvproto/generated/tikvpb.js'
import { codecOf, methodsOf, type Sent } from '../../src/kvproto/proto-codec.js'
import { seededRandom } from '../../src/verify/random.js'
import { isLong, rounds } from '../long.js'
import { seed } from '../seed.js'
import { useSteadyClock } from '../steady-clock.js'
import { answersOf, GrpcClient } from './grpc-client.js'
import { GrpcCluster, type ApiVersion, type KeyMode } from './grpc-cluster.js'
import { RandomRequests, type Message } from './random-requests.js'

useSteadyClock()

type AnyService = Record<string, { readonly request: unknown; readonly response: unknown }>
interface Method {
  readonly service: string
  readonly name: string
}

const store = 'tikvpb.Tikv'
const services = [
  store,
  'pdpb.PD',
  'keyspacepb.Keyspace',
  'etcdserverpb.KV',
  'etcdserverpb.Cluster',
  'etcdserverpb.Lease',
]
/** Streams other than Tso. */
const skipped: ReadonlySet<string> = new Set(['BatchCommands', 'WatchGlobalConfig', 'LeaseKeepAlive'])
const methods: readonly Method[] = services.flatMap(service =>
  methodsOf(service)
    .filter(({ name }) => !skipped.has(name) && !name.includes('Coprocessor'))
    .map(({ name }) => ({ service, name })),
)
/** Each phase sends every method once, and these many more times. */
const extra: Readonly<Record<string, number>> = {
  KvPrewrite: 14,
  KvCommit: 4,
  KvPessimisticLock: 3,
  KvFlush: 2,
  KvGet: 3,
  KvScan: 3,
  RawPut: 3,
}
/** With many regions, few requests would have all their keys in one. */
const isSplit = ({ name }: Method): boolean => name.includes('Split')
const deck = methods.flatMap(method =>
  Array.from({ length: 1 + (extra[method.name] ?? (/^(Kv|Raw)(?!.*Range)/.test(method.name) ? 1 : 0)) }, () => method),
)
const batchable: ReadonlySet<string> = new Set([
  'KvGet',
  'KvScan',
  'KvPrewrite',
  'KvCommit',
  'RawGet',
  'RawPut',
  'RawScan',
])
const clientsAtOnce = 4

class Run {
  /** Node exits, error log lines and internal errors. */
  readonly faults: string[] = []
  /** Methods that have succeeded at least once. */
  readonly succeeded = new Set<string>()
  readonly #recent: string[] = []
  readonly #clients = new Map<string, GrpcClient<AnyService>>()
  #grpc!: GrpcCluster
  #requests!: RandomRequests

  async start(t: Test, api: ApiVersion, runSeed: number, stores: number): Promise<void> {
    const dataDir = mkdtempSync(join(tmpdir(), 'karst-random-'))
    this.#grpc = await GrpcCluster.start(api, {
      stores,
      dataDir,
      onFatal: (node, error) => {
        this.#fault(`${node} exited: ${error.stack}`)
      },
      log: (node, level, event, fields) => {
        if (level === 'error') this.#fault(`${node}: ${event} ${inspect(fields)}`)
      },
      storeConfig: { 'gc.check-interval': '100ms', 'storage.ttl-check-poll-interval': '100ms' },
    })
    this.#requests = new RandomRequests(this.#grpc, seededRandom(runSeed))
    for (const service of services.slice(1))
      this.#clients.set(service, new GrpcClient(this.#grpc.cluster.pdGrpcAddresses[0]!, service))
    t.teardown(async () => {
      for (const client of this.#clients.values()) client.close()
      await this.#grpc.close()
      rmSync(dataDir, { recursive: true })
    })
  }

  #fault(text: string): void {
    this.faults.push(this.faults.length > 0 ? text : [text, 'after:', ...this.#recent.slice(-8)].join('\n'))
  }

  async phase(withSplits: boolean): Promise<void> {
    const order = deck
      .filter(method => withSplits || !isSplit(method))
      .map(method => ({ method, rank: this.#requests.random() }))
      .sort((left, right) => left.rank - right.rank)
    for (let at = 0; at < order.length && this.faults.length === 0; at += clientsAtOnce) {
      // The seed decides the requests, but not how those that run together interleave.
      const now = await this.#grpc.timestamps(clientsAtOnce)
      await Promise.all(
        order.slice(at, at + clientsAtOnce).map(({ method }, index) => this.#send(method, now + BigInt(index))),
      )
    }
  }

  /** Restarts every store, which empties its caches. */
  async restart(): Promise<void> {
    const { cluster } = this.#grpc
    for (const index of cluster.stores.keys()) await cluster.stopStore(index)
    await Promise.all([...cluster.stores.keys()].map(index => cluster.startStore(index)))
  }

  async #send({ service, name }: Method, now: bigint): Promise<void> {
    const { mode, request } = this.#requests.draw(service, name, now)
    const options = this.#requests.readOptions()
    const isBatched = batchable.has(name) && this.#requests.chance(0.3)
    const mayCommit = name === 'KvPrewrite' && this.#requests.chance(0.6)
    if (
      !(await this.#try(service, name, request, () => this.#toStore(name, mode, request, options, isBatched))) ||
      !mayCommit
    )
      return
    // By chance alone, few transactions would get as far as a commit.
    const keys = (request['mutations'] as readonly Message[]).map(({ key }) => key)
    const commit = { keys, startVersion: request['startVersion'], commitVersion: await this.#grpc.timestamp() }
    await this.#try(store, 'KvCommit', commit, () => this.#toStore('KvCommit', mode, commit, {}, false))
  }

  /** @returns whether the request succeeded */
  async #try(
    service: string,
    name: string,
    request: Message,
    toStore: () => Promise<Message | undefined>,
  ): Promise<boolean> {
    this.#recent.push(`${name} ${inspect(request, { depth: 3, breakLength: Infinity, compact: true })}`)
    try {
      const response = await (service === store ? toStore() : this.#toPd(service, name, request))
      if (response === undefined) this.#fault(`${name} broke in a batch`)
      if (response === undefined || !isSuccess(response)) return false
      this.succeeded.add(name)
      return true
    } catch (error) {
      const { code } = error as { readonly code?: status }
      if (code === undefined || code === status.INTERNAL) this.#fault(`${name}: ${String(error)}`)
      return false
    }
  }

  async #toPd(service: string, name: string, request: Message): Promise<Message> {
    const client = this.#clients.get(service)!
    if (name !== 'Tso') return (await client.call(name, request as Sent<unknown>)) as Message
    const stream = client.stream(name)
    stream.end(codecOf('pdpb.TsoRequest').encode(request as Sent<unknown>))
    return (await answersOf<Message>(stream, 'pdpb.TsoResponse', 1))[0]!
  }

  async #toStore(
    name: string,
    mode: KeyMode,
    request: Message,
    options: Message,
    isBatched: boolean,
  ): Promise<Message | undefined> {
    const region = await this.#grpc.contextOf(mode, firstKeyOf(request) ?? this.#grpc.key(mode, ''))
    const client = this.#grpc.store(Number(region.peer!.storeId)) as unknown as GrpcClient<AnyService>
    const whole = { ...request, context: { ...region, ...options } }
    if (!isBatched) return (await client.call(name, whole as Sent<unknown>)) as Message
    const stream = client.stream('BatchCommands')
    const cmd = name.replace('Kv', '')
    stream.end(
      codecOf<BatchCommandsRequest>('tikvpb.BatchCommandsRequest').encode({
        requests: [{ [cmd]: whole }],
        requestIds: [1n],
      }),
    )
    const [message] = await answersOf<BatchCommandsResponse>(stream, 'tikvpb.BatchCommandsResponse', 1)
    return (message!.responses[0] as unknown as Record<string, Message | undefined>)[cmd]
  }

  /** Reads every region in both modes, so that a defect which the random reads have missed is met. @returns the errors */
  async readAll(): Promise<readonly unknown[]> {
    const errors: unknown[] = []
    for (const mode of ['raw', 'txn'] as const) {
      for (const key of new Map(
        Array.from({ length: 200 }, () => this.#requests.key(mode)).map(key => [key.toString('hex'), key]),
      ).values()) {
        const context = { ...(await this.#grpc.contextOf(mode, key)), isolationLevel: 1 }
        const tikv = this.#grpc.store(Number(context.peer!.storeId))
        const request = { context, startKey: key, limit: 100, version: await this.#grpc.timestamp() }
        if (mode === 'txn') errors.push((await tikv.call('KvScan', request)).error)
        else {
          const { regionError } = await tikv.call('RawScan', request)
          errors.push(regionError?.raftEntryTooLarge && regionError.message)
        }
      }
    }
    return errors.filter(error => error !== undefined)
  }
}

function firstKeyOf(request: Message): Uint8Array | undefined {
  const first = (name: string): unknown => (request[name] as readonly unknown[] | undefined)?.[0]
  const inner = (first('mutations') ?? first('pairs') ?? first('ranges')) as Message | undefined
  const candidates = [
    request['key'],
    first('keys'),
    inner?.['key'],
    inner?.['startKey'],
    request['startKey'],
    request['splitKey'],
    request['primaryKey'],
    request['primaryLock'],
  ]
  return candidates.find(key => key !== undefined) as Uint8Array | undefined
}

const isSuccess = ({ regionError, error, errors, header }: Message): boolean =>
  !regionError &&
  !error &&
  !(errors as readonly unknown[] | undefined)?.length &&
  !(header as Message | undefined)?.['error']

/** Without these the run would have tested only refusals. */
const mustSucceed = [
  'KvPrewrite',
  'KvCommit',
  'KvGet',
  'KvScan',
  'KvPessimisticLock',
  'RawPut',
  'RawGet',
  'RawScan',
  'RawDeleteRange',
  'Put',
  'Range',
  'GetGCState',
]

for (let round = 0; round < rounds(1, 10); round++) {
  // A V1 request is translated, and then takes the path of a V2 request.
  for (const api of isLong ? ([1, 2] as const) : ([1] as const)) {
    const stores = round % 5 === 4 ? 3 : 1
    t.test(`API V${api}, seed ${seed + round}, stores: ${stores}`, async t => {
      const run = new Run()
      await run.start(t, api, seed + round, stores)
      for (let phase = 1; phase <= 6 && run.faults.length === 0; phase++) {
        await run.phase(phase >= 5)
        if (phase % 2 === 0 && run.faults.length === 0) await run.restart()
      }
      const neverSucceeded = (): string[] => mustSucceed.filter(name => !run.succeeded.has(name))
      // Some seeds need more requests for the methods that rarely succeed.
      for (let extra = 0; extra < 12 && run.faults.length === 0 && neverSucceeded().length > 0; extra++)
        await run.phase(false)
      if (run.faults.length === 0) t.same(await run.readAll(), [], 'every key can still be read')
      t.equal(run.faults.slice(0, 3).join('\n'), '', 'no fault')
      t.same(neverSucceeded(), [], `${run.succeeded.size} of ${methods.length} methods succeeded`)
    })
  }
}
