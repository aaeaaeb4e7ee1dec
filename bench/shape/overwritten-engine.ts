/**
 * A scaled-down RocksDB that is written as fast as the store's real throttle allows.
 *
 * The throttle sees a store of full size: all bytes are multiplied by the scale, and its clock runs faster by the same factor. So rates
 * are those of the real engine, and none of the throttle's limits is changed.
 */
import { randomBytes } from 'node:crypto'
import { readdirSync, statSync } from 'node:fs'
import { join } from 'node:path'
import { setImmediate as yieldToLoop, setTimeout as sleep } from 'node:timers/promises'
import { utf8 } from '../../src/common/encoding/bytes.js'
import { Cf, type EngineStats } from '../../src/engine/api.js'
import { BatchWriter } from '../../src/engine/batch-writer.js'
import { openRocksEngine, type RocksEngine } from '../../src/engine/rocks-engine.js'
import { baseLevelBytesFor, nextBaseLevelBytes } from '../../src/engine/table-layout.js'
import { defaultStoreConfig, storeLimits } from '../../src/store/config.js'
import { CompactionBacklog } from '../../src/store/context/compaction-backlog.js'
import { Rng } from '../workloads/rng.js'

const memtableBytes = 128 << 20
/** A store samples its engine at least this often. */
const sampleMs = storeLimits.pollMs
const entryBytes = 128 << 10
const valueBytes = 1_000
const keyOf = (row: number): Uint8Array => utf8(`r${String(row).padStart(9, '0')}`)
const rowBytes = keyOf(0).length + valueBytes
/** Values are slices of it. It is far larger than a block, so they do not compress. */
const noise = randomBytes(4 << 20)

export interface Overwrites {
  readonly path: string
  readonly scale: number
  /** Before `scale` divides it. */
  readonly rowsBytes: number
  /** The share of the disk that the compacted rows fill. */
  readonly diskShare: number
  /** A leader delays its proposals. A follower can only apply more slowly. */
  readonly role: 'leader' | 'follower'
  /** How often the rows are overwritten, at random. */
  readonly passes: number
  readonly seed: number
  readonly signal?: AbortSignal
}

export interface OverwriteFigures {
  /** The tables' largest size ÷ their size when compacted. */
  readonly peakRatio: number
  /** These cover the second half of the overwrites. */
  readonly meanRatio: number
  readonly bytesPerSecond: number
  readonly writeAmplification: number
}

const writtenOf = ({ tableBytes }: EngineStats): number => tableBytes!.flushed + tableBytes!.compactionWritten

const tableBytesIn = (path: string): number =>
  readdirSync(path)
    .filter(name => name.endsWith('.sst'))
    .reduce((sum, name) => sum + (statSync(join(path, name), { throwIfNoEntry: false })?.size ?? 0), 0)

export class OverwrittenEngine {
  readonly #run: Overwrites
  readonly #engine: RocksEngine
  readonly #backlog: CompactionBacklog<undefined>
  readonly #rng: Rng
  readonly #rows: number
  readonly #sleeper = new Int32Array(new SharedArrayBuffer(4))
  #baseLevelBytes: number
  #sampledAtMs = -Infinity
  #diskBytes = 0
  #peakBytes = 0
  #writtenAtListing = 0
  #compactedBytes = 0

  private constructor(run: Overwrites) {
    const { path, scale } = run
    this.#run = run
    this.#rng = new Rng(run.seed)
    this.#rows = Math.round(run.rowsBytes / scale / rowBytes)
    this.#baseLevelBytes = baseLevelBytesFor(memtableBytes, run.rowsBytes / run.diskShare - run.rowsBytes)
    const sizes = { memtableBytes: memtableBytes / scale, baseLevelBytes: this.#baseLevelBytes }
    this.#engine = openRocksEngine({ path, scale, backgroundJobs: 3, ...sizes })
    this.#backlog = new CompactionBacklog({
      clock: { monotonicMs: () => this.#nowMs },
      config: defaultStoreConfig,
      later: (delayMs, end) => {
        this.#pause(delayMs)
        end()
      },
      resume: () => {},
    })
  }

  static async measure(run: Overwrites): Promise<OverwriteFigures> {
    const store = new OverwrittenEngine(run)
    try {
      await store.#load()
      await store.#overwrite(run.passes / 2)
      return await store.#overwrite(run.passes / 2)
    } finally {
      await store.#engine.close()
    }
  }

  get #nowMs(): number {
    return performance.now() * this.#run.scale
  }

  /** Blocks, because a timer cannot wait for a fraction of a millisecond. */
  #pause(ms: number): void {
    Atomics.wait(this.#sleeper, 0, 0, ms / this.#run.scale)
  }

  #put(row: number): void {
    const at = this.#rng.below(noise.length - valueBytes)
    this.#engine.write(new BatchWriter().put(Cf.Default, keyOf(row), noise.subarray(at, at + valueBytes)).finish())
  }

  async #load(): Promise<void> {
    for (let row = 0; row < this.#rows; row++) this.#put(row)
    this.#engine.compact(Cf.Default, keyOf(0), keyOf(this.#rows))
    while (this.#engine.stats().isCompacting === true) await sleep(5, undefined, { signal: this.#run.signal })
    this.#compactedBytes = this.#run.scale * this.#engine.stats().liveTableBytes!
  }

  async #overwrite(passes: number): Promise<OverwriteFigures> {
    const count = Math.round(passes * this.#rows)
    const startedMs = performance.now()
    const writtenBefore = writtenOf(this.#engine.stats())
    let sumBytes = 0
    for (let done = 0; done < count; done++) {
      await this.#admit()
      this.#put(this.#rng.below(this.#rows))
      sumBytes += this.#diskBytes
    }
    return {
      peakRatio: this.#peakBytes / this.#compactedBytes,
      meanRatio: sumBytes / count / this.#compactedBytes,
      bytesPerSecond: (1_000 * count * rowBytes) / (performance.now() - startedMs),
      writeAmplification: (writtenOf(this.#engine.stats()) - writtenBefore) / (count * rowBytes),
    }
  }

  /** Waits until the throttle has admitted one row, which stands for many entries. */
  async #admit(): Promise<void> {
    const backlog = this.#backlog
    const isLeader = this.#run.role === 'leader'
    for (let left = rowBytes * this.#run.scale; left > 0;) {
      if (this.#nowMs - this.#sampledAtMs >= sampleMs) await this.#sample()
      if (backlog.delaysApplying || (isLeader && backlog.debtBytes >= backlog.debtBytesMax)) {
        this.#pause(sampleMs / 2)
        continue
      }
      const bytes = Math.min(left, entryBytes)
      left -= bytes
      backlog.onApplied(bytes)
      if (isLeader) backlog.onProposed(bytes)
      backlog.onTurnEnd()
    }
  }

  /** Does what the store's timers do. */
  async #sample(): Promise<void> {
    await yieldToLoop(undefined, { signal: this.#run.signal })
    const { scale } = this.#run
    const stats = this.#engine.stats()
    this.#sampledAtMs = this.#nowMs
    // The engine's own figure lacks the output of running compactions. A listing is slow, so it may miss a hundredth of the rows.
    if (scale * (writtenOf(stats) - this.#writtenAtListing) >= this.#compactedBytes / 100) {
      this.#writtenAtListing = writtenOf(stats)
      this.#diskBytes = scale * tableBytesIn(this.#run.path)
      this.#peakBytes = Math.max(this.#peakBytes, this.#diskBytes)
    }
    const freeBytes = Math.max(0, this.#compactedBytes / this.#run.diskShare - this.#diskBytes)
    this.#baseLevelBytes = nextBaseLevelBytes(this.#baseLevelBytes, memtableBytes, freeBytes)
    this.#engine.setBaseLevel(this.#baseLevelBytes)
    this.#backlog.freeBytes = freeBytes
    this.#backlog.update({
      ...stats,
      pendingCompactionBytes: scale * stats.pendingCompactionBytes,
      liveTableBytes: scale * stats.liveTableBytes!,
      overlappingTableBytes: scale * stats.overlappingTableBytes!,
      topTableBytes: scale * stats.topTableBytes!,
      tableBytes: { ...stats.tableBytes!, flushed: scale * stats.tableBytes!.flushed },
    })
  }
}
