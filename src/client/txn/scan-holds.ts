/** Keeps GC from collecting the snapshot of a scan or query that is still being read. */
import type { Env, Timer } from '../../common/env.js'
import { physicalOf, type Ts } from '../../common/ids.js'
import { tenantLimits } from '../../common/tenant.js'
import type { WatchBarrier } from './watch-barrier.js'

/** A scan that ends within this time costs no request to PD. */
const checkMs = 5_000
/** A held snapshot outlives its last scan by this long, so that the program can begin the next scan of it, or commit. */
const lingerMs = 60_000
/** A scan that nobody has read for this long counts as abandoned. After the end of its transaction, `lingerMs` is enough. */
const idleMsMax = 3_600_000
/** PD refuses a tenant's barrier at an older snapshot, and the client's other scans and watches share that barrier. */
const ageMsMax = tenantLimits.barrierAgeMsMax
/** A scan of a further snapshot tries again at each row. Until then, the barrier of an older one protects it. */
const snapshotsMax = 65_536

/** What the holds need of `TxnCalls`. */
interface HoldingClient {
  readonly env: Env
  readonly nowMs: number
  readonly about: Ts
  readonly barrier: WatchBarrier
  readonly scanHolds: ScanHolds
}

/** The transaction that a scan belongs to. */
export interface ScanOwner {
  readonly hasEnded: boolean
}

/** What the open scans at one timestamp share. */
interface ScannedSnapshot {
  readonly ts: Ts
  readonly sinceMs: number
  scans: number
  /** Undefined unless all its scans have been those of one transaction. */
  owner: ScanOwner | undefined
  /** A scan has advanced since the last check. Rows come too often to read the clock for each. */
  isRead: boolean
  readAtMs: number
  isHeld: boolean
  isForgotten: boolean
}

/** The snapshots that a client is scanning. One timer adds those of slow scans to the client's GC barrier. */
export class ScanHolds {
  readonly #calls: HoldingClient
  readonly #snapshots = new Map<Ts, ScannedSnapshot>()
  #timer: Timer | undefined
  #isClosed = false

  constructor(calls: HoldingClient) {
    this.#calls = calls
  }

  /** @returns undefined if the client is closed, or tracks too many snapshots */
  join(ts: Ts, owner: ScanOwner | undefined): ScannedSnapshot | undefined {
    let snapshot = this.#snapshots.get(ts)
    if (snapshot === undefined) {
      if (this.#isClosed || this.#snapshots.size >= snapshotsMax) return undefined
      const { nowMs, env } = this.#calls
      snapshot = {
        ts,
        sinceMs: nowMs,
        scans: 0,
        owner,
        isRead: true,
        readAtMs: nowMs,
        isHeld: false,
        isForgotten: false,
      }
      this.#snapshots.set(ts, snapshot)
      this.#timer ??= env.setTimer(checkMs, this.#check)
    }
    if (snapshot.owner !== owner) snapshot.owner = undefined
    snapshot.scans++
    return snapshot
  }

  leave(snapshot: ScannedSnapshot): void {
    snapshot.isRead = true
    if (--snapshot.scans === 0 && !snapshot.isHeld && !snapshot.isForgotten) this.#forget(snapshot)
  }

  close(): void {
    this.#isClosed = true
    for (const snapshot of this.#snapshots.values()) this.#forget(snapshot)
  }

  readonly #check = (): void => {
    this.#timer = undefined
    const { nowMs, about, barrier } = this.#calls
    for (const snapshot of this.#snapshots.values()) {
      const { ts, sinceMs, scans, owner, isRead, isHeld } = snapshot
      if (isRead) snapshot.readAtMs = nowMs
      snapshot.isRead = false
      if (nowMs - snapshot.readAtMs >= (scans > 0 && owner?.hasEnded !== true ? idleMsMax : lingerMs))
        this.#forget(snapshot)
      else if (Math.max(nowMs - sinceMs, physicalOf(about) - physicalOf(ts)) >= ageMsMax) this.#release(snapshot)
      else if (isHeld ? isRead : nowMs - sinceMs >= checkMs) {
        snapshot.isHeld = true
        barrier.hold(snapshot, ts)
      }
    }
    if (this.#snapshots.size > 0) this.#timer = this.#calls.env.setTimer(checkMs, this.#check)
  }

  #release(snapshot: ScannedSnapshot): void {
    if (snapshot.isHeld) this.#calls.barrier.release(snapshot)
    snapshot.isHeld = false
  }

  #forget(snapshot: ScannedSnapshot): void {
    this.#release(snapshot)
    snapshot.isForgotten = true
    this.#snapshots.delete(snapshot.ts)
    if (this.#snapshots.size > 0) return
    this.#timer?.cancel()
    this.#timer = undefined
  }
}

/** One iteration of a scan or query. */
export class ScanHold {
  #source: { readonly calls: HoldingClient; readonly ts: Ts } | undefined
  #snapshot: ScannedSnapshot | undefined
  /** Set it before `begin`. */
  owner: ScanOwner | undefined

  /** Call it as soon as the scan's timestamp is known. */
  begin(source: { readonly calls: HoldingClient; readonly ts: Ts }): void {
    this.#source = source
    this.touch()
  }

  /** The scan has sent a request, or the program has taken a row. A scan that counted as abandoned is held again. */
  touch(): void {
    if (this.#snapshot?.isForgotten !== false)
      this.#snapshot = this.#source?.calls.scanHolds.join(this.#source.ts, this.owner)
    if (this.#snapshot !== undefined) this.#snapshot.isRead = true
  }

  end(): void {
    if (this.#snapshot !== undefined) this.#source!.calls.scanHolds.leave(this.#snapshot)
    this.#source = this.#snapshot = undefined
  }
}
