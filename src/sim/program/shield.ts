import { createHook } from 'node:async_hooks'
import { syncBuiltinESMExports } from 'node:module'
import * as timers from 'node:timers'
import * as timersPromises from 'node:timers/promises'
import { createContext, Script } from 'node:vm'
import { StoppedInMidst } from '../failure.js'
import { type Leak, GlobalsGuard } from '../guard.js'
import { leaksOf } from './ways-out.js'

/** The program did something that makes the run impossible to replay. */
export class Escape extends Error {
  override readonly name = 'Escape'
}

const stackLinesMax = 60
const callSlice = new Script('slice()')

/** The types of Node's own async resources that leave the thread: timers, sockets, files, processes and the thread pool. */
const leavesThread = /^(Timeout|Immediate|[A-Z0-9_]+)$/
const staysInThread = new Set(['PROMISE', 'MESSAGEPORT'])

/**
 * `syncBuiltinESMExports` also copies a test runner's fake timers into the named imports of Node's timer modules, where they would
 * outlast the runner's reset. @returns a function that syncs, but leaves those imports as they are now
 */
function keepTimerImports(): () => void {
  const kept = [timers, timersPromises].flatMap(module => {
    const owner = Reflect.get(module, 'default') as Record<string, unknown>
    const faked = Object.entries(module).filter(([name, bound]) => typeof bound === 'function' && owner[name] !== bound)
    return faked.map(([name, bound]) => ({ owner, name, bound, fake: owner[name] }))
  })
  return () => {
    for (const { owner, name, bound } of kept) owner[name] = bound
    syncBuiltinESMExports()
    for (const { owner, name, fake } of kept) owner[name] = fake
  }
}

/**
 * Guards each slice of a run that contains a user's program. It blocks or simulates nondeterministic globals, detects other
 * real I/O, reports unhandled rejections, and interrupts endless loops.
 */
export class Shield {
  /** The first escape. Later ones may be its consequences. */
  escape: Escape | undefined
  readonly #guard: GlobalsGuard
  readonly #hook = createHook({
    init: (_id, type, _trigger, resource) => {
      this.#began(type, resource)
    },
    // Promises stay in the thread, so the hook need not slow each of them down. Older versions of Node ignore this option.
    ...{ trackPromises: false },
  })
  /** Node opens these streams on first access, which must happen here and not inside a slice. */
  readonly #printing = [process.stdout, process.stderr].map(
    stream => (stream as { readonly _handle?: unknown })._handle,
  )
  /** The globals of `callSlice`. Under Jest, `globalThis` is not that of the main context. */
  readonly #context = createContext({})
  #isInside = false

  /** @param onRejection  called for each unhandled rejection */
  constructor(
    twins: Readonly<Record<string, unknown>>,
    readonly stuckMs: number,
    readonly onRejection: (error: unknown) => void,
  ) {
    const leaks: readonly Leak[] = leaksOf(twins, what => {
      this.#report(what, true)
    })
    this.#guard = new GlobalsGuard(leaks)
    this.#hook.enable()
  }

  close(): void {
    this.#hook.disable()
  }

  /** @throws StoppedInMidst if `slice` runs for longer than `stuckMs` */
  run(slice: () => void): void {
    const others = process.rawListeners('unhandledRejection') as NodeJS.UnhandledRejectionListener[]
    process.removeAllListeners('unhandledRejection')
    process.on('unhandledRejection', this.onRejection)
    const restoreImports = keepTimerImports()
    this.#guard.up()
    syncBuiltinESMExports()
    this.#isInside = true
    try {
      this.#runBounded(slice)
    } finally {
      this.#isInside = false
      this.#guard.down()
      restoreImports()
      process.off('unhandledRejection', this.onRejection)
      for (const one of others) process.on('unhandledRejection', one)
    }
  }

  /** Runs the slice inside a vm script, because only a script can be interrupted by a timeout. */
  #runBounded(slice: () => void): void {
    this.#context['slice'] = slice
    try {
      callSlice.runInContext(this.#context, { timeout: this.stuckMs })
    } catch (error) {
      if ((error as NodeJS.ErrnoException).code !== 'ERR_SCRIPT_EXECUTION_TIMEOUT') throw error
      throw new StoppedInMidst(
        `it blocked the thread for ${this.stuckMs} ms of real time (stuckMs): check for an endless loop`,
      )
    }
  }

  #began(type: string, resource: object): void {
    if (!this.#isInside || !leavesThread.test(type) || staysInThread.has(type)) return
    const { handle } = resource as { readonly handle?: unknown }
    if (handle !== undefined && this.#printing.includes(handle)) return
    const what = type === 'Timeout' || type === 'Immediate' ? 'a real timer' : `real input or output (${type})`
    this.#report(`${what} was started: the simulation does not wait for it, so a replay would differ`, false)
  }

  /** Ignores a test runner's own calls: its console may read the clock, and Jest's stack traces use `Math.random`. */
  #report(what: string, mayThrow: boolean): void {
    const { stackTraceLimit } = Error
    Error.stackTraceLimit = stackLinesMax
    const escape = new Escape(what)
    Error.stackTraceLimit = stackTraceLimit
    if (/node:internal\/console|\.prepareStackTrace /.test(escape.stack ?? '')) return
    this.escape ??= escape
    if (mayThrow) throw escape
  }
}
