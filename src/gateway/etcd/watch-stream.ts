import { overQuota, Quota } from '../../common/flow/quota.js'
import { spanOf } from '../../pd/api.js'
import {
  EventType,
  FilterType,
  type WatchCreateRequest,
  type WatchRequest,
  type WatchResponse,
  type WatchService,
} from '../../kvproto/generated/etcdserverpb.js'
import type { BidiStream, StreamCalls } from '../grpc/call.js'
import type { Sent } from '../../kvproto/proto-codec.js'
import { requiresLeader, type EtcdAccess } from './etcd-access.js'
import { batchBytes, EventCursor, eventBytes, type WatchEvent } from './event-cursor.js'

export const watchLimits = {
  /** The most watchers on all streams of one listener together. */
  watchersMax: 10_000,
  /** The limit on a watcher's key and range end together. */
  rangeBytesMax: 16 << 10,
  /** An idle watcher that asked for progress notifications gets one this often; etcd's default. */
  progressMs: 10 * 60_000,
} as const

/** The id of a response that concerns no single watcher. */
const noWatchId = -1n

interface Watcher {
  readonly cursor: EventCursor
  readonly hiddenTypes: readonly number[]
  readonly isFragmented: boolean
  readonly wantsProgress: boolean
  sentAtMs: number
}

export function watchStreams(
  access: EtcdAccess,
  watchersMax: number = watchLimits.watchersMax,
): StreamCalls<WatchService> {
  const quota = new Quota(watchersMax)
  return { Watch: access.serve(stream => new WatchStream(access, stream, quota).run()) }
}

/** The watchers that share one Watch call. */
class WatchStream {
  readonly #access: EtcdAccess
  readonly #stream: BidiStream<WatchRequest, WatchResponse>
  readonly #quota: Quota
  readonly #watchers = new Map<bigint, Watcher>()
  #nextId = 0n
  #isSending = false
  #wantsProgress = false

  constructor(access: EtcdAccess, stream: BidiStream<WatchRequest, WatchResponse>, quota: Quota) {
    this.#access = access
    this.#stream = stream
    this.#quota = quota
  }

  /** Watchers outlive the client's half-close, as in etcd. */
  async run(): Promise<void> {
    const { call } = this.#stream
    try {
      await Promise.all([
        this.#access.follow(call, requiresLeader(call), () => {
          this.#pump()
        }),
        this.#receive(),
      ])
    } finally {
      for (const id of this.#watchers.keys()) this.#remove(id)
    }
  }

  async #receive(): Promise<void> {
    for await (const { createRequest, cancelRequest, progressRequest } of this.#stream) {
      if (createRequest !== undefined) await this.#create(createRequest)
      else if (cancelRequest !== undefined && this.#remove(cancelRequest.watchId)) {
        await this.#send({ watchId: cancelRequest.watchId, canceled: true })
      } else if (progressRequest !== undefined) this.#wantsProgress = true
      this.#pump()
    }
  }

  async #create(request: WatchCreateRequest): Promise<void> {
    const { env, etcd } = this.#access
    // Sync first, so that a watch that starts now does not deliver a write that another member acknowledged earlier.
    if (request.startRevision === 0n) await etcd.sync()
    if (this.#stream.call.isEnded) return
    const cancelReason = this.#refusal(request) ?? this.#takePlace()
    if (cancelReason !== undefined)
      return await this.#send({ watchId: noWatchId, created: true, canceled: true, cancelReason })
    while (this.#watchers.has(this.#nextId)) this.#nextId++
    const watchId = request.watchId === 0n ? this.#nextId++ : request.watchId
    this.#watchers.set(watchId, {
      cursor: new EventCursor(
        etcd,
        spanOfWatch(request),
        request.startRevision,
        request.prevKv,
        this.#access.viewOf(this.#stream.call),
      ),
      hiddenTypes: [
        [FilterType.NOPUT, EventType.PUT],
        [FilterType.NODELETE, EventType.DELETE],
      ]
        .filter(([filter]) => request.filters.includes(filter!))
        .map(([, type]) => type!),
      isFragmented: request.fragment,
      wantsProgress: request.progressNotify,
      sentAtMs: env.clock.monotonicMs(),
    })
    await this.#send({ watchId, created: true })
  }

  #refusal(request: WatchCreateRequest): string | undefined {
    const bytes = request.key.length + request.rangeEnd.length
    if (bytes > watchLimits.rangeBytesMax)
      return `the watched range has ${bytes} bytes, and the limit is ${watchLimits.rangeBytesMax}`
    const { start, end } = spanOfWatch(request)
    if (start >= end) return 'mvcc: watcher range is empty'
    const isDuplicate = request.watchId !== 0n && this.#watchers.has(request.watchId)
    return isDuplicate ? 'mvcc: duplicate watch ID provided on the WatchStream' : undefined
  }

  /** Takes a watcher slot. @returns the reason if none is free */
  #takePlace(): string | undefined {
    const { call } = this.#stream
    return this.#quota.take(call) === undefined ? overQuota(call, 'watchers', this.#quota.max) : undefined
  }

  #remove(id: bigint): boolean {
    const existed = this.#watchers.delete(id)
    if (existed) this.#quota.release(this.#stream.call)
    return existed
  }

  #send(response: Sent<WatchResponse>): Promise<void> {
    return this.#stream.send({ header: this.#access.header(), ...response })
  }

  /** Sends about one batch, and continues when the client has taken it. A watcher that was served goes to the back of the line. */
  #pump(): void {
    if (this.#isSending) return
    const nowMs = this.#access.env.clock.monotonicMs()
    const responses: Sent<WatchResponse>[] = []
    const served: [bigint, Watcher][] = []
    let bytes = 0
    for (const [watchId, watcher] of this.#watchers) {
      if (bytes >= batchBytes) break
      if (watcher.cursor.isCompacted) {
        this.#remove(watchId)
        responses.push({ watchId, canceled: true, compactRevision: this.#access.etcd.state.history.compactRevision })
        continue
      }
      const events = nextEvents(watcher)
      if (events.length === 0 && !(watcher.wantsProgress && nowMs - watcher.sentAtMs >= watchLimits.progressMs))
        continue
      watcher.sentAtMs = nowMs
      served.push([watchId, watcher])
      bytes += events.reduce((sum, event) => sum + eventBytes(event), 0)
      const parts = watcher.isFragmented ? fragmentsOf(events) : [events]
      responses.push(...parts.map(part => ({ watchId, events: part, fragment: part !== parts.at(-1) })))
    }
    for (const [watchId, watcher] of served) if (this.#watchers.delete(watchId)) this.#watchers.set(watchId, watcher)
    // A progress response promises that no watcher has an earlier event to come.
    if (this.#wantsProgress && [...this.#watchers.values()].every(({ cursor }) => cursor.isCurrent)) {
      this.#wantsProgress = false
      responses.push({ watchId: noWatchId })
    }
    if (responses.length === 0) return
    this.#isSending = true
    Promise.all(responses.map(response => this.#send(response)))
      .then(() => {
        this.#isSending = false
        if (!this.#stream.call.isEnded) this.#pump()
      })
      .catch((error: unknown) => {
        this.#stream.finish(error)
      })
  }
}

/** An empty key means the smallest key. */
const spanOfWatch = ({ key, rangeEnd }: WatchCreateRequest) =>
  spanOf({ key: key.length === 0 ? Uint8Array.of(0) : key, rangeEnd })

function nextEvents({ cursor, hiddenTypes }: Watcher): WatchEvent[] {
  let events: WatchEvent[] = []
  while (events.length === 0 && !cursor.isCurrent)
    events = cursor.take().filter(({ type }) => !hiddenTypes.includes(type))
  return events
}

function fragmentsOf(events: readonly WatchEvent[]): WatchEvent[][] {
  const parts: WatchEvent[][] = [[]]
  let bytes = 0
  for (const event of events) {
    if (bytes >= batchBytes) {
      parts.push([])
      bytes = 0
    }
    parts.at(-1)!.push(event)
    bytes += eventBytes(event)
  }
  return parts
}
