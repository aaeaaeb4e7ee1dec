import type { Env, Timer } from '../../common/env.js'
import type { ServerError } from '../../common/errors.js'
import { storeId, type RegionId, type StoreId } from '../../common/ids.js'
import type { WaitForEntry } from '../../common/keys/key-error.js'
import type { Result } from '../../common/result.js'
import { knob, knobValues, type KnobValues } from '../../common/knobs.js'
import { attemptOf, type RpcChannel } from '../../transport/api.js'
import type { Requests, Responses } from '../../wire/messages.js'

const knobs = {
  waitsPerReport: knob('txn.wait-reports.waits', { usual: 4_096, least: 1 }),
}

/** Looks up in PD the leader of the first region. The result is undefined if it is unknown, or if PD names this store. */
export type FindDetector = (
  done: (found: { readonly regionId: RegionId; readonly channel: RpcChannel } | undefined) => void,
) => void

/** This store's detector, which is active if it has a `firstRegion`. */
export interface OwnDetector {
  readonly firstRegion: RegionId | undefined
  report(request: Requests['ReportWaits'], storeId: StoreId): Result<Responses['ReportWaits'], ServerError>
}

export interface Report {
  readonly wait: WaitForEntry
  /** Called if the wait would cause a deadlock, which ends it. @param chain  the path from the lock's holder back to the waiter */
  readonly onDeadlock: (chain: readonly WaitForEntry[]) => void
}

type Say = (
  request: Omit<Requests['ReportWaits'], 'regionId'>,
  done: (response: Responses['ReportWaits'] | undefined) => void,
) => void

/** The store id for reports to the local detector. No real store has it. */
const ourselves = storeId(0)
/** The report interval while any request waits. The detector keeps the waits for several intervals, and a new one is noticed quickly. */
const reportIntervalMs = 200
const retryMs = 50
/** A detector that does not respond within this time may be down, and about to be replaced. */
const responseMsMax = 250

/**
 * Reports this store's lock waits to the deadlock detector. One report is in flight at a time, so they arrive in order. After any failure,
 * all waits are resent to the current detector. Each wait is thus known to one detector, and a cycle has one victim.
 */
export class WaitReports {
  readonly #limits: KnobValues<typeof knobs>
  readonly #env: Env
  readonly #own: OwnDetector
  readonly #find: FindDetector
  readonly #open = new Set<Report>()
  #began: Report[] = []
  #ended: WaitForEntry[] = []
  /** The open waits that have been sent to the detector. */
  readonly #known = new Set<Report>()
  /** The next report must replace everything that the detector knows of this store. */
  #isAll = true
  #say: Say | undefined
  /** The detector that got the last report. */
  #lastDetector: Say | undefined
  /** A report is scheduled or in flight, or the detector is being looked up. */
  #isBusy = false
  #timer: Timer | undefined

  constructor(env: Env, own: OwnDetector, find: FindDetector) {
    this.#limits = knobValues(knobs, env.knobs)
    this.#env = env
    this.#own = own
    this.#find = find
  }

  begin(report: Report): void {
    if (this.#open.size === 0) this.#startOver()
    this.#open.add(report)
    this.#began.push(report)
    this.#soon()
  }

  /** Reports the end of a wait. Idempotent. */
  end(report: Report): void {
    if (!this.#open.delete(report) || !this.#known.delete(report)) return
    this.#ended.push(report.wait)
    this.#soon()
  }

  #startOver(): void {
    this.#began = [...this.#open]
    this.#ended = []
    this.#known.clear()
    this.#isAll = true
  }

  /** Schedules a report that includes all changes of this event-loop iteration. */
  #soon(): void {
    if (this.#isBusy) return
    this.#isBusy = true
    this.#timer?.cancel()
    this.#env.defer(this.#report)
  }

  #retryLater(): void {
    this.#env.setTimer(retryMs, this.#report)
  }

  readonly #report = (): void => {
    if (this.#open.size === 0 && this.#ended.length === 0) {
      this.#isBusy = false
    } else if (this.#own.firstRegion !== undefined) {
      this.#sendReport(this.#sayHere)
    } else if (this.#say !== undefined) {
      this.#sendReport(this.#say)
    } else {
      this.#find(found => {
        if (found === undefined) return this.#retryLater()
        this.#say = sayTo(found)
        this.#report()
      })
    }
  }

  readonly #sayHere: Say = (request, done) => {
    const response = this.#own.report({ ...request, regionId: this.#own.firstRegion! }, ourselves)
    done(response.ok ? response.value : undefined)
  }

  #sendReport(say: Say): void {
    if (say !== this.#lastDetector) this.#startOver()
    this.#lastDetector = say
    const isAll = this.#isAll
    const ended = this.#ended.splice(0, this.#limits.waitsPerReport)
    // New waits follow all ends, because the detector would see a cycle through a wait that is already over.
    const beganMax = this.#ended.length === 0 ? this.#limits.waitsPerReport : 0
    const reports = this.#began.splice(0, beganMax).filter(report => this.#open.has(report))
    this.#isAll = false
    for (const report of reports) this.#known.add(report)
    say({ isAll, began: reports.map(({ wait }) => wait), ended }, response => {
      if (response === undefined) {
        this.#say = this.#lastDetector = undefined
        return this.#retryLater()
      }
      this.#isBusy = false
      for (const { at, chain } of response.deadlocks) this.#refuse(reports[at], chain)
      if (this.#began.length + this.#ended.length > 0) this.#soon()
      else
        this.#timer = this.#env.setTimer(reportIntervalMs, () => {
          this.#soon()
        })
    })
  }

  /** Ends a wait that the detector rejected as a deadlock. It is not in the graph, so its end is not reported. */
  #refuse(report: Report | undefined, chain: readonly WaitForEntry[]): void {
    if (report === undefined || !this.#open.delete(report)) return
    this.#known.delete(report)
    report.onDeadlock(chain)
  }
}

const sayTo =
  ({ regionId, channel }: { readonly regionId: RegionId; readonly channel: RpcChannel }): Say =>
  (request, done) => {
    channel.send('ReportWaits', { ...request, regionId }, attemptOf(responseMsMax), result => {
      done(result.answered && result.result.ok ? result.result.value : undefined)
    })
  }
