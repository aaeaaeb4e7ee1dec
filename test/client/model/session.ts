import assert from 'node:assert/strict'
import { getEventListeners } from 'node:events'
import type { KarstClient } from '../../../src/client/client.js'
import { KarstError, type KarstErrorCode } from '../../../src/client/errors.js'
import type { ReadOptions } from '../../../src/client/raw-client.js'
import { fromUtf8, utf8 } from '../../../src/common/encoding/bytes.js'
import type { LockLister, ObservedClient } from '../observed-client.js'
import type { SimCluster } from '../sim-cluster.js'
import type { History, Value } from './history.js'
import type { Fault, Interlude } from './programs.js'

/** What the steps of one program share. */
export interface Model {
  readonly cluster: SimCluster
  readonly history: History
  readonly raw: Map<string, { readonly value: string; readonly hasTtl: boolean }>
  /** A client that is never disturbed. */
  readonly auditor: KarstClient
  readonly locks: LockLister
  readonly keyspace: number
  readonly timeoutMs: number
  readonly hasGc: boolean
  readonly coverage: Coverage
  /** A value that no other put has. It is a number, so that `add` works on every key. */
  nextValue(): string
  interlude(op: Interlude, session: Session): Promise<void>
}

/** Counts the API members that programs used, and the outcomes that they saw. */
export class Coverage {
  readonly counts = new Map<string, number>()

  add(name: string): void {
    this.counts.set(name, (this.counts.get(name) ?? 0) + 1)
  }

  /** Records only what the test calls on `handle`, not what the library calls internally. */
  of<T extends object>(handle: T): T {
    return new Proxy(handle, {
      get: (target, name) => {
        this.add(`${target.constructor.name}.${String(name)}`)
        const member: unknown = Reflect.get(target, name)
        return typeof member === 'function' ? (member.bind(target) as unknown) : member
      },
    })
  }
}

/** Decodes bytes that the library handed out, then overwrites them: they must be the caller's alone. */
export function take(bytes: Uint8Array | undefined): Value {
  const text = bytes && fromUtf8(bytes)
  bytes?.fill(0x21)
  return text
}

export type Outcome<T> =
  | { readonly kind: 'resolved'; readonly value: T }
  | { readonly kind: 'rejected'; readonly error: KarstError }
  | { readonly kind: 'crashed' }

/** The errors that a delay can cause: a call runs out of time, and so ends its transaction. */
const delayedCodes: readonly KarstErrorCode[] = ['Timeout', 'LockTimeout', 'Undetermined', 'TxnEnded']
/** The errors that contention, faults and old timestamps can cause. */
const disturbedCodes: readonly KarstErrorCode[] = [
  ...delayedCodes,
  'WriteConflict',
  'Deadlock',
  'TxnLost',
  'PartialWrite',
]
/** How far a call may overrun its timeout. */
const slackMs = 60

/** One step of a program, on one client. It injects the faults and checks every call's duration and error. */
export class Session {
  readonly client: KarstClient
  /** The signal of the step's transaction. */
  readonly stop = new AbortController()
  /** The errors that the step so far can explain. */
  readonly expected = new Set<KarstErrorCode>()
  readonly #signals = [this.stop.signal]
  #lent: Uint8Array[] = []

  constructor(
    readonly model: Model,
    readonly observed: ObservedClient,
  ) {
    this.client = model.coverage.of(observed.client)
    observed.lockers.clear()
  }

  delay(): void {
    for (const code of delayedCodes) this.expected.add(code)
  }

  disturb(): void {
    for (const code of disturbedCodes) this.expected.add(code)
    if (this.model.hasGc) this.expected.add('TooOld')
  }

  abort(stop = this.stop): void {
    this.expected.add('Aborted')
    stop.abort()
  }

  close(): void {
    this.expected.add('Closed').add('PdUnavailable')
    this.observed.isClosed = true
    if (this.model.history.versions.length % 3 === 0) this.client.close()
    else if (this.model.history.versions.length % 3 === 1) this.client[Symbol.dispose]()
    else void this.client[Symbol.asyncDispose]()
  }

  /** Bytes for an argument. They are overwritten as soon as the call returns, before its promise settles. */
  readonly lend = (text: string): Uint8Array => {
    const bytes = utf8(text)
    this.#lent.push(bytes)
    return bytes
  }

  /** Runs a synchronous call, or starts an asynchronous one. */
  start<T>(run: () => T): T {
    try {
      return run()
    } finally {
      for (const bytes of this.#lent.splice(0)) bytes.fill(0x3f)
    }
  }

  /** @returns the options that carry the fault, and a function that cancels it */
  inject(
    fault: Fault | undefined,
    stop = new AbortController(),
  ): { readonly options: ReadOptions; readonly cancel: () => void } {
    if (fault === undefined) return { options: {}, cancel: () => undefined }
    this.disturb()
    if (fault.kind === 'timeout') return { options: { timeoutMs: fault.timeoutMs }, cancel: () => undefined }
    if ('nth' in fault) {
      let requests = 0
      this.observed.deliver = () => (++requests === fault.nth ? fault.kind : 'normal')
      return {
        options: {},
        cancel: () => {
          this.observed.deliver = () => 'normal'
        },
      }
    }
    const strike = {
      abort: () => {
        this.abort(stop)
      },
      close: () => {
        this.close()
      },
      crash: () => {
        this.observed.crash()
      },
    }[fault.kind]
    const timer = this.model.cluster.after(fault.afterMs, strike)
    this.#signals.push(stop.signal)
    return {
      options: fault.kind === 'abort' ? { signal: stop.signal } : {},
      cancel: () => {
        timer.cancel()
      },
    }
  }

  /** @param boundMs  the call's time limit, unless the fault sets one; Infinity if the limit is per request */
  async call<T>(
    fault: Fault | undefined,
    run: (options: ReadOptions) => Promise<T> | T,
    boundMs = this.model.timeoutMs,
  ): Promise<Outcome<T>> {
    if (this.observed.hasCrashed) return { kind: 'crashed' }
    const { cluster } = this.model
    const { options, cancel } = this.inject(fault)
    const startedAtMs = cluster.nowMs
    const settled = await this.observed.outcomeOf(
      new Promise<T>(resolve => {
        resolve(this.start(() => run(options)))
      }),
    )
    cancel()
    if (settled === undefined) return { kind: 'crashed' }
    const tookMs = cluster.nowMs - startedAtMs
    const limitMs = boundMs === Infinity ? boundMs : (options.timeoutMs ?? boundMs)
    assert.ok(tookMs <= limitMs + slackMs, `a call with a limit of ${limitMs} ms took ${tookMs} ms`)
    return settled.status === 'fulfilled'
      ? { kind: 'resolved', value: settled.value }
      : { kind: 'rejected', error: this.#checked(settled.reason) }
  }

  #checked(error: unknown): KarstError {
    if (!(error instanceof KarstError)) throw error
    if (!this.expected.has(error.code))
      throw new Error(`nothing in the program explains ${error.name}: ${error.message}`, { cause: error })
    this.model.coverage.add(error.code)
    for (const field of Object.values(error)) if (field instanceof Uint8Array) take(field)
    return error
  }

  /** After the step: a client that has not crashed leaves no lock, and no listener on a signal. */
  async checkReleased(): Promise<void> {
    if (this.observed.hasCrashed) return
    if (this.observed.lockers.size > 0)
      assert.deepEqual(await this.model.locks.leftBy(this.observed.lockers, 2_000), [], 'keys stay locked')
    const listeners = (): number => this.#signals.flatMap(signal => getEventListeners(signal, 'abort')).length
    if (listeners() > 0) await this.model.cluster.pause(this.model.timeoutMs)
    assert.equal(listeners(), 0, 'listeners stay on a signal')
  }
}
