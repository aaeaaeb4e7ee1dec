import { fromUtf8 } from '../../common/bytes.js'
import type { KarstClient } from '../../client/client.js'
import { KarstError } from '../../client/errors.js'
import { OracleFailure } from '../failure.js'
import type { Scene } from './scene.js'

const file = 'sim/cluster/client-crashes.ts'
/** Of a lifetime in whole seconds the last one may be longer. */
const roundedMs = 1_000

/**
 * Values that live for a few seconds, under keys of their own. To the register an expiry is a "delete if it is still this
 * value" that nobody saw and that happens from the end of its time on; soon after that nobody reads the value any more. Only
 * where no wall clock jumps: after a step back what was gone is there again.
 */
export class ClientCrashes {
  readonly keys = ['m0', 'm1'] as const
  /** value → no read that begins later may find it */
  readonly #deadAt = new Map<string, number>()

  /** Operations in the history that never end. */
  deaths = 0

  constructor(readonly world: Scene) {}

  get #clocksJump(): boolean {
    const { wallJump, lostInTime, pdLeader } = this.world.plan.faults.rates
    return wallJump + lostInTime + pdLeader > 0
  }

  async act(client: KarstClient): Promise<void> {
    if (this.#clocksJump) return
    const { random } = this.world
    const key = random.pick(this.keys)!
    const draw = random.float()
    if (draw < 0.35) await this.#write(client, key, random.chance(0.3))
    else if (draw < 0.4) await this.#said('delete', key, undefined, () => client.raw.delete(key))
    else await this.#read(client, key)
  }

  async #write({ raw }: KarstClient, key: string, isBatch: boolean): Promise<void> {
    const { history, scheduler, random } = this.world
    const name = `v${this.world.nextValue()}`
    const ttlSeconds = 1 + random.below(4)
    let hasFailed = false
    // Also while the answer is still on its way: what a leader wrote and then fell silent over ends in its time.
    scheduler.at(scheduler.now + ttlSeconds * 1_000, () => {
      if (hasFailed) return
      this.deaths++
      history.invoke('cas', key, [name, null])
    })
    const outcome = await this.#said('write', key, name,
      () => isBatch ? raw.batchPut([[key, name]], { ttlSeconds }) : raw.put(key, name, { ttlSeconds }))
    hasFailed = outcome === 'fail'
    if (outcome === 'ok') this.#deadAt.set(name, scheduler.now + ttlSeconds * 1_000 + roundedMs)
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
    const deadAt = this.#deadAt.get(value ?? '')
    if (deadAt === undefined || beganAt <= deadAt) return
    throw new OracleFailure('nobody reads what has expired', file, `${key} is ${value}, ${Math.round(beganAt - deadAt)} ms after expiry`)
  }

  async #said(f: string, key: string, value: unknown, run: () => Promise<void>): Promise<'ok' | 'fail' | 'info'> {
    const end = this.world.history.invoke(f, key, value)
    const outcome = await run().then(() => 'ok' as const, (error: unknown) => {
      if (!(error instanceof KarstError)) throw error
      return error.isUndetermined || error.code === 'PartialWrite' ? 'info' as const : 'fail' as const
    })
    end(outcome)
    return outcome
  }
}
