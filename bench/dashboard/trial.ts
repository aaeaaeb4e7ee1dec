import { rounded } from '../../src/dashboard/format.js'
import type { Owner } from '../harness/cli-service.js'

/** Prints figures beside their bounds, and ends what was started for them. */
export class Trial implements Owner {
  readonly #ends: (() => unknown)[] = []

  teardown(end: () => unknown): void {
    this.#ends.unshift(end)
  }
  async end(): Promise<void> {
    for (const end of this.#ends) await end()
  }

  note(what: string, value: number, bound = Infinity): void {
    const isKept = value <= bound
    console.log(`${what}: ${rounded(value)}${bound === Infinity ? '' : ` (${isKept ? 'within' : 'ABOVE'} ${bound})`}`)
    if (!isKept) process.exitCode = 1
  }
}
