/** `karst bench feed`: the delay and the cost of the change feed. bench/README.md describes the method. */
import { resolve } from 'node:path'
import { describe, machineFacts } from '../harness/machine.js'
import type { BenchOptions } from '../harness/options.js'
import { withDefaults, type RunContext } from '../harness/run-context.js'
import { printSection } from '../harness/section.js'
import { buildGoLoader, buildGoProgram } from '../systems/go-load.js'
import { measureCpu } from './cpu.js'
import { measureDelay, measureRestart } from './delay.js'
import { measureMemory } from './memory.js'
import type { FeedPart } from './parts.js'
import { isMet, sectionOf, type Measure } from '../harness/verdicts.js'
import { FeedTrial } from './trial.js'

const defaults = { rounds: 9, seconds: 2, warmUp: 10, regions: 16, records: 50_000, inFlight: [1, 64] }
const measures = { delay: measureDelay, restart: measureRestart, cpu: measureCpu, memory: measureMemory }

export async function runFeed(parts: readonly FeedPart[], given: BenchOptions, context: RunContext): Promise<void> {
  const options = withDefaults(given, defaults, context)
  const facts = describe(machineFacts(resolve(options.dir)))
  await buildGoLoader(context.signal)
  const trial = new FeedTrial(options, context.signal, await buildGoProgram('feed', context.signal))
  const results: Measure[] = []
  try {
    for (const part of parts) results.push(...(await measures[part](trial)))
  } finally {
    // The parts that have finished are reported even if a later one fails or is interrupted.
    printSection(sectionOf(results), facts, options, context)
  }
  if (!results.every(isMet)) process.exitCode = 1
}
