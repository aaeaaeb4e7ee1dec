import type { Region } from '../../common/cluster/region.js'
import { readU32 } from '../../common/encoding/u32.js'
import { BatchOp, batchRecordHeaderBytes, Cf, type HiddenSize } from '../../engine/api.js'
import { entryHeaderBytes } from '../replica/apply/entry.js'
import type { Peer } from '../replica/peer.js'
import { dataFamilies, estimateSize, type SizePorts } from '../context/region-size.js'
import { denseWrites, Sample, weightOf } from './sample.js'

/** A region is compacted when a quarter of its bytes or rows is dead, and that amounts to 1/32 of the split size. */
const deadShare = 4
const splitShare = 32
/**
 * The stricter threshold while deletes continue: large values or ranges must have left half of the region's bytes dead, and at least a
 * quarter of the split size.
 */
const busyDeadShare = 2
const busySplitShare = 4
/**
 * A region's writes are sampled ever more thinly, until a run restarts its count. A run restarts as many regions as have this many densely
 * sampled writes. That limits the store's size estimates, each of which may read index blocks.
 */
const restartedWritesPerRun = 1_024
const regionsPerRun = 256
/** A put counts as freeing space if it is small and its key's older value is large. Sizes are known only in blocks of up to 16 KiB. */
const smallValueBytesMax = 16 << 10
const largeValueBytesMin = 64 << 10
/** Only many smaller rows are worth a compaction, so it is enough to look up one delete in this many for them. */
const smallWeightMin = 8

interface ReclaimerPorts extends SizePorts {
  readonly config: { readonly regionSplitBytes: number }
}

/** What has been deleted or overwritten in a region since it was last compacted. */
class Dead {
  tombstones = 0
  rangeRows = 0
  bytes = 0
  /** The part of `bytes` in large values and ranges. */
  largeBytes = 0
  /** Something was deleted since the last run. */
  isGoingOn = false
  /** The writes of each kind since the region's count was restarted. */
  puts = 0
  deletes = 0
  ranges = 0
}

/**
 * Compacts a region in which many rows or many bytes are dead. Tombstones are too small to trigger the engine's own compactions, so the
 * dead rows would keep their space and count towards the region's size, and it would never be merged. The counts do not survive a restart;
 * `Engine.reclaim` then finds the tombstones in the files.
 */
export class Reclaimer {
  readonly #dead = new WeakMap<Peer, Dead>()
  /** The regions to check: those with deletes, and those in which puts have freed space. */
  readonly #due = new Set<Peer>()
  /** The regions whose count of writes is not 0, oldest first. */
  readonly #counting = new Set<Dead>()
  /**
   * Puts and deletes, as candidates for hiding a large value. The engine rules most of them out from memory. They are separate, so that
   * puts do not use up the lookups of deletes.
   */
  readonly #puts: Sample<Peer>
  readonly #deletes: Sample<Peer>
  /** Deletes, for the bytes of all other rows. */
  readonly #small: Sample<Peer>
  readonly #ranges: Sample<Peer>
  readonly #ports: ReclaimerPorts
  #isRunning = false

  constructor(ports: ReclaimerPorts) {
    this.#ports = ports
    const count = this.#count.bind(this)
    const countLarge = (peer: Peer, size: HiddenSize, weight: number): void => {
      if (size.bytes >= largeValueBytesMin) count(peer, size, weight)
    }
    this.#puts = new Sample(ports, BatchOp.Put, countLarge)
    this.#deletes = new Sample(ports, BatchOp.Put, countLarge)
    this.#small = new Sample(ports, BatchOp.Delete, (peer, size, weight) => {
      if (size.bytes < largeValueBytesMin) count(peer, size, weight)
    })
    this.#ranges = new Sample(ports, BatchOp.DeleteRange, count)
  }

  // Hot path: measure changes with bench put.
  onApplied(peer: Peer, data: Uint8Array): void {
    let dead: Dead | undefined
    let hasDeletes = false
    for (let at = entryHeaderBytes; at < data.length;) {
      const op = data[at]
      const cf = data[at + 1] as Cf
      const keyAt = at + batchRecordHeaderBytes
      const valueAt = keyAt + readU32(data, at + 4)
      at = valueAt + readU32(data, at + 8)
      // Conditional writes count as puts.
      const isPut = op !== BatchOp.Delete && op !== BatchOp.DeleteRange
      if (cf === Cf.Lock || (isPut && (cf !== Cf.Default || at - valueAt > smallValueBytesMax))) continue
      dead ??= this.#deadOf(peer)
      if (!isPut) dead.isGoingOn = hasDeletes = true
      const weight = weightOf(isPut ? ++dead.puts : op === BatchOp.Delete ? ++dead.deletes : ++dead.ranges)
      if (op === BatchOp.Delete) {
        const smallWeight = weightOf(dead.deletes, smallWeightMin, ++dead.tombstones)
        if (smallWeight > 0) this.#small.add(peer, smallWeight, cf, data.subarray(keyAt, valueAt))
      }
      if (weight === 0) continue
      const key = data.subarray(keyAt, valueAt)
      if (op === BatchOp.DeleteRange) this.#ranges.add(peer, weight, cf, key, data.subarray(valueAt, at))
      else if (cf === Cf.Default) (isPut ? this.#puts : this.#deletes).add(peer, weight, cf, key)
    }
    if (hasDeletes) this.#due.add(peer)
  }

  #deadOf(peer: Peer): Dead {
    let dead = this.#dead.get(peer)
    if (dead === undefined) this.#dead.set(peer, (dead = new Dead()))
    if (dead.puts + dead.deletes + dead.ranges === 0) this.#counting.add(dead)
    return dead
  }

  /** Adds what a sampled write hides. The engine's files still hold the dead rows, so its size estimates include them. */
  #count(peer: Peer, { bytes, rows }: HiddenSize, weight: number): void {
    const dead = this.#dead.get(peer)!
    dead.bytes += weight * bytes
    if (bytes >= largeValueBytesMin) dead.largeBytes += weight * bytes
    dead.rangeRows += weight * rows
    this.#due.add(peer)
  }

  #compact({ startKey, endKey }: Region): boolean {
    return dataFamilies.every(cf => this.#ports.engine.compact(cf, startKey, endKey))
  }

  /** Checks the regions that are due, one after another. It does nothing while the previous run is still waiting for the engine. */
  run(): void {
    if (this.#isRunning) return
    this.#isRunning = true
    this.#restartCounts()
    const check = (): void => this.#next([...this.#due].slice(0, regionsPerRun).values())
    this.#puts.flush(() => this.#deletes.flush(() => this.#small.flush(() => this.#ranges.flush(check))))
  }

  #restartCounts(): void {
    let writesLeft = restartedWritesPerRun
    for (const dead of this.#counting) {
      if (writesLeft <= 0) return
      for (const writes of [dead.puts, dead.deletes, dead.ranges]) writesLeft -= Math.min(writes, denseWrites)
      dead.puts = dead.deletes = dead.ranges = 0
      this.#counting.delete(dead)
    }
  }

  #next(peers: IterableIterator<Peer>): void {
    const next = peers.next()
    if (next.done === true) {
      this.#isRunning = false
      return
    }
    const peer = next.value
    this.#due.delete(peer)
    this.#settle(peer, this.#dead.get(peer)!, isSettled => {
      if (!isSettled) this.#due.add(peer)
      this.#next(peers)
    })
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
