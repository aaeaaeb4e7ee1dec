import type { Env } from '../../common/env.js'
import type { StoreId } from '../../common/ids.js'
import { limits } from '../../common/flow/limits.js'
import { FrameWriter } from '../../wire/frame-writer.js'
import type { Hello, RaftEnvelope } from '../../wire/messages.js'
import type { RaftLinks } from '../api.js'
import type { Incarnations } from '../auth/incarnations.js'
import { Counters } from '../counters.js'
import type { ClusterSecret } from '../auth/handshake.js'
import { transportLimits } from '../limits.js'
import { PeerPaths } from './peer-paths.js'
import { QueueBudget } from './queue-budget.js'
import { RaftTarget, raftCounterNames, type RaftTargetParts } from './raft-target.js'
import type { Compression } from '../segments/compression.js'
import { StaggeredEnds } from '../segments/staggered-ends.js'

export interface RaftLinksOptions {
  readonly env: Env
  readonly hello: () => Hello
  readonly secret: ClusterSecret
  readonly incarnations?: Incarnations | undefined
  /** The path states, shared with the node's channels to the same nodes. Default: new ones. */
  readonly paths?: PeerPaths | undefined
  /** The memory for the queues to all nodes together. */
  readonly queueBytesMax?: number | undefined
  /** Compresses messages to nodes in other zones. */
  readonly compression?: Compression | undefined
  /** Called when an authenticated node reports a newer incarnation of this one. This process must then exit. */
  readonly onSuperseded?: (() => void) | undefined
  /** Called for each new connection, with its address. Its messages wait until `release` is called. Default: they do not wait. */
  readonly hold?: ((release: () => void, address: string | undefined) => void) | undefined
  /** Returns a store's address, or undefined if it is not known now. Called at every dial. */
  readonly addressOf: (to: StoreId) => string | undefined
  /** onUp and onDown are called in later event-loop iterations, and alternate: up, down, up … */
  readonly onUp?: ((to: StoreId, theirs: Hello) => void) | undefined
  /** An established connection has broken. */
  readonly onDown?: ((to: StoreId) => void) | undefined
}

const keptBytes = 4 << 20

/**
 * A backlog still counts for this long after it last moved. That exceeds the interval of clients' pings, and the duration of a commit.
 */
const backlogAfterMs = 2_000

export interface RaftLinksHandle extends RaftLinks {
  isReplicating(): boolean
  /** The metrics of the links, including those of the paths. */
  metrics(): Record<string, number>
  close(): void
}

export function createRaftLinks(options: RaftLinksOptions): RaftLinksHandle {
  return new Links(options)
}

/** Keeps one connection and one queue for each store that this node sends Raft messages to. */
class Links implements RaftLinksHandle {
  readonly #parts: RaftTargetParts
  readonly #counters = new Counters(...raftCounterNames)
  readonly #targets = new Map<StoreId, RaftTarget>()
  #dirty: RaftTarget[] = []
  #isClosed = false

  constructor(options: RaftLinksOptions) {
    const { env } = options
    const later = (notify: () => void): void => {
      env.defer(() => {
        if (!this.#isClosed) notify()
      })
    }
    this.#parts = {
      env,
      hello: options.hello,
      secret: options.secret,
      incarnations: options.incarnations,
      addressOf: options.addressOf,
      hold: options.hold,
      counters: this.#counters,
      paths: options.paths ?? new PeerPaths(),
      compression: options.compression,
      budget: new QueueBudget(options.queueBytesMax ?? transportLimits.raftQueuesBytesMax),
      ends: new StaggeredEnds(),
      // Shared by all targets, and large enough that a turn's messages to one of them need no allocation.
      writer: new FrameWriter(limits.frameBytesMax, keptBytes),
      onUp: (to, theirs) => {
        later(() => options.onUp?.(to, theirs))
      },
      onDown: to => {
        later(() => options.onDown?.(to))
      },
      onSuperseded: () => {
        later(() => options.onSuperseded?.())
      },
    }
  }

  redial(to: StoreId): void {
    if (this.#isClosed) return
    if (!this.#targets.has(to)) this.#targets.set(to, new RaftTarget(to, this.#parts))
    this.#targets.get(to)!.redial()
  }

  send(to: StoreId, envelope: RaftEnvelope): boolean {
    if (this.#isClosed) return false
    let target = this.#targets.get(to)
    if (target === undefined) this.#targets.set(to, (target = new RaftTarget(to, this.#parts)))
    if (!target.send(envelope)) return false
    if (!target.isDirty) {
      target.isDirty = true
      this.#dirty.push(target)
    }
    return true
  }

  flush(): void {
    if (this.#dirty.length === 0) return
    const dirty = this.#dirty
    this.#dirty = []
    for (let i = 0; i < dirty.length; i++) {
      dirty[i]!.isDirty = false
      dirty[i]!.flush()
    }
  }

  isReplicating(): boolean {
    const sinceMs = this.#parts.env.clock.monotonicMs() - backlogAfterMs
    for (const target of this.#targets.values()) if (target.backloggedAtMs > sinceMs) return true
    return false
  }

  metrics(): Record<string, number> {
    let connected = 0
    let queuedBytes = 0
    for (const target of this.#targets.values()) {
      if (target.isUp) connected++
      queuedBytes += target.queuedBytes()
    }
    return {
      ...this.#counters.read(),
      transport_raft_links: this.#targets.size,
      transport_raft_links_connected: connected,
      transport_raft_queued_bytes: queuedBytes,
      ...this.#parts.paths.metrics(),
    }
  }

  close(): void {
    this.#isClosed = true
    for (const target of this.#targets.values()) target.close()
    this.#targets.clear()
    this.#dirty = []
  }
}
