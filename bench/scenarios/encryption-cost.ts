/**
 * npm run bench:encryption -- [--rounds 9] [--operations 20000]
 *
 * The CPU time that encryption at rest adds to the servers, from /proc. Two clusters of three stores take turns. Gets are spread over
 * many times the block cache, so nearly each one reads and decrypts a block. The files are in the page cache, which makes the plaintext
 * read as cheap as it can be.
 */
import { randomBytes, randomInt } from 'node:crypto'
import { mkdtempSync, rmSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { parseArgs } from 'node:util'
import type { Connection } from '../../src/client/connect/connection.js'
import { connectTo, waitReplicated, waitServing } from '../../src/verify/cluster-access.js'
import { ProcessCluster } from '../../src/verify/process-cluster.js'
import { patienceMs } from '../../src/verify/waiting.js'
import { median } from '../harness/figures.js'
import { ratioOf } from '../harness/paired.js'
import { cpuSeconds } from '../harness/processes.js'

const { values } = parseArgs({
  options: { rounds: { type: 'string', default: '9' }, operations: { type: 'string', default: '20000' } },
})
const [rounds, operations] = [Number(values.rounds), Number(values.operations)]
if (![rounds, operations].every(count => Number.isInteger(count) && count > 0))
  throw new Error('--rounds and --operations take whole numbers above 0')
const [rows, rowsPerBatch, valueBytes, inFlight, warmUpRounds] = [64_000, 1_000, 1_024, 64, 2]

interface Subject {
  readonly cluster: ProcessCluster
  readonly connection: Connection
}

const folder = mkdtempSync(join(tmpdir(), 'karst-encryption-'))
const subjects: Subject[] = []
const keyOf = (row: number): string => `row${1e6 + row}`
const noise = randomBytes(1 << 20)
const newValue = (): Buffer => noise.subarray(randomInt(noise.length - valueBytes)).subarray(0, valueBytes)

/** Loads the rows, and restarts the stores, which leaves all rows in table files. */
async function start(isEncrypted: boolean): Promise<void> {
  const period = ['--set', 'security.encryption.data-key-rotation-period=7d']
  const cluster = await ProcessCluster.start({
    folder: join(folder, String(isEncrypted)),
    stores: 3,
    isEncrypted,
    mapsSources: false,
    pdFlags: period,
    flags: [...period, '--set', 'storage.block-cache.capacity=4MiB', '--set', 'split.qps-threshold=0'],
  })
  const connection = connectTo(cluster.pdAddresses, patienceMs)
  subjects.push({ cluster, connection })
  await waitServing(connection, patienceMs)
  await waitReplicated(connection, 3, patienceMs)
  for (let first = 0; first < rows; first += rowsPerBatch) {
    const batch = Array.from({ length: rowsPerBatch }, (_, at) => ({
      key: keyOf(first + at),
      value: randomBytes(valueBytes),
    }))
    await connection.client.raw.batchPut(batch, { retryUndetermined: true })
  }
  await Promise.all(cluster.stores.map(store => cluster.stop(store)))
  for (const store of cluster.stores) cluster.launch(store)
  await waitServing(connection, patienceMs)
}

const workloads: Readonly<Record<string, (connection: Connection) => Promise<unknown>>> = {
  'gets from disk': async ({ client }) => {
    if ((await client.raw.get(keyOf(randomInt(rows))))?.length !== valueBytes) throw new Error('a row is missing')
  },
  puts: ({ client }) => client.raw.put(keyOf(randomInt(rows)), newValue()),
}

/** @returns microseconds of the servers' CPU time for one operation */
async function measure({ cluster, connection }: Subject, operate: (typeof workloads)[string]): Promise<number> {
  const spent = (): number => cluster.pids.reduce((sum, pid) => sum + cpuSeconds(pid), 0)
  const before = spent()
  let left = operations
  await Promise.all(
    Array.from({ length: inFlight }, async () => {
      while (left-- > 0) await operate(connection)
    }),
  )
  return (1e6 * (spent() - before)) / operations
}

try {
  for (const isEncrypted of [false, true]) await start(isEncrypted)
  for (const [name, operate] of Object.entries(workloads)) {
    const [plain, encrypted] = [[] as number[], [] as number[]]
    for (let round = -warmUpRounds; round < rounds; round++) {
      for (const at of round % 2 === 0 ? [0, 1] : [1, 0]) {
        const cpuUs = await measure(subjects[at]!, operate)
        if (round >= 0) [plain, encrypted][at]!.push(cpuUs)
      }
    }
    const { median: ratio, low, high } = ratioOf(encrypted.map((cpuUs, round) => cpuUs / plain[round]!))
    process.stdout.write(
      `${name}: ${median(plain).toFixed(1)} µs in plaintext, ${median(encrypted).toFixed(1)} µs encrypted; ` +
        `ratio ${ratio.toFixed(3)} (95 %: ${low.toFixed(2)} to ${high.toFixed(2)})\n`,
    )
  }
} finally {
  for (const { cluster, connection } of subjects) {
    connection.close()
    await cluster.close()
  }
  rmSync(folder, { recursive: true, force: true })
}
