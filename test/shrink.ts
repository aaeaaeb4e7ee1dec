/** Reduces the steps of a failing model test to a few. Any subset of the steps must be valid. */

export interface StepFailure {
  /** How many steps had started. */
  readonly steps: number
  readonly message: string
}

export interface Reductions<Step> {
  /** Each divides the steps into groups, which are removed as a whole before single steps are. */
  readonly groupings: readonly ((step: Step) => unknown)[]
  /** The steps to try in place of a step. Each must be simpler than it, so that shrinking ends. */
  readonly simpler: (step: Step) => readonly Step[]
}

export interface Failed<Plan, Failure> {
  readonly plan: Plan
  readonly failure: Failure
}

/**
 * Removes steps, and simplifies the remaining ones, for as long as the plan still fails and `msMax` has not passed. Native threads make
 * some failures depend on timing. Those shrink less well, but the result is always a plan that has failed.
 */
export async function shrinkSteps<Step, Plan extends { readonly steps: readonly Step[] }, Failure extends StepFailure>(
  { plan, failure }: Failed<Plan, Failure>,
  run: (plan: Plan) => Promise<Failure | undefined>,
  { groupings, simpler }: Reductions<Step>,
  msMax: number,
): Promise<Failed<Plan, Failure>> {
  const deadline = performance.now() + msMax
  let steps = plan.steps.slice(0, failure.steps)
  const tryPlan = async (candidate: readonly Step[]): Promise<boolean> => {
    const found = performance.now() < deadline ? await run({ ...plan, steps: candidate }) : undefined
    if (found === undefined) return false
    steps = candidate.slice(0, found.steps)
    failure = found
    return true
  }
  for (let before; before !== steps;) {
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
