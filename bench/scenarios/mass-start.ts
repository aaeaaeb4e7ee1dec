import type { NodeProcess } from '../../src/verify/process-cluster.js'
import { wait, type Bench } from '../harness/bench.js'
import { sumOf } from '../harness/figures.js'
import { msOf, until } from '../harness/processes.js'
import { fixed, printSection, tableOf } from '../harness/section.js'
import { figureOf, KarstCluster } from '../systems/karst-cluster.js'

const lateMs = 20_000

/** All stores are killed and started together, but for one that comes later. */
export async function runMassStart(bench: Bench): Promise<void> {
  const cluster = await KarstCluster.start(bench)
  const { processes } = cluster
  const [early, late] = [processes.stores.slice(0, -1), processes.stores.at(-1)!]
  const terms = async (): Promise<ReadonlyMap<number, number>> =>
    new Map((await cluster.replicasOn(early[0]!)).map(({ region, term }) => [region.regionId, term]))
  const leaders = (node: NodeProcess): Promise<number> => figureOf(node, 'store_leaders').catch(() => 0)
  // A transfer would count as an election.
  await cluster.schedule('pause', 'balance-leader')
  const keys = await cluster.splitInto(bench.options.regions)
  await cluster.writeEach(keys)
  const before = await terms()
  await Promise.all(processes.stores.map(node => processes.kill(node)))
  const ledMs = await msOf(() => {
    cluster.launch(early)
    return until(
      '99 % of the regions are led',
      async () => sumOf(await Promise.all(early.map(leaders))) >= 0.99 * keys.length,
    )
  })
  await wait(bench, lateMs - ledMs)
  await cluster.relaunch(late)
  await cluster.writeEach(keys)
  const elections = [...(await terms())].reduce(
    (most, [id, term]) => Math.max(most, term - (before.get(id) ?? term)),
    0,
  )
  const row = {
    regions: keys.length,
    's until 99 % are led': fixed(ledMs / 1_000, 1),
    'most elections of a region': elections,
  }
  printSection(bench, { ...tableOf([row]), notes: [], figures: { ledMs, elections } })
}
