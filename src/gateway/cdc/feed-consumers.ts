/** What the change feeds of a store's gRPC ports share: quotas, the unread bytes of each connection, and metrics. */
import { Quota, type Client, type Share } from '../../common/flow/quota.js'

export interface FeedLimits {
  /** The Java clients open a stream for each region. */
  readonly streamsMax: number
  readonly subscriptionsMax: number
  /** A stream pauses when this much of its output is unread. It may exceed that by one batch of changes, of about 1 MiB. */
  readonly streamBytesMax: number
  /** All streams of a connection pause when this much of their output is unread. */
  readonly connectionBytesMax: number
}

export const defaultFeedLimits: FeedLimits = {
  streamsMax: 16_384,
  subscriptionsMax: 65_536,
  streamBytesMax: 512 << 10,
  connectionBytesMax: 16 << 20,
}

export interface FeedFlow {
  readonly isPaused: boolean
  /** Pauses or resumes the stream, after `FeedConnection.isFull` has changed. */
  regulate(): void
}

/** The streams of one connection. */
export class FeedConnection {
  readonly streams = new Set<FeedFlow>()
  unreadBytes = 0
  isFull = false
  /** When a gap of each cause was last logged, in monotonic ms. */
  readonly gapLoggedAtMs = new Map<string, number>()

  constructor(readonly bytesMax: number) {}

  /** @param bytes  negative for bytes that have been read or dropped */
  addUnread(bytes: number): void {
    this.unreadBytes += bytes
    const isFull = this.unreadBytes >= (this.isFull ? this.bytesMax / 2 : this.bytesMax)
    if (isFull === this.isFull) return
    this.isFull = isFull
    for (const stream of this.streams) stream.regulate()
  }
}

export class FeedConsumers {
  readonly subscriptions: Quota
  rowsSent = 0
  bytesSent = 0
  readonly #streams: Quota
  readonly #connections = new Map<string, FeedConnection>()
  readonly #errors = new Map<string, number>()

  constructor(readonly limits: FeedLimits = defaultFeedLimits) {
    this.subscriptions = new Quota(limits.subscriptionsMax)
    this.#streams = new Quota(limits.streamsMax)
  }

  /** @returns undefined if the client has used up its quota of streams */
  admit(client: Client): Share | undefined {
    return this.#streams.take(client)
  }

  join(remote: string, stream: FeedFlow): FeedConnection {
    const connection = this.#connections.get(remote) ?? new FeedConnection(this.limits.connectionBytesMax)
    this.#connections.set(remote, connection)
    connection.streams.add(stream)
    return connection
  }

  leave(remote: string, stream: FeedFlow): void {
    const { streams } = this.#connections.get(remote)!
    streams.delete(stream)
    if (streams.size === 0) this.#connections.delete(remote)
  }

  /** @param kind  the field of `cdcpb.Error` */
  countError(kind: string): void {
    this.#errors.set(kind, (this.#errors.get(kind) ?? 0) + 1)
  }

  metrics(): Record<string, number> {
    let unreadBytes = 0
    let paused = 0
    for (const connection of this.#connections.values()) {
      unreadBytes += connection.unreadBytes
      for (const { isPaused } of connection.streams) paused += Number(isPaused)
    }
    return {
      cdc_streams: this.#streams.total,
      cdc_streams_paused: paused,
      cdc_unread_bytes: unreadBytes,
      cdc_sent_rows_total: this.rowsSent,
      cdc_sent_bytes_total: this.bytesSent,
      ...Object.fromEntries([...this.#errors].map(([kind, count]) => [`cdc_errors_total{kind="${kind}"}`, count])),
    }
  }
}
