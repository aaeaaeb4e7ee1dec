/** Cleanup steps that run in reverse order of registration. Each step of a startup adds its own. */
export class Closers {
  #steps: (() => void | Promise<void>)[] = []

  add(close: () => void | Promise<void>): void {
    this.#steps.push(close)
  }

  /** Runs every step, even after one fails, and then throws the first failure. Idempotent. */
  async run(): Promise<void> {
    const steps = this.#steps.reverse()
    this.#steps = []
    const failures: unknown[] = []
    for (const close of steps) {
      try {
        await close()
      } catch (error) {
        failures.push(error)
      }
    }
    if (failures.length > 0) throw failures[0]
  }
}
