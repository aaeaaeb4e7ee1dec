import type { StoreId } from '../../../common/ids.js'
import type { RaftLinks } from '../../../transport/api.js'
import type { RaftEnvelope } from '../../../wire/messages.js'
import type { SimEnv } from '../../sim-env.js'
import type { RaftNoise } from '../plan.js'

/** Raft links that drop, duplicate and delay individual messages. Every outgoing message is passed to `tap` first. */
export class NoisyLinks implements RaftLinks {
  isCalm = false
  readonly #env: SimEnv
  readonly #noise: RaftNoise

  constructor(
    env: SimEnv,
    readonly inner: RaftLinks,
    noise: RaftNoise,
    readonly tap: (envelope: RaftEnvelope, to: StoreId) => void,
    readonly isHealed: () => boolean,
    readonly isLost?: (envelope: RaftEnvelope, to: StoreId) => boolean,
  ) {
    this.#env = env
    this.#noise = noise
  }

  send(to: StoreId, envelope: RaftEnvelope): boolean {
    this.tap(envelope, to)
    if (this.isHealed()) return this.inner.send(to, envelope)
    if (this.isLost?.(envelope, to) === true) return true
    const { random } = this.#env
    const { loss, duplicate } = this.#noise
    if (duplicate > 0 && random.float() < duplicate) this.#again(to, envelope)
    if (loss > 0 && random.float() < loss) return true
    return this.inner.send(to, envelope)
  }

  isReplicating(): boolean {
    return this.inner.isReplicating?.() === true
  }

  redial(to: StoreId): void {
    this.inner.redial?.(to)
  }

  #again(to: StoreId, envelope: RaftEnvelope): void {
    const { random } = this.#env
    const late = -Math.log(1 - random.float()) * this.#noise.lateMs * (random.float() < 0.1 ? 10 : 1)
    this.#env.post(late, () => {
      if (this.isHealed()) return
      this.inner.send(to, envelope)
      this.inner.flush()
    })
  }

  flush(): void {
    this.inner.flush()
  }
}
