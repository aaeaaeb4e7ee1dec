/** `karst bench feed`: the delay and the cost of the change feed. bench/README.md describes the method. */
import { scoped, type Bench } from '../harness/bench.js'
import { printSection } from '../harness/section.js'
import { sectionOf, type Measure } from '../harness/verdicts.js'
import { buildGoProgram } from '../systems/go-load.js'
import { measureCpu } from './cpu.js'
import { measureDelay, measureRestart } from './delay.js'
import { measureMemory } from './memory.js'
import type { FeedPart } from './parts.js'

const measures = { delay: measureDelay, restart: measureRestart, cpu: measureCpu, memory: measureMemory }

export async function runFeed(bench: Bench, parts: readonly FeedPart[]): Promise<void> {
  for (const program of ['load', 'feed'] as const) await buildGoProgram(program, bench.signal)
  const results: Measure[] = []
  try {
    for (const part of parts) results.push(...(await scoped(bench, measures[part])))
  } finally {
    printSection(bench, sectionOf(results))
  }
}
