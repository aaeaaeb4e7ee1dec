/** Writes after which a newer RocksDB, left to itself, has a MANIFEST that RocksDB 7.8 refuses or misreads. */
import { randomBytes } from 'node:crypto'
import { setTimeout as sleep } from 'node:timers/promises'
import { emptyBytes } from '../../src/common/encoding/bytes.js'
import { Cf } from '../../src/engine/api.js'
import { BatchWriter } from '../../src/engine/batch-writer.js'
import type { RocksEngine } from '../../src/engine/rocks-engine.js'
import { seededRandom } from '../raft/random.js'
import { flushed, ingested, key, submitted } from './helpers.js'

async function idle(engine: RocksEngine): Promise<void> {
  while (engine.stats().isCompacting === true) await sleep(2)
}

async function store(engine: RocksEngine, batch: BatchWriter): Promise<void> {
  await submitted(engine, batch.finish())
  await flushed(engine)
}

/**
 * Range tombstones that snapshots keep alive, and that compactions cut again and again. The engine needs a `scale` of 4,096.
 * @returns the keys that are left, in order
 */
export async function deleteRangesUnderSnapshots(engine: RocksEngine, seed: number): Promise<string[]> {
  const random = seededRandom(seed)
  const rowCount = 2_000
  // Long keys make the MANIFEST's records span its blocks.
  const name = (row: number): string => String(row).padStart(6, '0').padEnd(200, '.')
  const isLive = new Array<boolean>(rowCount).fill(false)
  const snapshots = []
  for (let round = 0; round < 40; round++) {
    const batch = new BatchWriter()
    const from = random.below(rowCount)
    const to = Math.min(rowCount, from + 50 + random.below(500))
    batch.deleteRange(Cf.Default, key(name(from)), key(name(to)))
    isLive.fill(false, from, to)
    for (let i = 0; i < 100; i++) {
      const row = random.below(rowCount)
      batch.put(Cf.Default, key(name(row)), randomBytes(100))
      isLive[row] = true
    }
    await store(engine, batch)
    snapshots.push(engine.snapshot())
  }
  await idle(engine)
  for (const snapshot of snapshots) snapshot.release()
  return isLive.flatMap((live, row) => (live ? [name(row)] : []))
}

/** Large enough to be ingested as a file, which is tiny once it is compressed. */
const fileOf = (name: string): Uint8Array[] => [
  new BatchWriter().put(Cf.Default, key(name), new Uint8Array(200_000)).finish(),
]

async function fillLastLevel(engine: RocksEngine): Promise<void> {
  await store(
    engine,
    new BatchWriter().put(Cf.Default, key('a'), randomBytes(2 << 20)).put(Cf.Default, key('z'), key('last')),
  )
  engine.compact(Cf.Default, emptyBytes, emptyBytes)
  await idle(engine)
}

/**
 * An ingested file completes a small level 0 above a large last level, so that RocksDB compacts within level 0. Meanwhile the
 * memtable holds `rows` older writes. One of them sets `b` to `new`.
 */
export async function ingestPastMemtable(engine: RocksEngine, rows: 1 | 2): Promise<void> {
  await fillLastLevel(engine)
  for (let i = 0; i < 11; i++)
    await store(engine, new BatchWriter().put(Cf.Default, key('b'), key('old')).put(Cf.Default, key('m'), key('old')))
  engine.write(new BatchWriter().put(Cf.Default, key('b'), key('new')).finish())
  if (rows === 2) engine.write(new BatchWriter().put(Cf.Default, key('c'), key('new')).finish())
  await ingested(engine, fileOf('m'))
  await idle(engine)
  await flushed(engine)
}

/** The file overlaps no row, but fits only into level 0. */
export async function ingestBetweenRows(engine: RocksEngine): Promise<void> {
  await fillLastLevel(engine)
  await ingested(engine, fileOf('m'))
}
