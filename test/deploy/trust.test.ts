/** Withdrawals, a new CA and a lost folder, against modelled hosts. After every change of a host, all hosts must accept each other. */
import assert from 'node:assert/strict'
import { X509Certificate } from 'node:crypto'
import { cpSync, existsSync, writeFileSync, readdirSync, readFileSync, rmSync } from 'node:fs'
import { join } from 'node:path'
import t from 'tap'
import { certificatesIn } from '../../src/deploy/certificates.js'
import { copyPaths } from '../../src/deploy/host-copy.js'
import { hostPaths, instanceOf } from '../../src/deploy/layout.js'
import { deploy, reload, renewCertificates, status, upgrade } from '../../src/deploy/operations.js'
import { planRecovery } from '../../src/deploy/recover.js'
import { certificateFiles } from '../../src/deploy/render.js'
import type { Session } from '../../src/deploy/session.js'
import type { Remote } from '../../src/deploy/ssh.js'
import { readState } from '../../src/deploy/state.js'
import { beginNewCa, finishNewCa, withdraw } from '../../src/deploy/trust-operations.js'
import { listedRoleOf, parseAccessList, withdrawalOf } from '../../src/security/access-list.js'
import { CertificateAuthority } from '../../src/security/certificate-authority.js'
import { commonNameOf } from '../../src/transport/tls/credentials.js'
import { isLong } from '../long.js'
import { folder } from '../cli/kit.js'
import { stopAll } from './model-checks.js'
import { hasAccessList, Model, release, type ModelHost } from './model.js'

const root = folder(t)
const old = release('0.5.0-1')
const current = release('0.8.0-1')
let models = 0

const parsed = new Map<string, X509Certificate[]>()
/** Parsing would take most of the time. */
const parse = (pem: string): X509Certificate[] => parsed.get(pem) ?? parsed.set(pem, certificatesIn(pem)).get(pem)!

/** Whether a host's node admits a certificate, by the rules of its release. */
function accepts({ files, running }: ModelHost, pem: string): boolean {
  const certificate = parse(pem)[0]!
  const [name, { version, config }] = [certificate.subject.substring('CN='.length), running.get('node')!]
  const list = parseAccessList((hasAccessList(version) && files.get(hostPaths.access)) || '{}')
  return (
    parse(files.get(hostPaths.ca)!).some(ca => certificate.checkIssued(ca)) &&
    withdrawalOf(list, certificate) === undefined &&
    (certificate.subject === parse(files.get(hostPaths.cert)!)[0]!.subject ||
      config.split('\n').some(line => line.includes('-cn = ') && line.includes(`"${name}"`)) ||
      listedRoleOf(list, name) !== undefined)
  )
}

class Cluster extends Model {
  constructor(count = 4) {
    super(join(root, String(models++)), count, true)
  }

  get serving(): ModelHost[] {
    return [...this.hosts.values()].filter(host => host.isReachable && host.running.has('node'))
  }

  /** A session that checks the hosts after each script, and has `karst ctl` on them. */
  get checked(): Session {
    const { session } = this
    const { remote, cluster } = session.world
    const run: Remote['run'] = async (host, script) => {
      if (script.includes('karst ctl store')) {
        const stores = (await cluster.nodes()).map(({ name }) => ({ address: `${name}:20160`, state: 'up' }))
        return await cluster
          .health()
          .then(({ members }) => `${JSON.stringify({ stores })}\n${JSON.stringify({ members })}\n`)
          .catch(() => '')
      }
      const output = await remote.run(host, script)
      for (const one of script.includes('printf %s ') && !script.includes('echo clock') ? this.serving : [])
        assert.equal(this.acceptedBy(one.files.get(hostPaths.cert)!), this.serving.length, `${one.address} is refused`)
      return output
    }
    return { ...session, world: { ...session.world, remote: { ...remote, run } } }
  }

  acceptedBy(pem: string): number {
    return this.serving.filter(host => accepts(host, pem)).length
  }

  pem(name: string): string {
    return readFileSync(join(this.path, `tls/${name}.pem`), 'utf8')
  }

  certificateOn(at: number): string {
    return this.host(at).files.get(hostPaths.cert)!
  }

  copy(): Cluster {
    const other = new Cluster()
    cpSync(this.path, other.path, { recursive: true })
    for (const [address, host] of this.hosts) other.hosts.set(address, structuredClone(host))
    other.state = this.state
    return other
  }

  /** Stops host 4, and takes it out of PD and of the topology. */
  removeLast(): void {
    this.host(4).running.clear()
    this.host(4).joined.clear()
    this.edit(text => text.substring(0, text.lastIndexOf('[[host]]')))
  }

  async recover(seed: number, skipped: readonly string[] = []): Promise<readonly string[]> {
    const { remote } = this.checked.world
    rmSync(this.path, { recursive: true })
    const { write, warnings } = await planRecovery({
      path: this.path,
      remote,
      ssh: {},
      seeds: [`10.0.0.${seed}`],
      skipped,
    })
    write()
    this.state = readState(this.path)
    return warnings
  }

  async assertSettled(): Promise<void> {
    const { folder: own, world } = this.session
    const { problems, notes } = await status(own, world)
    assert.deepEqual([...problems, ...notes], [])
  }
}

async function deployed(prepare = (_model: Cluster): void => {}): Promise<Cluster> {
  const model = new Cluster()
  prepare(model)
  await deploy(model.checked, current, [])
  model.starts.length = 0
  return model
}

/** Kills the command and runs it again: after `typical` effects, or in a long run after each effect in turn. */
async function interrupt(
  start: Cluster,
  typical: number,
  command: (model: Cluster) => Promise<boolean>,
  check: (model: Cluster) => unknown,
): Promise<Cluster> {
  for (let effects = isLong ? 1 : typical; ; effects++) {
    const model = start.copy()
    model.effectsLeft = effects
    const isDone = await command(model).catch((error: unknown) => assert.match(String(error), /killed/))
    assert.ok(isDone !== true || effects > typical, `the command has only ${effects} effects`)
    model.effectsLeft = Infinity
    if (isDone !== true) await command(model)
    await check(model)
    if (isDone === true || !isLong) return model
  }
}

const fresh = await deployed()
const settings = (text: string): string =>
  text
    .replace('# read-only = ["reports"]', 'read-only = ["reports"]')
    .replace('# stores = 4', 'stores = 2\nlog.level = "warn" #')
    .replace(
      'address = "10.0.0.2"',
      '$&\nzone = "b"\nlabels = { rack = "r1" }\ndisks = ["/mnt/a"]\nnode.log.level = "debug"',
    )
/** The folder and the hosts' files as release 0.5.0 leaves them. The hosts have been upgraded by other means. */
const legacy = await deployed(model => model.edit(settings))
legacy.host(2).disk = 'node 99000000 /mnt'
rmSync(join(legacy.path, 'tls/trust.json'))
await legacy.session.folder.issue()
for (const { address, files } of legacy.hosts.values()) {
  for (const { path, text } of certificateFiles(address, legacy.session.folder.credentials)) files.set(path, text)
  for (const path of [hostPaths.access, ...Object.values(copyPaths)]) files.delete(path)
}

t.test('each host has its own name, and its removal withdraws it without a restart', async t => {
  const model = fresh.copy()
  const first = model.certificateOn(4)
  t.equal(commonNameOf(new X509Certificate(first)), instanceOf('10.0.0.4', 'node'))
  await renewCertificates(model.checked, 30)
  const second = model.certificateOn(4)
  const topology = readFileSync(join(model.path, 'topology.toml'), 'utf8')
  model.removeLast()
  const isRefused = async (one: Cluster): Promise<void> => {
    assert.deepEqual([one.acceptedBy(first), one.acceptedBy(second), one.starts], [0, 0, []])
    await one.assertSettled()
  }
  await interrupt(model, 5, one => deploy(one.checked, current, []), isRefused)
  await deploy(model.checked, current, [])
  t.match(model.plan, ['cluster: withdraw the certificates of node-10.0.0.4', 'cluster: keep a copy of the topology'])
  model.hosts.delete('10.0.0.4')
  model.edit(() => topology)
  await deploy(model.checked, current, [])
  t.same([model.acceptedBy(model.certificateOn(4)), model.acceptedBy(second)], [4, 0], 'a new host at the address')
})

t.test('a cluster of 0.5.0 gets its own names with the upgrade, and the shared one is withdrawn', async t => {
  const model = legacy.copy()
  t.match((await status(model.session.folder, model.session.world)).notes.join(), /shared name "node" is still valid/)
  await t.rejects(withdraw(model.checked, ['10.0.0.4'], []), /shared name "node" is still valid/)
  const shared = model.certificateOn(4)
  t.equal(model.acceptedBy(shared), 4)
  const whole = model.copy()
  model.removeLast()
  const isMoved = async (one: Cluster): Promise<void> => {
    assert.equal(one.acceptedBy(shared), 0)
    const names = one.serving.map(({ files }) => parse(files.get(hostPaths.cert)!)[0]!.subject)
    assert.deepEqual(
      names,
      one.serving.map(({ address }) => `CN=node-${address}`),
    )
    await one.assertSettled()
  }
  whole.setVersion(old.version)
  await t.rejects(withdraw(whole.checked, ['app'], []), /karst 0\.5\.0-1 on .* is older than 0\.8\.0/)
  await stopAll(whole)
  await interrupt(whole, 40, one => upgrade(one.checked, current), isMoved)
  await interrupt(model, 14, one => deploy(one.checked, undefined, []), isMoved)
  // As 0.8.0 leaves the folder when it is interrupted at the start of the migration.
  const pending = { node: '9999-12-31T23:59:59Z' }
  writeFileSync(
    join(model.path, 'tls/trust.json'),
    JSON.stringify({ ...model.session.folder.certificates.trust, pending }),
  )
  model.host(3).isReachable = false
  await deploy(model.checked, undefined, ['10.0.0.3'])
  t.equal(model.acceptedBy(model.certificateOn(3)), 2, 'a skipped host keeps the shared name valid')
  t.match(model.warnings.join(), /shared name "node" is still valid/)
  model.host(3).isReachable = true
  await deploy(model.checked, undefined, [])
  await isMoved(model)
})

t.test('an upgrade withdraws the TiDB of a host that was removed under 0.5.0', async t => {
  const model = legacy.copy()
  const authority = new CertificateAuthority(join(model.path, 'tls'))
  await authority.issue('tidb-10.0.0.9', { commonName: 'tidb@10.0.0.9' })
  const removed = model.pem('tidb-10.0.0.9')
  model.setVersion(old.version)
  t.equal(model.acceptedBy(removed), 0)
  await stopAll(model)
  await upgrade(model.checked, current)
  t.equal(model.acceptedBy(removed), 0)
  await model.assertSettled()
  // As after a deployment that has halted before its withdrawal.
  await authority.issue('node-10.0.0.8')
  t.match((await status(model.session.folder, model.session.world)).notes, [/node-10\.0\.0\.8 are not withdrawn yet/])
})

t.test('a host without the keys of its address gets a warning', async t => {
  const model = fresh.copy()
  model.host(4).files.delete(hostPaths.cert)
  await deploy(model.session, undefined, [])
  t.match(model.warnings.join(), /karst cluster withdraw 10\.0\.0\.4/)
})

t.test('recovery keeps reloaded settings, and names what its topology lacks', async t => {
  const model = fresh.copy()
  const early = model.host(1).files.get(copyPaths.content)!
  model.edit(text => text.replace('# stores = 4', 'log.level = "warn" #'))
  await reload(model.session, [])
  t.same(await model.recover(1), [])
  t.match(readFileSync(join(model.path, 'topology.toml'), 'utf8'), 'log.level = "warn"')
  // As after a deployment that has halted before it wrote the copy.
  for (const { files } of model.hosts.values()) files.set(copyPaths.content, early)
  model.host(1).files.set('/etc/karst-tidb/tidb.toml', 'store = "tikv"')
  t.match(await model.recover(1), [
    /10\.0\.0\.1: the topology lacks or differs in the service tidb, node\.log\.level/,
    ...[2, 3, 4].map(host => `10.0.0.${host}: the topology lacks or differs in node.log.level`),
  ])
})

t.test('a tenant that leaves the topology before or after a recovery loses its grant', async t => {
  const model = fresh.copy()
  const setGrants = (lines: string): void => {
    model.edit(text => text.replace(/^(\[grants].*\n).*\n/m, `$1${lines}\n`))
  }
  setGrants('early = { read-write = [7] }\nlate = { read-write = [8] }')
  await deploy(model.session, undefined, [])
  t.same([...model.grants.keys()], ['early 7', 'late 8'])
  model.edit(text => text.replace(/^early = .*\n/m, ''))
  await reload(model.session, [])
  await model.recover(1)
  await beginNewCa(model.session, [])
  setGrants('')
  await deploy(model.session, undefined, [])
  t.same([...model.grants.keys()], [])
})

t.test('withdraw replaces the certificates of a client or a host', async t => {
  const model = fresh.copy()
  const before = [model.pem('app'), model.pem('admin'), model.certificateOn(2)]
  await t.rejects(withdraw(model.checked, ['ap'], []), /no certificate of ap: .* admin, tidb, app, monitor/)
  model.problems = [{ kind: 'region-without-leader', subject: 4, text: 'a region has no leader' }]
  model.effectsLeft = 6
  await t.rejects(withdraw(model.checked, ['app', 'admin', '10.0.0.2'], []), /killed/)
  model.effectsLeft = Infinity
  t.match((await status(model.session.folder, model.session.world)).problems.join(), /withdrawal of app, .* unfinished/)
  await withdraw(model.checked, ['app', 'admin', '10.0.0.2'], [])
  t.same(
    before.map(pem => model.acceptedBy(pem)),
    [0, 0, 0],
  )
  t.same(
    [model.pem('app'), model.pem('admin'), model.pem('tidb')].map(pem => model.acceptedBy(pem)),
    [4, 4, 4],
  )
  t.same(model.starts, [])
  model.problems = []
  const stolen = model.certificateOn(4)
  model.host(4).isReachable = false
  await withdraw(model.checked, ['10.0.0.4'], ['10.0.0.4'])
  t.equal(model.acceptedBy(stolen), 0, 'a host that is out of reach')
  const app = model.pem('app')
  model.edit(text => text.replace('["app"]', '[]'))
  await withdraw(model.checked, ['app'], ['10.0.0.4'])
  t.equal(model.acceptedBy(app), 0, 'a client that has left the topology')
  t.notOk(existsSync(join(model.path, 'tls/app.pem')))
})

t.test('a new CA takes over, whenever the commands are interrupted', async t => {
  const app = fresh.pem('app')
  const host = fresh.certificateOn(1)
  await t.rejects(finishNewCa(fresh.checked, []), /no new CA waits/)
  const trustsBoth = (one: Cluster): void => {
    assert.notEqual(new X509Certificate(one.pem('app')).issuer, new X509Certificate(app).issuer)
    assert.deepEqual([one.acceptedBy(app), one.acceptedBy(one.pem('app')), one.certificateOn(1)], [4, 4, host])
    assert.equal(certificatesIn(one.pem('ca')).length, 2)
  }
  const model = await interrupt(fresh, 7, one => beginNewCa(one.checked, []), trustsBoth)
  const handedOut = model.pem('app')
  const trustsNew = async (one: Cluster): Promise<void> => {
    assert.deepEqual([one.acceptedBy(app), one.acceptedBy(host), one.acceptedBy(handedOut), one.starts], [0, 0, 4, []])
    assert.ok(one.session.folder.certificates.hasCaKey)
    await one.assertSettled()
  }
  await interrupt(model, 8, one => finishNewCa(one.checked, []), trustsNew)
  model.host(4).isReachable = false
  await finishNewCa(model.checked, ['10.0.0.4'])
  model.host(4).isReachable = true
  await deploy(model.session, undefined, [])
  await trustsNew(model)
})

t.test('a lost folder is rebuilt from any one host', async t => {
  for (const start of [fresh, legacy]) {
    const model = start.copy()
    const admin = model.pem('admin')
    const topology = readFileSync(join(model.path, 'topology.toml'), 'utf8')
    const warnings = await model.recover(4)
    t.match(warnings, start === legacy ? [/derived from their files/] : { length: 0 })
    t.notMatch(warnings.join(), 'lacks or differs')
    t.same(model.state, start.state)
    if (start === fresh) t.equal(readFileSync(join(model.path, 'topology.toml'), 'utf8'), topology)
    await beginNewCa(model.checked, [])
    t.same([model.acceptedBy(admin), model.acceptedBy(model.pem('admin'))], [4, 4])
    await t.rejects(renewCertificates(model.checked, 7), /old CA cannot sign/)
    if (start === fresh) await model.recover(1).then(() => beginNewCa(model.checked, []))
    await finishNewCa(model.checked, [])
    t.equal(model.acceptedBy(admin), 0, 'also if it is lost again during the change of the CA')
    await deploy(model.checked, undefined, [])
    t.same(
      model.plan.filter(line => !line.includes('copy of the topology')),
      start === legacy
        ? ['cluster: give each host a certificate of its own name, and withdraw the shared name "node"']
        : [],
    )
    t.same(model.starts, [])
    await model.assertSettled()
  }
})

t.test('a lost CA of hosts below the floor is left to the release that can replace it', async t => {
  const model = legacy.copy()
  model.setVersion(old.version)
  await t.rejects(model.recover(1), /Recover the folder with the command of karst 0\.8\.0/)
})

t.test('recovery keeps withdrawals, ignores a removed host, and needs --skip for one that is down', async t => {
  const model = fresh.copy()
  const removed = model.certificateOn(4)
  model.removeLast()
  await deploy(model.checked, undefined, [])
  model.host(3).isReachable = false
  await t.rejects(model.recover(1), /10\.0\.0\.3: no route to host[^]*--skip/)
  t.notOk(existsSync(model.path))
  cpSync(fresh.path, model.path, { recursive: true })
  await model.recover(1, ['10.0.0.3'])
  t.same(model.state?.hosts, fresh.state?.hosts.slice(0, 3))
  await beginNewCa(model.checked, ['10.0.0.3'])
  t.equal(model.acceptedBy(removed), 0)
})

t.test('recovery keeps a CA that is not lost, and moves a foreign one aside', async t => {
  const model = fresh.copy()
  const { remote } = model.checked.world
  const recover = async (seed = '10.0.0.1'): Promise<void> =>
    (await planRecovery({ path: model.path, remote, ssh: {}, seeds: [seed], skipped: [] })).write()
  await recover()
  t.ok(model.session.folder.certificates.hasCaKey)
  cpSync(join(legacy.path, 'tls'), join(model.path, 'tls'), { recursive: true })
  await recover()
  t.equal(model.pem('ca'), fresh.pem('ca'))
  const aside = readdirSync(model.path).find(name => name.startsWith('before-recover-'))!
  t.equal(readFileSync(join(model.path, aside, 'tls/ca-key.pem'), 'utf8'), legacy.pem('ca-key'))
  await t.rejects(recover('10.0.0.77'), /no cluster of `karst cluster` was found/)
})
