import { InFlightMap } from '../../common/flow/in-flight.js'
import { equalBytes, textKey } from '../../common/encoding/bytes.js'
import type { Env } from '../../common/env.js'
import type { ServerError } from '../../common/errors.js'
import type { Ts } from '../../common/ids.js'
import type { KeyError, LockInfo, WaitForEntry } from '../../common/keys/key-error.js'
import { Stage } from '../../common/metrics/request-trace.js'
import { err, ok, type Result } from '../../common/result.js'
import type { Requests } from '../../wire/messages.js'
import type { LockedKey } from '../actions/acquire-pessimistic-lock.js'
import type { Outcome } from '../actions/decide.js'
import type { LatchOrder } from '../scheduler.js'
import type { LockWaits, WaitEnd, Waiter } from './lock-waits.js'
import type { Report, WaitReports } from './wait-reports.js'

type Request = Requests['KvPessimisticLock']
type Done<Value = readonly LockedKey[]> = (result: Result<Outcome<Value>, ServerError>) => void
type Locked = KeyError & { readonly kind: 'Locked' }

/** A lock request in progress: it is waiting for a lock or running in the scheduler. */
interface Open {
  readonly request: Request
  /** The end of its wait, on the monotonic clock. */
  untilMs: number
  waiter: Waiter | undefined
}

const waitersMax = 65_536
/** The longest wait of one request, because its client may be gone. A client that wants to wait longer retries. */
const waitMsMax = 20_000
/** The longest lock wait of a prewrite or flush. It is short, because the request's values stay in memory meanwhile. */
const writeWaitMsMax = 1_000
const overloaded = err<ServerError>({
  kind: 'ServerIsBusy',
  reason: 'too many transactions are waiting for locks',
  backoffMs: 100,
})

const nameOf = (startTs: Ts, key: Uint8Array): string => `${startTs} ${textKey(key)}`

const orderOf = (startTs: Ts, why: WaitEnd | undefined): LatchOrder => ({
  kind: why === 'released' ? 'woken' : 'contender',
  startTs,
})

/** Runs pessimistic lock requests. A request that meets a lock waits for it until the client's timeout, or until a deadlock is found. */
export class LockRequests {
  readonly #env: Env
  readonly #waits: LockWaits
  readonly #reports: WaitReports
  /** The lock requests in progress, by start timestamp and key. */
  readonly #open = new InFlightMap<string, Set<Open>>()

  constructor(env: Env, waits: LockWaits, reports: WaitReports) {
    this.#env = env
    this.#waits = waits
    this.#reports = reports
  }

  /** @param acquire  tries once; after a wait it gets the lock that was waited for */
  run(
    request: Request,
    acquire: (done: Done, order: LatchOrder, waitedFor: LockInfo | undefined) => void,
    done: Done,
  ): void {
    const open: Open = {
      request,
      untilMs: this.#env.clock.monotonicMs() + Math.min(request.waitMs, waitMsMax),
      waiter: undefined,
    }
    const names = request.keys.map(({ key }) => nameOf(request.startTs, key))
    for (const name of names) this.#open.set(name, (this.#open.get(name) ?? new Set<Open>()).add(open))
    const respond: Done = result => {
      for (const name of names) {
        const others = this.#open.get(name)
        if (others?.delete(open) === true && others.size === 0) this.#open.delete(name)
      }
      done(result)
    }
    const attempt = (waitedFor?: LockInfo, why?: WaitEnd): void => {
      const wokenFor = waitedFor?.key
      acquire(
        result => {
          const [error] = result.ok && !result.value.ok ? result.value.error : []
          const isWaiting = error?.kind === 'Locked' && request.waitMs > 0 && this.#wait(open, error, attempt, respond)
          // If this request was woken for a key and did not take it, wake the next waiter.
          const isTaken = result.ok && result.value.ok
          const isSame = error?.kind === 'Locked' && wokenFor !== undefined && equalBytes(error.lock.key, wokenFor)
          if (wokenFor !== undefined && !isTaken && !isSame)
            this.#env.defer(() => {
              this.#waits.next(wokenFor)
            })
          if (!isWaiting) respond(result)
        },
        orderOf(request.startTs, why),
        waitedFor,
      )
    }
    attempt()
  }

  /**
   * Queues a prewrite or flush for a locked key, so that pessimistic transactions cannot starve it. The wait is short, and is not reported
   * to the deadlock detector: the client decides what follows it.
   * @param write  tries once
   */
  runWrite<Value>(
    { context, startTs, waitMs = 0 }: Requests['KvPrewrite' | 'KvFlush'],
    write: (done: Done<Value>, order: LatchOrder) => void,
    done: Done<Value>,
  ): void {
    const { clock } = this.#env
    const untilMs = clock.monotonicMs() + Math.min(waitMs, writeWaitMsMax)
    const attempt = (wokenFor?: Uint8Array, end?: WaitEnd): void => {
      write(
        result => {
          const [error] = result.ok && !result.value.ok ? result.value.error : []
          // Even a success may leave the key free: a one-phase commit takes no lock.
          const isSame = error?.kind === 'Locked' && wokenFor !== undefined && equalBytes(error.lock.key, wokenFor)
          if (wokenFor !== undefined && !isSame)
            this.#env.defer(() => {
              this.#waits.next(wokenFor)
            })
          if (error?.kind !== 'Locked' || clock.monotonicMs() >= untilMs || this.#waits.count >= waitersMax)
            return done(result)
          const { lock } = error
          context.trace?.enter(Stage.lock)
          this.#waits.add({
            regionId: context.regionId,
            startTs,
            lock,
            untilMs,
            resume: why => {
              if (why === 'late') done(result)
              else attempt(lock.key, why)
            },
          })
        },
        orderOf(startTs, end),
      )
    }
    attempt()
  }

  /**
   * Cancels a transaction's waits on keys that it is rolling back. Otherwise a request could run after the rollback and take a lock that is
   * never released. Requests that are already in the scheduler run before the rollback. A client that still wants the lock retries.
   */
  giveUp(startTs: Ts, keys: readonly Uint8Array[]): void {
    if (this.#open.size === 0) return
    for (const name of keys.map(key => nameOf(startTs, key))) {
      const given = this.#open.get(name) ?? []
      this.#open.delete(name)
      for (const open of given) {
        open.untilMs = 0
        if (open.waiter !== undefined && this.#waits.cancel(open.waiter)) open.waiter.resume('late')
      }
    }
  }

  /** Makes a request wait for a lock. @returns true if this method takes care of the response, now or later */
  #wait(open: Open, error: Locked, attempt: (waitedFor: LockInfo, why: WaitEnd) => void, respond: Done): boolean {
    const {
      request: { startTs, context },
      untilMs,
    } = open
    const { lock } = error
    if (this.#env.clock.monotonicMs() >= untilMs) return false
    if (this.#waits.count >= waitersMax) {
      respond(overloaded)
      return true
    }
    // The tag is copied, because it is a view of the request's input buffer, and the deadlock detector keeps it.
    const tag = open.request.tag && new Uint8Array(open.request.tag)
    const wait: WaitForEntry = { txn: startTs, waitForTxn: lock.lockVersion, key: lock.key, ...(tag && { tag }) }
    const report: Report = {
      wait,
      onDeadlock: waitChain => {
        if (this.#waits.cancel(waiter)) respond(ok(err([{ kind: 'Deadlock', startTs, lock, waitChain }])))
      },
    }
    const known = this.#waits.lastPessimisticLock(lock.key)
    const waiter: Waiter = {
      regionId: context.regionId,
      startTs,
      lock,
      tag,
      untilMs,
      resume: why => {
        this.#reports.end(report)
        if (why !== 'late') return attempt(lock, why)
        // If the key has changed hands, name a later holder. The client would otherwise check and resolve a lock that is long gone.
        const last = this.#waits.lastPessimisticLock(lock.key)
        const isLater = last !== undefined && last !== known && last.lockVersion !== startTs
        respond(ok(err([isLater ? { ...error, lock: { ...last, key: lock.key } } : error])))
      },
    }
    context.trace?.enter(Stage.lock)
    open.waiter = waiter
    this.#waits.add(waiter)
    if (open.request.isFirstLock !== true || open.request.keys.length > 1) this.#reports.begin(report)
    return true
  }
}
