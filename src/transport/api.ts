import type { DialRefusal } from '../common/errors.js'
import type { ReadHints } from '../common/flow/waiting-request.js'
import type { RaftEnvelope, RequestContext, RpcName, RpcResult, Requests } from '../wire/messages.js'
import type { QueueReport } from '../wire/queue-report.js'
import type { StoreId } from '../common/ids.js'
import type { Identity } from '../common/roles.js'

/** Why a call got no response. With `sent: false` it never reached the server. With `sent: true` the server may have executed it. */
export type CallFailure = {
  readonly kind: 'ConnectionLost' | 'Timeout' | 'Aborted' | 'QueueFull' | 'Refused' | 'Closed'
  readonly sent: boolean
  readonly reason: string
  readonly refusal?: DialRefusal
}
export type CallResult<N extends RpcName> =
  | { readonly answered: true; readonly result: RpcResult<N>; readonly queued?: QueueReport }
  | { readonly answered: false; readonly failure: CallFailure }

export interface CallOptions {
  readonly timeoutMs: number
  /**
   * The caller's overall time limit, which is never exceeded. If it is set, `timeoutMs` limits only inactivity: it is extended by the
   * round-trip time, and restarts whenever something that delays the call makes progress: the dial, its upload, data ahead of it in
   * either direction, or the server's replication over a slow link. It is also extended by the wait for admission that the server
   * reports for other calls.
   */
  readonly limitMs?: number | undefined
  /**
   * `timeoutMs` also runs while the server's name is being resolved. By default it starts afterwards. Set it if the call is made for
   * a caller with its own deadline.
   */
  readonly countsLookUp?: boolean
  /** Bulk calls stay in order, and yield to other traffic whatever their size. Any other call may overtake a larger one. */
  readonly isBulk?: boolean
  readonly signal?: AbortSignal | undefined
  /** The channel sets `isUploading` while it holds the request: until there is a connection, or until its last segment is sent. */
  readonly upload?: { isUploading: boolean } | undefined
}

const attemptLimitMs = 600_000

/** The options of a call whose timeout only serves to detect a silent server, whatever the distance and the bandwidth. */
export const attemptOf = (timeoutMs: number): CallOptions => ({ timeoutMs, limitMs: attemptLimitMs })

/** A node as its Hello names it. Without `nodeId`: any node of that role. */
export interface NodeRef {
  readonly role: 'store' | 'pd'
  readonly nodeId?: number
}

export const storeRef = (nodeId: number): NodeRef => ({ role: 'store', nodeId })
export const memberRef = (nodeId: number): NodeRef => ({ role: 'pd', nodeId })
export const anyMember: NodeRef = { role: 'pd' }

/** Sets whom a channel expects, before its first call. @returns the channel */
export function expecting<C extends Pick<RpcChannel, 'expects'>>(node: NodeRef | undefined, channel: C): C {
  channel.expects = node
  return channel
}

/** Makes calls to one address. Connects on first use, and reconnects with backoff and jitter. */
export interface RpcChannel {
  readonly address: string
  readonly isConnected: boolean
  /** The channel refuses any other node before it sends a request, and the next call resolves the name and dials again. */
  expects?: NodeRef | undefined
  /** The id in the Hello of the connected node. */
  readonly remoteId?: number | undefined
  /** Whether a dial is waiting for the server's name to be resolved. */
  readonly isResolving?: boolean
  /** True when calls are pending and the server has sent nothing, not even a pong, for at least half a second. */
  readonly isSilent?: boolean
  /** This process was suspended, and the connection has not responded to a ping since. */
  readonly isUnproven?: boolean
  /** When the server last confirmed a segment of a large request, in monotonic time. */
  readonly bulkAtMs?: number
  /** The round-trip time of the path, without queues; 0 until it has been measured. */
  readonly rttMs?: number
  /** Called once a second while `isSilent` is true. */
  onSilent?: (() => void) | undefined
  /** Closes the connection as if it had failed. Calls that were sent have an unknown outcome. The next call reconnects. */
  breakOff?(reason: string): void
  /**
   * Like `breakOff`, for a node whose response has shown that it is the wrong one. A connection lasts at least a second and no
   * backoff follows, so the node stays usable while the address leads to no other.
   */
  redial?(reason: string): void
  /** Sends a request. Never rejects. Calls made in one event-loop iteration are sent together. */
  call<N extends RpcName>(name: N, request: Requests[N], options: CallOptions): Promise<CallResult<N>>
  /** Like `call`, without a promise, for hot paths. `done` runs exactly once, and never before `send` returns. */
  send<N extends RpcName>(
    name: N,
    request: Requests[N],
    options: CallOptions,
    done: (result: CallResult<N>) => void,
  ): void
  close(): void
}

export interface RpcHandlerContext {
  readonly remote: string
  readonly role: 'client' | 'store' | 'pd'
  readonly nodeId: number
  /** From the sender's Hello. Absent or 0n if it did not know its cluster then. */
  readonly clusterId?: bigint
  /** Under TLS: the sender's certificate. Its role has been checked for this request. */
  readonly identity?: Identity | undefined
  /** The feature bits that the sender supports (wire/features.ts). */
  readonly features: bigint
  /** The connection is relayed by another node (tunnel.ts). */
  readonly isForwarded?: boolean
  /** When the request arrived, on the monotonic clock. */
  readonly arrivedAtMs: number
  /** A later time, if a large read has waited until then for its client to consume earlier responses. That wait is no sign of load. */
  readonly readyAtMs?: number
  /** Call it directly before `respond`, if the request has waited for admission. The response then reports that. */
  readonly reportWait?: (ms: number) => void
  /** Whether the request's connection has closed. */
  readonly isClosed?: () => boolean
  /** The request's gRPC call, or its BatchCommands stream. */
  readonly call?: { readonly isEnded: boolean } | undefined
  /** `respond` encodes the response before it returns, so the handler may reuse the response's memory afterwards. */
  readonly isWrittenAtOnce?: boolean
  /**
   * The protocol that the client speaks. Absent: karst's own. A kvproto client expects TiKV's behaviour:
   * - While max_ts is not synced, async commit and 1PC fail with MaxTimestampNotSynced. They do not fall back to
   *   two-phase commit, because not every client checks whether that happened.
   * - KvGet waits briefly for an async commit in progress instead of returning its lock.
   * - Commands that the client cannot split, such as a commit, may have more keys. The list of lock waits is not paged.
   * - A lock request that is woken gets a write conflict, unless it uses fair locking.
   * - A key expires at a whole second, rounded down, and the TTL that is left is rounded up.
   */
  readonly protocol?: 'kvproto' | undefined
  /**
   * For Query, Export and StageBackup. `stop` runs if the client cancels the request or disconnects before the
   * response, and must lead to one.
   */
  readonly onAbandoned?: (stop: () => void) => void
  /** Set for the requests of a command of `tikvpb.Tikv`. */
  readonly hints?: LoadHints | undefined
}

/** What a kvproto command says about its place in the queue of an overloaded store. */
export interface LoadHints {
  /** The command has been admitted before it was parsed. */
  readonly isAdmitted?: boolean
  /** An earlier request of the same command has run. */
  hasStarted: boolean
  /** @param withGroup  whether resource groups are enforced. If not, `group` and `source` are empty. */
  read(withGroup: boolean): ReadHints
}

/** Must call `respond` exactly once, now or later. Responses from one event-loop iteration are sent together. */
export type RpcHandler<N extends RpcName> = (
  request: Requests[N],
  respond: (result: RpcResult<N>) => void,
  context: RpcHandlerContext,
) => void

/** A handler for each of these requests. */
export type HandlersOf<Names extends RpcName> = { readonly [N in Names]: RpcHandler<N> }
export type RpcHandlers = Partial<HandlersOf<RpcName>>

/**
 * Types a group of handlers by the names that it has. Leave the type of the result to inference: where a server joins its groups, the
 * compiler can then check that every request in the table has a handler.
 */
export const handlersOf = <Names extends RpcName>(handlers: HandlersOf<Names>): HandlersOf<Names> => handlers

/** Sends Raft messages without acknowledgement. A region's appends stay in order. All are dropped while the target is disconnected. */
export interface RaftLinks {
  /** Queues a message until `flush`. @returns false when the target's queue is full and the message was dropped */
  send(to: StoreId, envelope: RaftEnvelope): boolean
  /** Sends the queued messages, batched per target. Call it at the end of a turn. */
  flush(): void
  /** Whether entries are queued for a slow link and moving, or were a moment ago. A write may then take any time, and still succeed. */
  isReplicating?(): boolean
  /** Keeps dialling a store whose connection is down or was never opened, as a message to it would. */
  redial?(to: StoreId): void
}

export type { RequestContext }
