import { threeZones, type Zone } from '../../src/verify/zones/three-zones.js'
import { scoped } from '../harness/bench.js'
import { BenchError } from '../harness/figures.js'
import { LineProgram } from '../harness/programs.js'
import { hasCommand } from '../harness/tools.js'
import { buildGoProgram } from '../systems/go-load.js'
import {
  sample,
  secondsText,
  tripsText,
  WrongDataError,
  type ClientReport,
  type Latencies,
  type Trial,
} from './trial.js'

/** The requests of bench/native/client-go/geo, in an order in which each finds the data that it reads. */
const requests = [
  'raw put',
  'raw get',
  'transaction: write',
  'snapshot read',
  'snapshot read, nearest replica',
  'stale read, nearest replica',
  'transaction: read, write',
]
const staleMs = 5_000
const forwardingMsMax = 60_000

export async function clientGo(trial: Trial): Promise<ClientReport | string> {
  if (!hasCommand('go')) return 'it needs Go'
  const program = await buildGoProgram('geo', trial.bench.signal)
  const byZone: Record<string, Latencies> = {}
  for (const zone of threeZones) {
    byZone[zone] = await withClient(trial, program, zone, async request => {
      const latencies: Record<string, number[]> = {}
      for (const name of requests) {
        if (name.startsWith('stale')) await trial.pause(staleMs + 500)
        latencies[name] = await sample(() => request(name))
      }
      return latencies
    })
  }
  return { byZone, notes: [await withClient(trial, program, 'b', request => forwarding(trial, request))] }
}

type Request = (name: string) => Promise<void>

async function forwarding(trial: Trial, request: Request): Promise<string> {
  const situation = 'client-go in b with enable-forwarding, while a drops packets to b'
  await request('transaction: write')
  trial.cluster.network.drop('a', 'b')
  const cutAtMs = performance.now()
  for (;;) {
    try {
      await request('snapshot read')
      break
    } catch (error) {
      if (error instanceof WrongDataError) throw error
      if (performance.now() - cutAtMs > forwardingMsMax) {
        return `${situation}: nothing is served in ${secondsText(forwardingMsMax)} (${(error as Error).message})`
      }
      await trial.pause(100)
    }
  }
  const firstMs = performance.now() - cutAtMs
  return (
    `${situation}: served after ${secondsText(firstMs)}; a transaction that reads and writes then has these long round trips: ` +
    tripsText(await sample(() => request('transaction: read, write')))
  )
}

function withClient<T>(trial: Trial, program: string, zone: Zone, use: (request: Request) => Promise<T>): Promise<T> {
  const { network, processes } = trial.cluster
  return scoped(trial.bench, bench => {
    const client = new LineProgram(bench, program, [processes.pdAddresses.join(), zone, `${staleMs}ms`])
    network.place(client.child.pid!, zone)
    return use(async name => {
      const value = await client.request(name)
      if (value !== 'ok') throw new (value.startsWith('wrong data') ? WrongDataError : BenchError)(`${name}: ${value}`)
    })
  })
}
