import { isInSpan, liveOf, sizeOf, type EtcdMember, type KeyValue, type Span } from '../../pd/api.js'
import { EventType } from '../../kvproto/generated/etcdserverpb.js'
import type { CallContext } from '../grpc/call.js'
import type { EtcdAccess } from './etcd-access.js'
import type { TaskView } from './task-view.js'

export interface WatchEvent {
  readonly type: number
  readonly kv: KeyValue
  readonly prevKv: KeyValue | undefined
}

/** A batch ends with the revision that takes it past this size. */
export const batchBytes = 256 << 10
export const eventBytes = ({ kv, prevKv }: WatchEvent): number => sizeOf(kv) + sizeOf(prevKv)

/** A watcher's position in the history. Watchers have no queues: a slow one falls behind, until its next revision is dropped. */
export class EventCursor {
  readonly #etcd: EtcdMember
  readonly #span: Span
  readonly #withPrevious: boolean
  readonly #view: TaskView
  /** The revision at the watcher's creation. Later ones can also be read from the member's recent events. */
  readonly #createdAt: bigint
  #next: bigint

  /** @param startRevision  0: the next revision */
  constructor(etcd: EtcdMember, span: Span, startRevision: bigint, withPrevious: boolean, view: TaskView) {
    this.#view = view
    this.#etcd = etcd
    this.#span = span
    this.#withPrevious = withPrevious
    this.#createdAt = etcd.state.history.revision
    this.#next = startRevision === 0n ? this.#createdAt + 1n : startRevision
  }

  get isCurrent(): boolean {
    return this.#next > this.#etcd.state.history.revision
  }
  get isCompacted(): boolean {
    return this.#next < this.#etcd.state.history.compactRevision && !this.#isRecent
  }
  get #isRecent(): boolean {
    return this.#next > this.#createdAt && this.#etcd.recent.has(this.#next)
  }

  /** @returns the next events, in whole revisions; none only if the cursor is current */
  take(): WatchEvent[] {
    if (this.isCurrent) return []
    const { history } = this.#etcd.state
    const events: WatchEvent[] = []
    let bytes = 0
    for (const { name, kv, previous } of (this.#isRecent ? this.#etcd.recent : history).eventsFrom(this.#next)) {
      if (bytes >= batchBytes && kv.modRevision > events.at(-1)!.kv.modRevision) {
        this.#next = kv.modRevision
        return events
      }
      if (!isInSpan(this.#span, name)) continue
      const type = kv.version === 0n ? EventType.DELETE : EventType.PUT
      const before = this.#withPrevious ? liveOf(previous) : undefined
      const event = {
        type,
        kv: this.#view.pair(kv),
        prevKv: before && this.#view.pair(before),
      }
      events.push(event)
      bytes += eventBytes(event)
    }
    this.#next = history.revision + 1n
    return events
  }
}

/**
 * Sends the events of one range until the call ends.
 * @returns true if the cursor's next revision was compacted first
 */
export function streamEvents(
  access: EtcdAccess,
  call: CallContext,
  cursor: EventCursor,
  send: (events: readonly WatchEvent[]) => Promise<void>,
): Promise<boolean> {
  return new Promise((resolve, reject) => {
    let isSending = false
    const pump = (): void => {
      if (isSending || call.isEnded) return
      if (cursor.isCompacted) return resolve(true)
      const events = cursor.take()
      if (events.length === 0) return
      isSending = true
      send(events)
        .then(() => {
          isSending = false
          pump()
        })
        .catch(reject)
    }
    access.follow(call, true, pump).then(() => {
      resolve(false)
    }, reject)
    pump()
  })
}
