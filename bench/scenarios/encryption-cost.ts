/**
 * npm run bench:encryption -- [--rounds 9] [--operations 20000]
 *
 * The CPU time that encryption at rest adds to the servers, from /proc. Two clusters of three stores take turns. Gets are spread over
 * many times the block cache, so nearly each one reads and decrypts a block. The files are in the page cache, which makes the plaintext
 * read as cheap as it can be.
 */
import { randomBytes, randomInt } from 'node:crypto'
import { tmpdir } from 'node:os'
import { parseArgs } from 'node:util'
import { patienceMs } from '../../src/verify/waiting.js'
import { inTurn, runBench, type Bench } from '../harness/bench.js'
import { median } from '../harness/figures.js'
import type { BenchOptions } from '../harness/options.js'
import { ratioOf } from '../harness/paired.js'
import { cpuSecondsOf, inParallel } from '../harness/processes.js'
import { KarstCluster } from '../systems/karst-cluster.js'

const { values } = parseArgs({
  options: { rounds: { type: 'string', default: '9' }, operations: { type: 'string', default: '20000' } },
})
const rounds = Number(values.rounds)
const operations = Number(values.operations)
if (![rounds, operations].every(count => Number.isInteger(count) && count > 0))
  throw new Error('--rounds and --operations take whole numbers above 0')
const rows = 64_000
const rowsPerBatch = 1_000
const valueBytes = 1_024
const inFlight = 64
const warmUpRounds = 2

const keyOf = (row: number): string => `row${1e6 + row}`
const noise = randomBytes(1 << 20)
const newValue = (): Buffer => noise.subarray(randomInt(noise.length - valueBytes)).subarray(0, valueBytes)

/** Loads the rows, and restarts the stores, which leaves all rows in table files. */
async function start(bench: Bench, isEncrypted: boolean): Promise<KarstCluster> {
  const period = 'security.encryption.data-key-rotation-period=7d'
  const settings = [period, 'storage.block-cache.capacity=4MiB', 'split.qps-threshold=0']
  const cluster = await KarstCluster.start(bench, {
    isEncrypted,
    settings,
    pdSettings: [period],
    timeoutMs: patienceMs,
  })
  for (let first = 0; first < rows; first += rowsPerBatch) {
    const batch = Array.from({ length: rowsPerBatch }, (_, at) => [keyOf(first + at), randomBytes(valueBytes)] as const)
    await cluster.client.raw.batchPut(batch, { retryUndetermined: true })
  }
  await Promise.all(cluster.processes.stores.map(store => cluster.processes.stop(store)))
  cluster.launch()
  await cluster.ready()
  return cluster
}

const workloads: Readonly<Record<string, (cluster: KarstCluster) => Promise<unknown>>> = {
  'gets from disk': async ({ client }) => {
    if ((await client.raw.get(keyOf(randomInt(rows))))?.length !== valueBytes) throw new Error('a row is missing')
  },
  puts: ({ client }) => client.raw.put(keyOf(randomInt(rows)), newValue()),
}

/** @returns microseconds of the servers' CPU time for one operation */
async function measure(cluster: KarstCluster, operate: (typeof workloads)[string]): Promise<number> {
  const before = cpuSecondsOf(cluster.pids)
  await inParallel(operations, inFlight, async () => void (await operate(cluster)))
  return (1e6 * (cpuSecondsOf(cluster.pids) - before)) / operations
}

const options = { dir: tmpdir(), keyspace: 0 } as BenchOptions
const { signal } = new AbortController()
await runBench(
  { options, signal, command: 'npm run bench:encryption', print: console.log, isGiven: () => false },
  async bench => {
    const plain = await start(bench, false)
    const encrypted = await start(bench, true)
    for (const [name, operate] of Object.entries(workloads)) {
      const pairs: [number, number][] = []
      for (let round = -warmUpRounds; round < rounds; round++) {
        const pair = await inTurn(
          round,
          () => measure(plain, operate),
          () => measure(encrypted, operate),
        )
        if (round >= 0) pairs.push(pair)
      }
      const [plainUs, encryptedUs] = [0, 1].map(side => median(pairs.map(pair => pair[side]!)).toFixed(1))
      const { median: ratio, low, high } = ratioOf(pairs.map(([without, withKey]) => withKey / without))
      bench.print(
        `${name}: ${plainUs} µs in plaintext, ${encryptedUs} µs encrypted; ratio ${ratio.toFixed(3)} (95 %: ${low.toFixed(2)} to ${high.toFixed(2)})`,
      )
    }
  },
)
