import { composeTs } from '../../../common/ids.js'
import { openChannel } from '../../../transport/outgoing/rpc-channel.js'
import type { RpcChannel } from '../../../transport/api.js'
import { protocolVersion, type Hello } from '../../../wire/messages.js'
import { OracleFailure } from '../../failure.js'
import type { SimEnv } from '../../sim-env.js'
import { pdClientPort } from '../pd-host.js'
import type { Scene } from '../scene.js'

const timeoutMs = 1_500

/** Checks that no id is allocated twice, across all PD leaders and restarts. */
export class Ids {
  readonly #taken: { readonly first: number; readonly end: number }[] = []

  granted(first: number, count: number): void {
    const end = first + count
    const twin = this.#taken.find(range => first < range.end && end > range.first)
    if (twin !== undefined) {
      throw new OracleFailure(
        'an id is given out once',
        'sim/cluster/checks/pd-prober.ts',
        `${first} … ${end - 1}, and before ${twin.first} … ${twin.end - 1}`,
      )
    }
    this.#taken.push({ first, end })
  }
}

/**
 * Requests ids and timestamps from any PD member without the client library, including a paused former leader. Some requests
 * are large enough to push PD ahead of its clock.
 */
export class PdProber {
  readonly #ids = new Ids()
  readonly #channels: readonly RpcChannel[]
  #isStopped = false

  constructor(
    readonly world: Scene,
    readonly env: SimEnv,
    readonly meanMs: number,
  ) {
    // PD allocates ids only to stores.
    const { secret } = world
    const hello = (): Hello => ({ protocolVersion, clusterId: 0n, role: 'store', nodeId: 0 })
    this.#channels = world.members.map(member =>
      openChannel({ env, address: `${member.name}:${pdClientPort}`, hello, secret }),
    )
  }

  start(): void {
    if (this.meanMs > 0) this.#next()
  }
  stop(): void {
    this.#isStopped = true
  }

  #next(): void {
    this.world.scheduler.after(this.world.random.exponential(this.meanMs), () => {
      if (this.#isStopped) return
      this.env.node.enter(this.env, () => {
        this.#act()
      })
      this.#next()
    })
  }

  #act(): void {
    const { random } = this.world
    const channel = random.pick(this.#channels)!
    if (random.chance(0.15)) {
      const count = 1 + random.below(30)
      channel.send('AllocId', { count }, { timeoutMs }, result => {
        if (!result.answered || !result.result.ok) return
        const { first } = result.result.value
        this.world.guarded(() => {
          this.#ids.granted(first, count)
        })
      })
      return
    }
    this.#requestTimestamps(channel, random.chance(0.1) ? 100_000 + random.below(150_000) : 1 + random.below(50))
  }

  /** Requests a timestamp from each of the selected members. */
  sweep(isMeant: (name: string) => boolean): void {
    this.env.post(0, () => {
      for (const [at, { name }] of this.world.members.entries())
        if (!this.#isStopped && isMeant(name)) this.#requestTimestamps(this.#channels[at]!, 1)
    })
  }

  #requestTimestamps(channel: RpcChannel, count: number): void {
    const { times } = this.world
    const above = times.highest
    channel.send('Tso', { count }, { timeoutMs }, result => {
      if (!result.answered || !result.result.ok) return
      const { physicalMs, logical } = result.result.value
      const first = composeTs(physicalMs, logical - count + 1)
      this.world.guarded(() => {
        times.granted(first, count, above)
      })
    })
  }
}
