/** Reduces a failing plan to a few steps. */
import type { Failure } from './run.js'
import { entriesOf } from './steps.js'
import type { Plan, Step } from './steps.js'

export interface Failed {
  readonly plan: Plan
  readonly failure: Failure
}

type Run = (plan: Plan) => Promise<Failure | undefined>

/**
 * Removes steps, and simplifies the remaining ones, for as long as the plan still fails and `msMax` has not passed. RocksDB's threads
 * make some failures depend on timing. Those shrink less well, but the result is always a plan that has failed.
 */
export async function shrink({ plan, failure }: Failed, run: Run, msMax = Infinity): Promise<Failed> {
  const deadline = performance.now() + msMax
  let steps = plan.steps.slice(0, failure.steps)
  const tryPlan = async (candidate: readonly Step[]): Promise<boolean> => {
    const found = performance.now() < deadline ? await run({ ...plan, steps: candidate }) : undefined
    if (found === undefined) return false
    steps = candidate.slice(0, found.steps)
    failure = found
    return true
  }
  for (let before; before !== steps; ) {
    before = steps
    for (const groupOf of groupings)
      for (const group of new Set(steps.map(groupOf))) await tryPlan(steps.filter(step => groupOf(step) !== group))
    for (let length = Math.ceil(steps.length / 4); length >= 1; length >>= 1)
      for (let at = steps.length - length; at >= 0; at = Math.min(at, steps.length) - length)
        await tryPlan(steps.toSpliced(at, length))
    for (let at = 0; at < steps.length; at++)
      for (const step of simpler(steps[at]!)) if (await tryPlan(steps.with(at, step))) break
  }
  return { plan: { ...plan, steps }, failure }
}

/** Most failures need one region and a few kinds of steps, so whole groups are removed first. */
const groupings: readonly ((step: Step) => unknown)[] = [
  step => ('region' in step ? `region ${step.region}` : `store ${step.store}`),
  step => step.op,
]

function simpler(step: Step): Step[] {
  if ('keys' in step) {
    const changes = entriesOf(step.keys)
    return changes.length > 1 ? changes.map(change => ({ ...step, keys: Object.fromEntries([change]) }) as Step) : []
  }
  if (step.op === 'compact' && !step.waits) return [{ ...step, waits: true }]
  if (step.op === 'restore' && step.part !== 'both') return [{ ...step, part: 'both' }]
  return 'crash' in step && step.crash ? [{ ...step, crash: false }] : []
}

/** The failure, and its plan as the JSON that `--plan` reads, with one step on each line. */
export function describeFailure(seed: number, { plan, failure }: Failed): string {
  return [
    `seed ${seed} failed: ${failure.message}`,
    ...(failure.knobs ?? []).map(line => `  knob ${line}`),
    `${JSON.stringify({ ...plan, steps: undefined }).slice(0, -1)},"steps":[`,
    plan.steps.map(step => `  ${JSON.stringify(step)}`).join(',\n'),
    ']}',
    `Replay the seed: npm run test:model -- --from ${seed} --seeds 1`,
    `Replay these ${plan.steps.length} steps: save the JSON, and run npm run test:model -- --plan FILE`,
  ].join('\n')
}
