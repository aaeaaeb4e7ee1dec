import { ignore } from '../../common/assert.js'
import type { Ts } from '../../common/ids.js'
import type { RegionRoute, Requests, Responses, RpcName } from '../../wire/messages.js'
import type { Place } from './route-finder.js'
import type { StorePool } from './store-pool.js'

const timeoutMs = 1_000

/** Gets routes and time for stale reads from the stores that share the client's location, which works without PD. */
export class LocalStores {
  readonly #pool: StorePool

  constructor(pool: StorePool) {
    this.#pool = pool
  }

  /** Finds a route through the local stores; undefined if none of them has a replica there. */
  route({ key, isBefore }: Place): Promise<RegionRoute | undefined> {
    return this.#first(isBefore ? 'GetPreviousRegion' : 'GetRegion', { key }, ({ route }) => route)
  }

  /** A store's estimate of PD's time. */
  time(): Promise<Ts | undefined> {
    return this.#first('Ping', { sentAtMs: 0 }, ({ pdTime }) => pdTime)
  }

  /** Queries all local stores. Never rejects. @returns the first result, or undefined if no store has one */
  async #first<N extends RpcName, T>(
    name: N,
    request: Requests[N],
    pick: (response: Responses[N]) => T | undefined,
  ): Promise<T | undefined> {
    if (this.#pool.isEmpty)
      await this.#pool.refresh().catch((error: unknown) => {
        ignore(error, 'the caller turns to PD')
      })
    const channels = this.#pool.localChannels()
    return await new Promise(resolve => {
      let left = channels.length
      if (left === 0) resolve(undefined)
      for (const channel of channels) {
        channel.send(name, request, { timeoutMs }, response => {
          const found = response.answered && response.result.ok ? pick(response.result.value) : undefined
          if (--left === 0 || found !== undefined) resolve(found)
        })
      }
    })
  }
}
