/** What PD's leader grants, reports and sends to the stores. */
import t from 'tap'
import { isBackground, noResourceControl, weightOf } from '../../src/meta/resource-control.js'
import { settingsIn } from '../../src/kvproto/group-settings.js'
import { defaultGroup, groupCodec } from '../../src/kvproto/resource-groups.js'
import { play, type Cluster } from './cluster-kit.js'
import { configure, leaderOf, putGroup } from './resource-groups-kit.js'

const granted = async (c: Cluster, client = 'tidb'): Promise<Record<string, number>> => {
  const demands = ['batch', 'bursting', 'default', 'missing'].map(group => ({ group, wanted: 1e6, consumed: 0 }))
  const { grants } = await c.pd.acquireTokens({ client, demands })
  return Object.fromEntries(grants.map(({ group, tokens, trickleMs }) => [group, (1_000 * tokens) / trickleMs]))
}

async function putGroups(c: Cluster): Promise<void> {
  await putGroup(c, 'batch', 100)
  await putGroup(c, 'bursting', 100, { burstLimit: -1n })
  await putGroup(c, 'default', 2 ** 31 - 1, { jobTypes: ['ddl'] })
}

t.test('a new cluster enforces limits, also under its next leader', t =>
  play(t, { members: 3, stores: 1 }, async c => {
    await putGroups(c)
    t.same([await granted(c, 'one'), await granted(c, 'other')], [{ batch: 100 }, { batch: 50 }])
    const first = leaderOf(c)
    t.same(first.leadership!.groups.forStores, {
      isEnforced: true,
      background: [{ group: 'default', jobTypes: ['ddl'] }],
    })
    c.kill([...c.members].find(([, node]) => node === first)![0])
    await c.until('another leader', () => [...c.members.values()].some(node => node.leadership !== undefined))
    t.same(await granted(c), { batch: 100 })

    await putGroup(c, 'batch', 400)
    await c.sleep(2_000)
    t.same(await granted(c), { batch: 400 })
    await configure(c, { resourceControl: 'off' })
    t.same([await granted(c), leaderOf(c).leadership!.groups.forStores], [{}, undefined])
    for (const wanted of [-1, 2 ** 60])
      await t.rejects(c.pd.acquireTokens({ client: '', demands: [{ group: 'batch', wanted, consumed: 0 }] }), /amounts/)
  }),
)

t.test("PD reads what the gateway's codec writes, and ignores other values", async t => {
  const settings = { fillRate: 2n ** 63n, burstLimit: -2n }
  const value = groupCodec.encode({
    ...defaultGroup,
    name: 'größe',
    ruSettings: { ru: { settings: { ...settings, maxTokens: 0.5 }, tokens: 1.5 } },
    runawaySettings: Uint8Array.of(0xff),
    backgroundSettings: { jobTypes: ['ddl', 'br'], utilizationLimit: 30n },
  })
  const plain = groupCodec.encode({ name: 'plain', backgroundSettings: {} })
  const others = [value.subarray(0, -1), Uint8Array.of(0x0f), new Uint8Array(), new Uint8Array(20).fill(0x88)]
  t.strictSame(settingsIn([value, ...others, plain].map(one => ({ value: one }))), [
    { name: 'größe', ...settings, jobTypes: ['ddl', 'br'] },
    { name: 'plain', fillRate: 2n ** 31n - 1n, burstLimit: -1n, jobTypes: [] },
  ])
})

t.test("stores follow TiDB's rules for background requests and priorities", async t => {
  const background = [
    { group: 'default', jobTypes: ['ddl', 'stats'] },
    { group: 'own', jobTypes: [] },
  ]
  const control = { isEnforced: true, background }
  t.ok(isBackground(control, 'any', 'leader_internal_ddl'))
  t.notOk(isBackground(control, 'own', 'internal_ddl'))
  t.notOk(isBackground(control, 'default', 'external_Select'))
  t.notOk(isBackground(control, 'default', 'ddl'))
  t.notOk(isBackground({ ...control, isEnforced: false }, 'default', 'internal_ddl'))
  t.same(
    [0, 1, 16, 1e9].map(priority => weightOf(control, priority)),
    [8, 1, 16, 16],
  )
  t.equal(weightOf(noResourceControl, 16), 8)
})
