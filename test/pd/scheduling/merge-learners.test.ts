/** Regions whose placement rules ask for a learner are merged. Real nodes in virtual time. */
import t from 'tap'
import type { RegionRoute } from '../../../src/wire/messages.js'
import { validateMerge, mergePlan } from '../../../src/pd/core/merge-checker.js'
import { RegionRecord } from '../../../src/pd/core/regions/region-record.js'
import { play } from '../cluster-kit.js'
import { beat, peer } from '../samples.js'
import { isLong } from '../../long.js'

const learnerRule = JSON.stringify({
  group_id: 'pd',
  id: 'learner',
  start_key: '',
  end_key: '',
  role: 'learner',
  count: 1,
})
const roles = ({ region }: RegionRoute): string =>
  region.peers
    .map(({ role }) => role)
    .sort()
    .join()
const homes = ({ region }: RegionRoute): string =>
  region.peers
    .map(({ storeId, role }) => `${storeId} ${role}`)
    .sort()
    .join()

for (const stores of isLong ? [4, 6] : [6]) {
  t.test(`regions with a permanent learner merge, on ${stores} stores`, t =>
    play(t, { members: 1, stores, pd: { splitMergeIntervalMs: 90_000 } }, async c => {
      await c.sleep(6_000)
      const client = c.client()
      const keys = ['b', 'd', 'f', 'h', 'j', 'l']
      for (const key of keys) await client.raw.put(key, key)
      await c.split(...keys)
      await c.pd.scatterRegions((await c.routes()).map(({ region }) => region.regionId))
      await c.sleep(20_000)
      await c.pd.setPlacement(learnerRule)
      await c.until('learners', async () =>
        (await c.routes()).every(route => roles(route) === 'learner,voter,voter,voter'),
      )
      const before = await c.routes()
      t.equal(before.length, 7)
      t.ok(new Set(before.map(homes)).size > 1, 'replicas have to move first')
      await c.until('one region', async () => (await c.routes()).length === 1, 600_000)
      t.same((await c.routes()).map(roles), ['learner,voter,voter,voter'])
      for (const key of keys) t.equal(Buffer.from((await client.raw.get(key)) ?? []).toString(), key)
    }),
  )
}

t.test(
  'each replica gets the role that the target has on its store; a learner that no rule asks for prevents the merge',
  async t => {
    const region = (id: number, start: string, end: string, voters: number[], learners: number[]): RegionRecord =>
      RegionRecord.fromHeartbeat(
        beat({
          id,
          start,
          end,
          peers: [
            ...voters.map(store => peer(store + 10, store)),
            ...learners.map(store => peer(store + 10, store, 'learner')),
          ],
        }),
      )
    const source = region(1, '', 'k', [1, 2, 3], [4, 5])
    const target = region(2, 'k', '', [1, 4, 6], [2, 7])
    const steps = mergePlan(source, target, [101, 102]).steps.map(step =>
      [
        step.kind,
        ...('peers' in step ? step.peers : 'peer' in step ? [step.peer] : []).map(one => `${one.storeId}:${one.role}`),
      ].join(' '),
    )
    t.same(steps, [
      'addLearner 6:learner',
      'addLearner 7:learner',
      'changePeers 6:voter 2:learner 3:learner 4:voter',
      'removePeer 3:learner',
      'removePeer 5:learner',
      'mergeRegion',
    ])
    t.match(validateMerge(source, target, undefined), /being changed/)
  },
)
