/** The commands against modelled hosts that are in trouble, stopped or crashing. */
import assert from 'node:assert/strict'
import { join } from 'node:path'
import t from 'tap'
import { configPathOf, type Service } from '../../src/deploy/layout.js'
import { allowsRestart } from '../../src/deploy/live-cluster.js'
import { deploy, reload, restart, start, stop, upgrade } from '../../src/deploy/operations.js'
import { isDead, outstanding, stillAway } from '../../src/deploy/restart-safety.js'
import { problemsAgainstStop } from '../../src/health/stop-problems.js'
import type { Problem } from '../../src/meta/problems.js'
import { folder } from '../cli/kit.js'
import { assertSettled, runningCount, set, stopAll, texts } from './model-checks.js'
import { Model, release } from './model.js'

const root = folder(t)
const old = release('0.8.0-1')
const next = release('0.10.0-1')
let models = 0
const blank = (count = 3): Model => new Model(join(root, String(models++)), count)
const redeploy = (model: Model): Promise<boolean> => deploy(model.session, old, [])

async function deployed(count = 3): Promise<Model> {
  const model = blank(count)
  await redeploy(model)
  model.starts.length = 0
  return model
}

const problem = (kind: string, subject: number | string = 0, fields: Partial<Problem> = {}): Problem => ({
  kind,
  subject,
  text: `${kind} ${subject}`,
  ...(kind.startsWith('store-') && { storeIds: [Number(subject)] }),
  ...fields,
})
const shortStarts = (model: Model): string[] => model.starts.map(one => one.replace(/ .*\.(\d) .*/, '$1'))

t.test('what holds up a stop', async t => {
  const nodes = [1, 2, 3].map(id => ({
    name: `h${id}`,
    isInMaintenance: false,
    stores: [{ id, host: `h${id}`, isOffline: false, responds: id !== 3 }],
  }))
  const stops = { pd: { storeIds: [], members: ['pd-h1'] }, node: { storeIds: [1], members: [] } }
  const held = (problems: Problem[]): string =>
    Object.entries(stops)
      .flatMap(([service, stopped]) => (problemsAgainstStop(problems, stopped).length > 0 ? service : []))
      .join()
  for (const kind of [
    ...['missing-replicas', 'extra-replicas', 'placement', 'pending-replicas', 'down-replicas'].map(
      one => `region-${one}`,
    ),
    ...['offline', 'clock', 'down', 'no-answer'].map(one => `store-${one}`),
    ...['scheduling-paused', 'restore-unfinished', 'rotation-failed', 'master-key-lost', 'certificate-unusable'],
  ])
    t.equal(held([problem(kind, 2)]), '', kind)
  for (const kind of ['store-disk-full', 'store-disk-hangs', 'store-cannot-apply']) {
    const cases = [[1], [2], [1, 2]].map(ids => held(ids.map(id => problem(kind, id))))
    t.same(cases, ['', 'node', ''], `${kind}: here, elsewhere, and both`)
  }
  const besideHung = (...ids: number[]): string[] =>
    problemsAgainstStop(
      ids.map(id => problem('store-disk-hangs', id)),
      { storeIds: [1, 4], members: [] },
    )
  t.same([besideHung(1, 2), besideHung(1, 4, 2)], [['store-disk-hangs 2'], []], 'a healthy store completes quorums')
  const stalled = (region: number, store: number): Problem =>
    problem('region-cannot-apply', region, { storeIds: [store] })
  t.same([held([stalled(7, 1), stalled(7, 2)]), held([stalled(7, 1), stalled(8, 2)])], ['', 'node'])
  t.equal(held([problem('master-key-lost', 1)]), 'node')
  t.same(
    ['pd-h1', 'pd-h2'].map(name => held([problem('master-key-lost', 1, { member: name })])),
    ['pd', ''],
  )
  const away = [problem('pd-member-down', 'pd-h2'), problem('store-no-answer', 2), problem('store-behind', 3)]
  t.same(
    [stillAway(away, new Set(['pd-h2', 2, 3])), stillAway(away, new Set(['pd-h1', 1]))],
    [away.map(one => one.text), []],
    'services that have not come back from their restart',
  )
  t.equal(held([problem('region-without-leader', 7)]), 'node')
  t.equal(held([problem('region-without-leader', 7), problem('store-down', 3)]), '')
  t.equal(held([problem('pd-without-leader')]), 'pd,node')

  t.same(
    [isDead(nodes[2]!, [problem('store-no-answer', 3)]), isDead(nodes[2]!, [problem('store-down', 3)])],
    [false, true],
  )
  const ofMaintenance = ['scheduling-paused', 'leaders-left', 'pd-quorum', 'other']
  t.same(
    ofMaintenance.map(one => allowsRestart(one, false)),
    [true, true, true, false],
  )
  t.notOk(allowsRestart(ofMaintenance[2]!, true))
  t.same(outstanding([problem('store-down', 2), problem('store-down', 3), problem('store-offline', 3)]), {
    failures: ['store-down 2'],
    repairs: ['store-down 3'],
  })
})

t.test('a node that seems dead is not restarted if it has lost its master key', async t => {
  const model = await deployed()
  const { cluster } = model.session.world
  const nodes = await cluster.nodes()
  cluster.nodes = async () =>
    nodes.map(node => ({ ...node, stores: node.stores.map(store => ({ ...store, responds: store.id !== 20 })) }))
  model.problems = [problem('store-down', 20), problem('master-key-lost', 20)]
  await t.rejects(restart(model.session, ['10.0.0.2']), /is not safe to stop after 30 s: master-key-lost 20/)
  t.same(model.starts, [])
})

t.test('too many replicas are refused, and can be taken back where an older release has deployed them', async t => {
  const model = await deployed()
  set(model, 'pd', 'replication.max-replicas = 5')
  await t.rejects(
    redeploy(model),
    /nothing was changed:\n {2}replication\.max-replicas is 5, but there are 3 nodes[^\n]*$/,
  )
  for (const { address, files } of model.hosts.values())
    files.set(configPathOf(address, 'pd'), `${files.get(configPathOf(address, 'pd'))}replication.max-replicas = 5\n`)
  model.problems = [problem('region-missing-replicas', 4)]
  set(model, 'pd')
  const remaining: string[] = []
  await deploy({ ...model.session, onDone: problems => remaining.push(...problems) }, old, [])
  t.same([shortStarts(model), remaining], [['pd2', 'pd3', 'pd1'], ['region-missing-replicas 4']])
  t.match([...model.history.values()][0], {
    kind: 'config-pd',
    node: '10.0.0.2',
    by: 'alice@laptop',
    text: 'the file of PD member pd-10.0.0.2 has replication.max-replicas = 3 (was 5)',
  })
})

t.test('other topologies that can never be healthy', async t => {
  const model = await deployed()
  set(model, 'pd', 'replication.isolation-level = "zone"')
  await t.rejects(redeploy(model), /isolation-level is zone, but no node has that label/)
  model.edit(text =>
    text.replace(/^address = "10\.0\.0\.(\d)"/gm, (line, at) => `${line}\nzone = "${at === '1' ? 'a' : 'b'}"`),
  )
  await t.rejects(redeploy(model), /each replica needs its own zone .* but the nodes are in 2/)
  set(model, 'pd', 'replication.strictly-match-label = true')
  await t.rejects(redeploy(model), /10\.0\.0\.1: PD would refuse its stores.* it lacks rack/)
  set(model, 'pd')
  set(model, 'node', 'storage.api-version = 1')
  await t.rejects(redeploy(model), /created with storage\.api-version = 2, which cannot change/)
  t.same(model.starts, [])
  const single = blank(1)
  single.host(1).facts = ['cores 4', 'memory 16000000 kB']
  await t.rejects(redeploy(single), /max-replicas is 3, but the nodes have only 2 stores/)
  set(single, 'node', 'memory-usage-limit = "2GiB"')
  await t.rejects(redeploy(single), /the nodes have only 1 store:/)
  set(single, 'node', 'stores = 3')
  t.ok(await redeploy(single))
})

t.test('a wrong setting is taken back from the host that it has harmed first', async t => {
  const model = await deployed()
  const { cluster } = model.session.world
  const modelled = cluster.health.bind(cluster)
  cluster.health = () => {
    model.problems = [1, 2, 3].flatMap(at =>
      model.host(at).running.get('node')?.config.includes('reserve-space') ? problem('store-disk-full', 10 * at) : [],
    )
    return modelled()
  }
  set(model, 'node', 'storage.reserve-space = "900GiB"')
  await t.rejects(redeploy(model), /10\.0\.0\.3 is not safe to stop after 30 s: store-disk-full 20/)
  t.match(
    texts(model),
    [2, 3].map(host => `10.0.0.${host} has storage.reserve-space = "900GiB"`),
    'a halt does not keep it from the history',
  )
  set(model, 'node')
  await redeploy(model)
  await assertSettled(model, old.version)
})

t.test("a node that PD's settings keep from starting is started after PD has the new ones", async () => {
  const model = await deployed()
  model.isBroken = service => service === 'node' && !model.host(1).running.get('pd')!.config.includes('warn')
  model.host(3).running.delete('node')
  set(model, 'pd', 'log.level = "warn"')
  await redeploy(model)
  await assertSettled(model, old.version)
})

t.test('a service that could not start stops none, and changes no file', async t => {
  const model = await deployed()
  const before = [...model.host(2).files]
  model.startFailure = address => (address === '10.0.0.1' ? 'the key file cannot be read' : '')
  set(model, 'pd', 'log.level = "warn"')
  const { session } = model
  for (const command of [
    () => redeploy(model),
    () => restart(session, []),
    () => upgrade(session, next),
    () => reload(session, []),
    () => stop(session, [], []),
  ])
    await t.rejects(command(), /10\.0\.0\.1: the key file cannot be read/)
  t.same([model.starts, runningCount(model), [...model.host(2).files], texts(model)], [[], 6, before, []])
  model.force = true
  await stopAll(model)
  t.equal(runningCount(model), 0)
})

t.test('stop and start', async t => {
  const model = await deployed()
  await t.rejects(stop(model.session, ['10.0.0.7'], []), /no such host/)
  await t.rejects(
    stop(model.session, ['10.0.0.2', '10.0.0.3'], []),
    /10\.0\.0\.3 is not safe to stop.*PD would lose its quorum/,
  )
  t.same([runningCount(model), model.host(2).isInMaintenance], [4, false])
  await t.rejects(stop(model.session, ['10.0.0.3'], ['10.0.0.1', '10.0.0.2']), /10\.0\.0\.3 is not safe to stop/)
  await start(model.session, ['10.0.0.2'], [])
  model.problems = [problem('master-key-lost', 10)]
  await t.rejects(stop(model.session, [], []), /nothing was changed:\n {2}master-key-lost 10/)
  model.problems = []
  await stopAll(model)
  t.same(
    model.plan.slice(3).map(line => line.replace(/.*stop /, '')),
    ['the node', 'the node', 'the node', 'PD', 'PD', 'PD'],
  )
  model.host(3).data.delete('pd')
  for (const command of [start(model.session, [], []), restart(model.session, []), upgrade(model.session, next)].map(
    one => one.catch(String),
  ))
    t.match(await command, /10\.0\.0\.3: PD has no data/)
  t.equal(runningCount(model), 0)
  await start(model.session, [], ['10.0.0.3'])
  t.equal(runningCount(model), 4)
})

t.test('a cluster that is down or crashing is upgraded, and nothing starts on the old release', async t => {
  const crash = (model: Model, at: number, service: Service): void => {
    model.host(at).running.delete(service)
    model.host(at).crashing.add(service)
  }
  const cases: [number, string][] = [
    [3, 'pd1 pd2 pd3 node1 node2 node3'],
    [3, 'pd1 pd2 pd3'],
    [3, 'pd2 pd3 node1'],
    [3, 'node1 node2 node3'],
    [4, 'node1 node4'],
    [3, 'pd3'],
    [1, 'pd1'],
    [2, 'node1 node2'],
  ]
  for (const [count, crashed] of cases) {
    const model = await deployed(count)
    model.isBroken = (_, version) => version === old.version
    for (const name of crashed.split(' ')) crash(model, Number(name.at(-1)), name.slice(0, -1) as Service)
    await upgrade(model.session, next)
    await assertSettled(model, next.version)
    const members = new Set(
      shortStarts(model).slice(
        0,
        shortStarts(model).findIndex(one => one.startsWith('node')),
      ),
    )
    t.equal(members.size, count < 3 ? 1 : 3, `${crashed} of ${count}: PD comes first`)
  }
  const model = await deployed()
  await t.rejects(upgrade(model.session, next, ['10.0.0.3']), /its PD member runs/)
  await stopAll(model)
  model.isBroken = (service, version) => service === 'node' && version === next.version
  await t.rejects(upgrade(model.session, next), /10\.0\.0\.1: it exited/)
  await upgrade(model.session, old)
  await assertSettled(model, old.version)
})

t.test('a release that does not start leaves PD its quorum, also while all nodes are down', async t => {
  const model = await deployed()
  for (const host of model.hosts.values()) host.running.delete('node')
  model.isBroken = (_, version) => version === next.version
  await t.rejects(upgrade(model.session, next), /it exited/)
  t.equal(runningCount(model), 2)
})

t.test('a first deployment that has halted on its release is finished by an upgrade', async () => {
  const model = blank()
  model.isBroken = (_, version) => version === old.version
  await assert.rejects(redeploy(model), /it exited/)
  await upgrade(model.session, next)
  await assertSettled(model, next.version)
})

t.test('reload applies what it can without a restart, and names the rest', async t => {
  const model = await deployed()
  set(model, 'node', 'log.level = "warn"', 'log.file.filename = "/var/log/karst/secret-name.log"')
  await reload(model.session, [])
  await assertSettled(model, old.version)
  t.same([model.starts, model.warnings], [[], []])
  t.same(texts(model).slice(0, 2), [
    'the file of the node on 10.0.0.1 has a new value of log.file.filename',
    'the file of the node on 10.0.0.1 has log.level = "warn" (was "info")',
  ])
  set(model, 'pd', 'gc.life-time = "1h"')
  await reload(model.session, [])
  t.match(
    model.warnings,
    [1, 2, 3].map(host => `10.0.0.${host}: PD needs a restart for gc.life-time`),
  )
  await redeploy(model)
  t.same(shortStarts(model), ['pd2', 'pd3', 'pd1'])

  set(model, 'node', 'log.level = "debug"')
  model.session.world.cluster.settings = async () => ({})
  await t.rejects(reload(model.session, []), /10\.0\.0\.1: the node has not applied .*log\.level/)
  model.host(2).stores = 3
  set(model, 'node', 'stores = 2')
  await t.rejects(reload(model.session, []), /node\.stores is 2, but the node has 3 stores/)
  model.edit(text => `${text}\n[[host]]\naddress = "10.0.0.9"\n`)
  await t.rejects(reload(model.session, []), /10\.0\.0\.9: it has not been deployed/)
})

t.test('a service that starts but is not ready halts with its last log lines', async t => {
  const model = await deployed()
  const { cluster } = model.session.world
  const ready = cluster.ready.bind(cluster)
  cluster.ready = (address, service) => {
    if (model.starts.length > 0) model.host(address).running.delete(service)
    return ready(address, service)
  }
  await t.rejects(
    restart(model.session, []),
    /PD is not ready after 30 s: connection refused\n {4}the last line of the log/,
  )
})
