/** Hot-region statistics count each read once, whichever replica serves it. */
import t from 'tap'
import { play } from '../cluster-kit.js'
import { longOnly } from '../../long.js'

for (const readFrom of ['leader', 'follower'] as const) {
  for (const isStale of readFrom === 'follower' ? [false, true] : [false, ...longOnly(true)]) {
    t.test(`${isStale ? 'stale' : 'current'} reads from the ${readFrom}`, t =>
      play(t, { members: 1, stores: 3 }, async c => {
        const client = c.client()
        await client.transact(async txn => {
          txn.put('k', 'v')
        })
        const ts = await c.pd.tso(1)
        await c.sleep(3_000)
        const end = c.load(() => client.snapshot(isStale ? ts : undefined, { readFrom }).get('k'), 50)
        const fromMs = c.now
        await c.sleep(17_000)
        const hot = await c.pd.getHotRegions()
        const { rounds, errors } = await end()
        const perSecond = (1_000 * rounds) / (c.now - fromMs)
        const { region, leader } = (await c.routes())[0]!
        t.same([errors, hot.map(one => [one.regionId, one.storeId])], [[], [[region.regionId, leader!.storeId]]])
        t.ok(
          Math.abs(hot[0]!.reads - perSecond) < perSecond / 4,
          `${hot[0]!.reads} reads/s reported, ${perSecond.toFixed(1)} made`,
        )
        const byFollowers = [...c.figures.values()].reduce(
          (sum, figures) => sum + figures()['store_replica_reads_total']!,
          0,
        )
        t.equal(byFollowers, readFrom === 'follower' ? rounds : 0)
      }),
    )
  }
}
