import { writeFileSync } from 'node:fs'
import { connect, constants } from 'node:http2'
import type { ClientHttp2Session } from 'node:http2'
import { join, resolve } from 'node:path'
import { utf8 } from '../../src/common/encoding/bytes.js'
import { openConnection } from '../../src/client/connect/connection.js'
import type { Connection } from '../../src/client/connect/connection.js'
import { noLog } from '../../src/runtime/process/logging.js'
import { EtcdCluster } from '../systems/etcd.js'
import { BenchError, median } from '../harness/figures.js'
import { KarstCluster } from '../systems/karst-cluster.js'
import { describe, machineFacts } from '../harness/machine.js'
import type { BenchOptions } from '../harness/options.js'
import { cpuSeconds, pause } from '../harness/processes.js'
import { bytesField, fieldsOf, frame, message } from '../systems/protobuf.js'
import { asTable, markdownTable } from '../harness/report.js'
import type { RunContext } from '../harness/run-context.js'
import { etcdPut } from '../workloads/templates.js'
import { missingForEtcd } from '../harness/tools.js'

/** Somebody who is told of each value under `watched/`. */
type Hear = (value: Uint8Array) => void

/** A cluster with watchers and a writer, all in this process. */
interface WatchedSystem {
  readonly name: string
  readonly pids: readonly number[]
  /** @param connections  the watchers are spread over them */
  watch(watchers: number, connections: number, hear: Hear): Promise<{ stop(): Promise<void> }>
  put(key: string, value: string): Promise<void>
  stop(): Promise<void>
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
const defaultRate = 100
const settleMs = 500
const lastMsMax = 60_000
const keys = 1_000
const prefix = 'watched/'

/** Commits and watchers: how long until a change is in a watcher's hand, and how many a second there may be. */
export async function runWatch(options: BenchOptions, context: RunContext): Promise<void> {
  const missing = options.vs === 'etcd' ? missingForEtcd() : []
  if (missing.length > 0) throw new BenchError(`--vs etcd needs ${missing.join(' and ')}`)
  const folder = resolve(options.dir)
  const machine = machineFacts(folder)
  const rate = options.rate === 0 ? defaultRate : options.rate
  const plans: readonly Plan[] = [
    { watchers: 1, connections: 1, rate },
    { watchers: 100, connections: 1, rate },
    { watchers: 1_000, connections: 1, rate },
    { watchers: 100, connections: 100, rate },
    { watchers: 1, connections: 1, rate: 0 },
    { watchers: 100, connections: 1, rate: 0 },
    { watchers: 1_000, connections: 1, rate: 0 },
  ]
  const systems: WatchedSystem[] = []
  const results = new Map<string, Figures[]>()
  try {
    systems.push(await karst(join(folder, `karst-${process.pid}`), options))
    if (options.vs === 'etcd') systems.push(await etcd(join(folder, `etcd-${process.pid}`)))
    for (let round = 0; round < options.rounds && !context.signal.aborted; round++) {
      for (const plan of plans) {
        for (const system of round % 2 === 0 ? systems : systems.toReversed()) {
          const figures = await measure(system, plan, options.seconds)
          const name = rowName(plan, system)
          results.set(name, [...(results.get(name) ?? []), figures])
          context.print(
            `${name}: ${figures.events.toFixed(0)} events/s, p50 ${figures.p50Ms.toFixed(1)} ms, p99 ${figures.p99Ms.toFixed(1)} ms`,
          )
        }
      }
    }
  } finally {
    await Promise.all(systems.map(system => system.stop()))
  }
  const heads = ['watchers', 'writes/s', 'events/s', 'p50 ms', 'p99 ms', 'server cores', 'client cores']
  const rows = [...results]
    .sort(([left], [right]) => (left < right ? -1 : 1))
    .map(([name, runs]) => {
      const of = (pick: (one: Figures) => number, digits: number): string => median(runs.map(pick)).toFixed(digits)
      return [
        name,
        of(one => one.writes, 0),
        of(one => one.events, 0),
        of(one => one.p50Ms, 1),
        of(one => one.p99Ms, 1),
        of(one => one.serverCores, 2),
        of(one => one.clientCores, 2),
      ]
    })
  context.print(asTable(heads, rows))
  context.print(describe(machine))
  if (options.markdown)
    context.print(`\n### ${describe(machine)}\n\n    ${context.command}\n\n${markdownTable(heads, rows)}\n`)
  if (options.json !== undefined) {
    writeFileSync(
      options.json,
      `${JSON.stringify({ command: context.command, machine, runs: Object.fromEntries(results) }, undefined, 1)}\n`,
    )
  }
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
async function measure(system: WatchedSystem, plan: Plan, seconds: number): Promise<Figures> {
  const answeredMs: number[] = []
  const delays: number[] = []
  const early = new Map<number, number>()
  const seen = { events: 0, isCounting: true }
  const watching = await system.watch(plan.watchers, plan.connections, value => {
    const at = numberIn(value)
    seen.events++
    const answered = answeredMs[at]
    if (answered === undefined) early.set(at, (early.get(at) ?? 0) + 1)
    else delays.push(performance.now() - answered)
  })
  await pause(settleMs)
  const cpu = (): number => system.pids.reduce((sum, pid) => sum + cpuSeconds(pid), 0)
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
  await watching.stop()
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

async function karst(folder: string, { keyspace, pd }: BenchOptions): Promise<WatchedSystem> {
  const cluster = await KarstCluster.open({ pd: pd ?? [], folder, keyspace })
  await cluster.replicated(prefix)
  const { client } = cluster.connection
  return {
    name: 'karst',
    pids: cluster.pids,
    put: async (key, value) => {
      await client.transact(txn => {
        txn.put(key, value)
      })
    },
    watch: async (watchers, connections, hear) => {
      const others: Connection[] = Array.from({ length: connections - 1 }, () =>
        openConnection({ name: 'bench', log: noLog, pdAddresses: cluster.pd, keyspace }),
      )
      const stop = new AbortController()
      const all = Array.from({ length: watchers }, async (_, at) => {
        const of = at % connections === 0 ? client : others[(at % connections) - 1]!.client
        for await (const { value } of of.watch({ prefix, signal: stop.signal })) hear(value!)
      })
      const ended = Promise.allSettled(all)
      await pause(settleMs)
      return {
        stop: async () => {
          stop.abort()
          await ended
          for (const other of others) other.close()
        },
      }
    },
    stop: () => cluster.stop(),
  }
}

/** Field numbers are those of etcd's rpc.proto and kv.proto. */
async function etcd(folder: string): Promise<WatchedSystem> {
  const cluster = await EtcdCluster.start(folder)
  const { url } = await cluster.leader()
  const writer = openSession(url)
  return {
    name: 'etcd',
    pids: cluster.pids(),
    put: (key, value) =>
      new Promise((done, reject) => {
        const stream = request(writer, 'etcdserverpb.KV/Put')
        stream
          .on('error', reject)
          .on('data', () => undefined)
          .on('end', done)
        stream.end(frame(etcdPut(utf8(key), utf8(value))))
      }),
    watch: async (watchers, connections, hear) => {
      const sessions = Array.from({ length: connections }, () => openSession(url))
      const streams = sessions.map(session => request(session, 'etcdserverpb.Watch/Watch'))
      for (const stream of streams)
        readFrames(stream, body => {
          hearEvents(body, hear)
        })
      const [start, end] = [utf8(prefix), utf8('watched0')]
      // WatchRequest: 1 create_request; WatchCreateRequest: 1 key, 2 range_end.
      const create = frame(message(bytesField(1, message(bytesField(1, start), bytesField(2, end)))))
      for (let at = 0; at < watchers; at++) streams[at % connections]!.write(create)
      await pause(settleMs)
      return {
        stop: () => {
          for (const session of sessions) session.destroy()
          return Promise.resolve()
        },
      }
    },
    stop: async () => {
      writer.close()
      await cluster.stop()
    },
  }
}

function openSession(url: string): ClientHttp2Session {
  // A window as etcd's own client has it: else the default of 64 KiB is what is measured.
  const session = connect(url, { settings: { initialWindowSize: 16 << 20 } })
  session.on('connect', () => {
    session.setLocalWindowSize(16 << 20)
  })
  session.on('error', () => undefined) // Each request under way says so itself.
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
