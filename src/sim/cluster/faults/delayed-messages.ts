import type { StoreId } from '../../../common/ids.js'
import type { RaftLinks } from '../../../transport/api.js'
import type { RaftEnvelope } from '../../../wire/messages.js'
import type { SimNode } from '../../sim-env.js'
import type { Scene } from '../scene.js'

const keptPerKind = 12
const ageMsMin = 400

interface DelayedMessage {
  readonly to: StoreId
  readonly envelope: RaftEnvelope
  readonly atMs: number
}

/** The machine that originally sent a message, in its current process. */
export interface Sender {
  readonly node: SimNode
  readonly links: RaftLinks | undefined
}

/**
 * Redelivers copies of Raft messages seconds later, after terms, leaders, members and processes have changed. It keeps a few of
 * each message type, so that rare types are covered too. One instance serves the stores, another PD's members.
 */
export class DelayedMessages {
  readonly #kept = new Map<number, DelayedMessage[]>()
  #isStopped = true

  constructor(
    readonly world: Scene,
    readonly meanMs: number,
    readonly senderOf: (id: StoreId) => Sender | undefined,
  ) {}

  start(): void {
    this.#isStopped = this.meanMs === 0
    this.#deliverLater()
  }
  stop(): void {
    this.#isStopped = true
  }

  keep(to: StoreId, envelope: RaftEnvelope): void {
    if (this.#isStopped) return
    const { random, scheduler } = this.world
    const kind = envelope.isTombstone ? -1 : envelope.message.type
    const kept = this.#kept.get(kind)
    const delayed = { to, envelope, atMs: scheduler.now }
    if (kept === undefined) this.#kept.set(kind, [delayed])
    else if (kept.length < keptPerKind) kept.push(delayed)
    else if (random.chance(0.05)) kept[random.below(keptPerKind)] = delayed
  }

  #deliverLater(): void {
    const { random, scheduler } = this.world
    if (this.#isStopped) return
    scheduler.after(random.exponential(this.meanMs), () => {
      this.#deliver()
      this.#deliverLater()
    })
  }

  #deliver(): void {
    const { random, scheduler } = this.world
    const delayed = random.pick(random.pick([...this.#kept.values()]) ?? [])
    if (this.#isStopped || delayed === undefined || scheduler.now - delayed.atMs < ageMsMin) return
    const { to, envelope, atMs } = delayed
    const sender = this.senderOf(envelope.from.storeId)
    const env = sender?.node.env
    if (sender?.links === undefined || env === undefined) return
    this.world.trace.event({
      time: scheduler.now,
      node: sender.node.name,
      region: envelope.regionId,
      kind: 'old-letter',
      detail: () =>
        `type ${envelope.message.type} term ${envelope.message.term}, ${(scheduler.now - atMs).toFixed(0)} ms old`,
    })
    sender.node.enter(env, () => {
      sender.links?.send(to, envelope)
      sender.links?.flush()
    })
  }
}
