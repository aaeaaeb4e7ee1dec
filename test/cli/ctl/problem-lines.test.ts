/** How `karst ctl status` groups the problems that PD's region census finds. */
import t from 'tap'
import type { RegionId } from '../../../src/common/ids.js'
import { problemLines } from '../../../src/health/problem-lines.js'
import { RegionCensus, type RegionVerdict } from '../../../src/pd/core/regions/region-census.js'

const healthy = { hasLeader: true, voters: 3, votersWanted: 3, violations: [], learners: 0, pendingStores: [] }
const stopped = { kind: 'store-no-answer', subject: 3, text: 'store 3 does not respond at h3:20160' }

/** The lines for regions 1 to `count`. */
function linesOf(count: number, troubleOf: (regionId: number) => Partial<RegionVerdict>, onStore3 = count): string[] {
  const regionOf = (regionId: RegionId) => ({ regionId, start: String(1_000 + regionId) })
  const census = new RegionCensus({ regionOf, regions: () => count, holes: () => 0 })
  const verdictOf = (regionId: number): RegionVerdict => ({
    ...healthy,
    downStores: [],
    lastLeaderStore: 3,
    leaderText: `store 3 was the last, ${regionId} s ago`,
    ...troubleOf(regionId),
  })
  for (let id = count; id > 0; id--) census.update(id as RegionId, verdictOf(id))
  const problems = census.problems(verdictOf)
  const { problemCount, counts: health } = census
  return problemLines(
    { problems: [stopped, ...problems], problemCount: problemCount + 1, health },
    new Map([[3, onStore3]]),
  )
}

t.test('the regions of one stopped store take one line, also beyond those that PD lists', async t => {
  const down = { downStores: [3], pendingStores: [3] }
  t.same(
    linesOf(3, () => down),
    [stopped.text, '3 regions (1, 2, 3): the replicas on store 3 do not respond'],
  )
  t.match(
    linesOf(500, id => (id % 2 === 0 ? down : {}), 250),
    {
      length: 2,
      1: /^250 regions \(2, 4, 6, .*…\): the replicas on store 3 do not respond$/,
    },
  )
  t.same(
    linesOf(1, () => down),
    [stopped.text, 'region 1: the replica on store 3 does not respond'],
  )
})

t.test('other stores and other problems keep lines of their own', async t => {
  const troubles = [{ downStores: [3, 4], hasLeader: false }, { downStores: [3, 4], hasLeader: false }, { voters: 2 }]
  t.same(linesOf(5, id => troubles[id - 1] ?? { pendingStores: [id] }).slice(1), [
    '2 regions (1, 2) have no leader: store 3 was the last',
    '2 regions (1, 2): the replicas on store 3 do not respond',
    '2 regions (1, 2): the replicas on store 4 do not respond',
    'region 3 has 2 of 3 replicas',
    '2 regions (4, 5) have a replica that has not caught up',
  ])
  t.match(linesOf(150, id => (id <= 120 ? { downStores: [4] } : { voters: 2 })).slice(1), {
    length: 2,
    0: /^at least 100 regions .* on store 4/,
    1: 'and 30 more',
  })
})
