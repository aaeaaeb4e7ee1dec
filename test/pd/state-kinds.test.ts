/** Gives a cluster every kind of PD's state, and compares what a restore and a rebuild make of each with the table. */
import { readFileSync, writeFileSync } from 'node:fs'
import t from 'tap'
import { textKey, utf8 } from '../../src/common/encoding/bytes.js'
import { guardedSince } from '../../src/meta/guards.js'
import { registryTables } from '../../src/meta/registry.js'
import { putKey } from '../../src/pd/api.js'
import type { ClusterState } from '../../src/pd/core/cluster-state.js'
import type { PdCommand } from '../../src/pd/core/commands.js'
import { historyOf } from '../../src/pd/core/history-breaks.js'
import { kindsOfPart, stateKinds, type StateKind, type StateKindId } from '../../src/pd/core/state-kinds.js'
import { under } from '../../src/pd/core/tidb-sessions.js'
import { declareCopy } from '../../src/sim/disaster/procedures.js'
import type { Site } from '../../src/sim/disaster/site.js'
import { addTenant, openSite } from '../backup/site-kit.js'
import { markdownTable } from '../docs/markdown.js'

const kinds = Object.entries(stateKinds) as [StateKindId, StateKind][]
const etcdKeys = (prefix: string) => (state: ClusterState) =>
  state.etcd.history
    .range(under(prefix))
    .map(({ key }) => textKey(key))
    .join()

/** Each is empty or 0 if the cluster has nothing of the kind. */
const readers: Readonly<Record<StateKindId, (state: ClusterState) => string | number | bigint>> = {
  clusterId: state => state.clusterId,
  features: state => state.features,
  ids: state => state.idBound,
  timestamps: state => state.tsoBoundMs,
  members: state => [...state.members.keys()].join(),
  stores: state => [...state.stores.keys()].sort().join(),
  placement: state => [...state.placement.rules.values()].filter(({ group }) => group === 'test').length,
  labels: state => [...state.stores.values()].flatMap(({ labels }) => labels['step'] ?? []).join(),
  scheduling: state => [...state.stores.keys()].flatMap(id => state.scheduling.limitOf(id) ?? []).join(),
  settings: state => Number(state.scheduling.tuning.settings['splitCountMax'] ?? 0),
  nodes: state => state.scheduling.schedulers.filter(({ name }) => name.startsWith('evict-leader')).length,
  safePoint: state => state.gc.safePoint,
  barriers: state => state.gc.barriers(0).filter(({ owner }) => owner.startsWith('test')).length,
  keyspaces: state => [...state.registry.table('keyspaces').values()].join(),
  grants: state => [...state.registry.table('grants').keys()].join(),
  guards: state => guardedSince(state.registry, 1) ?? 0n,
  histories: state => historyOf(state, 1).beganTs,
  resourceGroups: etcdKeys('resource_group/settings/test'),
  etcdKeys: etcdKeys('/test/'),
  sessions: etcdKeys('/tidb/test/'),
  logTask: etcdKeys('/tidb/br-stream/info/'),
  events: state => state.events.events.filter(({ kind }) => kind === 'test').length,
}
const read = ({ world }: Site) => new Map(kinds.map(([id]) => [id, readers[id](world.pdHosts[0]!.pd!.state)]))

async function changeAll(site: Site, step: number): Promise<void> {
  await addTenant(site, `tenant${step}`, 'row')
  const { node, pd: member } = site.world.pdHosts[0]!
  const storeId = [...member!.state.stores.keys()][0]!
  await site.operate('changes', async ({ pd }) => {
    await pd.setPlacement(JSON.stringify({ group_id: 'test', id: `r${step}`, role: 'learner', count: 1 }))
    await pd.setStoreLabels(storeId, { step: String(step) })
    await pd.setGcBarrier({ owner: `test${step}`, ts: await pd.tso(1), ttlMs: 600_000, reason: '' })
  })
  const event = { id: step, atMs: step, level: 'info', kind: 'test', storeId, node: '', text: '', by: '' }
  const commands: PdCommand[] = [
    { kind: 'changeScheduling', change: { kind: 'limit', storeId, limit: step } },
    { kind: 'changeScheduling', change: { kind: 'configure', settings: { splitCountMax: 100 + step } } },
    { kind: 'changeNodes', change: { kind: 'beginMaintenance', storeId } },
    { kind: 'recordEvents', batch: { events: [event], conditions: new Map() } },
  ]
  node.enter(node.env!, () => {
    for (const command of commands) member!.propose(command, () => {})
    for (const prefix of ['resource_group/settings/test', '/test/', '/tidb/test/'])
      void putKey(member!.etcd, { key: utf8(`${prefix}${step}`) })
  })
  await site.world.pass(1_000)
}

t.test('a restore to a point and a rebuild do what the table says', async t => {
  const source = await openSite()
  await declareCopy(source.world)
  await source.operate('GC', async ({ pd }) => await pd.raiseSafePoint(await pd.tso(1)))
  await source.startLog()
  await changeAll(source, 1)
  await source.takeBase()
  const base = read(source)
  await changeAll(source, 2)
  await source.catchUp()
  const point = read(source)
  const other = await openSite(source)
  await other.create('tenant1')
  const target = read(other)
  t.match(await other.restore(source, { to: 'latest' }), { keys: 2 })
  const restored = read(other)
  await source.losePd()
  const rebuilt = read(source)
  for (const [id, { name, isBackedUp, restore, rebuild }] of kinds) {
    const before = point.get(id)!
    t.ok(before, `the source has ${name}`)
    t.equal(isBackedUp, restore === 'base' || restore === 'point')
    if (isBackedUp) t.not(base.get(id), before)
    if (restore === 'advanced') t.ok(restored.get(id)! > before, `restored: ${name}`)
    else t.equal(restored.get(id), { base, point, target }[restore].get(id), `restored: ${name}`)
    const after = rebuilt.get(id)!
    const outcomes = {
      kept: after === before,
      advanced: after > before,
      new: after !== before,
      lost: !after,
      setAgain: !after,
    }
    t.ok(outcomes[rebuild], `rebuilt: ${name}`, { before, after })
  }
})

t.test('every kind is in a part of the state, and the registry agrees', async t => {
  t.same([...new Set(Object.values(kindsOfPart).flat())].sort(), Object.keys(stateKinds).sort())
  for (const [table, flags] of Object.entries(registryTables)) {
    const { isBackedUp, rebuild } = stateKinds[kindsOfPart[table as keyof typeof registryTables][0]!]
    t.same(flags, { isBackedUp, survivesRebuild: rebuild === 'kept' }, table)
  }
})

t.test('the manual prints the table', async t => {
  const words = {
    point: 'as at the point',
    base: 'as in the base',
    target: "the target's own",
    advanced: 'moved forward',
    kept: 'kept',
    new: 'new',
    lost: 'lost',
    setAgain: '**lost: set again**',
  }
  const table = markdownTable(
    ['State', 'In a backup', 'After a restore to a point', 'After `recover-pd`'],
    kinds.map(([, { name, isBackedUp, restore, rebuild }]) => [
      name,
      isBackedUp ? 'yes' : 'no',
      words[restore],
      words[rebuild],
    ]),
  )
  const path = new URL('../../../docs/reference/pd-state.md', import.meta.url)
  const part = /(?<=--rewrite -->\n)[^]*?(?=<!-- end -->)/
  if (process.argv.includes('--rewrite')) writeFileSync(path, readFileSync(path, 'utf8').replace(part, `${table}\n`))
  t.equal(
    part.exec(readFileSync(path, 'utf8'))?.[0],
    `${table}\n`,
    'npm test -- pd/state-kinds --rewrite brings it up to date',
  )
})
