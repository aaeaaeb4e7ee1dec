/** A differential test of the read path through SQL: random tables, writes and queries on karst with drawn knobs, and on unistore. */
import assert from 'node:assert/strict'
import { randomInt } from 'node:crypto'
import { parseArgs } from 'node:util'
import { Testbed } from '../kit.js'
import type { Check } from '../main.js'
import { drawScript } from '../random/script.js'
import { SeedRun, type Counts } from '../random/seed-run.js'
import { Site } from '../random/site.js'

const options = {
  from: { type: 'string' },
  seeds: { type: 'string', default: '20' },
  'cluster-seed': { type: 'string' },
} as const
const seedMax = 2 ** 31
/** The run ends after this many failed seeds. */
const failuresMax = 3

function integerOf(flag: string, text: string, least: number): number {
  if (/^\d+$/.test(text) && Number(text) >= least && Number(text) <= seedMax) return Number(text)
  throw new Error(`--${flag} takes an integer from ${least} to ${seedMax}, not "${text}"`)
}

/** @returns whether the seed has passed */
async function runSeed(
  site: Site,
  seed: number,
  clusterSeed: number,
  counts: Counts,
  isAfterFailure: boolean,
): Promise<boolean> {
  const run = new SeedRun(site, counts)
  const problems = await site
    .prepareStore(seed, isAfterFailure)
    .then(() => run.run(drawScript(seed)))
    .then(
      () => [],
      (error: unknown) => [String(error)],
    )
  const all = [...site.fatal.splice(0), ...problems]
  if (all.length === 0) return true
  const report = [
    `seed ${seed} failed at the last of these statements:`,
    ...run.statements,
    ...all,
    'drawn limits:',
    ...site.limits.map(line => `  ${line}`),
    `replay: npm run compat -- tidb random --from ${seed} --seeds 1 --cluster-seed ${clusterSeed}`,
  ]
  console.log(report.join('\n'))
  return false
}

async function cacheHitsOf({ statusPort }: { readonly statusPort: number }): Promise<number> {
  const metrics = await (await fetch(`http://127.0.0.1:${statusPort}/metrics`)).text()
  return Number(/^tidb_distsql_copr_cache\w*\{type="hit"} (\S+)/m.exec(metrics)?.[1] ?? 0)
}

export const check: Check = {
  about: 'random tables, writes and queries against TiDB on unistore, with drawn limits [--from SEED] [--seeds 20]',
  run: async args => {
    const { values } = parseArgs({ args, options })
    const from = integerOf('from', values.from ?? String(randomInt(1e9)), 0)
    const seeds = integerOf('seeds', values.seeds, 1)
    const clusterSeed = integerOf('cluster-seed', values['cluster-seed'] ?? String(from), 0)
    const counts = { queries: 0, rows: 0, copies: 0, locks: 0, splits: 0, 'index builds': 0, 'GC rounds': 0 }
    const failed: number[] = []
    console.log(`# seeds ${from} to ${from + seeds - 1}`)
    await Testbed.run(testbed =>
      Site.run(testbed, clusterSeed, async site => {
        for (let seed = from; seed < from + seeds && failed.length < failuresMax; seed++) {
          const before = site.cpuSeconds
          if (await runSeed(site, seed, clusterSeed, counts, failed.includes(seed - 1)))
            console.log(`  ok - seed ${seed} (${(site.cpuSeconds - before).toFixed(1)} s of CPU)`)
          else failed.push(seed)
        }
        const hits = await cacheHitsOf(site.servers.cached)
        const done = Object.entries(counts).map(([name, count]) => `${count} ${name}`)
        console.log(`# ${done.join(', ')}, ${hits} hits in TiDB's cache`)
        assert.deepEqual(failed, [], `seeds ${failed.join(', ')} failed`)
      }),
    )
  },
}
