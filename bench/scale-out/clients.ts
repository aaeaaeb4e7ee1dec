import type { ChildProcess } from 'node:child_process'
import type { Bench } from '../harness/bench.js'
import { BenchError } from '../harness/figures.js'
import { forkProgram, nextMessage } from '../harness/programs.js'
import type { RowName } from './rows.js'

export interface LoadJob {
  readonly row: RowName
  readonly keyspace: number
  readonly records: number
  readonly inFlight: number
}

export type LoadCommand =
  { readonly kind: 'fill' | 'start'; readonly job: LoadJob } | { readonly kind: 'stop' | 'count' }

/** Operations since the clients started. */
export interface LoadCounts {
  readonly done: number
  readonly failed: number
  readonly firstError: string | undefined
  /** The socket messages to and from stores. */
  readonly storeMessages: number
  /** Since the previous command; the highest of the processes. */
  readonly p99Ms: number
}

const program = new URL('./load-main.js', import.meta.url)
/** Thousands of requests are in flight, and each young collection copies them all. A large young generation makes that rare. */
const execArgv = [...process.execArgv, '--min-semi-space-size=128', '--max-semi-space-size=128']

/** The client processes of one cluster. They take one command at a time. */
export class Clients {
  readonly #children: readonly ChildProcess[]

  constructor(bench: Bench, pd: string, count: number) {
    const { seed, valueBytes } = bench.options
    this.#children = Array.from({ length: count }, (_, at) =>
      forkProgram(bench, program, [pd, String(seed + at), String(valueBytes)], { execArgv }),
    )
  }

  get pids(): readonly number[] {
    return this.#children.flatMap(child => child.pid ?? [])
  }

  async fill(job: LoadJob): Promise<void> {
    await send(this.#children[0]!, { kind: 'fill', job })
  }
  async start(job: LoadJob): Promise<void> {
    await this.#toAll({ kind: 'start', job: { ...job, inFlight: Math.ceil(job.inFlight / this.#children.length) } })
  }

  /** Resolves when no operation is in flight. */
  stop(): Promise<LoadCounts> {
    return this.#toAll({ kind: 'stop' })
  }
  count(): Promise<LoadCounts> {
    return this.#toAll({ kind: 'count' })
  }

  async #toAll(command: LoadCommand): Promise<LoadCounts> {
    const all = await Promise.all(this.#children.map(child => send(child, command)))
    return all.reduce((sum, one) => ({
      done: sum.done + one.done,
      failed: sum.failed + one.failed,
      storeMessages: sum.storeMessages + one.storeMessages,
      firstError: sum.firstError ?? one.firstError,
      p99Ms: Math.max(sum.p99Ms, one.p99Ms),
    }))
  }
}

async function send(child: ChildProcess, command: LoadCommand): Promise<LoadCounts> {
  if (child.connected) child.send(command)
  const response = await nextMessage<LoadCounts | string>(child, 'a client process')
  if (typeof response === 'string') throw new BenchError(`a client failed: ${response}`)
  return response
}
