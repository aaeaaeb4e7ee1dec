import { rangeOfRegion, type Region } from '../../common/cluster/region.js'
import { intersection } from '../../common/keys/key-range.js'
import { knob, knobValues, type KnobValues } from '../../common/knobs.js'
import { Cf, type ExpiryEstimate, type ScanPage } from '../../engine/api.js'
import { BatchWriter } from '../../engine/batch-writer.js'
import type { ExpiringRows } from '../api.js'
import { storeLimits } from '../config.js'
import type { Peer } from '../replica/peer.js'
import type { StoreShared } from '../context/shared.js'
import { noOptions } from '../replica/propose/write-ledger.js'
import { stopTracking, ProposalTracker } from '../replica/propose/proposal-tracker.js'

const knobs = {
  /** Limits of one page of a sweep: rows and key bytes. */
  pageRows: knob('store.sweep.rows', { usual: 1_024, least: 1 }),
  pageKeyBytes: knob('store.sweep.key-bytes', { usual: 256 << 10, least: 1 }),
  /** Regions whose expiry statistics are checked in one turn. */
  sliceRegions: knob('store.sweep.regions', { usual: 64, least: 1 }),
  /** Bytes of writes to a region that are tracked while a page is read. With more, the sweep stops and a later round resumes it. */
  trackedBytesMax: knob('store.sweep.watched-bytes', { usual: 4 << 20, least: 0 }),
}

type Shared = Pick<StoreShared, 'budget' | 'engine' | 'env' | 'guarded' | 'later' | 'peers' | 'ttlClock'>

interface Sweep {
  readonly peer: Peer
  readonly region: Region
  readonly rowsMax: number
  readonly rowBytes: number
  readonly untilMs: number
  readonly end: Uint8Array
  start: Uint8Array
}

/** Up to about a thousand files. */
const estimatedAtOnceBytesMax = 32 * 2 ** 30

/**
 * Deletes expired rows to reclaim their space:
 *
 *   leader       file statistics show many expired rows ─► scans the region page by page ─► proposes plain deletes
 *   every store  files hold expired rows and their tombstones ─► requests a compaction
 *
 * The log determines which rows are deleted and in what order, so the result does not depend on a replica's clock and replay repeats it.
 * One page of one region is in progress at a time. A region is scanned only if its file statistics show that it is worthwhile.
 */
export class ExpirySweeper {
  readonly #limits: KnobValues<typeof knobs>
  readonly #shared: Shared
  readonly #rows: ExpiringRows
  readonly #markDirty: (peer: Peer) => void
  /** For each local leader, the wall time up to which its expired rows have been swept. */
  readonly #sweptMs = new WeakMap<Peer, number>()
  #round: Iterator<Peer> | undefined
  #clock: { readonly atMs: number; readonly wallMs: number } | undefined
  #waitingBytes = 0
  #expiredBytes = 0
  #sums = { waiting: 0, expired: 0 }
  #rowsSwept = 0
  #bytesSwept = 0

  constructor(shared: Shared, rows: ExpiringRows, markDirty: (peer: Peer) => void) {
    this.#limits = knobValues(knobs, shared.env.knobs)
    this.#shared = shared
    this.#rows = rows
    this.#markDirty = markDirty
  }

  metrics(): Readonly<Record<string, number>> {
    return {
      store_expired_rows_swept_total: this.#rowsSwept,
      store_expired_bytes_swept_total: Math.round(this.#bytesSwept),
      store_expired_bytes_unswept: this.#waitingBytes,
      store_expired_bytes: this.#expiredBytes,
    }
  }

  run(): void {
    if (!this.#shared.ttlClock.isConfirmed) return
    const nowMs = this.#nowMs()
    if (this.#round !== undefined) return
    if (this.#isKnownClean(nowMs)) {
      this.#waitingBytes = this.#expiredBytes = 0
      return
    }
    this.#round = this.#shared.peers.values()
    this.#sums = { waiting: 0, expired: 0 }
    this.#slice(nowMs)
  }

  /**
   * One estimate for the whole store avoids visiting thousands of small regions when nothing has expired. In a large
   * store it would block the event loop, because it visits every file.
   */
  #isKnownClean(nowMs: number): boolean {
    const { engine } = this.#shared
    if (engine.stats().diskBytes > estimatedAtOnceBytesMax) return false
    const { expiredRows, deletions } = engine.estimateExpired(this.#rows.start, this.#rows.end, 0, nowMs)
    return expiredRows === 0 && deletions === 0
  }

  /**
   * The cluster's time, followed at no more than twice the speed of the monotonic clock. Deletes cannot be undone, so an operator gets
   * time to react even when most clocks step ahead together.
   */
  #nowMs(): number {
    const { clock } = this.#shared.env
    const atMs = clock.monotonicMs()
    const wallMs = this.#shared.ttlClock.nowMs()
    const believedMs =
      this.#clock === undefined ? wallMs : Math.min(wallMs, this.#clock.wallMs + 2 * (atMs - this.#clock.atMs))
    this.#clock = { atMs, wallMs: believedMs }
    return believedMs
  }

  #slice(nowMs: number): void {
    for (let checked = 0; checked < this.#limits.sliceRegions; checked++) {
      const next = this.#round!.next()
      if (next.done === true) {
        this.#round = undefined
        this.#waitingBytes = this.#sums.waiting
        this.#expiredBytes = this.#sums.expired
        return
      }
      const sweep = this.#planSweep(next.value, nowMs)
      if (sweep !== undefined) return this.#page(sweep)
    }
    this.#next()
  }

  #next(): void {
    this.#shared.later(storeLimits.sweepPauseMsMin, () => {
      this.#slice(this.#nowMs())
    })
  }

  /** Checks one region, and requests a compaction if that pays. @returns the sweep to run, if any */
  #planSweep(peer: Peer, nowMs: number): Sweep | undefined {
    const { region } = peer
    if (region === undefined || !peer.hasRowsInPlace) return undefined
    const range = intersection(rangeOfRegion(region), this.#rows)
    if (range === undefined) return undefined
    const { start, end } = range
    const sinceMs = peer.isLeader ? (this.#sweptMs.get(peer) ?? 0) : nowMs
    const found = this.#shared.engine.estimateExpired(start, end, sinceMs, nowMs)
    this.#sums.expired += found.expiredBytes
    if (isWorthRewriting(found)) this.#shared.engine.compact(Cf.Default, start, end)
    if (!peer.isLeader || found.freshBytes === 0) return undefined
    this.#sums.waiting += found.freshBytes
    // Estimate the expired rows that are not swept yet. Swept rows stay in the files, beside their tombstones, until a compaction.
    const unsweptRows = found.expiredRows - found.deletions
    if (!isLargeShare(found.freshBytes, found.bytes) && !isLargeShare(unsweptRows, found.rows)) return undefined
    const rowBytes = found.bytes / Math.max(1, found.rows)
    const rowsMax = Math.max(1, Math.min(this.#limits.pageRows, Math.floor(storeLimits.sweepReadBytes / rowBytes)))
    return { peer, region, start, end, rowsMax, rowBytes, untilMs: nowMs }
  }

  /** Reads the next page, as soon as all writes that were proposed before tracking began are visible. */
  #page(sweep: Sweep): void {
    const { peer } = sweep
    const waitMs = this.#shared.budget.waitMs('sweep')
    if (waitMs > 0) return this.#shared.later(waitMs, () => this.#page(sweep))
    const sinceMs = this.#shared.env.clock.monotonicMs()
    const tracker = new ProposalTracker(peer, this.#limits.trackedBytesMax)
    const read = (): void => {
      if (peer.isRemoved || !tracker.isGoodFor(peer)) return this.#end(sweep)
      if ((peer.state?.visibleIndex ?? 0) < tracker.floor) return this.#shared.later(1, read)
      const scan = this.#shared.engine.scanLater(
        {
          cf: Cf.Default,
          start: sweep.start,
          end: sweep.end,
          rowsMax: sweep.rowsMax,
          bytesMax: this.#limits.pageKeyBytes,
          valueTailBytes: this.#rows.tailBytes,
          isOnce: true,
        },
        result => {
          this.#shared.guarded(() => {
            // A failed scan only leaves the rows in place. Client reads will report the damage.
            if (result.ok) this.#shared.budget.run('sweep', () => this.#sweep(sweep, tracker, result.value, sinceMs))
            else this.#end(sweep)
          })
        },
      )
      if (scan === undefined) this.#end(sweep)
    }
    read()
  }

  #sweep(sweep: Sweep, tracker: ProposalTracker, page: ScanPage, sinceMs: number): void {
    const { peer, region } = sweep
    const nowMs = this.#nowMs()
    const expired = page.rows.filter(row => this.#rows.isExpired(row, nowMs)).map(({ key }) => key)
    const keys = tracker.untouched(expired)
    const goOn = (): void => {
      this.#pause(sweep, page, sinceMs)
    }
    if (keys.length === 0) return goOn()
    const writer = new BatchWriter()
    for (const key of keys) writer.del(Cf.Default, key)
    const records = writer.finish()
    this.#shared.budget.chargeBytes('sweep', records.length)
    const isProposed = peer.proposeTracked(tracker, {
      records,
      bytes: records.length,
      version: region.epoch.version,
      options: noOptions,
      done: result => {
        if (!result.ok) return this.#end(sweep)
        this.#rowsSwept += keys.length
        this.#bytesSwept += keys.length * sweep.rowBytes
        goOn()
      },
    })
    if (!isProposed) return this.#end(sweep)
    this.#markDirty(peer)
  }

  /** Schedules the next page after a pause, which leaves most of the time to other work. */
  #pause(sweep: Sweep, page: ScanPage, sinceMs: number): void {
    stopTracking(sweep.peer)
    const last = page.rows[page.rows.length - 1]
    if (page.resume !== undefined) sweep.start = page.resume
    else if (page.more && last !== undefined) sweep.start = new Uint8Array([...last.key, 0])
    else {
      this.#sweptMs.set(sweep.peer, sweep.untilMs)
      return this.#end(sweep)
    }
    const tookMs = this.#shared.env.clock.monotonicMs() - sinceMs
    const pauseMs = Math.max(storeLimits.sweepPauseMsMin, storeLimits.sweepPauseFactor * tookMs)
    this.#shared.later(pauseMs, () => {
      this.#page(sweep)
    })
  }

  /** Ends a sweep. A later round, or another leader, deletes any remaining rows. */
  #end({ peer }: Sweep): void {
    stopTracking(peer)
    this.#next()
  }
}

const isLargeShare = (part: number, whole: number): boolean => part * storeLimits.expiredShare >= whole

/** Fewer expired rows than this do not slow a scan enough to pay for a compaction. */
const expiredRowsMin = 10_000

/** Whether a large share of the bytes or of the rows has expired, and the files have the tombstones that let a compaction drop them. */
function isWorthRewriting({ rows, bytes, expiredBytes, expiredRows, deletions }: ExpiryEstimate): boolean {
  const isManyBytes = expiredBytes >= storeLimits.expiredBytesMin && isLargeShare(expiredBytes, bytes)
  const isManyRows = expiredRows >= expiredRowsMin && isLargeShare(expiredRows, rows)
  return (isManyBytes || isManyRows) && deletions * 2 >= expiredRows
}
