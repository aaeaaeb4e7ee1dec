/** `karst bench regions PART...`: the cost of requests that are spread over many regions. bench/README.md describes the method. */
import { join } from 'node:path'
import { inRounds, inTurn, scoped, type Bench } from '../harness/bench.js'
import { say } from '../harness/progress.js'
import { printSection } from '../harness/section.js'
import { KarstCluster, unsplit } from '../systems/karst-cluster.js'
import type { SpreadPart } from './parts.js'
import { spreadSection, type SpreadResults } from './report.js'
import { SpreadCluster, type KeyMode, type Work } from './spread-cluster.js'

/** Raw and transactional keys lie in different ranges. Each mode gets its own cluster, so that a load reaches all regions. */
const works: Readonly<Record<KeyMode, readonly Work[]>> = { raw: ['get', 'put'], txn: ['txn-write-2'] }

export async function runSpread(bench: Bench, parts: readonly SpreadPart[]): Promise<void> {
  const { regions, set = [] } = bench.options
  const results: SpreadResults = { regions, settings: [unsplit, ...set], loads: [] }
  try {
    for (const mode of ['raw', 'txn'] as const) {
      say(`creating ${regions} ${mode} regions`)
      await scoped(bench, async inner => {
        const spread = new SpreadCluster(await KarstCluster.start(inner, { settings: [unsplit] }), mode)
        await spread.prepare()
        for (const part of parts) await measurePart(spread, part, results)
      })
    }
  } finally {
    printSection(bench, spreadSection(results))
  }
}

async function measurePart(spread: SpreadCluster, part: SpreadPart, results: SpreadResults): Promise<void> {
  const { mode, cluster } = spread
  const { bench, processes } = cluster
  if (part === 'backup') await cluster.command(['backup', 'create', join(processes.folder, 'backup'), '--continuous'])
  if (part === 'dead-store') await processes.kill(processes.stores[0]!)
  await spread.visitRegions()
  for (const work of works[mode]) {
    const rounds = await inRounds(bench, `${part}, ${work}`, async round => {
      const [few, all] = await inTurn(
        round,
        () => spread.measureLoad(work, 'few'),
        () => spread.measureLoad(work, 'all'),
      )
      return { few, all }
    })
    results.loads.push({ part, work, rounds })
  }
  // `status` fails if the log has failed or fallen behind, in which case the loads did not pay for it.
  if (part === 'backup') for (const action of ['status', 'stop']) await cluster.command(['backup', action])
}
