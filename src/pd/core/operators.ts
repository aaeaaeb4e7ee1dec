import type { RegionId } from '../../common/ids.js'
import { sameEpoch } from '../../common/region.js'
import type { Operator } from '../../wire/messages.js'
import { isBegun, isDone, isSamePlan } from './operator-steps.js'
import type { OperatorPlan } from './operator-steps.js'
import type { RegionRecord } from './region-record.js'

export interface OperatorConfig {
  /** An operator that is not carried out by then is given up. */
  readonly operatorTimeoutMs: number
  /** `replica-schedule-limit`: the checker's operators under way at a time; and replicas that are being made. */
  readonly replicaScheduleLimit: number
  /** An operator that failed is not tried again before this, and then twice as long each time … */
  readonly operatorBackoffMsMin: number
  /** … up to this. */
  readonly operatorBackoffMsMax: number
}

export type OperatorSource = 'checker' | 'scheduler' | 'manual'

export interface PendingOperator extends OperatorPlan {
  /** Index of the step under way. */
  readonly at: number
  /** That step, with the epoch that the region had when it was this one's turn. */
  readonly operator: Operator
  readonly source: OperatorSource
  readonly reason: string
  readonly startedAtMs: number
  /** Of the step. */
  readonly deadlineMs: number
}

/** done: carried out. void: the region changed in another way. late: out of time. */
export type OperatorEnd = 'done' | 'void' | 'late'
export type OperatorOutcome = OperatorEnd | 'made' | 'replaced' | 'refused'
/** @param detail  why it was refused, where that is known */
export type EndListener = (ended: PendingOperator, outcome: OperatorOutcome, detail: string) => void

/**
 * At most one operator a region, of one step or several. Its step is repeated with each heartbeat of the region until that shows it
 * done; then the next one has its turn.
 */
export class Operators {
  readonly #pending = new Map<RegionId, PendingOperator>()
  readonly #outcomes = new Map<string, number>()
  readonly #listeners: EndListener[] = []
  readonly #bySource = { checker: 0, scheduler: 0, manual: 0 }

  constructor(readonly config: Pick<OperatorConfig, 'operatorTimeoutMs' | 'replicaScheduleLimit'>) {}

  get size(): number { return this.#pending.size }
  get checkerHasRoom(): boolean { return this.#bySource.checker < this.config.replicaScheduleLimit }

  countOf(source: OperatorSource): number { return this.#bySource[source] }

  /** Whatever an operator holds is given back here: it is called for each end, of whichever kind. */
  onEnd(listener: EndListener): void { this.#listeners.push(listener) }

  of(regionId: RegionId): Operator | undefined { return this.#pending.get(regionId)?.operator }
  pendingOf(regionId: RegionId): PendingOperator | undefined { return this.#pending.get(regionId) }

  all(): readonly PendingOperator[] { return [...this.#pending.values()] }

  /** How many operators of a name ended in which way since this leadership began; `name/outcome`. */
  get outcomes(): ReadonlyMap<string, number> { return this.#outcomes }

  count(name: string, outcome: OperatorOutcome): void {
    const key = `${name}/${outcome}`
    this.#outcomes.set(key, (this.#outcomes.get(key) ?? 0) + 1)
  }

  /** Takes the place of an operator that is not manual. @returns false when another manual one is under way */
  add(plan: OperatorPlan, source: OperatorSource, nowMs: number, reason = ''): boolean {
    const { steps: [operator], name } = plan
    const known = this.#pending.get(operator.regionId)
    if (known !== undefined && known.source === 'manual' && nowMs < known.deadlineMs) return source === 'manual' && isSamePlan(known, plan)
    if (known !== undefined) this.#end(known, 'replaced')
    const deadlineMs = nowMs + this.config.operatorTimeoutMs
    this.#pending.set(operator.regionId, { ...plan, at: 0, operator, source, reason, startedAtMs: nowMs, deadlineMs })
    this.#bySource[source]++
    this.count(name, 'made')
    return true
  }

  /** The region reports. @returns how its operator ended, or undefined when it goes on or there is none */
  observe(region: RegionRecord, nowMs: number): OperatorEnd | undefined {
    const before = this.#pending.get(region.regionId)
    if (before === undefined) return undefined
    const pending = advanced(before, region, nowMs + this.config.operatorTimeoutMs)
    const end = typeof pending === 'string' ? pending : nowMs >= pending.deadlineMs ? 'late' : undefined
    if (typeof pending !== 'string') this.#pending.set(region.regionId, pending)
    if (end === undefined) return undefined
    this.#end(before, end)
    return end
  }

  cancel(id: RegionId, why = ''): void {
    const pending = this.#pending.get(id)
    if (pending !== undefined) this.#end(pending, 'refused', why)
  }

  /** A region that has become part of its neighbour reports no more, and PD does not know it any more. */
  settleMerges(isKnown: (id: RegionId) => boolean): void {
    for (const [id, pending] of this.#pending) if (pending.operator.kind === 'mergeRegion' && !isKnown(id)) this.#end(pending, 'done')
  }

  /** Regions that no longer report must not hold the checker's places for ever. @returns theirs */
  expire(nowMs: number): readonly RegionId[] {
    const late: RegionId[] = []
    for (const [id, pending] of this.#pending) {
      if (nowMs < pending.deadlineMs) continue
      this.#end(pending, 'late')
      late.push(id)
    }
    return late
  }

  #end(pending: PendingOperator, outcome: OperatorOutcome, detail = ''): void {
    this.#bySource[pending.source]--
    this.#pending.delete(pending.operator.regionId)
    this.count(pending.name, outcome)
    for (const listener of this.#listeners) listener(pending, outcome, detail)
  }
}

/** What a report makes of an operator: the next step's turn, more time for one that goes on by itself, or its end. */
function advanced(pending: PendingOperator, region: RegionRecord, deadlineMs: number): PendingOperator | 'done' | 'void' {
  const { steps, operator } = pending
  const epoch = { confVer: region.confVer, version: region.version }
  if (isDone(operator, region, pending.at === steps.length - 1)) {
    const next = steps[pending.at + 1]
    if (next === undefined) return 'done'
    return advanced({ ...pending, at: pending.at + 1, operator: { ...next, epoch }, deadlineMs }, region, deadlineMs)
  }
  if (isBegun(operator, region)) return { ...pending, deadlineMs }
  return sameEpoch(epoch, operator.epoch) ? pending : 'void'
}
