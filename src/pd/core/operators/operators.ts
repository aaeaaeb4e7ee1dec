import type { RegionId } from '../../../common/ids.js'
import { sameEpoch } from '../../../common/cluster/region.js'
import type { Operator } from '../../../wire/messages.js'
import { isBegun, isDone, isSamePlan, type OperatorPlan } from './operator-steps.js'
import type { RegionRecord } from '../regions/region-record.js'

export interface OperatorConfig {
  /** An operator that has not finished within this time is abandoned. */
  readonly operatorTimeoutMs: number
  /** `replica-schedule-limit`: the limit on the checker's concurrent operators, and on replicas being added. */
  readonly replicaScheduleLimit: number
  /** The initial backoff after a failed operator. It doubles with each failure. */
  readonly operatorBackoffMsMin: number
  /** The maximum backoff. */
  readonly operatorBackoffMsMax: number
}

export type OperatorSource = 'checker' | 'scheduler' | 'manual'

export interface PendingOperator extends OperatorPlan {
  /** The index of the current step. */
  readonly at: number
  /** The current step, with the epoch that the region had when the step began. */
  readonly operator: Operator
  readonly source: OperatorSource
  readonly reason: string
  readonly startedAtMs: number
  /** The deadline of the current step. */
  readonly deadlineMs: number
}

/** done: executed. void: the region changed in another way. late: timed out. */
export type OperatorEnd = 'done' | 'void' | 'late'
export type OperatorOutcome = OperatorEnd | 'made' | 'replaced' | 'refused'
/** `notTaken`: the target of a leader transfer did not become the leader in time. `stuck`: a learner made no progress for too long. */
export type EndCause = 'notTaken' | 'stuck'
/** @param detail  why it was refused, if known */
export type EndListener = (ended: PendingOperator, outcome: OperatorOutcome, detail: string, cause?: EndCause) => void

/**
 * The pending operators, at most one per region. The current step is resent with each of the region's heartbeats until one
 * shows that it is done, and then the next step begins.
 */
export class Operators {
  readonly #pending = new Map<RegionId, PendingOperator>()
  readonly #outcomes = new Map<string, number>()
  readonly #listeners: EndListener[] = []
  readonly #bySource = { checker: 0, scheduler: 0, manual: 0 }

  constructor(readonly config: Pick<OperatorConfig, 'operatorTimeoutMs' | 'replicaScheduleLimit'>) {}

  get size(): number {
    return this.#pending.size
  }
  get checkerHasSlot(): boolean {
    return this.#bySource.checker < this.config.replicaScheduleLimit
  }

  countOf(source: OperatorSource): number {
    return this.#bySource[source]
  }

  /** Registers a listener for every end of an operator, whatever the outcome. It should release what the operator holds. */
  onEnd(listener: EndListener): void {
    this.#listeners.push(listener)
  }

  of(regionId: RegionId): Operator | undefined {
    return this.#pending.get(regionId)?.operator
  }
  pendingOf(regionId: RegionId): PendingOperator | undefined {
    return this.#pending.get(regionId)
  }

  all(): readonly PendingOperator[] {
    return [...this.#pending.values()]
  }

  /** The counts of outcomes in this leadership, keyed by `name/outcome`. */
  get outcomes(): ReadonlyMap<string, number> {
    return this.#outcomes
  }

  count(name: string, outcome: OperatorOutcome): void {
    const key = `${name}/${outcome}`
    this.#outcomes.set(key, (this.#outcomes.get(key) ?? 0) + 1)
  }

  /** Adds an operator, replacing any automatic one. @returns false if a different manual one is in progress */
  add(plan: OperatorPlan, source: OperatorSource, nowMs: number, reason = ''): boolean {
    const {
      steps: [operator],
      name,
    } = plan
    const known = this.#pending.get(operator.regionId)
    if (known !== undefined && known.source === 'manual' && nowMs < known.deadlineMs)
      return source === 'manual' && isSamePlan(known, plan)
    if (known !== undefined) this.#end(known, 'replaced')
    const deadlineMs = nowMs + this.config.operatorTimeoutMs
    this.#pending.set(operator.regionId, { ...plan, at: 0, operator, source, reason, startedAtMs: nowMs, deadlineMs })
    this.#bySource[source]++
    this.count(name, 'made')
    return true
  }

  /** Updates from a region heartbeat. @returns how the region's operator ended; undefined if it continues or there is none */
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

  cancel(id: RegionId, why = '', cause?: EndCause): void {
    const pending = this.#pending.get(id)
    if (pending !== undefined) this.#end(pending, 'refused', why, cause)
  }

  /** Completes the merge operators whose source PD no longer knows, because a merged region sends no more heartbeats. */
  settleMerges(isKnown: (id: RegionId) => boolean): void {
    for (const [id, pending] of this.#pending)
      if (pending.operator.kind === 'mergeRegion' && !isKnown(id)) this.#end(pending, 'done')
  }

  /** Ends timed-out operators, so that silent regions do not hold the checker's slots forever. @returns their regions */
  expire(nowMs: number): readonly RegionId[] {
    const late: RegionId[] = []
    for (const [id, pending] of this.#pending) {
      if (nowMs < pending.deadlineMs) continue
      this.#end(pending, 'late')
      late.push(id)
    }
    return late
  }

  #end(pending: PendingOperator, outcome: OperatorOutcome, detail = '', cause?: EndCause): void {
    this.#bySource[pending.source]--
    this.#pending.delete(pending.operator.regionId)
    this.count(pending.name, outcome)
    for (const listener of this.#listeners) listener(pending, outcome, detail, cause)
  }
}

/** Advances an operator after a heartbeat: to its next step, to a later deadline if the step is under way, or to its end. */
function advanced(
  pending: PendingOperator,
  region: RegionRecord,
  deadlineMs: number,
): PendingOperator | 'done' | 'void' {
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
