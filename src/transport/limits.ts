import { limits } from '../common/flow/limits.js'
import { knob, type KnobValues } from '../common/knobs.js'

/** The transport's fixed limits. Times are in ms and sizes in bytes. */
export const transportLimits = {
  /** Frames of one event-loop iteration share a message. At this size it is sent at once. */
  messageBytesSoft: 1 << 20,
  /** Largest message from a server: the soft size plus one frame of the largest size. */
  messageBytesMax: limits.frameBytesMax + (1 << 20),
  /**
   * Largest message to a server. A longer frame continues in the next message.
   * The WebSocket library does not report how much it buffers, so this bounds what an incomplete message can cost.
   */
  pieceBytesMax: 16 << 10,

  /** The time allowed for resolving a host name. By default, glibc waits 5 s for each of up to three name servers, twice. */
  lookUpMsMax: 30_000,
  /** How long a dial waits for a name that was resolved before. It then uses the earlier addresses. */
  lookUpAgainMsMax: 200,
  /** The time allowed for each later step of a dial: TCP, TLS, the WebSocket upgrade, and the other side's Hello. */
  handshakeMsMax: 3_000,
  /** The interval of liveness checks on a connection. */
  tickMs: 1_000,
  /** After this many intervals without any input, despite pings, the connection is considered dead. */
  silentTicksMax: 3,
  /** A server that receives bytes and has had nothing to send for this long sends a Receipt. */
  receiptMs: 400,
  /** A ping that takes this much longer than two round trips is queued behind data. */
  pingLateMs: 250,

  backoffMsMin: 50,
  backoffMsMax: 2_000,
  /** A connection that closes sooner counts as a failed dial, so that a flapping one backs off. */
  stableMs: 1_000,

  /** Concurrent requests per connection; above it the server responds with ServerIsBusy. It also limits a channel's calls. */
  requestsInFlightMax: 16_384,
  /** A channel's limit on encoded calls that wait for a dial, plus bytes that its connection has not sent yet. */
  channelBytesMax: 32 << 20,
  /** A client with this many bytes of unread responses gets ServerIsBusy for new requests. */
  unreadBytesBusy: 16 << 20,
  /** A client with this many unread bytes has no request processed, not even rejected, until it reads some. */
  unreadBytesHeld: 24 << 20,
  /** A client with this many unread bytes is disconnected. Large responses reserve memory in advance, so this should not be reached. */
  unreadBytesMax: 64 << 20,
  /** While the response memory is exhausted, a connection with this many unread bytes gets ServerIsBusy. */
  unreadBytesBusyWhenFull: 256 << 10,
  /** The large reads of one connection that may wait for response memory, and the total size of their requests. */
  largeWaitingMax: 4_096,
  largeWaitingBytesMax: 16 << 20,
  /** While large reads wait for memory, a connection that has read none of its responses for this long is closed. */
  stalledMsMax: 10_000,
  /** A paused connection that has read none of its responses for this long is closed, even if no other connection needs the memory. */
  pausedMsMax: 60_000,
  /** Bytes of one connection's queued requests; more closes it. karst's own channels may have 32 MiB in flight. */
  inboxBytesMax: (32 << 20) + limits.frameBytesMax + (1 << 20),
  /** If the socket can pause, the server stops reading from a connection with this many queued bytes. */
  inboxPauseBytes: 1 << 20,
  /** A connection that sends nothing for this long, not even a pong, is closed. */
  silentMsMax: 120_000,

  /** Raft bytes queued for one store, including those in its socket. Entries and snapshots may use half, and small ones more. */
  raftQueueBytesMax: 64 << 20,
  /** The default budget of the queues to all stores together (peers/queue-budget.ts). */
  raftQueuesBytesMax: 128 << 20,
  /** The newest Raft messages that are kept while a store is being dialled. */
  raftKeptMax: 64,
  raftKeptBytesMax: 1 << 20,
  /** A store that has been sent nothing for this long is no longer redialled in the background. */
  raftWantedMs: 30_000,
} as const

/** How a sender divides what it sends. A receiver accepts any division. */
export const senderKnobs = {
  /** The size of the messages in which a frame travels to a server. */
  pieceBytes: knob('transport.piece-bytes', { usual: transportLimits.pieceBytesMax, least: 16 }),
  /** Frames above this size are sent in segments even on a local path, which may be slow too. */
  unpacedBytesMax: knob('transport.unpaced-bytes', { usual: 2 << 20, least: 0 }),
  /** Raft batches are split into frames of this size, so that the receiver can start before all has arrived. */
  raftFrameBytesSoft: knob('transport.raft-frame.bytes', { usual: 512 << 10, least: 0 }),
  raftFrameEnvelopesMax: knob('transport.raft-frame.envelopes', { usual: 4_096, least: 1 }),
}
export type SenderLimits = KnobValues<typeof senderKnobs>

/** Memory and time limits for all clients of one server together. They are configured under `server.…`, or by PD's own keys. */
export interface ServerBudgets {
  /** The budget for reserved and unread responses. Large reads wait until their response fits. */
  readonly responseBytesMax: number
  /** Requests that are being processed. Above it, new ones get ServerIsBusy. */
  readonly requestBytesMax: number
  /** Queued requests. Above it, a connection that has more than 1 MiB queued and sends more is closed. */
  readonly inboxBytesMax: number
  /** Incomplete frames. Above it, the connection with the slowest one is closed. */
  readonly unfinishedBytesMax: number
  /** How far an incomplete frame may fall behind the minimum rate. */
  readonly unfinishedMsMax: number
  /** The time allowed for each step of a connection's handshake, and the bytes that it may send until the last. */
  readonly helloMsMax: number
  readonly helloBytesMax: number
}

export const defaultBudgets: ServerBudgets = {
  responseBytesMax: 48 << 20,
  requestBytesMax: 256 << 20,
  inboxBytesMax: 128 << 20,
  unfinishedBytesMax: 64 << 20,
  unfinishedMsMax: 30_000,
  helloMsMax: 3_000,
  helloBytesMax: 64 << 10,
}
