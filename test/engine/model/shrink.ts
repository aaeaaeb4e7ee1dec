/** Reduces a failing plan to a few steps. */
import { shrinkSteps } from '../../shrink.js'
import type { Failure } from './run.js'
import { entriesOf, type Plan, type Step } from './steps.js'

export interface Failed {
  readonly plan: Plan
  readonly failure: Failure
}

type Run = (plan: Plan) => Promise<Failure | undefined>

export const shrink = (failed: Failed, run: Run, msMax = Infinity): Promise<Failed> =>
  shrinkSteps(failed, run, { groupings, simpler }, msMax)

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
