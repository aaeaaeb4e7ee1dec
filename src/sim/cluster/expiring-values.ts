import { fromUtf8 } from '../../common/encoding/bytes.js'
import type { KarstClient } from '../../client/client.js'
import { KarstError } from '../../client/errors.js'
import { OracleFailure } from '../failure.js'
import type { Scene } from './scene.js'

const file = 'sim/cluster/expiring-values.ts'
/** TTLs are in whole seconds, so a value may live up to a second longer, or with kvproto a second less. */
const roundedMs = 1_000

/**
 * Checks values with short TTLs, under keys of their own. The register model sees an expiry as a compare-and-delete with an
 * unknown outcome that starts when the TTL ends. Soon after that, no read may return the value. It runs only without wall-clock
 * jumps and freezes, because a step back makes an expired value visible again.
 */
export class ExpiringValues {
  readonly keys = ['m0', 'm1'] as const
  /** value → the time after which no new read may return it */
  readonly #expiredAt = new Map<string, number>()

  /** The number of expiries, which stay open in the history. */
  expiries = 0

  constructor(readonly world: Scene) {}

  get #clocksJump(): boolean {
    const { wallJump, lostInTime, pdLeader } = this.world.plan.faults.rates
    return wallJump + lostInTime + pdLeader > 0 || this.world.plan.freezeMs !== undefined
  }

  async act(client: KarstClient): Promise<void> {
    if (this.#clocksJump) return
    const { random } = this.world
    const key = random.pick(this.keys)!
    const draw = random.float()
    if (draw < 0.35) await this.#write(client, key, random.chance(0.3))
    else if (draw < 0.4) await this.#record('delete', key, undefined, () => client.raw.delete(key))
    else await this.#read(client, key)
  }

  async #write({ raw }: KarstClient, key: string, isBatch: boolean): Promise<void> {
    const { history, scheduler, random } = this.world
    const name = `v${this.world.nextValue()}`
    const ttlSeconds = 1 + random.below(4)
    const earlyMs = this.world.plan.gateway === undefined ? 0 : roundedMs
    let hasFailed = false
    // Scheduled before the response arrives: a value that a leader wrote but never acknowledged expires too.
    scheduler.at(scheduler.now + (ttlSeconds * 1_000 - earlyMs), () => {
      if (hasFailed) return
      this.expiries++
      history.invoke('cas', key, [name, null])
    })
    const outcome = await this.#record('write', key, name, () =>
      isBatch ? raw.batchPut([[key, name]], { ttlSeconds }) : raw.put(key, name, { ttlSeconds }),
    )
    hasFailed = outcome === 'fail'
    if (outcome === 'ok') this.#expiredAt.set(name, scheduler.now + ttlSeconds * 1_000 + roundedMs)
  }

  async #read({ raw }: KarstClient, key: string): Promise<void> {
    const { history, scheduler } = this.world
    const end = history.invoke('read', key)
    const beganAt = scheduler.now
    let value: string | null
    try {
      const found = await raw.get(key)
      value = found === undefined ? null : fromUtf8(found)
    } catch (error) {
      if (!(error instanceof KarstError)) throw error
      return end('fail')
    }
    end('ok', value)
    const expiredAt = this.#expiredAt.get(value ?? '')
    if (expiredAt === undefined || beganAt <= expiredAt) return
    throw new OracleFailure(
      'nobody reads what has expired',
      file,
      `${key} is ${value}, ${Math.round(beganAt - expiredAt)} ms after expiry`,
    )
  }

  async #record(f: string, key: string, value: unknown, run: () => Promise<void>): Promise<'ok' | 'fail' | 'info'> {
    const end = this.world.history.invoke(f, key, value)
    const outcome = await run().then(
      () => 'ok' as const,
      (error: unknown) => {
        if (!(error instanceof KarstError)) throw error
        return error.isUndetermined || error.code === 'PartialWrite' ? ('info' as const) : ('fail' as const)
      },
    )
    end(outcome)
    return outcome
  }
}
