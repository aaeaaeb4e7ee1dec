import { ByteSlab } from '../../common/encoding/byte-slab.js'
import type { Env, Listener, LogFields, Network, Timer } from '../../common/env.js'
import { limits } from '../../common/flow/limits.js'
import { Quota } from '../../common/flow/quota.js'
import { FrameDecoder } from '../../wire/codec.js'
import { frameErrorKinds } from '../../wire/frame.js'
import type { Hello, RaftEnvelope } from '../../wire/messages.js'
import { Framing } from '../../wire/segments.js'
import { ResponseMemory } from '../memory/response-memory.js'
import type { RpcHandlers } from '../api.js'
import type { Incarnations } from '../auth/incarnations.js'
import { Counters } from '../counters.js'
import type { ClusterSecret } from '../auth/handshake.js'
import { defaultBudgets, transportLimits, type ServerBudgets } from '../limits.js'
import type { Compression } from '../segments/compression.js'
import { ServerConnection } from './server-connection.js'
import { damageCounter, type ServerParts } from './server-parts.js'
import { Tunnels } from './tunnel.js'
import { Turns } from './turns.js'
import { UnfinishedFrames } from '../memory/partial-frames.js'
import { WorkClock } from '../../common/flow/work-clock.js'
import { WriterPool } from '../memory/writer-pool.js'

export interface RpcServerOptions {
  readonly env: Env
  /** `host:port`; port 0 picks a free port. */
  readonly address: string
  /** The network to listen on. Default: that of `env`. */
  readonly network?: Pick<Network, 'listen'> | undefined
  /** Returns this node's Hello. Called for every connection, because the cluster id may become known later. */
  readonly hello: () => Hello
  /** The cluster secret. Stores and PD members that connect must prove that they know it. */
  readonly secret: ClusterSecret
  /** Tracks the incarnations of peers with this node's role, if any connect. All of a node's listeners and outgoing links share it. */
  readonly incarnations?: Incarnations | undefined
  readonly handlers: RpcHandlers
  /** Receives Raft messages from other nodes; the bytes are owned. Without it, Raft frames are refused. */
  readonly onRaft?: ((envelope: RaftEnvelope) => void) | undefined
  readonly budgets?: ServerBudgets | undefined
  /** Lets other nodes send compressed segments. */
  readonly compression?: Compression | undefined
  /** Whether this node's Raft entries are queued for a slow link, and moving. Clients then extend their attempts. */
  readonly isReplicating?: (() => boolean) | undefined
  /** Whether a client's connection may be relayed to this address. Default: to none. */
  readonly forwardsTo?: ((address: string) => boolean) | undefined
}

export interface RpcServer {
  /** The bound address, with the actual port if port 0 was requested. */
  readonly address: string
  metrics(): Record<string, number>
  /** Stops listening and closes all connections. */
  close(): void
}

/** Starts an RPC server. Rejects if the address is in use or malformed. */
export async function listenRpc(options: RpcServerOptions): Promise<RpcServer> {
  const server = new Server(options)
  await server.listen(options.network ?? options.env.network, options.address)
  return server
}

const counterNames = [
  'transport_connections_accepted_total',
  'transport_requests_total',
  'transport_raft_envelopes_received_total',
  'transport_hello_mismatches_total',
  'transport_slow_clients_total',
  'transport_busy_answers_total',
  'transport_cancelled_requests_total',
  'transport_denied_requests_total',
  'transport_received_bytes_total',
  'transport_sent_bytes_total',
  'transport_overrun_connections_total',
  'transport_forged_proofs_total',
  'transport_unfinished_connections_total',
  'transport_receipts_sent_total',
]

const warningMsMin = 1_000
/** The same refusal is logged again after this time. At most `refusalsMax` different ones are remembered. */
const refusalAgainMs = 60_000
const refusalsMax = 64

class Server implements RpcServer {
  readonly #env: Env
  readonly #parts: ServerParts<ServerConnection>
  readonly #counters = new Counters(...counterNames, ...frameErrorKinds.map(damageCounter))
  readonly #connections = new Set<ServerConnection>()
  #dirty: ServerConnection[] = []
  readonly #turns: Turns
  readonly #responseMemory: ResponseMemory
  readonly #held = { inboxBytes: 0 }
  readonly #unfinished: UnfinishedFrames
  #listener: Listener | undefined
  #tickTimer: Timer | undefined
  #needsMemoryUntilMs = -Infinity
  #isClosed = false
  #warnedAtMs = -Infinity
  #suppressed = 0
  /** The time at which each reason for refusing a connection was last logged. */
  readonly #refusals = new Map<string, number>()

  constructor(options: RpcServerOptions) {
    this.#env = options.env
    const budgets = options.budgets ?? defaultBudgets
    this.#responseMemory = new ResponseMemory({
      bytesMax: budgets.responseBytesMax,
      shareBytesMax: transportLimits.unreadBytesBusy,
    })
    this.#unfinished = new UnfinishedFrames({ bytesMax: budgets.unfinishedBytesMax, msMax: budgets.unfinishedMsMax })
    const work = new WorkClock(options.env.clock)
    this.#turns = new Turns(options.env, work, () => {
      this.#armTick()
    })
    const { compression, isReplicating = () => false } = options
    const framing =
      Framing.Segments |
      (compression === undefined ? 0 : Framing.Zstd) |
      (options.onRaft === undefined ? 0 : Framing.SteadyFrames)
    this.#parts = {
      env: options.env,
      hello: () => ({ framing, ...options.hello() }),
      secret: options.secret,
      incarnations: options.incarnations,
      handlers: options.handlers,
      compression,
      isReplicating,
      onRaft: options.onRaft,
      budgets,
      counters: this.#counters,
      turns: this.#turns,
      responseMemory: this.#responseMemory,
      held: this.#held,
      tunnels: new Tunnels(options.env, options.forwardsTo ?? (() => false)),
      unfinished: this.#unfinished,
      // A snapshot's sender chooses the size of its chunks, so a window of the largest ones must fit whatever is configured here.
      requests: new Quota(budgets.requestBytesMax, Math.max(budgets.requestBytesMax, 4 * limits.frameBytesMax)),
      slab: new ByteSlab(),
      decoder: new FrameDecoder(),
      writers: new WriterPool(),
      work,
      warn: (event, fields) => this.#warn(event, fields),
      awaitRest: () => {
        this.#unfinished.makeSpace()
        this.#armTick()
      },
      watch: () => {
        this.#armTick()
      },
      needMemory: () => {
        this.#needsMemoryUntilMs = options.env.clock.monotonicMs() + 2 * transportLimits.stalledMsMax
        this.#armTick()
      },
      onDirty: connection => this.#onDirty(connection),
      onClosed: connection => {
        this.#connections.delete(connection)
      },
    }
  }

  get address(): string {
    return this.#listener?.address ?? ''
  }

  async listen(network: Pick<Network, 'listen'>, address: string): Promise<void> {
    this.#listener = await network.listen(address, connection => {
      this.#counters.add('transport_connections_accepted_total')
      const accepted = new ServerConnection(this.#parts, connection)
      this.#connections.add(accepted)
      if (this.#isClosed) accepted.close('the server is closed')
      return accepted
    })
  }

  metrics(): Record<string, number> {
    const { budgets } = this.#parts
    let requests = 0
    let unreadBytes = 0
    let waitingReads = 0
    for (const connection of this.#connections) {
      requests += connection.inFlight
      unreadBytes += connection.bufferedBytes()
      waitingReads += connection.waitingReads
    }
    return {
      ...this.#counters.read(),
      ...this.#parts.tunnels.metrics(),
      transport_connections: this.#connections.size,
      transport_requests_in_flight: requests,
      transport_unread_bytes: unreadBytes,
      transport_waiting_reads: waitingReads,
      transport_waiting_connections: this.#turns.waiting,
      transport_answer_bytes: this.#responseMemory.heldBytes,
      transport_inbox_bytes: this.#held.inboxBytes,
      transport_request_bytes: this.#parts.requests.total,
      transport_unfinished_bytes: this.#unfinished.bytes,
      'memory_budget_bytes{of="transport_answer_bytes"}': budgets.responseBytesMax,
      'memory_budget_bytes{of="transport_inbox_bytes"}': budgets.inboxBytesMax,
      'memory_budget_bytes{of="transport_request_bytes"}': budgets.requestBytesMax,
      'memory_budget_bytes{of="transport_unfinished_bytes"}': budgets.unfinishedBytesMax,
    }
  }

  close(): void {
    if (this.#isClosed) return
    this.#isClosed = true
    this.#tickTimer?.cancel()
    for (const connection of this.#connections) {
      connection.flush()
      connection.close('the server is closed')
    }
    this.#connections.clear()
    this.#listener?.close()
  }

  /** Logs at most one line a second, because unauthenticated clients can send damaged frames at any rate. Counters record the rest. */
  #warn(event: string, fields: LogFields): void {
    const nowMs = this.#env.clock.monotonicMs()
    if (event.startsWith('transport.refuse') && this.#wasLogged(`${event} ${String(fields.reason)}`, nowMs)) return
    if (nowMs - this.#warnedAtMs < warningMsMin) {
      this.#suppressed++
      return
    }
    this.#env.log('warn', event, this.#suppressed === 0 ? fields : { ...fields, unsaid: this.#suppressed })
    this.#warnedAtMs = nowMs
    this.#suppressed = 0
  }

  /** Suppresses repeats of one refusal, because incompatible nodes keep redialling. */
  #wasLogged(words: string, nowMs: number): boolean {
    if (nowMs - (this.#refusals.get(words) ?? -Infinity) < refusalAgainMs) return true
    if (this.#refusals.size >= refusalsMax) this.#refusals.clear()
    this.#refusals.set(words, nowMs)
    return false
  }

  /** Schedules one flush for all connections that have responses in this event-loop iteration. */
  #onDirty(connection: ServerConnection): void {
    if (this.#dirty.push(connection) === 1) this.#env.defer(this.#flush)
  }

  readonly #flush = (): void => {
    const dirty = this.#dirty
    this.#dirty = []
    for (let i = 0; i < dirty.length; i++) dirty[i]!.flush()
    this.#turns.ended()
  }

  /** Checks periodically for stalled clients while large reads wait or connections are paused, and for expired incomplete frames. */
  #armTick(): void {
    if (this.#isClosed || this.#tickTimer !== undefined) return
    this.#tickTimer = this.#env.setTimer(transportLimits.tickMs, () => {
      this.#tickTimer = undefined
      const needsMemory = this.#turns.isLargeBlocked || this.#env.clock.monotonicMs() < this.#needsMemoryUntilMs
      let isPaused = false
      for (const connection of [...this.#connections]) {
        connection.tick(needsMemory)
        isPaused ||= connection.isPaused
      }
      this.#unfinished.expire(this.#env.clock.monotonicMs())
      if (needsMemory || isPaused || this.#unfinished.count > 0) this.#armTick()
    })
  }
}
