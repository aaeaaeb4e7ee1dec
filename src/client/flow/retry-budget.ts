const savedMax = 100
const perSuccess = 0.1
const perMs = 0.01

/**
 * The quick retries of requests that PD has refused for overload: one for every ten successes, and ten a second. Without a budget,
 * retries would multiply the load exactly when PD can least take it.
 */
export class RetryBudget {
  #saved = savedMax
  #atMs = 0

  addSuccess(): void {
    this.#saved += perSuccess
  }

  /** @returns false if the budget is used up */
  take(nowMs: number): boolean {
    this.#saved = Math.min(savedMax, this.#saved + perMs * Math.max(0, nowMs - this.#atMs))
    this.#atMs = nowMs
    if (this.#saved < 1) return false
    this.#saved--
    return true
  }
}
