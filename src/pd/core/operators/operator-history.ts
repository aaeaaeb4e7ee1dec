import type { Operator } from '../../../wire/messages.js'
import type { OperatorRecord } from '../../../wire/schedule-messages.js'
import type { PendingOperator } from './operators.js'

export const historyMax = 4_096

/** An OperatorRecord with an absolute start time instead of an age. */
export interface OperatorNote extends Omit<OperatorRecord, 'startedMsAgo' | 'tookMs'> {
  readonly startedAtMs: number
}

function stepText(step: Operator): string {
  if (step.kind === 'splitRegion' && step.loadShares !== undefined)
    return `split by load into ${step.loadShares.length} parts`
  if (step.kind === 'splitRegion') return `split at ${step.keys.length} keys`
  if (step.kind === 'mergeRegion') return `merge into region ${step.target}`
  if (step.kind === 'changePeers')
    return step.peers.map(({ storeId, role }) => `${role} on store ${storeId}`).join(' and ')
  const verbs = {
    addLearner: 'add learner on',
    promoteLearner: 'promote on',
    removePeer: 'remove from',
    transferLeader: 'leader to',
  }
  return `${verbs[step.kind]} store ${step.peer.storeId}`
}

export function noteOf(pending: PendingOperator, status: string, detail = ''): OperatorNote {
  const {
    operator: { regionId },
    name,
    source,
    by = source,
    reason,
    steps,
    at,
    startedAtMs,
  } = pending
  const stepsDone = status === 'done' ? steps.length : at
  return { regionId, name, by, reason, steps: steps.map(stepText), stepsDone, status, detail, startedAtMs }
}

export function recordOf({ startedAtMs, ...rest }: OperatorNote, nowMs: number, endedAtMs = nowMs): OperatorRecord {
  return { ...rest, startedMsAgo: Math.round(nowMs - startedAtMs), tookMs: Math.round(endedAtMs - startedAtMs) }
}

/** The most recently finished operators of this leadership. */
export class OperatorHistory {
  readonly #ended: { readonly note: OperatorNote; readonly atMs: number }[] = []
  #count = 0

  /** The number of all finished operators, including those that are no longer kept. */
  get count(): number {
    return this.#count
  }

  /** The operators that have finished since `count` had the given value, as far as they are kept. */
  after(count: number): readonly OperatorNote[] {
    return this.#ended.slice(Math.max(0, this.#ended.length - (this.#count - count))).map(({ note }) => note)
  }

  add(note: OperatorNote, atMs: number): void {
    this.#count++
    if (this.#ended.push({ note, atMs }) > historyMax) this.#ended.shift()
  }

  /** Lists the matching finished operators, newest first. */
  list(isWanted: (note: OperatorNote) => boolean, nowMs: number, countMax = historyMax): readonly OperatorRecord[] {
    return this.#ended
      .filter(({ note }) => isWanted(note))
      .slice(-countMax)
      .map(({ note, atMs }) => recordOf(note, nowMs, atMs))
      .reverse()
  }
}
