/** PD's leader and nodes: repairs with repeated host labels, PD's own quorum, and two administrators at once. */
import t from 'tap'
import { ModelBoard } from '../../../bench/dashboard/model-board.js'
import type { Labels } from '../../../src/meta/labels.js'
import { diskLabel, nodeLabel } from '../../../src/meta/nodes.js'
import { hostNameOf } from '../../../src/meta/host-name.js'
import { pdQuorumObstacles, type PdVoter } from '../../../src/pd/core/member-hosts.js'
import { Nodes } from '../../../src/pd/core/stores/nodes.js'
import { votersOf } from '../../../src/pd/member-node.js'
import { scheduleHandlers } from '../../../src/pd/schedule-requests/schedule-handlers.js'
import type { StoreMeta } from '../../../src/wire/messages.js'
import type { SchedulingRequest } from '../../../src/wire/schedule-messages.js'
import { play } from '../cluster-kit.js'
import { ask } from '../kit.js'
import { command, mib, minute, Model } from '../model-kit.js'

/** One store for each name, which is its node id. The regions are on the first three. */
function modelOf(names: string): Model {
  const model = new Model(0, { tickMs: 1_000, regionScheduleLimit: 0 })
  const stores = names.split('').map(name => model.addStore({ [nodeLabel]: name }))
  model.fill(3, () => stores.slice(0, 3), mib)
  model.run(22_000)
  return model
}

const voter = (name: string, host: string, more: Partial<PdVoter> = {}): PdVoter => ({
  name,
  urls: [`http://${host}:2380`],
  machineNames: [],
  isResponding: true,
  ...more,
})

t.test("a dead node's replicas are rebuilt when every zone has the same host labels", async t => {
  for (const top of ['zone', 'dc']) {
    const model = new Model(0, { tickMs: 1_000, locationLabels: [top, 'host'], isolationLevel: top })
    const [x1, x2, , y2, , , z3] = ['x1', 'x2', 'y1', 'y2', 'z1', 'z2', 'z3'].map(id =>
      model.addStore({ [nodeLabel]: id, [top]: id[0]!, host: `h${id[1]}` }),
    )
    model.steer('remove', 'balance-region')
    model.fill(4, () => [y2!, x1!, z3!], mib)
    model.run(11_000)
    model.pd.changeLeader()
    model.kill(x1!)
    model.until('the replicas are rebuilt', () => x1!.regions === 0, 3 * minute)
    t.equal(x2!.regions, 4, top)
    const { hostParents } = model.must('GetScheduling', {})
    t.equal(new Nodes(model.pd.state.stores.values(), { hostParents }).all.length, 7, 'karst ctl groups them alike')
  }
})

t.test('zones whose names differ only in case are one zone', async t => {
  for (const isolationLevel of ['', 'zone']) {
    const model = new Model(['a', 'A', 'b', 'c'], { tickMs: 1_000, isolationLevel })
    model.steer('remove', 'balance-region')
    model.fill(2, () => model.first.slice(0, 3), mib)
    model.run(minute)
    t.same(model.replicas.slice(2), [2, 2], `isolation-level "${isolationLevel}"`)
    t.equal(model.explain('store', model.first[3].storeId).obstacles.length, isolationLevel === '' ? 0 : 1)
  }
})

t.test('the dashboard tells zones of one name in different regions apart', async t => {
  const model = new Model(0, { tickMs: 1_000, locationLabels: ['region', 'zone'] })
  const stores = [{ region: 'eu' }, { region: 'us' }, {}].map(labels => model.addStore({ ...labels, zone: 'z1' }))
  model.fill(1, () => stores, mib)
  model.run(11_000)
  const board = new ModelBoard(model)
  await board.run(2)
  t.same(
    (await board.ask('overview')).stores.map(store => store.zone ?? store.labels['zone']),
    ['eu/z1', 'us/z1', 'z1'],
  )
})

t.test('a node that has adopted four stores rebuilds the replicas of one', async t => {
  const model = new Model(4, { tickMs: 1_000 })
  for (const store of [...model.pd.state.stores.values()])
    model.pd.must({ kind: 'putStore', store: { ...store, labels: { [nodeLabel]: 'a' } } })
  model.steer('remove', 'balance-region')
  model.fill(4, () => model.first.slice(0, 3), mib)
  model.kill(model.first[2])
  model.until('the replicas are rebuilt', () => model.first[2].regions === 0, 3 * minute)
  t.equal(model.first[3].regions, 4)
})

t.test('a node is not safe to stop if a member on its host has lost its master key', async t => {
  const model = modelOf('abcde')
  const hostOf = (name: string): string => hostNameOf(model.pd.state.nodes.named(name)!.stores[0]!.address)
  model.voters = [voter('p1', hostOf('d')), voter('p2', hostOf('e')), voter('p3', 'other')]
  const member = { memberId: 1, name: 'p1' }
  model.pd.leadership.health.findings = () => [{ kind: 'master-key-lost', detail: '', subject: { member } }]
  const reason = /^PD member p1 would lose its data.*encryption reseal --member p1/
  t.match(model.ask('ChangeScheduling', command('begin-maintenance', 'd')), { error: { reason } })
  t.same(model.explain('node-stop', 'e').obstacles, [])
})

t.test('problems that allow restarts do not push the others out of a long list', async t => {
  const { health } = modelOf('abc').pd.leadership
  health.findings = () =>
    Array.from({ length: 201 }, (_, at) => ({
      kind: at < 200 ? 'certificate-expiring' : 'master-key-lost',
      detail: '',
      subject: { storeId: at + 1 },
    }))
  t.match(health.describe().problems, { length: 100, 0: { kind: 'master-key-lost' } })
})

t.test('a long list of serious problems keeps a slow disk, which may be their cause', async t => {
  const { health } = modelOf('abc').pd.leadership
  health.findings = () =>
    Array.from({ length: 201 }, (_, at) => ({
      kind: at === 0 ? 'disk-slow' : 'disconnected',
      detail: '',
      subject: { storeId: at + 1 },
    }))
  t.match(health.describe().problems, { length: 100, 0: { kind: 'store-disconnected' }, 99: { kind: 'store-slow' } })
})

t.test("a node is not safe to stop if its host's members are needed for PD's quorum", async t => {
  const model = modelOf('abcde')
  const hostOf = (name: string): string => hostNameOf(model.pd.state.nodes.named(name)!.stores[0]!.address)
  const obstacles = (name: string): string => model.explain('node-stop', name).obstacles.join()
  model.voters = [voter('p1', hostOf('d')), voter('p2', hostOf('d')), voter('p3', hostOf('e'))]
  t.equal(obstacles('d'), 'PD would lose its quorum, with 1 of 3 voters left: this host runs p1, p2')
  t.strictSame(model.explain('node-stop', 'd').obstacleKinds, ['pd-quorum'])
  t.match(model.ask('ChangeScheduling', command('begin-maintenance', 'd')), { error: { reason: /PD would lose/ } })
  t.same(['a', 'e'].map(obstacles), ['', ''])

  model.voters = [voter('p1', hostOf('d')), voter('p2', hostOf('e')), voter('p3', 'other', { isResponding: false })]
  t.match(obstacles('d'), /runs p1, and p3 does not respond/)
  t.equal(obstacles('a'), '', 'it runs no member')

  model.voters = [voter('p1', hostOf('d')), voter('p2', hostOf('e')), voter('p3', 'other')]
  model.steer('begin-maintenance', 'e')
  t.match(obstacles('d'), /p2 counts as stopped because node e is in maintenance/)
  t.equal(obstacles('e'), '')
  model.steer('force-maintenance', 'd')
  t.match(obstacles('e'), /node d is in maintenance/)
})

t.test('a member is found on a host under any of its names', async t => {
  const isFound = (member: PdVoter, ...stores: (readonly [string, Labels?])[]): boolean => {
    const { all } = new Nodes(
      stores.map(([address, labels = {}], at) => ({ storeId: at + 1, address, labels, state: 'up' }) as StoreMeta),
    )
    return pdQuorumObstacles(all[0]!, all, [member], () => undefined).length > 0
  }
  const other = ['10.9.9.9:1', { [diskLabel]: 'boot-2.7' }] as const
  for (const [host, address] of [
    ['localhost', '127.0.0.1:1'],
    ['DB1.example.com.', 'db1.example.com:1'],
    ['[fd00:0::1]', '[fd00::1]:1'],
    ['[::ffff:10.0.0.1]', '10.0.0.1:1'],
  ] as const)
    t.ok(isFound(voter('p', host), [address], other), host)
  const named = voter('p', 'pd.example.com', { machineNames: ['boot-1', 'db1', '10.0.0.1', 'fd00::1'] })
  for (const address of ['db1:1', '10.0.0.1:1', '[fd00::1]:1']) t.ok(isFound(named, [address], other), address)
  const booted = ['kv.example.com:1', { [diskLabel]: 'boot-1.7' }] as const
  t.ok(isFound(named, booted, other), 'by the boot id')
  t.notOk(isFound(named, ['10.0.0.2:1'], other))
  t.ok(isFound(named, ['10.0.0.1:1'], ['10.0.0.1:2'], other), 'a host with two nodes')
  t.notOk(isFound(named, ['10.0.0.1:1'], ['10.0.0.1:2']), 'a cluster on one machine')
  t.notOk(isFound(named, booted, ['10.9.9.9:1', booted[1]]), 'containers on one machine')
})

t.test("the leader counts PD's voters, and sees which are down", t =>
  play(t, { members: 3, stores: 0 }, async c => {
    await c.pd.addMember('pd-4')
    const [down] = c.followers
    c.kill(down!)
    await c.sleep(10_000)
    t.same(
      votersOf(c.members.get(c.leader)!).map(({ name, urls, isResponding }) => [
        hostNameOf(urls[0]!),
        name,
        isResponding,
      ]),
      ['pd-1', 'pd-2', 'pd-3'].map(name => [name, name, name !== down]),
    )
  }),
)

t.test('a PD member whose disk stalls is no part of the quorum', t =>
  play(t, { members: 3, stores: 0 }, async c => {
    const [stalled] = c.followers
    const absent = (): readonly string[] =>
      votersOf(c.members.get(c.leader)!).flatMap(voter => (voter.isResponding ? [] : voter.name))
    c.machine(stalled!).disk.stuckUntil = c.scheduler.now + 15_000
    await c.sleep(10_000)
    t.same(absent(), [stalled])
    await c.sleep(10_000)
    t.same(absent(), [])
  }),
)

t.test('of two administrators at once, only one passes the check', async t => {
  const together = (model: Model, ...requests: readonly SchedulingRequest[]): readonly unknown[] => {
    const handlers = scheduleHandlers(
      handle =>
        (...given) => {
          handle(model.pd.leadership, ...given)
        },
      () => [],
    )
    const asked = requests.map(request => ask(handlers, 'ChangeScheduling', request))
    model.run(0)
    // A client retries after ServerIsBusy.
    return [...asked.map(one => one.result), model.ask('ChangeScheduling', requests[1]!)]
  }
  const outcomes = (reason: RegExp): unknown[] => [
    { ok: true },
    { error: { kind: 'ServerIsBusy' } },
    { error: { reason } },
  ]
  const three = modelOf('abc')
  t.match(
    together(three, command('begin-maintenance', 'a'), command('begin-maintenance', 'b')),
    outcomes(/node a is in maintenance/),
  )
  const added = three.addStore({ [nodeLabel]: 'a' })
  three.pd.changeLeader()
  three.run(22_000)
  t.match(three.status(added), { isInMaintenance: true, leaderBar: /evicted/ })
  t.match(three.ask('ChangeScheduling', command('begin-maintenance', 'b')), {
    error: { reason: /node a is in maintenance/ },
  })
  three.steer('end-maintenance', 'a')
  three.steer('begin-maintenance', 'b')

  t.match(
    together(modelOf('abcd'), command('remove-node', 'a'), command('remove-node', 'b')),
    outcomes(/needs 3 nodes/),
  )
  const four = modelOf('abcd')
  t.match(
    together(four, ...four.stores.slice(0, 2).map(({ storeId }) => command('remove-store', '', { storeId }))),
    outcomes(/needs 3 nodes/),
  )
  for (const action of ['remove-store', 'remove-node', 'force-maintenance', 'end-maintenance'])
    t.match(four.ask('ChangeScheduling', command(action, 'x')), { error: { kind: 'InvalidArgument' } }, action)
})
