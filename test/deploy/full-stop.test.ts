/** The upgrade of a stopped cluster, which is the only one for hosts below the floor. The model refuses to start releases of both sides together. */
import assert from 'node:assert/strict'
import { join } from 'node:path'
import t from 'tap'
import { configPathOf } from '../../src/deploy/layout.js'
import {
  deploy,
  reload,
  renewCertificates,
  restart,
  start,
  status,
  stop,
  upgrade,
} from '../../src/deploy/operations.js'
import { folder } from '../cli/kit.js'
import { assertSettled, interruptEverywhere, runningCount, set, stopAll } from './model-checks.js'
import { Model, release } from './model.js'
import * as services from './services-model.js'

const root = folder(t)
const old = release('0.7.0-1')
const floor = release('0.8.0-1')
const next = release('0.10.0-1')
const remedy =
  /karst 0\.7\.0-1 on .* is older than 0\.8\.0.* run `karst cluster stop`, .*`karst cluster upgrade PACKAGE`/
let models = 0

async function running(version = old.version, count = 3): Promise<Model> {
  const model = new Model(join(root, String(models++)), count)
  await deploy(model.session, floor, [])
  model.setVersion(version)
  model.starts.length = 0
  return model
}

async function stopped(version = old.version): Promise<Model> {
  const model = await running(version)
  await stopAll(model)
  return model
}

const startsOf = (model: Model): string[] => model.starts.map(line => line.replace(/ \S+/, ''))

t.test('a running cluster below the floor is refused before any change', async t => {
  const model = await running()
  model.effectsLeft = 0
  const commands = [
    () => upgrade(model.session, next),
    () => upgrade({ ...model.session, force: true }, next),
    () => deploy(model.session, undefined, []),
    () => restart(model.session, []),
    () => reload(model.session, []),
    () => renewCertificates(model.session, 7),
    () => stop(model.session, ['10.0.0.1'], []),
  ]
  for (const command of commands) await t.rejects(command(), { code: 'Refused', details: { problems: [remedy] } })
  model.setVersion(floor.version, [model.host(1), model.host(2)])
  await t.rejects(upgrade(model.session, next), remedy, 'one old host is enough')
  model.host(3).running.clear()
  await t.rejects(upgrade(model.session, next), remedy, 'also if it is down')
  t.equal(model.effectsLeft, 0)
})

t.test('a package below the floor is not installed', async t => {
  const refusal = /karst 0\.7\.0-1 is not supported: pass a package of karst 0\.8\.0 or later/
  await t.rejects(deploy(new Model(join(root, 'new'), 3).session, old, []), refusal)
  await t.rejects(upgrade((await running(floor.version)).session, old), refusal)
  await t.rejects(upgrade((await stopped('0.5.0-1')).session, old), refusal)
})

t.test('status shows the hosts and the remedy, and the old release can stop and start', async t => {
  const model = await running()
  t.match(await status(model.session.folder, model.session.world), {
    hosts: [1, 2, 3].map(() => ({ services: { pd: /^active$/, node: /^active$/ }, version: old.version })),
    problems: [remedy],
  })
  model.startFailure = () => 'the master key is missing'
  await t.rejects(stopAll(model), /the master key is missing/)
  t.equal(runningCount(model), 6)
  model.startFailure = () => ''
  await stopAll(model)
  t.equal(runningCount(model), 0)
  const remaining: string[] = []
  await start({ ...model.session, onDone: problems => remaining.push(...problems) }, [], [])
  t.equal(runningCount(model), 6)
  t.match(remaining, [remedy], 'it does not claim that the cluster is healthy')
})

for (const version of ['0.5.0-1', '0.6.0-1', old.version]) {
  t.test(`a stopped cluster of ${version} gets the package and its files, and then PD starts first`, async t => {
    const model = await stopped(version)
    set(model, 'node', 'log.level = "warn"')
    await upgrade(model.session, next)
    const actions = model.plan.map(line => /: (\w+( PD| the node)?)/.exec(line)?.[1]).filter(Boolean)
    t.same([...new Set(actions)], ['unpack', 'check', 'install', 'write', 'start PD', 'start the node'])
    t.same(
      startsOf(model),
      ['pd', 'pd', 'pd', 'node', 'node', 'node'].map(name => `${name} ${next.version}`),
    )
    t.match(model.host(2).running.get('node')!.config, 'log.level = "warn"')
    await assertSettled(model, next.version)
  })
}

t.test('a stopped cluster of the floor gets its files first, and keeps a node behind for a rollback', async t => {
  const model = await stopped(floor.version)
  set(model, 'node', 'log.level = "warn"')
  model.isBroken = (service, version) => service === 'node' && version === next.version
  await t.rejects(upgrade(model.session, next), /10\.0\.0\.1: it exited/)
  t.equal(model.host(3).version, floor.version)
  model.isBroken = () => false
  await upgrade(model.session, next)
  t.match(model.host(3).running.get('node')!.config, 'log.level = "warn"')
  await assertSettled(model, next.version)
})

t.test('the upgrade continues after an interruption', async t => {
  const check = async (model: Model): Promise<void> => {
    assert.equal(runningCount(model), 6)
    await assertSettled(model, next.version)
  }
  for (const { version } of [old, floor]) {
    const prepare = async (): Promise<Model> => {
      const model = await stopped(version)
      set(model, 'pd', 'log.level = "warn"')
      return model
    }
    t.ok((await interruptEverywhere(prepare, model => upgrade(model.session, next), check)) > 20)
  }
})

t.test('a host whose installation was interrupted gets the package again before its files', async t => {
  const model = await stopped(next.version)
  set(model, 'pd', 'log.level = "warn"')
  model.host(3).facts = [`package half-installed ${next.version}`]
  await upgrade(model.session, next)
  const own = model.plan.flatMap(line => /^10\.0\.0\.3: (\w+)/.exec(line)?.[1] ?? [])
  t.same(own, ['unpack', 'install', 'write', 'start', 'start'])
})

t.test('hosts that already run the release keep running, and no old one starts beside them', async t => {
  const model = await stopped()
  model.setVersion(next.version, [model.host(1)])
  await t.rejects(start(model.session, [], []), remedy)
  // The host has booted.
  for (const service of ['pd', 'node'] as const) {
    const config = model.host(1).files.get(configPathOf('10.0.0.1', service))!
    model.host(1).running.set(service, { version: next.version, config })
  }
  await upgrade(model.session, next)
  t.notMatch(model.plan.join(), '10.0.0.1')
  t.equal(runningCount(model), 6)
  await assertSettled(model, next.version)
})

t.test('a failed check leaves the old release on all hosts', async t => {
  const model = await stopped()
  model.startFailure = address => (address === '10.0.0.3' ? 'unknown key' : '')
  await t.rejects(upgrade(model.session, next), /10\.0\.0\.3: unknown key/)
  t.ok([...model.hosts.values()].every(host => host.version === old.version))
})

t.test('an edit that could lose data is refused, and a host that was only added is left out', async t => {
  const model = await stopped()
  set(model, 'node', 'stores = 1')
  await t.rejects(upgrade(model.session, next), /stores has changed\. PD does not serve/)
  set(model, 'node')
  model.edit(text => `${text}\n[[host]]\naddress = "10.0.0.9"\nservices = ["pd", "node"]\n`)
  await upgrade(model.session, next)
  t.notMatch(model.host(1).running.get('node')!.config, '10.0.0.9')
})

t.test('a host that was down during the full stop is upgraded without another one', async t => {
  const model = await running(old.version, 4)
  await stopAll(model)
  model.host(4).isReachable = false
  await upgrade(model.session, next, ['10.0.0.4'])
  model.host(4).isReachable = true
  model.host(4).crashing.add('node')
  await t.rejects(upgrade(model.session, next), /run `karst cluster stop 10\.0\.0\.4`/)
  const { problems } = await status(model.session.folder, model.session.world)
  t.match(problems.join(), /run `karst cluster stop 10\.0\.0\.4`/, 'status gives the same advice')
  await stop(model.session, ['10.0.0.4'], [])
  model.starts.length = 0
  await upgrade(model.session, next)
  t.same(model.starts, [`node 10.0.0.4 ${next.version}`])
  await assertSettled(model, next.version)
})

t.test('TiDB, monitoring and the backup timer stop with the cluster, and start after the upgrade', async t => {
  const model = await services.deployed(t)
  const units = [...model.units.keys()].sort()
  model.setVersion(old.version)
  await stopAll(model)
  t.equal(model.units.size, 0)
  await upgrade(model.session, next)
  t.same([...model.units.keys()].sort(), units)
  await services.assertSettled(model)
})
