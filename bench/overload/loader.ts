/**
 * A load program of the open loop: load-main.ts, or bench/native/client-go/overload. Both take their plan as an argument, then read one
 * `Command` from each line of their input and print one `Account` for it. A program lives through all phases of its row, so that it
 * keeps its connections and what it has learnt about the stores.
 */
import { fileURLToPath } from 'node:url'
import type { Bench } from '../harness/bench.js'
import { LineProgram } from '../harness/programs.js'
import { slotMs, timeoutMs, type OverloadRow } from './rows.js'

export interface LoadPlan {
  readonly address: string
  readonly row: OverloadRow['name']
  /** client-go uses API V1 instead of V2. */
  readonly isV1?: boolean
  /** client-go's calls end by `context.WithTimeout` instead of a cancellation. */
  readonly hasDeadlines?: boolean
  readonly records: number
  readonly valueBytes: number
  readonly timeoutMs: number
  readonly slotMs: number
}

export interface Phase {
  readonly perSecond: number
  readonly seconds: number
}

export type Command =
  | { readonly kind: 'fill' }
  | { readonly kind: 'closed'; readonly inFlight: number; readonly seconds: number }
  | { readonly kind: 'open'; readonly phases: readonly Phase[] }

/** The arrays have one count for each `slotMs` since the command began. A success after the timeout counts as a failure. */
export interface Account {
  /** Operations by the time at which they were due, and those of them that succeeded. */
  readonly due: number[]
  readonly succeeded: number[]
  /** Successes by the time at which they ended. */
  readonly ended: number[]
  /** By the name of the error, or `undetermined` or `late`. */
  readonly failures: Record<string, number>
  /** The longest that an operation was started after it was due. */
  lagMs: number
}

/** The fields that are the same for all programs of a run. */
type Common = 'records' | 'valueBytes' | 'timeoutMs' | 'slotMs'

const typescriptProgram = fileURLToPath(new URL('./load-main.js', import.meta.url))

/** Collections are rare, and do not wait for helper threads, which get a core late on a busy machine. */
const gcFlags = ['--min-semi-space-size=64', '--single-threaded-gc']

export class Loader {
  readonly #program: LineProgram

  /** @param goProgram  undefined: karst's client */
  constructor(bench: Bench, plan: Omit<LoadPlan, Common> & { readonly timeoutMs?: number }, goProgram?: string) {
    const { records, valueBytes } = bench.options
    const whole: LoadPlan = { timeoutMs, ...plan, records, valueBytes, slotMs }
    const args = goProgram === undefined ? [...process.execArgv, ...gcFlags, typescriptProgram] : []
    this.#program = new LineProgram(bench, goProgram ?? process.execPath, [...args, JSON.stringify(whole)])
  }

  async run(command: Command): Promise<Account> {
    return JSON.parse(await this.#program.request(JSON.stringify(command))) as Account
  }
}
