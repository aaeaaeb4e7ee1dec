/** `karst bench micro`: the time of single calls, measured by the `benchmark` package. */
import { setImmediate } from 'node:timers/promises'
import Benchmark from 'benchmark'
import { scoped, type Bench } from '../harness/bench.js'
import { say } from '../harness/progress.js'
import { fixed, printSection, tableOf } from '../harness/section.js'
import { engine } from './engine.js'
import { raft } from './raft.js'
import { records } from './records.js'
import type { MicroCase } from './suite.js'
import { wire } from './wire.js'

const suites = { wire, raft, engine, records }
const sink: { value?: unknown } = {}

interface Figure {
  readonly part: string
  readonly name: string
  readonly us: number
  /** The margin of error at 95% confidence. */
  readonly errorPercent: number
}

function measure(part: string, { name, operations, run }: MicroCase, seconds: number): Figure {
  const options = { maxTime: seconds, minTime: seconds / 10 }
  const { error, stats } = new Benchmark(name, () => void (sink.value = run()), options).run()
  if (error !== undefined) throw error
  return { part, name, us: (1e6 * stats.mean) / operations, errorPercent: stats.rme }
}

export async function runMicro(bench: Bench, parts: readonly (keyof typeof suites)[]): Promise<void> {
  const { options, signal } = bench
  const figures: Figure[] = []
  for (const part of parts) {
    say(part)
    await scoped(bench, async inner => {
      for (const one of await suites[part](inner)) {
        // A case blocks the event loop, so Ctrl-C is noticed only here.
        await setImmediate(undefined, { signal })
        figures.push(measure(part, one, options.seconds))
      }
    })
  }
  const rows = figures.map(({ part, name, us, errorPercent }) => ({
    part,
    case: name,
    µs: fixed(us, 3),
    'per second': 1e6 / us,
    '± %': errorPercent,
  }))
  printSection(bench, { ...tableOf(rows), notes: [], figures: { figures } })
}
