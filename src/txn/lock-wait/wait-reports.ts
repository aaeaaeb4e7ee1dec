import type { Env, Timer } from '../../common/env.js'
import type { ServerError } from '../../common/errors.js'
import { storeId } from '../../common/ids.js'
import type { RegionId, StoreId } from '../../common/ids.js'
import type { WaitForEntry } from '../../common/key-error.js'
import type { Result } from '../../common/result.js'
import type { RpcChannel } from '../../transport/api.js'
import type { Requests, Responses } from '../../wire/messages.js'

/** Where the first region is led, as far as PD knows; undefined: nobody knows, or it should be here. */
export type FindDetector = (done: (found: { readonly regionId: RegionId; readonly channel: RpcChannel } | undefined) => void) => void

/** This store's own detector, when it is the one. */
export interface OwnDetector {
  readonly firstRegion: RegionId | undefined
  report(request: Requests['ReportWaits'], storeId: StoreId): Result<Responses['ReportWaits'], ServerError>
}

export interface Report {
  readonly wait: WaitForEntry
  /** The wait would close a circle, and is over. @param chain  from whom it waits for back to itself */
  readonly onDeadlock: (chain: readonly WaitForEntry[]) => void
}

type Say = (request: Omit<Requests['ReportWaits'], 'regionId'>, done: (answer: Responses['ReportWaits'] | undefined) => void) => void

/** To our own detector; no other store has this id. */
const ourselves = storeId(0)
/** While anybody waits, the detector hears of us so often: it believes us for a few of these, and we notice when it is another. */
const beatMs = 200
const lookAgainMs = 50
/** Whoever does not answer in this time may be dead, and another the detector soon. */
const answerMsMax = 250
const waitsPerReport = 4_096

/**
 * Tells the detector of deadlocks who waits on this store. One report at a time, so they arrive in order; whenever an answer does not
 * come, everything is told anew to whoever is the detector then. So each wait is known to one detector, and a circle has one victim.
 */
export class WaitReports {
  readonly #env: Env
  readonly #own: OwnDetector
  readonly #find: FindDetector
  readonly #open = new Set<Report>()
  #began: Report[] = []
  #ended: WaitForEntry[] = []
  /** Of those in `#open`: the detector knows them, or soon will. */
  readonly #known = new Set<Report>()
  /** What the detector may know of us is void. */
  #isAll = true
  #say: Say | undefined
  /** Whom we spoke to last. */
  #told: Say | undefined
  /** A report is on its way, or there is nobody to hear it yet. */
  #isBusy = false
  #beat: Timer | undefined

  constructor(env: Env, own: OwnDetector, find: FindDetector) {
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

  /** Does nothing when it is over already. */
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

  /** With all that this turn of the loop brings. */
  #soon(): void {
    if (this.#isBusy) return
    this.#isBusy = true
    this.#beat?.cancel()
    this.#env.defer(this.#report)
  }

  #lookAgain(): void { this.#env.setTimer(lookAgainMs, this.#report) }

  readonly #report = (): void => {
    if (this.#open.size === 0 && this.#ended.length === 0) {
      this.#isBusy = false
    } else if (this.#own.firstRegion !== undefined) {
      this.#tell(this.#sayHere)
    } else if (this.#say !== undefined) {
      this.#tell(this.#say)
    } else {
      this.#find(found => {
        if (found === undefined) return this.#lookAgain()
        this.#say = sayTo(found)
        this.#report()
      })
    }
  }

  readonly #sayHere: Say = (request, done) => {
    const answer = this.#own.report({ ...request, regionId: this.#own.firstRegion! }, ourselves)
    done(answer.ok ? answer.value : undefined)
  }

  #tell(say: Say): void {
    if (say !== this.#told) this.#startOver()
    this.#told = say
    const reports = this.#began.splice(0, waitsPerReport).filter(report => this.#open.has(report))
    const [isAll, ended] = [this.#isAll, this.#ended.splice(0, waitsPerReport)]
    this.#isAll = false
    for (const report of reports) this.#known.add(report)
    say({ isAll, began: reports.map(({ wait }) => wait), ended }, answer => {
      if (answer === undefined) {
        this.#say = this.#told = undefined
        return this.#lookAgain()
      }
      this.#isBusy = false
      for (const { at, chain } of answer.deadlocks) this.#refuse(reports[at], chain)
      if (this.#began.length + this.#ended.length > 0) this.#soon()
      else this.#beat = this.#env.setTimer(beatMs, () => { this.#soon() })
    })
  }

  /** The detector has not taken it up. */
  #refuse(report: Report | undefined, chain: readonly WaitForEntry[]): void {
    if (report === undefined || !this.#open.delete(report)) return
    this.#known.delete(report)
    report.onDeadlock(chain)
  }
}

const sayTo = ({ regionId, channel }: { readonly regionId: RegionId; readonly channel: RpcChannel }): Say => (request, done) => {
  channel.send('ReportWaits', { ...request, regionId }, { timeoutMs: answerMsMax }, result => {
    done(result.answered && result.result.ok ? result.result.value : undefined)
  })
}
