import { copyBytes } from '../../common/encoding/bytes.js'
import { afterKey } from '../../common/keys/key-range.js'
import type { Region } from '../../common/cluster/region.js'
import { readU32 } from '../../common/encoding/u32.js'
import { BatchOp, batchRecordHeaderBytes, Cf } from '../../engine/api.js'
import { entryHeaderBytes } from '../apply/entry.js'
import type { Peer } from '../peer/peer.js'
import { dataFamilies, estimateSize } from '../split/region-size.js'
import type { SizePorts } from '../split/region-size.js'
import { Sample } from './sample.js'
import type { Drained, SampleLimits, Stream } from './sample.js'

/** A region is compacted when a quarter of its bytes or rows is dead, and that amounts to 1/32 of the split size. */
const deadShare = 4
const splitShare = 32
/**
 * The stricter threshold while deletes continue: large values or ranges must have left half of the region's bytes dead, and at least a
 * quarter of the split size.
 */
const busyDeadShare = 2
const busySplitShare = 4
/** The store has one sample for each kind of write, so that no kind displaces another. Each holds about 8,000 short keys. */
const sampleLimits: SampleLimits = { bytesMax: 2 << 20, streamItemsMax: 256 }
/** A region's sample is sparse if the store's limit has left it fewer keys than this. */
const denseItemsMin = 64
/** The average of sparse samples covers about the last 256 regions. */
const averageDecay = 1 - 1 / 256
/** The heap that a sampled write takes apart from its keys. */
const spanOverheadBytes = 256
/** The limit on size estimates per run, because each may read index blocks. The remaining regions wait for the next run. */
const measurementsPerRun = 1_024
const regionsPerRun = 256
/** A put counts as freeing space if it is small and its key's older value is large. Sizes are known only in blocks of 16 KiB. */
const smallValueBytesMax = 16 << 10
const largeValueBytesMin = 64 << 10

interface ReclaimerPorts extends SizePorts {
  readonly config: { readonly regionSplitBytes: number }
}

interface Span {
  readonly cf: Cf
  readonly start: Uint8Array
  /** The end of the deleted range; undefined if only the key `start` was written. */
  readonly end?: Uint8Array
}

const spanBytes = ({ start, end }: Span): number =>
  spanOverheadBytes + start.length + (end === undefined ? 0 : spanOverheadBytes + end.length)

/** What has been deleted or overwritten in a region since it was last compacted. */
class Dead {
  tombstones = 0
  rangeRows = 0
  bytes = 0
  /** The part of `bytes` in large values and ranges. */
  largeBytes = 0
  /** Something was deleted since the last run. */
  isGoingOn = false
  /** The region's streams in the store's samples: the writes whose dead bytes are not measured yet. */
  readonly puts: Stream<Span>
  readonly deletes: Stream<Span>
  readonly ranges: Stream<Span>

  constructor(puts: Sample<Span>, deletes: Sample<Span>, ranges: Sample<Span>) {
    this.puts = puts.newStream()
    this.deletes = deletes.newStream()
    this.ranges = ranges.newStream()
  }
}

/** The bytes of large values that one write has freed recently, on average over the regions whose samples were sparse. */
class SparseAverage {
  #bytes = 0
  #writes = 0

  /** Adds a region's writes, and the bytes that its sample shows. @returns the bytes that so many writes free on average */
  add(writes: number, bytes: number): number {
    this.#bytes = averageDecay * this.#bytes + bytes
    this.#writes = averageDecay * this.#writes + writes
    return (writes * this.#bytes) / this.#writes
  }
}

/** A region's sampled writes of one kind. */
interface Sampled extends Drained<Span> {
  readonly kind: 'puts' | 'deletes' | 'ranges'
}

/**
 * Compacts a region in which many rows or many bytes are dead. Tombstones are too small to trigger the engine's own compactions, so the
 * dead rows would keep their space and count towards the region's size, and it would never be merged. The counts do not survive a restart;
 * `Engine.reclaim` then finds the tombstones in the files.
 */
export class Reclaimer {
  readonly #dead = new WeakMap<Peer, Dead>()
  readonly #due = new Set<Peer>()
  readonly #puts = new Sample(sampleLimits, spanBytes)
  readonly #deletes = new Sample(sampleLimits, spanBytes)
  readonly #ranges = new Sample(sampleLimits, spanBytes)
  readonly #averages = { puts: new SparseAverage(), deletes: new SparseAverage(), ranges: new SparseAverage() }
  readonly #ports: ReclaimerPorts
  #isRunning = false

  constructor(ports: ReclaimerPorts) {
    this.#ports = ports
  }

  // Hot path: measure changes with bench put.
  onApplied(peer: Peer, data: Uint8Array): void {
    let dead: Dead | undefined
    for (let at = entryHeaderBytes; at < data.length; ) {
      const op = data[at]
      const cf = data[at + 1] as Cf
      const keyAt = at + batchRecordHeaderBytes
      const valueAt = keyAt + readU32(data, at + 4)
      at = valueAt + readU32(data, at + 8)
      // Conditional writes count as puts.
      const isPut = op !== BatchOp.Delete && op !== BatchOp.DeleteRange
      if (cf === Cf.Lock || (isPut && (cf !== Cf.Default || at - valueAt > smallValueBytesMax))) continue
      dead ??= this.#deadOf(peer)
      if (!isPut) dead.isGoingOn = true
      if (op === BatchOp.Delete) dead.tombstones++
      const sample = isPut ? this.#puts : op === BatchOp.Delete ? this.#deletes : this.#ranges
      const stream = isPut ? dead.puts : op === BatchOp.Delete ? dead.deletes : dead.ranges
      if (!sample.takesNext(stream)) continue
      const start = copyBytes(data.subarray(keyAt, valueAt))
      sample.add(
        stream,
        op === BatchOp.DeleteRange ? { cf, start, end: copyBytes(data.subarray(valueAt, at)) } : { cf, start },
      )
    }
  }

  #deadOf(peer: Peer): Dead {
    let dead = this.#dead.get(peer)
    if (dead === undefined) this.#dead.set(peer, (dead = new Dead(this.#puts, this.#deletes, this.#ranges)))
    this.#due.add(peer)
    return dead
  }

  #compact({ startKey, endKey }: Region): boolean {
    return dataFamilies.every(cf => this.#ports.engine.compact(cf, startKey, endKey))
  }

  /** Checks the regions with new deletes, one after another. It does nothing while the previous run is still waiting for the engine. */
  run(): void {
    if (this.#isRunning) return
    this.#isRunning = true
    this.#next([...this.#due].slice(0, regionsPerRun).values(), measurementsPerRun)
  }

  #next(peers: IterableIterator<Peer>, measurementsLeft: number): void {
    for (let next = peers.next(); next.done !== true && measurementsLeft > 0; next = peers.next()) {
      const peer = next.value
      this.#due.delete(peer)
      const dead = this.#dead.get(peer)!
      const samples = this.#takeSamples(dead)
      if (peer.isRemoved || peer.region === undefined) continue
      const left = samples.reduce((rest, { items }) => rest - items.length, measurementsLeft)
      return this.#measure(dead, samples, () => {
        this.#settle(peer, dead, isSettled => {
          if (!isSettled) this.#due.add(peer)
          this.#next(peers, left)
        })
      })
    }
    this.#isRunning = false
  }

  #takeSamples(dead: Dead): Sampled[] {
    return [
      { kind: 'deletes', ...this.#deletes.drain(dead.deletes) },
      { kind: 'puts', ...this.#puts.drain(dead.puts) },
      { kind: 'ranges', ...this.#ranges.drain(dead.ranges) },
    ]
  }

  /** Estimates the dead bytes from the sampled writes. The engine's files still hold the dead rows, so its size estimates include them. */
  #measure(dead: Dead, samples: readonly Sampled[], done: () => void): void {
    const spans = samples.flatMap(({ items }) => items)
    const ranges = spans.map(({ cf, start, end }) => ({ cf, start, end: end ?? afterKey(start) }))
    this.#ports.engine.estimateLater(ranges, result => {
      // Only a closed engine fails.
      if (!result.ok) return
      let at = 0
      for (const sample of samples) this.#count(dead, sample, result.value.slice(at, (at += sample.items.length)))
      this.#ports.guarded(done)
    })
  }

  #count(dead: Dead, { kind, weight, length }: Sampled, sizes: readonly { bytes: number; rows: number }[]): void {
    let largeBytes = 0
    for (const { bytes, rows } of sizes) {
      if (bytes >= largeValueBytesMin) largeBytes += weight * bytes
      else if (kind !== 'puts') dead.bytes += weight * bytes
      if (kind === 'ranges') dead.rangeRows += weight * rows
    }
    // A sparse sample often misses a region's large values, but the samples of many regions together show them.
    if (sizes.length < Math.min(length, denseItemsMin))
      largeBytes = Math.max(largeBytes, this.#averages[kind].add(length, largeBytes))
    dead.bytes += largeBytes
    dead.largeBytes += largeBytes
  }

  /** Compacts the region if enough of it is dead. @param done  false if the next run should check it again */
  #settle({ region, isRemoved }: Peer, dead: Dead, done: (isSettled: boolean) => void): void {
    if (isRemoved || region === undefined) return done(true)
    const { isGoingOn, tombstones, rangeRows } = dead
    dead.isGoingOn = false
    const bytes = isGoingOn ? dead.largeBytes : dead.bytes
    const least = this.#ports.config.regionSplitBytes / (isGoingOn ? busySplitShare : splitShare)
    const rows = isGoingOn ? 0 : tombstones + rangeRows
    if (bytes < least && rows === 0) return done(!isGoingOn)
    estimateSize(this.#ports, region, size => {
      // The estimate `size.keys` counts both a tombstone and the row that it hides.
      const bytesByRows = (size.bytes * rows) / Math.max(1, rows, size.keys - tombstones)
      if (Math.max(bytes, bytesByRows) < Math.max(least, size.bytes / (isGoingOn ? busyDeadShare : deadShare)))
        return done(!isGoingOn)
      if (!this.#compact(region)) return done(false)
      dead.tombstones -= tombstones
      dead.rangeRows = dead.bytes = dead.largeBytes = 0
      done(true)
    })
  }
}
