import type { ChildProcess } from 'node:child_process'
import type { Bench } from '../harness/bench.js'
import { forkProgram, request } from '../harness/programs.js'
import type { RowName } from './rows.js'

export interface LoadJob {
  readonly row: RowName
  readonly records: number
  readonly inFlight: number
}

export type LoadCommand =
  { readonly kind: 'fill' | 'start'; readonly job: LoadJob } | { readonly kind: 'stop' | 'count' }

/** Operations since the client started. */
export interface LoadCounts {
  readonly done: number
  readonly failed: number
  readonly firstError: string | undefined
  /** The socket messages to and from stores. */
  readonly storeMessages: number
}

const program = new URL('./load-main.js', import.meta.url)
/** Thousands of requests are in flight, and each young collection copies them all. A large young generation makes that rare. */
const execArgv = [...process.execArgv, '--min-semi-space-size=128', '--max-semi-space-size=128']

/** A cluster's client process. It takes one command at a time. */
export class LoadClient {
  readonly #child: ChildProcess

  constructor(bench: Bench, pd: string) {
    const { seed, valueBytes, keyspace } = bench.options
    this.#child = forkProgram(bench, program, [pd, ...[seed, valueBytes, keyspace].map(String)], { execArgv })
  }

  /** `stop` resolves when no operation is in flight. */
  send(command: LoadCommand): Promise<LoadCounts> {
    return request(this.#child, command)
  }
}
