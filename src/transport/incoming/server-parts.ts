import type { ByteSlab } from '../../common/encoding/byte-slab.js'
import type { Env, LogFields } from '../../common/env.js'
import type { Quota } from '../../common/flow/quota.js'
import type { FrameDecoder } from '../../wire/codec.js'
import type { FrameError } from '../../wire/frame.js'
import type { Hello, RaftEnvelope } from '../../wire/messages.js'
import type { ResponseMemory } from '../memory/response-memory.js'
import type { RpcHandlers } from '../api.js'
import type { Incarnations } from '../auth/incarnations.js'
import type { Counters } from '../counters.js'
import type { ClusterSecret } from '../auth/handshake.js'
import type { Held } from './inbox.js'
import type { ServerBudgets } from '../limits.js'
import type { Tunnels } from './tunnel.js'
import type { Compression } from '../segments/compression.js'
import type { Schedulable, Turns } from './turns.js'
import type { UnfinishedFrames } from '../memory/partial-frames.js'
import type { WorkClock } from '../../common/flow/work-clock.js'
import type { WriterPool } from '../memory/writer-pool.js'

/** What the connections of one server share. */
export interface ServerParts<C extends Schedulable> {
  readonly env: Env
  readonly hello: () => Hello
  readonly secret: ClusterSecret
  readonly incarnations: Incarnations | undefined
  readonly handlers: RpcHandlers
  readonly onRaft: ((envelope: RaftEnvelope) => void) | undefined
  readonly compression: Compression | undefined
  readonly isReplicating: () => boolean
  readonly budgets: ServerBudgets
  readonly counters: Counters
  readonly turns: Turns
  readonly tunnels: Tunnels
  readonly responseMemory: ResponseMemory
  readonly held: Held
  /** The bytes of requests that are running, or waiting for response memory. */
  readonly requests: Quota
  /** The slab for the requests of clients. */
  readonly slab: ByteSlab
  readonly decoder: FrameDecoder
  readonly writers: WriterPool
  readonly work: WorkClock
  readonly unfinished: UnfinishedFrames
  readonly warn: (event: string, fields: LogFields) => void
  /** Called when a connection has an incomplete frame, to enforce the limits on those. */
  readonly awaitRest: () => void
  /** Requests a check of the connections once a second. */
  readonly watch: () => void
  /** Called when a response was refused for lack of memory, so that the server closes connections that are not reading. */
  readonly needMemory: () => void
  /** Called when a response was written, so that flush() runs at the end of the event-loop iteration. */
  readonly onDirty: (connection: C) => void
  readonly onClosed: (connection: C) => void
}

export const damageCounter = (kind: FrameError['kind']): string => `transport_damaged_frames_total{kind="${kind}"}`
