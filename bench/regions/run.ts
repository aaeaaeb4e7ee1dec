/** `karst bench regions PART...`: the cost of requests that are spread over many regions. bench/README.md describes the method. */
import { join, resolve } from 'node:path'
import { inTurn } from '../feed/trial.js'
import { describe, machineFacts } from '../harness/machine.js'
import type { BenchOptions } from '../harness/options.js'
import { unsplit } from '../harness/run.js'
import { withDefaults, type RunContext } from '../harness/run-context.js'
import { printSection } from '../harness/section.js'
import { KarstCluster } from '../systems/karst-cluster.js'
import type { SpreadPart } from './parts.js'
import { failuresOf, spreadSection, type Round, type SpreadResults } from './report.js'
import { SpreadCluster, type KeyMode, type Work } from './spread-cluster.js'

/** Each round warms up and measures twice, so the runs are short. */
const defaults = { regions: 10_000, inFlight: [64], warmUp: 1, seconds: 2 }

/** Raw and transactional keys lie in different ranges. Each mode gets its own cluster, so that a load reaches all regions. */
const works: Readonly<Record<KeyMode, readonly Work[]>> = { raw: ['get', 'put'], txn: ['txn-write-2'] }

export async function runSpread(parts: readonly SpreadPart[], given: BenchOptions, context: RunContext): Promise<void> {
  const options = withDefaults(given, defaults, context)
  const { regions, keyspace, dir, set = [] } = options
  const facts = describe(machineFacts(resolve(dir)))
  const flags = [...unsplit, ...set.flatMap(one => ['--set', one])]
  const results: SpreadResults = { regions, settings: flags.filter(flag => flag !== '--set'), loads: [], idle: [] }
  try {
    for (const mode of ['raw', 'txn'] as const) {
      process.stderr.write(`creating ${regions} ${mode} regions\n`)
      const folder = join(resolve(dir), `karst-${process.pid}-${mode}`)
      const cluster = await KarstCluster.open({ pd: [], folder, keyspace, flags })
      try {
        const spread = new SpreadCluster(cluster, mode, options, context.signal)
        await spread.prepare()
        for (const part of parts) await measurePart(spread, part, results)
      } finally {
        await cluster.stop()
      }
    }
  } finally {
    // The workloads that have finished are reported even if a later one fails or is interrupted.
    printSection(spreadSection(results), facts, options, context)
  }
  if (failuresOf(results).length > 0) process.exitCode = 1
}

async function measurePart(cluster: SpreadCluster, part: SpreadPart, results: SpreadResults): Promise<void> {
  const { mode, options } = cluster
  if (part === 'backup') await cluster.startBackup()
  if (part === 'dead-store') await cluster.killStore()
  await cluster.visitRegions()
  for (const work of works[mode]) {
    const rounds: Round[] = []
    for (let round = 0; round < options.rounds; round++) {
      process.stderr.write(`${part}, ${work}: round ${round + 1} of ${options.rounds}\n`)
      const [few, all] = await inTurn(
        round,
        () => cluster.measureLoad(work, 'few'),
        () => cluster.measureLoad(work, 'all'),
      )
      rounds.push({ few, all })
    }
    results.loads.push({ part, work, rounds })
  }
  results.idle.push({ part, mode, ...(await cluster.measureIdle()) })
  if (part === 'backup') await cluster.stopBackup()
}
