/**
 * npm run upgrade [-- [COMMIT] [--regions N]]: upgrades real clusters of releases to this tree. The previous release is upgraded node by
 * node, and the others with a full stop. Exits 1 on any error or lost write.
 */
import { mkdtempSync, rmSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { parseArgs } from 'node:util'
import { floorCommit, releasesSince, type ReleaseName } from './releases.js'
import { UpgradeCluster, regionsMin } from './upgrade-cluster.js'
import { upgradeWithFullStop } from './upgrade-full-stop.js'
import { upgradeGateway } from './upgrade-gateway.js'
import { upgradeRolling } from './upgrade-rolling.js'

/** The load needs transactions, which the first release lacks. */
const starts = releasesSince('290b2f5')
const usualStarts: readonly ReleaseName[] = [floorCommit, 'e0780dfb', '2f1d7745']
const regionsMax = 10_000

function refuse(mistake: string): never {
  console.error(`${mistake}\nusage: npm run upgrade [-- [${starts.join('|')}] [--regions N]]`)
  process.exit(2)
}

async function upgrade(from: ReleaseName, regions: number): Promise<void> {
  console.log(`${from === floorCommit ? 'a rolling upgrade' : 'a full stop'} from ${from}`)
  const home = mkdtempSync(join(tmpdir(), 'karst-upgrade-'))
  try {
    const cluster = await UpgradeCluster.plan(from, home)
    const upgraded = from === floorCommit ? upgradeRolling(cluster, regions) : upgradeWithFullStop(cluster)
    await upgraded.finally(() => cluster.nodes.kill())
    await upgradeGateway(from, join(home, 'gateway'))
    rmSync(home, { recursive: true })
  } catch (error) {
    console.error(error, `\nthe upgrade from ${from} failed; the data folders are kept in ${home}`)
    // Open clients would keep the process alive.
    process.exit(1)
  }
}

const { positionals, values } = parseArgs({ allowPositionals: true, options: { regions: { type: 'string' } } })
const chosen = positionals.map(
  wanted => starts.find(name => name === wanted) ?? refuse(`no upgrade starts from "${wanted}"`),
)
const regions = Number(values.regions ?? regionsMin)
if (!Number.isInteger(regions) || regions < regionsMin || regions > regionsMax)
  refuse(`--regions is "${values.regions}", but must be a whole number from ${regionsMin} to ${regionsMax}`)
if (values.regions !== undefined && chosen.length > 0 && !chosen.includes(floorCommit))
  refuse(`--regions applies only to the rolling upgrade from ${floorCommit}`)
for (const from of chosen.length > 0 ? chosen : usualStarts) await upgrade(from, regions)
