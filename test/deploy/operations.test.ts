/** The commands against modelled hosts: their order, their refusals, and interruptions between their effects. */
import assert from 'node:assert/strict'
import { X509Certificate } from 'node:crypto'
import { existsSync, rmSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import t from 'tap'
import { configPathOf, founderDropInOf, hostPaths, instanceOf } from '../../src/deploy/layout.js'
import { healthOf, type StatusJson } from '../../src/deploy/live-cluster.js'
import { deploy, render, renewCertificates, restart, status, upgrade } from '../../src/deploy/operations.js'
import { clientFiles } from '../../src/deploy/render.js'
import { readState, statePath } from '../../src/deploy/state.js'
import { folder } from '../cli/kit.js'
import { assertSettled, interruptEverywhere } from './model-checks.js'
import { Model, release } from './model.js'

const root = folder(t)
const old = release('0.8.0-1')
const next = release('0.10.0-1')
let models = 0
const blank = (count = 3, tls = false): Model => new Model(join(root, String(models++)), count, tls)

async function deployed(count = 3, tls = false): Promise<Model> {
  const model = blank(count, tls)
  await deploy(model.session, old, [])
  model.starts.length = 0
  return model
}

const redeploy = (model: Model, ...skipped: string[]): Promise<boolean> => deploy(model.session, old, skipped)
const setLevel = (model: Model, level: string): void =>
  model.edit(text => text.replace(/^(\[(pd|node)].*\n)(log.*\n)?/gm, `$1log.level = "${level}"\n`))
const addHost = (model: Model, services = '"pd", "node"'): void =>
  model.edit(text => `${text}\n[[host]]\naddress = "10.0.0.9"\nservices = [${services}]\n`)
const dropFirst = (model: Model): void => model.edit(text => text.replace(/\[\[host]][^]*?(?=\[\[host]])/, ''))
const configOf = (model: Model, at: number, service: 'pd' | 'node'): string =>
  model.host(at).files.get(configPathOf(`10.0.0.${at}`, service))!

t.test("deploy makes the topology's grants, and keeps those of other names", async t => {
  const model = await deployed(3, true)
  const grants = (): string[] => [...model.grants].map(([key, { access }]) => `${key} ${access}`).sort()
  const setGrants = (line: string): void => {
    model.edit(text => text.replace(/^(\[grants].*\n).*\n/m, `$1${line}\n`))
  }
  model.grants.set('online 9', { name: 'online', keyspace: 9, keyspaceName: null, access: 'read-write' })
  setGrants('shop = { read-write = ["shop"], read-only = [7] }')
  await redeploy(model)
  t.same(grants(), ['online 9 read-write', 'shop 1 read-write', 'shop 7 read-only'])
  t.same(model.starts, [], 'no service restarts')
  t.ok(existsSync(join(model.session.folder.path, 'tls', 'shop.pem')))
  await assertSettled(model, old.version)
  setGrants('shop = { read-write = [8], read-only = ["shop"] }')
  const set = t.capture(model.grants, 'set', model.grants.set.bind(model.grants))
  await redeploy(model)
  t.same(
    set().map(({ args }) => args[0]),
    ['shop 1', 'shop 8'],
    'a grant that needs every store comes last',
  )
  setGrants('shop = { read-only = ["shop"] }')
  await redeploy(model)
  t.same(grants(), ['online 9 read-write', 'shop 1 read-only'])
  setGrants('')
  await redeploy(model)
  t.same(grants(), ['online 9 read-write'])
  setGrants('app = { read-only = ["shop"] }')
  await t.rejects(async () => await redeploy(model), /the certificate app has a role/)
})

t.test('a client that moves to [grants] has its grant before any restart, and status compares the grants', async t => {
  const model = blank(3, true)
  await deploy(model.session, next, [])
  model.starts.length = 0
  model.edit(text => text.replace('["app"]', '[]').replace(/^\[grants].*\n/m, '$&app = { read-write = ["shop"] }\n'))
  const set = model.grants.set.bind(model.grants)
  model.grants.set = (key, grant) => {
    t.same(model.starts, [])
    return set(key, grant)
  }
  await deploy(model.session, next, [])
  t.match(model.plan.join(), 'create the empty keyspace shop')
  t.same([[...model.grants.keys()], model.starts.length], [['app 1'], 6])
  await assertSettled(model, next.version)
  model.grants.clear()
  t.match((await status(model.session.folder, model.session.world)).problems, [/grants differ.*app: read-write/])
})

t.test('a first deployment starts PD and then the nodes, and a second changes nothing', async t => {
  const model = blank(4)
  await redeploy(model)
  t.same(
    model.starts.map(start => start.replace(/ .*\.(\d) .*/, '$1')),
    ['pd1', 'pd2', 'pd3', 'node1', 'node2', 'node3', 'node4'],
  )
  await deploy(model.session, undefined, [])
  t.same(model.plan, [])
})

t.test('every command continues after an interruption at any point', async t => {
  const settled = (model: Model): Promise<void> => assertSettled(model, old.version)
  t.ok((await interruptEverywhere(async () => blank(), redeploy, settled)) > 20, 'a first deployment')
  const edited = async (): Promise<Model> => {
    const model = await deployed()
    setLevel(model, 'debug')
    addHost(model)
    return model
  }
  t.ok((await interruptEverywhere(edited, redeploy, settled)) > 20, 'a new host and new settings')
  const restarted = async (model: Model): Promise<void> => {
    assert.equal(new Set(model.starts).size, 6)
    // Only a kill after the very last restart makes the next command a new one.
    assert.ok(model.starts.length <= 7 || model.starts.length === 12, model.starts.join())
    await settled(model)
  }
  t.ok((await interruptEverywhere(deployed, model => restart(model.session, []), restarted)) > 20, 'a restart')
  const upgraded = async (model: Model): Promise<void> => {
    const beforeNodes = model.starts.slice(
      0,
      model.starts.findIndex(start => start.startsWith('node')),
    )
    assert.equal(new Set(beforeNodes).size, 3, 'all PD members come first')
    assert.ok(model.starts.every(start => start.endsWith(next.version)))
    await assertSettled(model, next.version)
  }
  t.ok((await interruptEverywhere(deployed, model => upgrade(model.session, next), upgraded)) > 20, 'an upgrade')
})

t.test('an edit shows its lines, and restarts only what it affects, with the PD leader last', async t => {
  const model = await deployed()
  addHost(model)
  await redeploy(model)
  t.same(model.starts.splice(0), ['pd 10.0.0.9 0.8.0-1', 'node 10.0.0.9 0.8.0-1'])
  t.match(configOf(model, 9, 'pd'), /^join = /m)
  t.notMatch(configOf(model, 1, 'pd'), '10.0.0.9')
  t.match(configOf(model, 1, 'node'), '10.0.0.9:2379')
  model.edit(text => text.replace(/^\[pd].*/m, '[pd]\nlog.level = "warn"'))
  await redeploy(model)
  t.same(
    model.starts.map(start => start.split(' ', 2).join(' ')),
    ['pd 10.0.0.2', 'pd 10.0.0.3', 'pd 10.0.0.9', 'pd 10.0.0.1'],
  )
  t.same(model.plan.slice(3, 7), [
    '10.0.0.1: check that PD can start',
    '10.0.0.2: write pd-10.0.0.2.toml',
    '    + log.level = "warn"',
    '10.0.0.2: restart PD',
  ])
})

t.test('a setting that stops a service reaches one host, and its correction repairs that', async t => {
  const model = await deployed()
  model.isBroken = (service, _, config) => service === 'node' && config.includes('debug')
  setLevel(model, 'debug')
  await t.rejects(redeploy(model), /10\.0\.0\.2: it exited\nHalted\. Fix the cause and run the same command again/)
  t.same(
    [1, 2, 3].map(at => configOf(model, at, 'node').includes('debug')),
    [false, true, false],
  )
  setLevel(model, 'info')
  await redeploy(model)
  await assertSettled(model, old.version)
})

t.test('plaintext and expiring certificates allow restarts, and a lost key stops even a resumed one', async t => {
  const model = await deployed()
  const { cluster } = model.session.world
  const modelled = cluster.health.bind(cluster)
  let problems: StatusJson['problems'] = ['plaintext', 'plaintext-left', 'certificate-expiring', 'rule-unmatched'].map(
    kind => ({ kind, subject: 0, text: kind }),
  )
  cluster.health = async () => healthOf({ members: (await modelled()).members, problems })
  t.ok(await restart(model.session, []))

  model.edit(text => text.replace(/^\[pd].*/m, '[pd]\nlog.level = "warn"'))
  model.session.folder.save({
    ...model.session.folder.state!,
    interrupted: { address: '10.0.0.2', maintenance: false },
  })
  model.starts.length = 0
  const name = instanceOf('10.0.0.2', 'pd')
  problems = [
    { kind: 'master-key-lost', subject: 2, member: name, text: `PD member ${name} would lose its data if it stopped` },
  ]
  await t.rejects(redeploy(model), /is not safe to stop.*would lose its data/s)
  t.same(model.starts, [])
  t.ok(model.session.folder.state!.interrupted, 'the command was a resumed one')
})

t.test('only a problem that a restart could make worse holds it up, and the others are reported', async t => {
  const model = await deployed()
  const { cluster } = model.session.world
  const modelled = cluster.health.bind(cluster)
  const have = (...kinds: string[]): void => {
    const problems = kinds.map(kind => ({ kind, subject: 0, text: kind }))
    cluster.health = async () => healthOf({ members: (await modelled()).members, problems })
  }
  const harmless = ['store-slow', 'store-slow', 'store-slow', 'store-low-space', 'gc-hold-stale', 'log-backup-stalled']
  have(...harmless)
  const reported: unknown[] = []
  t.ok(await restart({ ...model.session, onDone: problems => reported.push(...problems) }, []))
  t.same(reported, harmless)
  model.starts.length = 0
  for (const kind of ['store-disk-hangs', 'store-disk-full', 'region-cannot-apply', 'of-a-later-release']) {
    have('store-slow', kind)
    await t.rejects(restart(model.session, []), new RegExp(`is not safe to stop after \\d+ s: ${kind}\n`))
  }
  t.same(model.starts, [])
})

t.test('an upgrade halts at a service that fails, and can be rolled back until the last node has it', async t => {
  for (const broken of ['pd', 'node']) {
    const model = await deployed()
    model.isBroken = (service, version) => service === broken && version === next.version
    await t.rejects(upgrade(model.session, next), /10\.0\.0\.2: it exited/)
    await upgrade(model.session, old)
    await assertSettled(model, old.version)
    model.isBroken = () => false
    await upgrade(model.session, next)
    await t.rejects(upgrade(model.session, old), /A rollback is possible only while a node still runs 0\.8\.0/)
    await t.rejects(redeploy(model), /the cluster runs karst 0\.10\.0-1, not 0\.8\.0-1/)
  }
})

t.test(
  'an upgrade gives hosts without TLS the consent before the new release runs, and a rollback can keep it',
  async t => {
    const model = await deployed()
    const consents = (): string[] =>
      [...model.hosts.values()].flatMap(({ files }) =>
        [...files].flatMap(([path, text]) => (text.includes('Environment=KARST_ALLOW_PLAINTEXT=1') ? path : [])),
      )
    const all = consents()
    t.equal(all.length, 6)
    for (const { files } of model.hosts.values()) for (const path of all) files.delete(path)
    model.startFailure = () => (consents().length === 6 ? '' : 'TLS is off')
    model.isBroken = (service, version, config) =>
      config.includes('plaintext') || (service === 'node' && version === next.version)
    await t.rejects(upgrade(model.session, next), /10\.0\.0\.2: it exited/)
    await upgrade(model.session, old)
    await assertSettled(model, old.version)
    t.same(consents().sort(), all.sort())
    t.notMatch([...(await deployed(3, true)).host(1).files.keys()].join(), 'plaintext')
  },
)

t.test("the status port of a TiDB that is started by hand accepts only admins' certificates", async t => {
  const { topology, credentials } = (await deployed(3, true)).session.folder
  t.match(clientFiles(topology, credentials, '')[0]!.text, /^security\.cluster-verify-cn = \["admin","tidb"]$/m)
})

t.test('hosts with only PD are upgraded before any node', async t => {
  const model = blank(4)
  model.edit(text => text.replace('["pd", "node"]', '["pd"]'))
  await redeploy(model)
  model.starts.length = 0
  await upgrade(model.session, next)
  t.same(
    model.starts.slice(0, 4).map(start => start.replace(/ .*\.(\d) .*/, '$1')),
    ['pd2', 'pd3', 'pd1', 'node2'],
  )
  await assertSettled(model, next.version)
})

t.test('nothing stops while that is unsafe', async t => {
  const model = await deployed()
  model.problems = [{ kind: 'region-without-leader', subject: 4, text: 'region 4 has no leader' }]
  await t.rejects(restart(model.session, []), /10\.0\.0\.2 is not safe to stop after 30 s: region 4 has no leader/)
  model.problems = []
  model.host(3).isInMaintenance = true
  await t.rejects(restart(model.session, []), /a region would lose its quorum/)
  t.same(model.starts, [])
  await restart(model.session, ['10.0.0.3'])
  t.ok(model.host(3).isInMaintenance, "the operator's own maintenance stays")
  await t.rejects(restart(model.session, ['10.0.0.7']), /the cluster has no such host/)

  const small = await deployed(1)
  await t.rejects(restart(small.session, []), /PD runs on 1 of the 3 hosts.*--force/)
  small.force = true
  await upgrade(small.session, next)
  await assertSettled(small, next.version)
})

t.test('all findings of the checks are reported together, and nothing changes', async t => {
  const model = blank(8)
  model.edit(text => text.replace(/^address = "10.0.0.[5-7]"/gm, '$&\ndisks = ["/mnt/a/karst"]'))
  model.host(1).facts = ['listener 0: 00000000:094B 00000000:0000 0A', 'architecture arm64']
  model.host(2).clockOffsetMs = -3_000
  model.host(3).data.add('node')
  model.host(4).facts = ['own 192.168.0.4']
  model.host(5).disk = 'missing 99000000 /'
  model.host(6).disk = 'other 99000000 /mnt/a'
  model.host(7).disk = 'empty 1000 /mnt/a'
  model.host(8).facts = ['own 10.0.0.7']
  const message = await redeploy(model).catch(String)
  for (const expected of [
    /\.1: PD needs port 2379/,
    /\.1: it is arm64, but the package is for amd64/,
    /\.2: its clock is 3\.0 s behind/,
    /\.3: it has \/var\/lib\/karst\/node-10\.0\.0\.3, but not this cluster's secret/,
    /\.4: this address is not its own\. Use one of 192\.168\.0\.4/,
    /\.5: the parent folder of \/mnt\/a\/karst does not exist/,
    /\.6: \/mnt\/a\/karst has other files/,
    /\.7: \/mnt\/a\/karst has 1000.* free/,
    /\.8: it is the same machine as 10\.0\.0\.7/,
  ])
    t.match(message, expected)
  t.same([model.state, ...[...model.hosts.values()].flatMap(host => host.version || [])], [undefined])

  const warned = blank()
  warned.host(1).facts = ['files 1024 4096']
  await t.rejects(deploy(warned.session, undefined, []), /it needs karst: run `karst cluster deploy PACKAGE`/)
  await redeploy(warned)
  t.match(warned.warnings, [/may open 4096 files/])
})

t.test('edits that would lose data are refused until ctl has done its part', async t => {
  const model = await deployed(4)
  model.host(2).stores = 3
  model.edit(text => text.replace('address = "10.0.0.2"', '$&\nnode.stores = 2\ndisks = ["/mnt/a"]'))
  await t.rejects(
    redeploy(model),
    /the node has data in \/var\/lib\/karst\/node-10\.0\.0\.2[^]*`karst ctl store remove 22 --wait`/,
  )
  model.edit(text => text.replace('\ndisks = ["/mnt/a"]', ''))
  model.host(2).stores = 2
  dropFirst(model)
  await t.rejects(
    redeploy(model),
    /`karst ctl member remove pd-10\.0\.0\.1`[^]*`karst ctl node remove 10\.0\.0\.1 --wait`/,
  )
  await t.rejects(upgrade(model.session, next), /10\.0\.0\.1: its services in the topology are not the deployed ones/)
  const running = [2, 3].map(at => model.host(at).running.get('pd')!)
  for (const at of [2, 3]) model.host(at).running.delete('pd')
  await t.rejects(
    redeploy(model),
    /node\.stores has changed\. PD does not serve[^]*no longer in the topology\. PD does not serve/,
  )
  for (const at of [2, 3]) model.host(at).running.set('pd', running[at - 2]!)
  t.same(model.starts, [])
  model.host(1).joined.clear()
  model.host(1).isReachable = false
  await redeploy(model)
  t.match(model.warnings, [
    /systemctl disable --now karst-pd@pd-10\.0\.0\.1/,
    /karst-node@/,
    /keeps the cluster secret/,
  ])
  t.match(configOf(model, 2, 'pd'), 'initial-cluster = "pd-10.0.0.1=', 'the founders stay')
  model.edit(text => text.replace('tls = false', 'tls = true'))
  await t.rejects(redeploy(model), /tls was false at the first deployment/)
})

t.test('a lost host: status names it, --skip adds its replacement, and it never founds a second cluster', async t => {
  const model = await deployed()
  model.host(1).isReachable = false
  model.host(1).running.clear()
  const { folder: cluster, world } = model.session
  t.match(await status(cluster, world), {
    hosts: [{ services: { pd: 'unknown' } }, { isPdLeader: true }, { isPdLeader: false }],
    problems: [/no route/, 'pd of 10.0.0.1 is down', 'node of 10.0.0.1 is down'],
  })
  addHost(model, '"node"')
  await t.rejects(redeploy(model), /nothing was changed:\n {2}10\.0\.0\.1: no route to host/)
  await t.rejects(redeploy(model, '10.0.0.9'), /--skip takes deployed hosts/)
  await redeploy(model, '10.0.0.1')
  t.same(model.starts, ['node 10.0.0.9 0.8.0-1'])
  model.hosts.delete('10.0.0.1')
  await redeploy(model)
  t.match(configOf(model, 1, 'pd'), /^join = /m)
  for (const at of [1, 2, 3]) model.hosts.delete(`10.0.0.${at}`)
  await t.rejects(redeploy(model), /no PD member has data/)
})

t.test('a host that has lost its data is refused with the ctl commands, until PD has given it up', async t => {
  const model = await deployed()
  const host = model.host(2)
  host.stores = 2
  for (const lost of [host.data, host.running, host.files]) lost.clear()
  await t.rejects(
    redeploy(model),
    /`karst ctl member replace pd-10\.0\.0\.2`[^]*`karst ctl store offline 20` and `karst ctl store offline 21`/,
  )
  t.equal(host.files.size, 0)
  host.joined.clear()
  await redeploy(model)
  await assertSettled(model, old.version)
})

t.test('a founder without data keeps its list of members until PD can confirm the loss', async t => {
  const model = await deployed()
  for (const at of [2, 3]) for (const lost of [model.host(at).data, model.host(at).running]) lost.delete('pd')
  await t.rejects(redeploy(model), /10\.0\.0\.2: the data of the PD member is missing, and PD does not serve/)
  for (const at of [2, 3]) model.host(at).data.add('pd')
  await redeploy(model)
  t.match(configOf(model, 2, 'pd'), /^initial-cluster = /m)
  addHost(model)
  model.host(9).facts = ['pd yes']
  await t.rejects(redeploy(model), /a new PD member needs an empty/)
})

t.test('a sole founder that has other members cannot start without its data', async t => {
  const model = await deployed(1)
  addHost(model)
  await redeploy(model)
  t.match(model.host(1).files.get(founderDropInOf('10.0.0.1')), 'AssertDirectoryNotEmpty=/var/lib/karst/pd-10.0.0.1')
  t.match(configOf(model, 1, 'pd'), /^initial-cluster = /m)
})

t.test('a host that dies during an upgrade can be replaced, and the upgrade then finishes', async () => {
  const model = await deployed()
  model.isBroken = (service, version) => service === 'node' && version === next.version
  await assert.rejects(upgrade(model.session, next), /10\.0\.0\.2: it exited/)
  model.isBroken = () => false
  model.hosts.delete('10.0.0.2')
  await deploy(model.session, next, [])
  assert.match(model.warnings.join(), /an upgrade is unfinished/)
  await upgrade(model.session, next)
  await assertSettled(model, next.version)
})

t.test('an upgrade after a halted restart still begins with PD', async t => {
  const model = await deployed()
  model.isBroken = service => service === 'node'
  await t.rejects(restart(model.session, []), /it exited/)
  model.isBroken = () => false
  model.starts.length = 0
  await upgrade(model.session, next)
  t.same(
    model.starts.slice(0, 4).map(start => start.replace(/ \S+ /, ' ')),
    Array<string>(4).fill('pd 0.10.0-1'),
  )
})

t.test('a folder that is outdated or has lost its state changes nothing', async t => {
  const model = await deployed()
  const { state } = model
  model.state = undefined
  await t.rejects(redeploy(model), /this folder has no state\.json/)
  model.state = state
  const path = configPathOf('10.0.0.2', 'node')
  model.host(2).files.set(path, configOf(model, 2, 'node').replace('data-dir = [', '$&"/mnt/b",'))
  await t.rejects(redeploy(model), /the node has data in \/mnt\/b/)
  model.host(9).joined.add('pd').add('node')
  await t.rejects(
    upgrade(model.session, next),
    /the PD member pd-10\.0\.0\.9, store 40 on 10\.0\.0\.9, which this folder/,
  )
})

t.test('a state.json that is damaged or of a newer karst is refused with the cause', async t => {
  const { path, state } = await deployed()
  const readWith = (change: object) => () => {
    writeFileSync(statePath(path), JSON.stringify({ ...state, ...change }))
    return readState(path)
  }
  t.throws(readWith({ isFounded: undefined }), /state\.json is damaged: it lacks isFounded\. Restore it/)
  t.throws(readWith({ hosts: [{ address: 1 }] }), /state\.json is damaged: hosts\.0\.address: /)
  t.throws(readWith({ format: 2, hosts: {} }), /state\.json was written by a newer karst/)
})

t.test('an older copy of the folder, or one with another CA, changes nothing', async t => {
  const model = await deployed(3, true)
  const older = model.state
  await renewCertificates(model.session, 7)
  const newer = model.state
  model.state = older
  for (const command of [() => redeploy(model), () => renewCertificates(model.session, 7)])
    await t.rejects(command(), /another copy of this folder has changed 10\.0\.0\.1, 10\.0\.0\.2, 10\.0\.0\.3/)
  model.state = newer
  model.host(2).files.set(hostPaths.ca, 'another CA')
  for (const command of [() => redeploy(model), () => renewCertificates(model.session, 7)])
    await t.rejects(command(), /10\.0\.0\.2: its \/etc\/karst\/tls\/ca\.pem is not this folder's/)
  const plain = await deployed()
  plain.host(2).files.set(hostPaths.ca, 'left from an earlier cluster')
  t.ok(await redeploy(plain), 'without TLS the file does not matter')
})

t.test('a new node gets the old release while a PD member runs it', async t => {
  const model = await deployed()
  model.host(2).stagedPd = next.version
  addHost(model, '"node"')
  await t.rejects(deploy(model.session, next, []), /10\.0\.0\.9: its stores must not be newer than PD.* 0\.8\.0-1/)
  model.host(9).version = next.version
  await t.rejects(deploy(model.session, next, []), /newer than PD/, 'also if the host has the package already')
  await redeploy(model)
  t.same(model.starts, ['node 10.0.0.9 0.8.0-1'])
})

t.test('a command that has lost its locks changes nothing, and a forced restart works beside a dead host', async t => {
  const model = await deployed()
  model.holdsLocks = false
  await t.rejects(restart(model.session, []), /has no lock on most PD hosts/)
  setLevel(model, 'debug')
  await t.rejects(redeploy(model), /has no lock on most PD hosts/)
  t.same(model.starts, [])
  t.notOk([1, 2, 3].some(at => model.host(at).isInMaintenance || configOf(model, at, 'node').includes('debug')))
  model.holdsLocks = true
  await redeploy(model)
  await restart(model.session, [])
  await assertSettled(model, old.version)
  model.host(3).running.clear()
  model.host(3).isReachable = false
  model.force = true
  t.ok(await restart(model.session, ['10.0.0.2']))
})

t.test('render guards a sole founder that gets other members', async t => {
  const model = blank(1)
  const target = join(model.path, 'out')
  const guard = join(model.path, 'out/10.0.0.1', founderDropInOf('10.0.0.1'))
  await render(model.session.folder, target)
  t.notOk(existsSync(guard))
  addHost(model)
  await render(model.session.folder, target)
  t.ok(existsSync(guard))
})

t.test('certificates', async t => {
  const model = await deployed(3, true)
  const certificate = (): X509Certificate => new X509Certificate(model.host(2).files.get('/etc/karst/tls/node.pem')!)
  const before = certificate()
  const caKey = model.session.folder.credentials.pem('ca-key')
  t.equal(before.subjectAltName, 'IP Address:10.0.0.2')
  t.notOk(
    [...model.hosts.values()].some(host => [...host.files.values()].includes(caKey)),
    "no host has the CA's key",
  )
  await renewCertificates(model.session, 7)
  t.not(certificate().serialNumber, before.serialNumber)
  t.equal(certificate().issuer, before.issuer)
  t.same(model.starts, [])
  model.host(2).running.delete('node')
  model.host(2).facts = ['unit karst-node@node-10.0.0.2.service loaded failed failed']
  await renewCertificates(model.session, 7)
  t.same(model.starts, ['node 10.0.0.2 0.8.0-1'], 'a service that failed, as on an expired certificate, is started')
  const { folder: cluster, world } = model.session
  t.match((await status(cluster, world)).problems, [/less than 14 days left/])
  model.host(3).isReachable = false
  t.ok(await renewCertificates(model.session, 7, ['10.0.0.3']), 'a host that is down can be skipped')
  model.host(3).isReachable = true
  rmSync(join(model.path, 'tls/ca-key.pem'))
  t.ok(await redeploy(model), 'only issuing needs the key')
  await t.rejects(renewCertificates(model.session, 7), /ca-key\.pem is missing/)
  rmSync(join(model.path, 'cluster-secret'))
  await t.rejects(redeploy(model), /cluster-secret is missing/)
})
