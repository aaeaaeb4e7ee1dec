import { createHook } from 'node:async_hooks'
import { syncBuiltinESMExports } from 'node:module'
import { Script } from 'node:vm'
import { StoppedInMidst } from '../failure.js'
import type { Leak } from '../guard.js'
import { GlobalsGuard } from '../guard.js'
import { leaksOf } from './ways-out.js'

/** The program did what a run from a seed cannot allow. */
export class Escape extends Error {
  override readonly name = 'Escape'
}

const stackLinesMax = 60
const sliceName = Symbol.for('karst.sim.slice')
const callSlice = new Script(`globalThis[Symbol.for('karst.sim.slice')]()`)

/** Async resources that Node itself makes for what leaves the thread: timers, sockets, files, processes, its pool of threads. */
const leavesThread = /^(Timeout|Immediate|[A-Z0-9_]+)$/
const staysInThread = new Set(['PROMISE', 'MESSAGEPORT'])

/**
 * Surrounds the slices of a run that has somebody's program in it. Ways out of the simulation are shut or lead to twins, what
 * gets out all the same is noticed, promises that nobody handles are told, and a loop without end is ended.
 */
export class Shield {
  /** The first; more may have followed from it. */
  escape: Escape | undefined
  readonly #guard: GlobalsGuard
  readonly #hook = createHook({ init: (_id, type, _trigger, resource) => { this.#began(type, resource) } })
  /** Whoever touches them first opens them: that must be here. */
  readonly #printing = [process.stdout, process.stderr].map(stream => (stream as { readonly _handle?: unknown })._handle)
  #isInside = false

  /** @param onRejection  a promise was rejected, and nobody handles it */
  constructor(twins: Readonly<Record<string, unknown>>, readonly stuckMs: number, readonly onRejection: (error: unknown) => void) {
    const leaks: readonly Leak[] = leaksOf(twins, what => { this.#report(what, true) })
    this.#guard = new GlobalsGuard(leaks)
    this.#hook.enable()
  }

  close(): void { this.#hook.disable() }

  /** @throws StoppedInMidst when `slice` does not end in its time */
  run(slice: () => void): void {
    const others = process.rawListeners('unhandledRejection') as NodeJS.UnhandledRejectionListener[]
    process.removeAllListeners('unhandledRejection')
    process.on('unhandledRejection', this.onRejection)
    this.#guard.up()
    syncBuiltinESMExports()
    this.#isInside = true
    try {
      this.#runBounded(slice)
    } finally {
      this.#isInside = false
      this.#guard.down()
      syncBuiltinESMExports()
      process.off('unhandledRejection', this.onRejection)
      for (const one of others) process.on('unhandledRejection', one)
    }
  }

  /** Only a script of its own can be stopped from outside, with all that it has called. */
  #runBounded(slice: () => void): void {
    Object.defineProperty(globalThis, sliceName, { value: slice, configurable: true })
    try {
      callSlice.runInThisContext({ timeout: this.stuckMs })
    } catch (error) {
      if ((error as NodeJS.ErrnoException).code !== 'ERR_SCRIPT_EXECUTION_TIMEOUT') throw error
      throw new StoppedInMidst(`it blocked the thread for ${this.stuckMs} ms of real time (stuckMs): check for an endless loop`)
    } finally {
      Reflect.deleteProperty(globalThis, sliceName)
    }
  }

  #began(type: string, resource: object): void {
    if (!this.#isInside || !leavesThread.test(type) || staysInThread.has(type)) return
    const { handle } = resource as { readonly handle?: unknown }
    if (handle !== undefined && this.#printing.includes(handle)) return
    const what = type === 'Timeout' || type === 'Immediate' ? 'a real timer' : `real input or output (${type})`
    this.#report(`${what} was started: the simulation does not wait for it, so a replay would differ`, false)
  }

  /** The console of a test runner may look at the clock; that is no part of the program. */
  #report(what: string, mayThrow: boolean): void {
    const { stackTraceLimit } = Error
    Error.stackTraceLimit = stackLinesMax
    const escape = new Escape(what)
    Error.stackTraceLimit = stackTraceLimit
    if (escape.stack?.includes('node:internal/console') === true) return
    this.escape ??= escape
    if (mayThrow) throw escape
  }
}
