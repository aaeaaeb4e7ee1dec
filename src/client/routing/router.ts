import type { Env, Timer } from '../../common/env.js'
import type { Labels } from '../../meta/labels.js'
import type { PdClient } from '../../pd/api.js'
import type { AbortListeners } from '../../transport/outgoing/abort-listeners.js'
import type { RpcChannel } from '../../transport/api.js'
import type { RpcName } from '../../wire/messages.js'
import { Counts } from '../counts.js'
import { CallDeadlines } from './call-deadlines.js'
import type { OpenTunnel } from './detour.js'
import type { Gate } from './gate.js'
import type { Lifetime } from './lifetime.js'
import { LocalStores } from './local-stores.js'
import { AbortedError, ClosedError, givenMsOf, KarstError, PdUnreachableError, TimeoutError } from '../errors.js'
import { pdDenial, RegionCall, type Build, type CallParts, type CallSettings, type Outcome } from './region-call.js'
import { Backoff } from '../flow/backoff.js'
import { Refusals } from '../refusals.js'
import { RegionCache } from './region-cache.js'
import type { Route } from './route.js'
import { RetryPauses } from '../flow/retry-pauses.js'
import { RouteFinder, type Place } from './route-finder.js'
import { StorePool } from './store-pool.js'
import type { RequestMessage, Tracing } from '../tracing.js'

export interface RouterParts {
  readonly env: Env
  readonly pd: PdClient
  readonly openChannel: (address: string) => RpcChannel
  readonly openTunnel?: OpenTunnel | undefined
  readonly aborts: AbortListeners
  /** The client's location, most general label first. */
  readonly labels?: Labels | undefined
  readonly tracing?: Tracing | undefined
  /** Marks every request with `RequestExtras.isMaintenance`. */
  readonly isMaintenance?: boolean | undefined
}

/** Assembles the routing components. Closing the pool closes all of them. */
export function openRouter(parts: RouterParts): { readonly pool: StorePool; readonly router: Router } {
  const { env, pd, openChannel, openTunnel, aborts, tracing, isMaintenance, labels = {} } = parts
  const cache = new RegionCache()
  const counts = new Counts()
  const finder: RouteFinder = new RouteFinder(pd, cache, place => localStores.route(place), counts)
  const pool = new StorePool({
    env,
    pd,
    openChannel,
    onLost: storeId => {
      cache.storeLost(storeId)
    },
    isSucceeded: storeId => finder.isSucceeded(storeId),
    labels,
    openTunnel,
    onForwarded: () => {
      counts.add('client_forwarded_requests_total{to="store"}')
    },
  })
  const localStores = new LocalStores(pool)
  return {
    pool,
    router: new Router({
      env,
      cache,
      finder,
      pool,
      localStores,
      aborts,
      counts,
      tracing,
      isMaintenance,
      retries: new RetryPauses(),
      ...partsOfLifetime(env, pool.lifetime),
    }),
  }
}

const partsOfLifetime = (env: Env, lifetime: Lifetime): Pick<CallParts, 'lifetime' | 'refusals' | 'deadlines'> => ({
  lifetime,
  refusals: new Refusals(env, lifetime.onClose),
  deadlines: new CallDeadlines(env, lifetime.onClose),
})

/** Sends each request to the region that contains its key. */
export class Router {
  readonly #parts: CallParts
  readonly #isClosed: (() => boolean) | undefined
  readonly #gate: Gate | undefined

  constructor(parts: CallParts, isClosed?: () => boolean, gate?: Gate) {
    this.#gate = gate
    this.#parts = parts
    this.#isClosed = isClosed
  }

  /** A router with the same routes and connections, whose new requests fail with ClosedError once `isClosed` returns true. */
  until(isClosed: () => boolean): Router {
    return new Router(this.#parts, isClosed, this.#gate)
  }

  /**
   * A router with the same routes and connections, for another client. When its lifetime is closed, its waiting and new requests
   * fail with ClosedError. One that was sent gets its response, and is not retried.
   */
  during(lifetime: Lifetime): Router {
    return new Router({ ...this.#parts, ...partsOfLifetime(this.#parts.env, lifetime) }, () => lifetime.isClosed)
  }

  /** A router with the same routes and connections, whose requests wait for the gate, and fail with its error. */
  behind(gate: Gate): Router {
    return new Router(this.#parts, this.#isClosed, gate)
  }

  /** A router with the same routes and connections, which marks its requests as those of a restore. */
  forRestore(restoreRun: () => number | undefined): Router {
    return new Router({ ...this.#parts, restoreRun }, this.#isClosed, this.#gate)
  }

  get retries(): RetryPauses {
    return this.#parts.retries
  }
  get counts(): Counts {
    return this.#parts.counts
  }
  get tracing(): Tracing | undefined {
    return this.#parts.tracing
  }
  get pool(): StorePool {
    return this.#parts.pool
  }
  get localStores(): LocalStores {
    return this.#parts.localStores
  }
  get nowMs(): number {
    return this.#parts.env.clock.monotonicMs()
  }

  /** The fast path, without a promise. `done` is called once. */
  request<N extends RpcName>(
    name: N,
    place: Place,
    build: Build<N>,
    settings: CallSettings,
    done: (outcome: Outcome<N>) => void,
  ): void {
    if (this.#isClosed?.() === true) done({ kind: 'failed', error: new ClosedError() })
    else if (this.#gate?.isOpen === false)
      this.#gate.pass(settings).then(
        left => this.request(name, place, build, left, done),
        (error: unknown) => done({ kind: 'failed', error: error as KarstError }),
      )
    else if (this.#parts.tracing?.requests.hasSubscribers === true) this.#trace(name, place, build, settings, done)
    else new RegionCall(this.#parts, name, place, build, settings, done).start()
  }

  #trace<N extends RpcName>(
    name: N,
    place: Place,
    build: Build<N>,
    settings: CallSettings,
    done: (outcome: Outcome<N>) => void,
  ): void {
    const message: RequestMessage = { method: name, attempts: 0 }
    this.#parts.tracing!.requests.trace(message, end => {
      new RegionCall(this.#parts, name, place, build, settings, outcome => {
        end(outcome.kind === 'failed' ? outcome.error : undefined)
        done(outcome)
      }).start(message)
    })
  }

  /** Like `request`, as a promise that never rejects. */
  call<N extends RpcName>(name: N, place: Place, build: Build<N>, settings: CallSettings): Promise<Outcome<N>> {
    return new Promise(resolve => this.request(name, place, build, settings, resolve))
  }

  find(place: Place): Route | undefined {
    return this.#parts.finder.find(place)
  }

  /** Looks in the cache, then queries PD until the deadline. @throws KarstError */
  async locate(place: Place, settings: CallSettings): Promise<Route> {
    const deadlineMs = this.nowMs + settings.timeoutMs
    const backoff = new Backoff(this.#parts.env.random, this.retries)
    for (let pdError: unknown; ;) {
      if (this.#isClosed?.() === true) throw new ClosedError()
      const route =
        this.find(place) ??
        (await this.#load(place, deadlineMs, settings).catch((error: unknown) => {
          const fatal = error instanceof KarstError ? error : pdDenial(error)
          if (fatal !== undefined) throw fatal
          pdError = error
          return undefined
        }))
      if (route !== undefined) return route
      if (this.#parts.lifetime.isClosed) throw new ClosedError()
      const leftMs = deadlineMs - this.nowMs
      if (leftMs <= 1 && pdError !== undefined)
        throw new PdUnreachableError(this.pool.pdRefusal ?? 'PD does not answer', { cause: pdError })
      if (leftMs <= 1) throw new TimeoutError(givenMsOf(settings), 'no region holds the key yet')
      await this.sleep(Math.min(backoff.nextMs('pd'), leftMs / 2), settings.signal)
    }
  }

  #load(place: Place, deadlineMs: number, { signal, readFrom }: CallSettings): Promise<Route | undefined> {
    return new Promise((resolve, reject) => {
      if (signal?.aborted) throw new AbortedError({ cause: signal.reason })
      const end = (run: () => void) => (): void => {
        timer.cancel()
        if (signal !== undefined) this.#parts.aborts.remove(signal, onAbort)
        run()
      }
      const onAbort = end(() => reject(new AbortedError({ cause: signal?.reason })))
      const timer = this.#parts.env.setTimer(
        Math.max(0, deadlineMs - this.nowMs),
        end(() => resolve(undefined)),
      )
      if (signal !== undefined) this.#parts.aborts.add(signal, onAbort)
      this.#parts.finder.load(
        place,
        (route, error) => end(() => (error === undefined ? resolve(route) : reject(error)))(),
        readFrom === 'local',
      )
    })
  }

  /** Sleeps for `ms`, or until the signal aborts or the client is closed. The caller's next step reports the interruption. */
  sleep(ms: number, signal: AbortSignal | undefined): Promise<void> {
    const { env, aborts, lifetime } = this.#parts
    if (lifetime.isClosed) return Promise.reject(new ClosedError())
    return new Promise(resolve => {
      const end = (): void => {
        timer.cancel()
        lifetime.onClose.delete(end)
        if (signal !== undefined) aborts.remove(signal, end)
        resolve()
      }
      const timer = env.setTimer(signal?.aborted === true ? 0 : ms, end)
      lifetime.onClose.add(end)
      if (signal !== undefined) aborts.add(signal, end)
    })
  }

  /** @returns undefined if `work` has not resolved within `timeoutMs` */
  async orTimeout<T>(work: Promise<T>, timeoutMs: number): Promise<T | undefined> {
    let timer: Timer | undefined
    const expired = new Promise<undefined>(resolve => {
      timer = this.#parts.env.setTimer(timeoutMs, () => {
        resolve(undefined)
      })
    })
    return await Promise.race([work, expired]).finally(() => {
      timer?.cancel()
    })
  }
}
