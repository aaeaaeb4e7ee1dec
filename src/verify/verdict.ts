import type { FaultReport } from './nemesis.js'
import type { RegisterTotals } from './register-workload.js'
import type { TsoFault } from './tso-nemesis.js'

/** `void`: the run is inconclusive, because too little happened. */
export type Verdict = 'passed' | 'failed' | 'void'

export interface Conclusion {
  readonly verdict: Verdict
  readonly reasons: readonly string[]
}

/** Exit code 3 means neither passed nor failed. */
export const exitCodeOf: Readonly<Record<Verdict, number>> = { passed: 0, failed: 1, void: 3 }

export interface Evidence {
  /** The violations that the checkers found. Any one fails the run. */
  readonly violations: readonly string[]
  /** The checker gave up on some key. */
  readonly undecided: readonly string[]
  readonly operations: RegisterTotals
  readonly okMin: number
  readonly faultsWanted: readonly string[]
  readonly faults: readonly (FaultReport | TsoFault)[]
}

/** Derives a run's verdict, without side effects. A violation fails even a run that would otherwise be inconclusive. */
export function assess(evidence: Evidence): Conclusion {
  const { violations, undecided, operations, okMin, faultsWanted, faults } = evidence
  if (violations.length > 0) return { verdict: 'failed', reasons: violations }
  const reasons: string[] = [...undecided]
  if (operations.ok < okMin)
    reasons.push(`only ${operations.ok} operations succeeded; a conclusive run needs at least ${okMin}`)
  for (const kind of faultsWanted) {
    const ofKind = faults.filter(fault => fault.kind === kind)
    if (ofKind.length === 0) reasons.push(`the fault ${kind} never happened`)
    else if (!ofKind.some(fault => fault.bit))
      reasons.push(`the fault ${kind} happened ${ofKind.length} times but never took effect`)
  }
  return reasons.length > 0 ? { verdict: 'void', reasons } : { verdict: 'passed', reasons: [] }
}
