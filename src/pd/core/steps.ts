/** A computation that yields after every few milliseconds of work, so that its caller can run it in slices. */
export type Steps<Value> = Generator<void, Value, void>

/** Counts the work of a step, in units of about one region that is examined in full. */
export class StepBudget {
  static readonly perStep = 1_024
  #left = StepBudget.perStep

  /** @returns whether the step is used up. The next one then begins. */
  spend(units = 1): boolean {
    if ((this.#left -= units) > 0) return false
    this.#left = StepBudget.perStep
    return true
  }
}

/** The cost of looking up a region, or of a comparably quick test. */
export const lookupUnits = 1 / 8
