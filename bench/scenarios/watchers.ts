import { once } from 'node:events'
import { connect, constants, type ClientHttp2Session } from 'node:http2'
import { openConnection } from '../../src/client/connect/connection.js'
import { utf8 } from '../../src/common/encoding/bytes.js'
import { noLog } from '../../src/runtime/process/logging.js'
import { eachRound, inOrderOf, type Bench } from '../harness/bench.js'
import { withOwner, type Owner } from '../harness/cli-service.js'
import { BenchError, medianOf } from '../harness/figures.js'
import { cpuSecondsOf, pause } from '../harness/processes.js'
import { fixed, printSection, tableOf } from '../harness/section.js'
import { EtcdCluster } from '../systems/etcd.js'
import { KarstCluster } from '../systems/karst-cluster.js'
import { bytesField, fieldsOf, frame, message } from '../systems/protobuf.js'
import { etcdPut } from '../workloads/templates.js'

/** Somebody who is told of each value under `watched/`. */
type Hear = (value: Uint8Array) => void

/** A cluster with watchers and a writer, all in this process. */
interface WatchedSystem {
  readonly name: string
  readonly pids: readonly number[]
  /** The watchers are spread over the connections, and end with their owner. */
  watch(owner: Owner, watchers: number, connections: number, hear: Hear): void
  put(key: string, value: string): Promise<void>
}

interface Plan {
  readonly watchers: number
  readonly connections: number
  /** Writes a second; 0: as fast as they go, 64 in flight. */
  readonly rate: number
}

interface Figures {
  readonly writes: number
  readonly events: number
  readonly p50Ms: number
  readonly p99Ms: number
  readonly serverCores: number
  readonly clientCores: number
}

const writers = 64
const settleMs = 1_000
const lastMsMax = 60_000
const keys = 1_000
const prefix = 'watched/'

/** Commits and watchers: how long until a change is in a watcher's hand, and how many a second there may be. */
export async function runWatch(bench: Bench): Promise<void> {
  const { rate, vs, seconds } = bench.options
  const plans: readonly Plan[] = [
    { watchers: 1, connections: 1, rate },
    { watchers: 100, connections: 1, rate },
    { watchers: 1_000, connections: 1, rate },
    { watchers: 100, connections: 100, rate },
    { watchers: 1, connections: 1, rate: 0 },
    { watchers: 100, connections: 1, rate: 0 },
    { watchers: 1_000, connections: 1, rate: 0 },
  ]
  const systems = [await karst(bench), ...(vs === 'etcd' ? [await etcd(bench)] : [])]
  const runs: Record<string, Figures[]> = {}
  for (const round of eachRound(bench, 'watchers')) {
    for (const plan of plans) {
      for (const system of inOrderOf(round, systems))
        (runs[rowName(plan, system)] ??= []).push(await withOwner(owner => measure(owner, system, plan, seconds)))
    }
  }
  const rows = Object.keys(runs)
    .sort()
    .map(name => ({
      watchers: name,
      'writes/s': medianOf(runs[name]!, 'writes'),
      'events/s': medianOf(runs[name]!, 'events'),
      'p50 ms': fixed(medianOf(runs[name]!, 'p50Ms'), 1),
      'p99 ms': fixed(medianOf(runs[name]!, 'p99Ms'), 1),
      'server cores': fixed(medianOf(runs[name]!, 'serverCores'), 2),
      'client cores': fixed(medianOf(runs[name]!, 'clientCores'), 2),
    }))
  printSection(bench, { ...tableOf(rows), notes: [], figures: { runs } })
}

const rowName = ({ watchers, connections, rate }: Plan, { name }: WatchedSystem): string =>
  `${String(watchers).padStart(5)} on ${connections} connection${connections === 1 ? '' : 's'}, ${rate === 0 ? 'flat out' : `${rate} writes/s`}  ${name}`

/** The ten digits that a value begins with. Through a Buffer and a string that cost more than either system spends on an event. */
function numberIn(value: Uint8Array): number {
  let number = 0
  for (let at = 0; at < 10; at++) number = number * 10 + value[at]! - 0x30
  return number
}

/** From the answer of a write to each watcher's hand; an event that comes before the answer took no time. */
async function measure(owner: Owner, system: WatchedSystem, plan: Plan, seconds: number): Promise<Figures> {
  const answeredMs: number[] = []
  const delays: number[] = []
  const early = new Map<number, number>()
  const seen = { events: 0, isCounting: true }
  system.watch(owner, plan.watchers, plan.connections, value => {
    const at = numberIn(value)
    seen.events++
    const answered = answeredMs[at]
    if (answered === undefined) early.set(at, (early.get(at) ?? 0) + 1)
    else delays.push(performance.now() - answered)
  })
  await pause(settleMs)
  const cpu = (): number => cpuSecondsOf(system.pids)
  const [serverBefore, clientBefore, startMs] = [cpu(), process.cpuUsage(), performance.now()]
  let next = 0
  const write = async (): Promise<void> => {
    const at = next++
    await system.put(`${prefix}${at % keys}`, `${String(at).padStart(10, '0')}${'v'.repeat(100)}`)
    answeredMs[at] = performance.now()
    for (let count = early.get(at) ?? 0; count > 0; count--) delays.push(0)
  }
  const endMs = startMs + seconds * 1_000
  if (plan.rate === 0)
    await Promise.all(
      Array.from({ length: writers }, async () => {
        while (performance.now() < endMs) await write()
      }),
    )
  else {
    const writes: Promise<void>[] = []
    for (let due = startMs; due < endMs; due += 1_000 / plan.rate) {
      while (performance.now() < due) await pause(Math.max(0, due - performance.now()))
      writes.push(write())
    }
    await Promise.all(writes)
  }
  const tookSeconds = (performance.now() - startMs) / 1_000
  for (
    const untilMs = performance.now() + lastMsMax;
    seen.events < next * plan.watchers && performance.now() < untilMs;
  )
    await pause(5)
  const allSeconds = (performance.now() - startMs) / 1_000
  const [serverSeconds, client] = [cpu() - serverBefore, process.cpuUsage(clientBefore)]
  if (seen.events !== next * plan.watchers)
    throw new BenchError(`${system.name}: ${seen.events} events of ${next * plan.watchers}`)
  const sorted = Float64Array.from(delays).sort()
  return {
    writes: next / tookSeconds,
    events: seen.events / allSeconds,
    p50Ms: sorted[Math.floor(delays.length / 2)]!,
    p99Ms: sorted[Math.floor(delays.length * 0.99)]!,
    serverCores: serverSeconds / allSeconds,
    clientCores: (client.user + client.system) / 1e6 / allSeconds,
  }
}

async function karst(bench: Bench): Promise<WatchedSystem> {
  const { client, pids, pd, keyspace } = await KarstCluster.start(bench)
  return {
    name: 'karst',
    pids,
    put: (key, value) => client.transact(txn => txn.put(key, value)),
    watch: (owner, watchers, connections, hear) => {
      const others = Array.from({ length: connections - 1 }, () =>
        openConnection({ name: 'bench', log: noLog, pdAddresses: pd, keyspace }),
      )
      const stop = new AbortController()
      const all = Array.from({ length: watchers }, async (_, at) => {
        const of = at % connections === 0 ? client : others[(at % connections) - 1]!.client
        for await (const { value } of of.watch({ prefix, signal: stop.signal })) hear(value!)
      })
      const ended = Promise.allSettled(all)
      owner.teardown(async () => {
        stop.abort()
        await ended
        for (const other of others) other.close()
      })
    },
  }
}

/** Field numbers are those of etcd's rpc.proto and kv.proto. */
async function etcd(bench: Bench): Promise<WatchedSystem> {
  const cluster = await EtcdCluster.start(bench)
  const { url } = await cluster.leader()
  const writer = openSession(bench, url)
  return {
    name: 'etcd',
    pids: cluster.pids(),
    put: async (key, value) => {
      await once(
        request(writer, 'etcdserverpb.KV/Put')
          .end(frame(etcdPut(utf8(key), utf8(value))))
          .resume(),
        'end',
      )
    },
    watch: (owner, watchers, connections, hear) => {
      const streams = Array.from({ length: connections }, () =>
        request(openSession(owner, url), 'etcdserverpb.Watch/Watch'),
      )
      for (const stream of streams) readFrames(stream, body => hearEvents(body, hear))
      // WatchRequest: 1 create_request; WatchCreateRequest: 1 key, 2 range_end.
      const create = frame(
        message(bytesField(1, message(bytesField(1, utf8(prefix)), bytesField(2, utf8('watched0'))))),
      )
      for (let at = 0; at < watchers; at++) streams[at % connections]!.write(create)
    },
  }
}

function openSession(owner: Owner, url: string): ClientHttp2Session {
  // A window as etcd's own client has it: else the default of 64 KiB is what is measured.
  const session = connect(url, { settings: { initialWindowSize: 16 << 20 } })
  session.on('connect', () => {
    session.setLocalWindowSize(16 << 20)
  })
  session.on('error', () => undefined) // Each request under way says so itself.
  owner.teardown(() => session.destroy())
  return session
}

const request = (session: ClientHttp2Session, path: string): ReturnType<ClientHttp2Session['request']> => {
  const stream = session.request({
    [constants.HTTP2_HEADER_METHOD]: 'POST',
    [constants.HTTP2_HEADER_PATH]: `/${path}`,
    'content-type': 'application/grpc',
    te: 'trailers',
  })
  stream.on('error', () => undefined)
  return stream
}

function readFrames(stream: ReturnType<typeof request>, take: (body: Uint8Array) => void): void {
  let rest: Buffer = Buffer.alloc(0)
  stream.on('data', (chunk: Buffer) => {
    let bytes = rest.length === 0 ? chunk : Buffer.concat([rest, chunk])
    while (bytes.length >= 5 && bytes.length >= 5 + bytes.readUInt32BE(1)) {
      const end = 5 + bytes.readUInt32BE(1)
      take(bytes.subarray(5, end))
      bytes = bytes.subarray(end)
    }
    rest = bytes
  })
}

/** WatchResponse: 11 events; Event: 2 kv; KeyValue: 5 value. */
function hearEvents(body: Uint8Array, hear: Hear): void {
  for (const [field, event] of fieldsOf(body)) {
    if (field !== 11 || typeof event === 'number') continue
    for (const [name, row] of fieldsOf(event)) {
      if (name !== 2 || typeof row === 'number') continue
      for (const [part, value] of fieldsOf(row)) if (part === 5 && typeof value !== 'number') hear(value)
    }
  }
}
