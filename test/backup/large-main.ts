/** `npm run test:backup -- [--mib 200] [--value-bytes 1000]`: a backup under bank transfers, splits and a store kill, and its restore. */
import assert from 'node:assert/strict'
import { execFile } from 'node:child_process'
import { randomBytes, randomInt } from 'node:crypto'
import { mkdtempSync, readFileSync, rmSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { parseArgs, promisify } from 'node:util'
import { programPath } from '#package'
import type { KarstClient } from '../../src/client/client.js'
import { KarstError } from '../../src/client/errors.js'
import { fromUtf8, utf8 } from '../../src/common/encoding/bytes.js'
import { encodeBytes } from '../../src/common/encoding/memcomparable.js'
import { connectTo } from '../../src/verify/cluster-access.js'
import { ProcessCluster } from '../../src/verify/process-cluster.js'
import { sleep } from '../../src/verify/waiting.js'
import { untilWhole } from '../e2e/kit.js'
import { checksumOf, onCluster } from './kit.js'

const { values: given } = parseArgs({ options: { mib: { type: 'string' }, 'value-bytes': { type: 'string' } } })
const mib = Number(given.mib ?? 200)
const valueBytes = Number(given['value-bytes'] ?? 1_000)
assert.ok(mib > 0 && valueBytes >= 2, '--mib and --value-bytes take positive numbers')
const rowName = (index: number): string => `row/${String(index).padStart(10, '0')}`
const rowCount = Math.ceil((mib * 2 ** 20) / (valueBytes + rowName(0).length))
const rowsPerTxn = 100
const writers = 16
const accounts = 200
const opening = 1_000
// Accounts lie among the rows, so that a transfer spans regions.
const accountName = (index: number): string => `${rowName(Math.floor((index * rowCount) / accounts))}/account${index}`
const folder = mkdtempSync(join(tmpdir(), 'karst-backup-'))
const location = join(folder, 'backups')

async function withCluster<T>(run: (cluster: ProcessCluster, client: KarstClient) => Promise<T>): Promise<T> {
  const own = mkdtempSync(join(folder, 'cluster-'))
  const cluster = await ProcessCluster.start({ folder: own, stores: 3 })
  const connection = connectTo(cluster.pdAddresses, 120_000)
  try {
    await untilWhole(cluster, connection)
    // The readiness probe wrote it, and a restore needs an empty target.
    await connection.client.raw.delete('verify/serving')
    const result = await run(cluster, connection.client)
    assert.deepEqual(cluster.crashes, [])
    return result
  } finally {
    connection.close()
    await cluster.close()
    rmSync(own, { recursive: true })
  }
}

const peakMib = (pid: number): number =>
  Math.round(Number(/^VmHWM:\s+(\d+)/m.exec(readFileSync(`/proc/${pid}/status`, 'utf8'))?.[1] ?? 0) / 1_024)

/** Runs `karst backup`, and prints its peak memory. */
async function backup(cluster: ProcessCluster, ...args: string[]): Promise<{ readonly ts: string }> {
  const running = promisify(execFile)(process.execPath, [
    programPath,
    'backup',
    ...args,
    '--json',
    '--pd',
    cluster.pdAddresses.join(),
  ])
  let peak = 0
  const timer = setInterval(() => {
    if (running.child.exitCode === null) peak = Math.max(peak, peakMib(running.child.pid!))
  }, 100)
  const { stdout } = await running.finally(() => {
    clearInterval(timer)
  })
  console.log(`${args[0]}: peak memory ${peak} MiB, ${JSON.stringify(JSON.parse(stdout))}`)
  return JSON.parse(stdout) as { ts: string }
}

async function timed(name: string, cluster: ProcessCluster, work: () => Promise<unknown>): Promise<void> {
  const startedMs = performance.now()
  await work()
  console.log(
    `${name}: ${((performance.now() - startedMs) / 1_000).toFixed(1)} s, peak memory of the stores ${cluster.stores
      .map(({ child }) => peakMib(child!.pid!))
      .join(', ')} MiB`,
  )
}

async function load(client: KarstClient): Promise<void> {
  let next = 0
  await Promise.all(
    Array.from({ length: writers }, async () => {
      while (next < rowCount) {
        const first = next
        const end = (next = Math.min(next + rowsPerTxn, rowCount))
        // Hex digits compress to about half.
        const values = Buffer.from(randomBytes(Math.ceil((rowsPerTxn * valueBytes) / 2)).toString('hex'))
        await client.transact(txn => {
          for (let at = 0; first + at < end; at++)
            txn.put(rowName(first + at), values.subarray(at * valueBytes, (at + 1) * valueBytes))
        })
      }
    }),
  )
}

const transfer = (client: KarstClient): Promise<void> =>
  client.transact(async txn => {
    const payer = randomInt(accounts)
    const step = randomInt(1, accounts)
    const amount = randomInt(1, 50)
    for (const [name, change] of [
      [accountName(payer), -amount],
      [accountName((payer + step) % accounts), amount],
    ] as const) {
      txn.put(name, String(Number(fromUtf8((await txn.get(name))!)) + change))
    }
  })

const split = (cluster: ProcessCluster): Promise<void> =>
  onCluster(cluster, async link => {
    const keys = [encodeBytes(utf8(`x\0\0\0${rowName(randomInt(rowCount))}`))]
    await link.call('SplitRegion', 'write', keys[0]!, context => ({ context, keys }))
    await sleep(1_000)
  })

/** Kills the store that leads the last rows once the backup has begun, and keeps it down to the end. */
async function backupUnderFaults(cluster: ProcessCluster, client: KarstClient): Promise<bigint> {
  let isOver = false
  const repeat = async (step: () => Promise<void>): Promise<number> => {
    let count = 0
    while (!isOver)
      count += await step().then(
        () => 1,
        (error: unknown) => (error instanceof KarstError ? 0 : Promise.reject(error as Error)),
      )
    return count
  }
  const kill = async (): Promise<boolean> => {
    while (!isOver && (await client.pd.getGcStatus()).barriers.length === 0) await sleep(50)
    const leader = (await client.pd.getRegion(encodeBytes(utf8(`x\0\0\0${rowName(rowCount)}`))))?.leader?.storeId
    const { address } = (await client.pd.getStores()).find(({ storeId }) => storeId === leader) ?? cluster.stores[0]!
    await sleep(500)
    return !isOver && (await cluster.kill(cluster.stores.find(store => store.address === address)!))
  }
  const [{ ts }, wasKilled, splits, ...transfers] = await Promise.all([
    backup(cluster, 'create', location, '--hold', '1h').finally(() => {
      isOver = true
    }),
    kill(),
    repeat(() => split(cluster)),
    repeat(() => transfer(client)),
    repeat(() => transfer(client)),
  ])
  console.log(
    `meanwhile: ${transfers[0] + transfers[1]} transfers, ${splits} splits, ${wasKilled ? 'one' : 'no'} store killed`,
  )
  assert.ok(wasKilled && splits > 0 && transfers[0] > 0, 'the backup ended before the faults: raise --mib')
  return BigInt(ts)
}

try {
  const expected = await withCluster(async (cluster, client) => {
    await timed(`write ${rowCount} rows, ${writers} transactions of ${rowsPerTxn} at a time`, cluster, () =>
      load(client),
    )
    await client.transact(txn => {
      for (let index = 0; index < accounts; index++) txn.put(accountName(index), String(opening))
    })
    return await checksumOf(cluster, await backupUnderFaults(cluster, client))
  })
  await withCluster(async (cluster, client) => {
    await timed('restore', cluster, () => backup(cluster, 'restore', location))
    assert.equal(await checksumOf(cluster), expected)
    const balances = await client
      .snapshot()
      .batchGet(Array.from({ length: accounts }, (_, index) => accountName(index)))
    assert.equal(
      balances.reduce((sum, balance) => sum + Number(fromUtf8(balance!)), 0),
      accounts * opening,
    )
    console.log(`ok: the right total, and the same checksum (${expected})`)
  })
} finally {
  rmSync(folder, { recursive: true, force: true })
}
