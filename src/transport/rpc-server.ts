import { ByteSlab } from '../common/byte-slab.js'
import type { Env, Listener, LogFields, Network, Timer } from '../common/env.js'
import { Quota } from '../common/quota.js'
import { FrameDecoder } from '../wire/codec.js'
import { features } from '../wire/features.js'
import { frameErrorKinds } from '../wire/frame.js'
import type { Hello, RaftEnvelope } from '../wire/messages.js'
import { ResponseMemory } from './response-memory.js'
import type { RpcHandlers } from './api.js'
import type { Incarnations } from './incarnations.js'
import { Counters } from './counters.js'
import type { ClusterSecret } from './handshake.js'
import { defaultBudgets, transportLimits } from './limits.js'
import type { ServerBudgets } from './limits.js'
import { ServerConnection } from './server-connection.js'
import { damageCounter } from './server-parts.js'
import type { ServerParts } from './server-parts.js'
import { Turns } from './turns.js'
import { UnfinishedFrames } from './unfinished.js'
import { WorkClock } from './work-clock.js'
import { WriterPool } from './writer-pool.js'

export interface RpcServerOptions {
  readonly env: Env
  /** `host:port`; port 0 takes a free one. */
  readonly address: string
  /** Default: the network of `env`. */
  readonly network?: Pick<Network, 'listen'> | undefined
  /** Asked for every connection: the cluster id may become known later. */
  readonly hello: () => Hello
  /** Stores and members of PD that connect must know it. */
  readonly secret: ClusterSecret
  /** Of nodes that others of their role speak to; one for all that a node listens on and dials. */
  readonly bearers?: Incarnations | undefined
  readonly handlers: RpcHandlers
  /** Raft from other stores; without it raft frames are refused. Bytes are owned. */
  readonly onRaft?: ((envelope: RaftEnvelope) => void) | undefined
  readonly budgets?: ServerBudgets | undefined
}

export interface RpcServer {
  /** The real one, also when port 0 was asked for. */
  readonly address: string
  metrics(): Record<string, number>
  /** Stops listening and ends all connections. */
  close(): void
}

/** Rejects when the address is taken or malformed. */
export async function listenRpc(options: RpcServerOptions): Promise<RpcServer> {
  const server = new Server(options)
  await server.listen(options.network ?? options.env.network, options.address)
  return server
}

const counterNames = [
  'transport_connections_accepted_total', 'transport_requests_total', 'transport_raft_envelopes_received_total',
  'transport_hello_mismatches_total', 'transport_slow_clients_total', 'transport_busy_answers_total',
  'transport_cancelled_requests_total', 'transport_denied_requests_total', 'transport_received_bytes_total', 'transport_sent_bytes_total',
  'transport_overrun_connections_total', 'transport_forged_proofs_total', 'transport_unfinished_connections_total',
]

const warningMsMin = 1_000
/** The same refusal is said again after so long; so many different ones are remembered. */
const refusalAgainMs = 60_000
const refusalsMax = 64

/** Whatever a node says of itself: frames are put together here. */
const joining = (hello: Hello): Hello => ({ ...hello, features: (hello.features ?? 0n) | features.pieces })

class Server implements RpcServer {
  readonly #env: Env
  readonly #parts: ServerParts<ServerConnection>
  readonly #counters = new Counters(...counterNames, ...frameErrorKinds.map(damageCounter))
  readonly #connections = new Set<ServerConnection>()
  #dirty: ServerConnection[] = []
  readonly #turns: Turns
  readonly #room: ResponseMemory
  readonly #held = { inboxBytes: 0 }
  readonly #unfinished: UnfinishedFrames
  #listener: Listener | undefined
  #beatTimer: Timer | undefined
  #needsRoomUntilMs = -Infinity
  #isClosed = false
  #warnedAtMs = -Infinity
  #unsaid = 0
  /** Why connections were refused, and when that was said last. */
  readonly #refusals = new Map<string, number>()

  constructor(options: RpcServerOptions) {
    this.#env = options.env
    const budgets = options.budgets ?? defaultBudgets
    this.#room = new ResponseMemory({ bytesMax: budgets.answerBytesMax, shareBytesMax: transportLimits.unreadBytesBusy })
    this.#unfinished = new UnfinishedFrames({ bytesMax: budgets.unfinishedBytesMax, msMax: budgets.unfinishedMsMax })
    this.#turns = new Turns(options.env, () => { this.#armBeat() })
    this.#parts = {
      env: options.env, hello: () => joining(options.hello()), secret: options.secret, bearers: options.bearers, handlers: options.handlers,
      onRaft: options.onRaft, budgets, counters: this.#counters, turns: this.#turns, room: this.#room, held: this.#held,
      unfinished: this.#unfinished, requests: new Quota(budgets.requestBytesMax),
      slab: new ByteSlab(), decoder: new FrameDecoder(), writers: new WriterPool(), work: new WorkClock(options.env.clock),
      warn: (event, fields) => this.#warn(event, fields),
      awaitRest: () => {
        this.#unfinished.makeRoom()
        this.#armBeat()
      },
      watch: () => { this.#armBeat() },
      needRoom: () => {
        this.#needsRoomUntilMs = options.env.clock.monotonicMs() + 2 * transportLimits.stalledMsMax
        this.#armBeat()
      },
      onDirty: connection => this.#onDirty(connection),
      onClosed: connection => { this.#connections.delete(connection) },
    }
  }

  get address(): string { return this.#listener?.address ?? '' }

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
      ...this.#counters.read(), transport_connections: this.#connections.size,
      transport_requests_in_flight: requests, transport_unread_bytes: unreadBytes,
      transport_waiting_reads: waitingReads, transport_waiting_connections: this.#turns.waiting,
      transport_answer_bytes: this.#room.heldBytes, transport_inbox_bytes: this.#held.inboxBytes,
      transport_request_bytes: this.#parts.requests.total, transport_unfinished_bytes: this.#unfinished.bytes,
      'memory_budget_bytes{of="transport_answer_bytes"}': budgets.answerBytesMax,
      'memory_budget_bytes{of="transport_inbox_bytes"}': budgets.inboxBytesMax,
      'memory_budget_bytes{of="transport_request_bytes"}': budgets.requestBytesMax,
      'memory_budget_bytes{of="transport_unfinished_bytes"}': budgets.unfinishedBytesMax,
    }
  }

  close(): void {
    if (this.#isClosed) return
    this.#isClosed = true
    this.#beatTimer?.cancel()
    for (const connection of this.#connections) {
      connection.flush()
      connection.close('the server is closed')
    }
    this.#connections.clear()
    this.#listener?.close()
  }

  /** Strangers may send damage as fast as they like; the log takes a line a second, and counters take the rest. */
  #warn(event: string, fields: LogFields): void {
    const nowMs = this.#env.clock.monotonicMs()
    if (event.startsWith('transport.refuse') && this.#wasSaid(`${event} ${String(fields.reason)}`, nowMs)) return
    if (nowMs - this.#warnedAtMs < warningMsMin) {
      this.#unsaid++
      return
    }
    this.#env.log('warn', event, this.#unsaid === 0 ? fields : { ...fields, unsaid: this.#unsaid })
    this.#warnedAtMs = nowMs
    this.#unsaid = 0
  }

  /** Two that must not talk try again and again. */
  #wasSaid(words: string, nowMs: number): boolean {
    if (nowMs - (this.#refusals.get(words) ?? -Infinity) < refusalAgainMs) return true
    if (this.#refusals.size >= refusalsMax) this.#refusals.clear()
    this.#refusals.set(words, nowMs)
    return false
  }

  /** One deferred call for all connections that have something to say this turn. */
  #onDirty(connection: ServerConnection): void {
    if (this.#dirty.push(connection) === 1) this.#env.defer(this.#flush)
  }

  readonly #flush = (): void => {
    const dirty = this.#dirty
    this.#dirty = []
    for (let i = 0; i < dirty.length; i++) dirty[i]!.flush()
    this.#turns.ended()
  }

  /** While large reads wait for room, it is looked after who keeps it; while frames are not finished, how long that takes. */
  #armBeat(): void {
    if (this.#isClosed || this.#beatTimer !== undefined) return
    this.#beatTimer = this.#env.setTimer(transportLimits.beatMs, () => {
      this.#beatTimer = undefined
      const needsRoom = this.#turns.isLargeBlocked || this.#env.clock.monotonicMs() < this.#needsRoomUntilMs
      let isPaused = false
      for (const connection of [...this.#connections]) {
        connection.beat(needsRoom)
        isPaused ||= connection.isPaused
      }
      this.#unfinished.expire(this.#env.clock.monotonicMs())
      if (needsRoom || isPaused || this.#unfinished.count > 0) this.#armBeat()
    })
  }
}
