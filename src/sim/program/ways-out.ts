import nodeCrypto from 'node:crypto'
import timersPromises from 'node:timers/promises'
import type { Leak } from '../guard.js'
import { dateOnClock } from './twins.js'

interface WayOut {
  /** The name that a program uses, and the key of its replacement in twins.ts. */
  readonly name: string
  readonly owner: object
  readonly key: string
  readonly isWhat: 'clock' | 'timer' | 'randomness' | 'network'
}

const insteadOf = {
  clock: 'it reads real time: use the `clock` that the simulator passes in',
  timer: 'it waits for real time: use the `sleep` that the simulator passes in',
  randomness: 'it uses real randomness: use the `random` that the simulator passes in',
  network: 'only the simulated network is available',
} as const

const waysOut: readonly WayOut[] = [
  ...(['setTimeout', 'setInterval', 'setImmediate', 'clearTimeout', 'clearInterval', 'clearImmediate'] as const).map(
    key => ({ name: key, owner: globalThis, key, isWhat: 'timer' as const }),
  ),
  { name: 'timers/promises.setTimeout', owner: timersPromises, key: 'setTimeout', isWhat: 'timer' },
  { name: 'Date', owner: globalThis, key: 'Date', isWhat: 'clock' },
  { name: 'performance.now', owner: performance, key: 'now', isWhat: 'clock' },
  { name: 'process.hrtime', owner: process, key: 'hrtime', isWhat: 'clock' },
  { name: 'Math.random', owner: Math, key: 'random', isWhat: 'randomness' },
  { name: 'crypto.getRandomValues', owner: crypto, key: 'getRandomValues', isWhat: 'randomness' },
  { name: 'crypto.randomUUID', owner: crypto, key: 'randomUUID', isWhat: 'randomness' },
  ...(['randomUUID', 'randomBytes', 'randomInt', 'randomFillSync'] as const).map(key => ({
    name: `node:crypto.${key}`,
    owner: nodeCrypto,
    key,
    isWhat: 'randomness' as const,
  })),
  { name: 'fetch', owner: globalThis, key: 'fetch', isWhat: 'network' },
]

/**
 * The replacement for each nondeterministic global while a program runs.
 *
 * @param twins   simulated replacements, by name
 * @param report  called when a global without one is used. It either throws or lets the call through
 */
export function leaksOf(twins: Readonly<Record<string, unknown>>, report: (what: string) => void): readonly Leak[] {
  return waysOut.flatMap(({ name, owner, key, isWhat }): readonly Leak[] => {
    const twin = twins[name]
    if (twin !== undefined) return [{ owner, name: key, standIn: twin }]
    // Clearing a timer is harmless, because no real one can have been started.
    if (name.startsWith('clear')) return []
    const real = Reflect.get(owner, key) as (...args: unknown[]) => unknown
    const reportUse = (spelt: string): void => {
      report(`${spelt}: ${insteadOf[isWhat]}`)
    }
    if (name === 'Date') {
      const { now } = Date
      return [
        {
          owner,
          name: key,
          standIn: dateOnClock(() => {
            reportUse('Date.now() or new Date()')
            return now()
          }),
        },
      ]
    }
    const trap = (...args: unknown[]): unknown => {
      reportUse(`${name}()`)
      return real.apply(owner, args)
    }
    if (name !== 'process.hrtime') return [{ owner, name: key, standIn: trap }]
    const { bigint } = process.hrtime
    return [
      {
        owner,
        name: key,
        standIn: Object.assign(trap, {
          bigint: () => {
            reportUse(`${name}.bigint()`)
            return bigint()
          },
        }),
      },
    ]
  })
}
