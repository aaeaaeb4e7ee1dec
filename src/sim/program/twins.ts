import { promisify } from 'node:util'
import type { Timer } from '../../common/env.js'
import type { SimRandom } from '../random.js'
import type { ProgramClock } from './scenario.js'

/** The simulated time and randomness behind the replacements for globals. */
export interface TwinSource {
  readonly clock: ProgramClock
  readonly random: SimRandom
  after(ms: number, run: () => void): Timer
}

/** The part of Node's Timeout object that programs commonly use. */
class TwinTimer {
  #timer: Timer | undefined

  constructor(
    readonly source: TwinSource,
    readonly ms: number,
    readonly run: () => void,
    readonly repeats: boolean,
  ) {
    this.refresh()
  }

  refresh(): this {
    this.close()
    this.#timer = this.source.after(this.ms, () => {
      this.#timer = undefined
      if (this.repeats) this.refresh()
      this.run()
    })
    return this
  }

  close(): this {
    this.#timer?.cancel()
    this.#timer = undefined
    return this
  }

  ref(): this {
    return this
  }
  unref(): this {
    return this
  }
  hasRef(): boolean {
    return this.#timer !== undefined
  }
}

type Run = (...args: readonly unknown[]) => void

/** Like Node, treats an invalid delay as 1 ms. */
const delayOf = (ms: unknown): number => Math.max(1, Math.trunc(Number(ms)) || 1)

function timers(source: TwinSource): Readonly<Record<string, unknown>> {
  const sleep = (ms: unknown, value?: unknown): Promise<unknown> =>
    new Promise(resolve => {
      source.after(delayOf(ms), () => {
        resolve(value)
      })
    })
  const start =
    (repeats: boolean) =>
    (run: Run, ms?: unknown, ...args: readonly unknown[]): TwinTimer =>
      new TwinTimer(
        source,
        delayOf(ms),
        () => {
          run(...args)
        },
        repeats,
      )
  const stop = (timer: unknown): void => {
    if (timer instanceof TwinTimer) timer.close()
  }
  return {
    setTimeout: Object.assign(start(false), { [promisify.custom]: sleep }),
    clearTimeout: stop,
    setInterval: start(true),
    clearInterval: stop,
    setImmediate: (run: Run, ...args: readonly unknown[]) =>
      new TwinTimer(
        source,
        0,
        () => {
          run(...args)
        },
        false,
      ),
    clearImmediate: stop,
    'timers/promises.setTimeout': sleep,
  }
}

function hrtime({ clock }: TwinSource): unknown {
  const nanos = (): bigint => BigInt(Math.floor(clock.monotonic() * 1_000)) * 1_000n
  const parts = (since: readonly [number, number] = [0, 0]): [number, number] => {
    const passed = nanos() - BigInt(since[0]) * 1_000_000_000n - BigInt(since[1])
    return [Number(passed / 1_000_000_000n), Number(passed % 1_000_000_000n)]
  }
  return Object.assign(parts, { bigint: nanos })
}

/** The real `Date`, except that the current time comes from `now`. */
export function dateOnClock(now: () => number): DateConstructor {
  return new Proxy(Date, {
    construct: (target, args: unknown[], newTarget) =>
      Reflect.construct(target, args.length === 0 ? [now()] : args, newTarget) as object,
    apply: target => new target(now()).toString(),
    get: (target, name) => (name === 'now' ? now : (Reflect.get(target, name) as unknown)),
  })
}

function uuid(random: SimRandom): string {
  const bytes = random.bytes(16)
  bytes[6] = (bytes[6]! & 0x0f) | 0x40
  bytes[8] = (bytes[8]! & 0x3f) | 0x80
  return Buffer.from(bytes)
    .toString('hex')
    .replace(/^(.{8})(.{4})(.{4})(.{4})/, '$1-$2-$3-$4-')
}

/** Replacements for globals that use simulated time and the seed's randomness, keyed by the names in ways-out.ts. */
export function twinsOf(source: TwinSource): Readonly<Record<string, unknown>> {
  const { clock, random } = source
  const fill = <T extends ArrayBufferView>(target: T): T => {
    new Uint8Array(target.buffer, target.byteOffset, target.byteLength).set(random.bytes(target.byteLength))
    return target
  }
  return {
    ...timers(source),
    Date: dateOnClock(() => clock.now()),
    'performance.now': () => clock.monotonic(),
    'process.hrtime': hrtime(source),
    'Math.random': () => random.float(),
    'crypto.getRandomValues': fill,
    'crypto.randomUUID': () => uuid(random),
    'node:crypto.randomUUID': () => uuid(random),
    'node:crypto.randomBytes': (size: number) => Buffer.from(random.bytes(size)),
  }
}
