import { mkdtempSync, readdirSync, rmSync, statSync } from 'node:fs'
import { randomBytes } from 'node:crypto'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import t from 'tap'
import { startCluster } from '../../../src/index.js'
import { waitFor } from '../../../src/verify/waiting.js'
import { rounds } from '../../long.js'

const settings = {
  'raftstore.raft-base-tick-interval': '40ms',
  'raftstore.raft-store-max-leader-lease': '200ms',
  'storage.ttl-check-poll-interval': '300ms',
  'raftstore.idle-flush-interval': '1s',
}

/** For states that last. Each poll lists the folders of all stores. */
const pollMs = 250

/** Bytes of the engine's tables, of all stores, by name. */
const tables = (folder: string): Map<string, number> =>
  new Map(
    readdirSync(folder, { recursive: true, encoding: 'utf8' })
      .filter(name => name.endsWith('.sst'))
      .map(name => [name, statSync(join(folder, name), { throwIfNoEntry: false })?.size ?? 0]),
  )
const sumOf = (sizes: Map<string, number>): number => [...sizes.values()].reduce((sum, bytes) => sum + bytes, 0)
const tableBytes = (folder: string): number => sumOf(tables(folder))

t.test('generations of rows that expire leave no space taken, on any replica', async t => {
  const folder = mkdtempSync(join(tmpdir(), 'karst-space-'))
  const cluster = await startCluster({ dataDir: folder, storeConfig: settings, timeoutMs: 120_000 })
  t.teardown(async () => {
    await cluster.close()
    rmSync(folder, { recursive: true, force: true })
  })
  const { raw } = cluster.client({ timeoutMs: 60_000 })
  await raw.put('stays', 'here', { retryUndetermined: true })
  // A store leaves up to 1 MiB of a region lie (storeLimits.expiredBytesMin): three of them are less than a tenth of this.
  const rows = 3_000
  const generationBytes = rows * 4_096 * 3
  let most = 0
  for (let generation = 0; generation < rounds(2, 4); generation++) {
    // The first rows may be gone before the last are written: each table that was ever there counts.
    const old = tables(folder)
    const made = new Map<string, number>()
    const madeBytes = (): number => {
      for (const [name, bytes] of tables(folder)) if (!old.has(name) && bytes > 0) made.set(name, bytes)
      return sumOf(made)
    }
    for (let from = 0; from < rows; from += 100) {
      const pairs = Array.from({ length: 100 }, (_, at) => [`g${generation}-${from + at}`, randomBytes(4_096)] as const)
      await raw.batchPut(pairs, { ttlSeconds: 2, retryUndetermined: true })
      madeBytes()
    }
    await waitFor('a store with the rows on disk', 60_000, () => (madeBytes() > generationBytes / 6 ? true : undefined))
    most = Math.max(most, tableBytes(folder))
    await waitFor(
      'space that comes back',
      120_000,
      () => (tableBytes(folder) < generationBytes / 10 ? true : undefined),
      pollMs,
    )
  }
  t.ok(most < 3 * generationBytes, `${most} bytes at most`)
  t.equal(Buffer.from((await raw.get('stays'))!).toString(), 'here')
})

t.test('deleted rows free their space, and PD receives the new size without further writes', async t => {
  const folder = mkdtempSync(join(tmpdir(), 'karst-space-'))
  const storeConfig = {
    ...settings,
    'raftstore.pd-heartbeat-tick-interval': '300ms',
    'coprocessor.region-split-size': '16MiB',
  }
  const cluster = await startCluster({ dataDir: folder, storeConfig, timeoutMs: 120_000 })
  t.teardown(async () => {
    await cluster.close()
    rmSync(folder, { recursive: true, force: true })
  })
  const {
    client: { raw },
    pd,
  } = cluster.connection({ timeoutMs: 60_000 })
  const keys = Array.from({ length: 500 }, (_, at) => `row-${at}`)
  const bytes = 3 * keys.length * 4_096
  const sizes = async (): Promise<number[]> => [
    tableBytes(folder),
    (await pd.getScheduling()).stores.reduce((sum, store) => sum + store.regionBytes, 0),
  ]
  const again = { retryUndetermined: true }
  const ways = {
    'as a range': () => raw.deleteRange({ prefix: 'row-' }, again),
    'key by key': () => raw.batchDelete(keys, again),
  }
  for (const [name, remove] of Object.entries(ways)) {
    await raw.batchPut(
      keys.map(key => [key, randomBytes(4_096)] as const),
      again,
    )
    await waitFor(
      'the rows on all disks',
      60_000,
      async () => (Math.min(...(await sizes())) > 0.8 * bytes ? true : undefined),
      pollMs,
    )
    await remove()
    await t.resolves(
      waitFor(
        'space that comes back',
        60_000,
        async () => Math.max(...(await sizes())) < 0.1 * bytes || undefined,
        pollMs,
      ),
      name,
    )
  }
})
