import { eventSize, type KeyHistory, type Version } from '../core/etcd/key-history.js'
import { etcdLimits } from '../core/etcd/types.js'

/** The size limit is twice that of the largest possible revision, which deletes every key. */
export const recentLimits = { ageMsMax: 30_000, bytesMax: 2 * etcdLimits.liveBytesMax } as const

interface Revision {
  readonly events: readonly Version[]
  readonly bytes: number
  readonly atMs: number
}

/**
 * The latest revisions that this member applied, for watchers that are still sending an earlier one. One large write can compact the
 * replicated history before the next event-loop iteration, so that history alone would cancel watchers that are not slow.
 */
export class RecentEvents {
  /** The revisions that are kept. They are consecutive, starting at `#first`. */
  readonly #revisions = new Map<bigint, Revision>()
  #first = 0n
  #bytes = 0

  has(revision: bigint): boolean {
    return this.#revisions.has(revision)
  }

  /** The events from `revision` on, oldest first; none unless it is kept. */
  *eventsFrom(revision: bigint): Generator<Version> {
    for (let at = revision; this.has(at); at++) yield* this.#revisions.get(at)!.events
  }

  /** Keeps the latest revision of `history`. */
  add(history: KeyHistory, nowMs: number): void {
    const { revision } = history
    if (!this.has(revision - 1n)) this.clear()
    if (this.#revisions.size === 0) this.#first = revision
    // Copy the versions, because compaction unlinks the previous version, and keeping a link would keep all older ones alive.
    const events = [...history.eventsFrom(revision)].map(version => ({
      ...version,
      previous: version.previous && { ...version.previous, previous: undefined },
    }))
    const bytes = events.reduce((sum, event) => sum + eventSize(event), 0)
    this.#revisions.set(revision, { events, bytes, atMs: nowMs })
    this.#bytes += bytes
    this.trim(nowMs)
  }

  trim(nowMs: number): void {
    for (let oldest; (oldest = this.#revisions.get(this.#first)) !== undefined;) {
      if (this.#bytes <= recentLimits.bytesMax && nowMs - oldest.atMs <= recentLimits.ageMsMax) return
      this.#bytes -= oldest.bytes
      this.#revisions.delete(this.#first++)
    }
  }

  clear(): void {
    this.#revisions.clear()
    this.#bytes = 0
  }
}
