/** Compares columnar scans through the column cache with scans that bypass it, on the same snapshot. */
import type { Random } from '../../../src/common/env.js'
import { isBadRecord } from '../../../src/common/errors.js'
import { KeyCodec } from '../../../src/common/keys/key-codec.js'
import type { KeyRange } from '../../../src/common/keys/key-range.js'
import { tsMax } from '../../../src/common/keys/ts-codec.js'
import { BatchMemory } from '../../../src/coprocessor/scan/batch-memory.js'
import { ColumnCache } from '../../../src/coprocessor/scan/column-cache.js'
import { encodeColumnList } from '../../../src/coprocessor/scan/column-list.js'
import { packRanges } from '../../../src/coprocessor/scan/ranges.js'
import { BlockedError } from '../../../src/coprocessor/scan/row-source.js'
import { knobValues, type Knobs } from '../../../src/common/knobs.js'
import { scanKnobs, type ScanLimits } from '../../../src/coprocessor/scan/scan-knobs.js'
import { BatchStatus } from '../../../src/coprocessor/scan/summary.js'
import { SnapshotReader, type SnapshotRead } from '../../../src/coprocessor/scan/snapshot-reader.js'
import type { RocksEngine } from '../../../src/engine/rocks-engine.js'
import { seededRandom } from '../../raft/random.js'
import { describeRow, missingValue } from './reads.js'
import { keysPerRegion, rangeOf, regionCount, tsOf } from './steps.js'
import type { Store } from './store.js'

const scansPerCheck = 6
const keyCount = regionCount * keysPerRegion
const columns = encodeColumnList({ kind: 'pairs' }, KeyCodec.unprefixed.layout)
const usualMemory = new BatchMemory(2)

interface Held {
  readonly engine: RocksEngine
  readonly snapshot: ReturnType<RocksEngine['snapshot']>
}

/**
 * One cache serves all stores, and outlives their crashes. The scans ignore the regions' bounds, as those before and
 * after a split or a merge do, and whether a store leads or has a replica at all.
 */
export class CachedScans {
  readonly #cache = new ColumnCache(1 << 20, 4)
  readonly #limits: Pick<ScanLimits, 'heapBytes' | 'batchSteps'>
  readonly #random = seededRandom(1)
  readonly #held = new Map<Store, Held[]>()
  /** The highest timestamp that a step has named, in milliseconds. */
  #now = 0

  /** @param snapshotsMax  older snapshots of each store to keep, whose scans both read and fill the cache */
  constructor(
    readonly snapshotsMax: number,
    knobs: Knobs | undefined,
  ) {
    this.#limits = knobValues({ heapBytes: scanKnobs.heapBytes, batchSteps: scanKnobs.batchSteps }, knobs)
  }

  get hits(): number {
    return this.#cache.metrics()['coprocessor_column_cache_hits_total']!
  }

  /** Call it when the store's engine may have changed. */
  check(store: Store, ts = 0): void {
    this.#now = Math.max(this.#now, ts)
    const { engine } = store
    const held = (this.#held.get(store) ?? []).filter(one => one.engine === engine)
    held.unshift({ engine, snapshot: engine.snapshot() })
    for (let scan = 0; scan < scansPerCheck; scan++) {
      const age = this.#random.below(2) * this.#random.below(held.length)
      this.#compare(held[age]!, store.safePoint, age)
    }
    // A snapshot keeps garbage from compactions and gives ingested files a sequence number, so often none remains.
    for (const { snapshot } of held.splice(this.#random.below(2) * this.snapshotsMax)) snapshot.release()
    this.#held.set(store, held)
  }

  close(): void {
    this.#cache.close()
  }

  #compare({ engine, snapshot }: Held, safePoint: number, age: number): void {
    const random = this.#random
    const newest = Math.max(safePoint, this.#now + 10)
    const ms = [Infinity, newest, newest, safePoint + random.below(newest - safePoint + 1)][random.below(4)]!
    const read: SnapshotRead = {
      engine: engine.handle,
      snapshot: snapshot.id,
      at: {
        ts: ms === Infinity ? tsMax : tsOf(ms),
        isolation: (['SI', 'SI', 'RC', 'RcCheckTs'] as const)[random.below(4)]!,
        resolvedLocks: [],
        committedLocks: [],
        isReplicaRead: true,
        needCommitTs: false,
      },
      ranges: packRanges(randomRanges(random)),
      descending: random.below(4) === 0,
      cancelled: new Uint8Array(1),
    }
    const expected = scanned(read)
    const { heapBytes, batchSteps } = this.#limits
    const cached = { ...read, cache: this.#cache.open(), stepsMax: batchSteps }
    const memory = heapBytes === usualMemory.initialHeapBytes ? usualMemory : new BatchMemory(2, heapBytes)
    const actual = scanned(cached, 1 + random.below(keysPerRegion), memory)
    // A missing value fails a whole batch, with the rows before it.
    if (actual === expected || (actual.endsWith(missingValue) && expected.endsWith(missingValue))) return
    // The compaction filter ignores snapshots, so it may just have changed an old one. A store refuses such a read.
    if (age > 0 && scanned(read) !== expected) return
    const what = `a cached ${read.descending ? 'reverse ' : ''}scan at ${ms}, on a snapshot of age ${age},`
    throw new Error(`${what} found ${actual}, and an uncached one ${expected}`)
  }
}

function randomRanges(random: Random): KeyRange[] {
  if (random.below(2) === 0) return [rangeOf(0, 0, keyCount)]
  const cut = (): number => random.below(keyCount + 1)
  const cuts = [...new Set([0, cut(), cut(), cut(), keyCount])].sort((left, right) => left - right)
  const ranges = cuts.slice(1).map((to, at) => rangeOf(0, cuts[at], to))
  const kept = ranges.filter(() => random.below(3) > 0)
  return kept.length > 0 ? kept : ranges
}

/** The rows, followed by the obstacle that ended the scan, or else by what the scan reports about them. */
function scanned(read: SnapshotRead, rowsMax = keyCount, memory = usualMemory): string {
  const reader = new SnapshotReader(read)
  const found: string[] = []
  const cell = (column: number, row: number): Uint8Array => {
    const { words } = memory.column(column)
    return memory.heap.subarray(words[2 * row], words[2 * row + 1])
  }
  try {
    let hasMetNewer = false
    while (reader.resume !== undefined) {
      const summary = reader.read(columns, rowsMax, memory)
      if (summary.status === BatchStatus.heapTooSmall) memory.growHeap(summary.heapBytes)
      hasMetNewer ||= summary.hasMetNewer
      for (let row = 0; row < summary.rows; row++) found.push(describeRow(cell(0, row), 0, cell(1, row)))
    }
    found.push(`(${reader.rangeCounts.join('+')} rows${hasMetNewer ? ', met newer' : ''})`)
  } catch (error) {
    if (error instanceof BlockedError) found.push(error.keyError.kind)
    else if (isBadRecord(error)) found.push(missingValue)
    else throw error
  }
  return found.join(' ')
}
