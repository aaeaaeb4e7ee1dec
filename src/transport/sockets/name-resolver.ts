import dns, { type LookupAddress } from 'node:dns'
import type { Env } from '../../common/env.js'
import { err, ok, type Result } from '../../common/result.js'
import { setDeadline } from '../deadline.js'
import { transportLimits } from '../limits.js'

/** The addresses of a name, or why there are none. */
export type Resolution = Result<readonly LookupAddress[], string>
type Waiter = (resolution: Resolution) => void

/** The most names, and the most avoided addresses, that are remembered. The oldest entry is dropped. */
const rememberedMax = 4_096
/** A look-up that takes this long is logged, unless the one before it was slow too. */
const slowMs = 1_000

const errorTexts: Readonly<Record<string, string>> = {
  ENOTFOUND: 'the name is not known',
  EAI_AGAIN: 'no name server responds',
}

interface KnownName {
  readonly addresses: readonly LookupAddress[]
  readonly wasSlow: boolean
  /** A look-up has failed since these addresses were found. */
  readonly hasFailed?: boolean
}

function remember<T>(map: Map<string, T>, key: string, value: T): void {
  map.delete(key)
  map.set(key, value)
  if (map.size > rememberedMax) map.delete(map.keys().next().value!)
}

/**
 * Resolves host names for dials. Every dial looks its name up again, because the name may have moved.
 *
 * A look-up blocks a thread of libuv's pool and cannot be cancelled. libuv gives look-ups at most half of the pool, so file I/O goes
 * on, but the other look-ups queue. So all dials to a name share one look-up, and its result is kept even if they have all given up.
 * A dial whose look-up is slow or fails uses the last result. That is safe if the dialler checks whom it reaches.
 */
export class NameResolver {
  readonly #env: Env
  readonly #forgetsUnknownNames: boolean
  readonly #pending = new Map<string, Set<Waiter>>()
  readonly #known = new Map<string, KnownName>()
  /** For each `host:port`, the IP address at which a dial last failed. */
  readonly #avoided = new Map<string, string>()

  /**
   * The Env may still be under construction, so it is only stored here.
   * @param forgetsUnknownNames  for a dialler that cannot check whom it reaches. A removed name's address may belong to another machine.
   */
  constructor(env: Env, { forgetsUnknownNames = false } = {}) {
    this.#env = env
    this.#forgetsUnknownNames = forgetsUnknownNames
  }

  /** Calls `done` once, and asynchronously. @returns a function that cancels this */
  resolve(host: string, done: Waiter): () => void {
    const { lookUpMsMax, lookUpAgainMsMax } = transportLimits
    const running = this.#pending.get(host)
    const waiters = running ?? new Set<Waiter>()
    const last = this.#known.get(host)
    const timer =
      last === undefined
        ? setDeadline(this.#env, lookUpMsMax, () => {
            finish(err(`cannot resolve ${host} within ${lookUpMsMax} ms: check this host's name servers`))
          })
        : setDeadline(this.#env, lookUpAgainMsMax, () => {
            finish(ok(last.addresses))
          })
    const cancel = (): void => {
      timer.cancel()
      waiters.delete(finish)
    }
    const finish: Waiter = resolution => {
      cancel()
      done(resolution)
    }
    waiters.add(finish)
    if (running === undefined) this.#start(host, waiters)
    return cancel
  }

  /** Makes the next dials to `address` start with the IP address after this one. */
  avoid(address: string, ip: string): void {
    remember(this.#avoided, address, ip)
  }

  /** @returns the IP addresses in the order in which a dial to `address` should try them */
  inOrder(address: string, found: readonly LookupAddress[]): LookupAddress[] {
    const avoided = this.#avoided.get(address)
    const start = found.findIndex(one => one.address === avoided) + 1
    return [...found.slice(start), ...found.slice(0, start)]
  }

  #start(host: string, waiters: Set<Waiter>): void {
    const startMs = this.#env.clock.monotonicMs()
    this.#pending.set(host, waiters)
    dns.lookup(host, { all: true, hints: dns.ADDRCONFIG }, (error, addresses) => {
      this.#pending.delete(host)
      const tookMs = Math.round(this.#env.clock.monotonicMs() - startMs)
      const resolution = error === null ? this.#onFound(host, addresses, tookMs) : this.#onError(host, error)
      for (const waiter of waiters) waiter(resolution)
    })
  }

  #onFound(host: string, addresses: readonly LookupAddress[], tookMs: number): Resolution {
    if (addresses.length === 0) return err(`cannot resolve ${host}: it has no address`)
    const wasSlow = tookMs >= slowMs
    if (wasSlow && this.#known.get(host)?.wasSlow !== true)
      this.#env.log('warn', 'transport.slow-lookup', { host, tookMs, hint: "check this host's name servers" })
    remember(this.#known, host, { addresses, wasSlow })
    return ok(addresses)
  }

  /** Known addresses outlive errors. With `myhostname` after `dns` in nsswitch.conf, failed name servers give ENOTFOUND too. */
  #onError(host: string, { code = '', message }: NodeJS.ErrnoException): Resolution {
    const reason = `cannot resolve ${host}: ${code in errorTexts ? `${errorTexts[code]} (${code})` : message}`
    if (code === 'ENOTFOUND' && this.#forgetsUnknownNames) this.#known.delete(host)
    const last = this.#known.get(host)
    if (last === undefined) return err(reason)
    if (last.hasFailed !== true)
      this.#env.log('warn', 'transport.lookup-failed', { host, reason, hint: 'its earlier addresses are used' })
    this.#known.set(host, { ...last, hasFailed: true })
    return ok(last.addresses)
  }
}
