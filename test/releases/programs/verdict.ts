/** The rule: if a program succeeds on the release with a third of its time to spare, it succeeds on the subject, this tree, within 1.25 times that time. */
import type { Outcome } from './program.js'

const limitShareMax = 2 / 3
const slowdownMax = 1.25

export type Verdict = 'wrong data' | 'failed' | 'slower' | 'in the changelog' | 'passed' | 'not compared'

const hasFailures = ({ failures }: Outcome): boolean => Object.keys(failures).length > 0

export function verdictOf({ subject, release }: Outcomes): Verdict {
  if (subject.wrongData.length > 0) return 'wrong data'
  if (hasFailures(release) || release.limitShare > limitShareMax) return 'not compared'
  if (hasFailures(subject)) return 'failed'
  return subject.tookMs > slowdownMax * release.tookMs ? 'slower' : 'passed'
}

/** The changelog can allow a failure or a slowdown, but no wrong data. */
export const withChangelog = (verdict: Verdict, isNamed: boolean): Verdict =>
  isNamed && (verdict === 'failed' || verdict === 'slower') ? 'in the changelog' : verdict

export const isViolation = (verdict: Verdict): boolean => ['wrong data', 'failed', 'slower'].includes(verdict)

/** Combines runs of one program: the median of the times, and the failures of all runs. */
export function combine(outcomes: readonly Outcome[]): Outcome {
  const median = (values: number[]): number => values.sort((left, right) => left - right)[values.length >> 1]!
  const failures: Record<string, number> = {}
  for (const [name, count] of outcomes.flatMap(outcome => Object.entries(outcome.failures)))
    failures[name] = (failures[name] ?? 0) + count
  return {
    tookMs: median(outcomes.map(({ tookMs }) => tookMs)),
    limitShare: median(outcomes.map(({ limitShare }) => limitShare)),
    failures,
    wrongData: outcomes.flatMap(({ wrongData }) => wrongData),
  }
}

const confirmingSeeds = 9

export interface Outcomes {
  readonly subject: Outcome
  readonly release: Outcome
}

/**
 * The cluster's random choices can decide the time of one run, so a slowdown is measured again, as the medians over several seeds.
 * A seed that leaves the release too little time is left out, unless the subject's data is wrong.
 * @param run  runs the program on both trees, with this added to the cluster's seed
 */
export async function confirmSlowdown(first: Outcomes, run: (offset: number) => Promise<Outcomes>): Promise<Outcomes> {
  if (verdictOf(first) !== 'slower') return first
  const runs = [first]
  for (let offset = 1; offset < confirmingSeeds; offset++) runs.push(await run(offset))
  const compared = runs.filter(one => verdictOf(one) !== 'not compared')
  return { subject: combine(compared.map(one => one.subject)), release: combine(compared.map(one => one.release)) }
}

export function describeOutcome({ tookMs, limitShare, failures, wrongData }: Outcome): string {
  const failed = Object.entries(failures).map(([name, count]) => `${count} × ${name}`)
  return [`${Math.round(tookMs)} ms`, `${Math.round(100 * limitShare)}% of a limit`, ...failed, ...wrongData].join(', ')
}
