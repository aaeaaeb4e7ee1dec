/** TiDB, the monitor and the backup timer in the commands, on modelled hosts. `npm run check:cluster` runs their scripts. */
import { X509Certificate } from 'node:crypto'
import { existsSync, readFileSync, statSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import t from 'tap'
import { parse } from 'yaml'
import { Access, digestOfToken } from '../../src/api/access.js'
import { renewCertificates, restart, status, upgrade } from '../../src/deploy/operations.js'
import { expiredCopiesOf } from '../../src/deploy/services/monitor.js'
import { resetSqlPassword } from '../../src/cli/cluster/reset-password-command.js'
import { hashOf } from '../../src/deploy/services/sql-password.js'
import { parseTopology } from '../../src/deploy/topology.js'
import { beginNewCa, finishNewCa, withdraw } from '../../src/deploy/trust-operations.js'
import { clientFiles } from '../../src/deploy/render.js'
import { hostPaths } from '../../src/deploy/layout.js'
import { listedRoleOf, parseAccessList, withdrawalOf } from '../../src/security/access-list.js'
import { commonNameOf } from '../../src/transport/tls/credentials.js'
import { release } from './model.js'
import { assertSettled, blank, deployed, program, redeploy, type ServicesModel } from './services-model.js'

t.test('with TLS, each port lists its clients, and a removed host leaves every list', async t => {
  const model = blank(t, true)
  model.edit(text => `${text}\n[[host]]\naddress = "10.0.0.9"\nservices = ["tidb", "monitor"]\n`)
  await redeploy(model)
  await assertSettled(model)
  const { pem } = model.session.folder.credentials
  const removed = pem('monitor-10.0.0.9')
  const file = (at: number, path: string): string => model.host(at).files.get(path)!
  const names = (): unknown => JSON.parse(/cluster-verify-cn = (.*)/.exec(file(1, '/etc/karst-tidb/tidb.toml'))![1]!)
  const targets = (): string => JSON.stringify(parse(file(3, '/etc/karst-prometheus/prometheus.yml')))
  t.same(names(), [
    'admin',
    'monitor@10.0.0.3',
    'monitor@10.0.0.9',
    'tidb',
    'tidb@10.0.0.1',
    'tidb@10.0.0.2',
    'tidb@10.0.0.9',
  ])
  t.same(
    [1, 9].map(at => file(at, '/etc/systemd/system/karst-tidb.service').includes('\nMemoryMax=40%\n')),
    [true, false],
    "TiDB's memory is limited only beside a node",
  )
  t.ok(file(1, '/etc/karst-node-exporter/clients.pem').includes(removed))
  t.match(targets(), /10\.0\.0\.9:10080.*10\.0\.0\.9:9100/)
  t.notOk(file(3, '/etc/karst-prometheus/clients.pem').includes(pem('ca')))
  const [ca, copy] = [pem('ca'), expiredCopiesOf(pem('ca'))].map(text => new X509Certificate(text))
  t.same([copy!.subject, new Date(copy!.validTo).getUTCFullYear()], [ca!.subject, 1999])
  for (const name of ['mysql.cnf', 'topology.toml']) t.equal(statSync(join(model.path, name)).mode & 0o777, 0o600)
  t.match(readFileSync(join(model.path, 'mysql.cnf'), 'utf8'), /ssl-mode=VERIFY_IDENTITY\n/)

  model.edit(text => text.replace(/\[\[host]]\naddress = "10\.0\.0\.9"[^]*/, ''))
  await redeploy(model)
  t.match(model.warnings.join('\n'), /10\.0\.0\.9: .*disable --now karst-tidb karst-prometheus karst-node-exporter/)
  t.notMatch(JSON.stringify(names()) + targets(), '10.0.0.9')
  t.notOk(file(1, '/etc/karst-node-exporter/clients.pem').includes(removed))

  model.events.length = 0
  await renewCertificates(model.session, 30)
  t.same(
    model.events.filter(event => event.includes('tidb')),
    ['reload karst-tidb 1', 'reload karst-tidb 2'],
  )
  t.equal(file(2, '/etc/karst-tidb/cert.pem'), model.session.folder.credentials.pem('tidb-10.0.0.2'))
})

t.test('the HTTP API gets its callers and its role, is scraped, and restarts only for an upgrade', async t => {
  const model = blank(t, true)
  const caller = (token: string): string =>
    `web = { token-sha256 = ["${digestOfToken(token)}"], read-write = ["shop", 7] }`
  model.edit(text => text.replaceAll('"tidb"]', '"tidb", "api"]').replace(/^# shop-web\.read.*/m, caller('first')))
  await redeploy(model)
  await assertSettled(model)
  const file = (at: number, path: string): string => model.host(at).files.get(path)!
  const accessFile = join(model.path, 'access.toml')
  writeFileSync(accessFile, file(1, '/etc/karst-api/access.toml'))
  const request = { headers: { authorization: 'Bearer first' } } as Parameters<Access['authenticate']>[0]
  t.same([...Access.read(accessFile).authenticate(request).keyspaces.keys()], ['shop', '7'])
  t.match(file(1, '/etc/karst-api/access.toml'), 'karst_monitor.certificates = ["monitor@10.0.0.3"]')
  t.match(file(2, '/etc/systemd/system/karst-api.service'), /--addr 10\.0\.0\.2:2390 .*--https-cert/)
  t.match(file(3, '/etc/karst-prometheus/prometheus.yml'), '["10.0.0.1:2390","10.0.0.2:2390"]')
  const name = commonNameOf(new X509Certificate(file(1, '/etc/karst-api/cert.pem')))
  t.equal(listedRoleOf(parseAccessList(file(3, hostPaths.access)), name), 'read-write')

  const eventsOf = async (command: () => Promise<unknown>): Promise<string[]> => {
    model.events.length = 0
    await command()
    return model.events.filter(event => event.includes('karst-api'))
  }
  model.edit(text => text.replace(caller('first'), caller('second')))
  t.same(await eventsOf(() => redeploy(model)), ['reload karst-api 1', 'reload karst-api 2'])
  t.same(await eventsOf(() => upgrade(model.session, release('0.9.0-1'))), [
    'restart karst-api 1',
    'restart karst-api 2',
  ])
  model.edit(text => text.replace(digestOfToken('second'), 'the-token'))
  t.throws(() => model.session.folder.topology, { message: /^(?![^]*the-token)[^]*web needs token-sha256/ })
})

t.test('without TLS, Prometheus and its one exporter stay on loopback', async t => {
  const model = await deployed(t)
  const units = [...model.hosts.values()].flatMap(host =>
    [...host.files.values()].flatMap(text => text.match(/listen-address=\S+/) ?? []),
  )
  t.same(units.sort(), ['listen-address=127.0.0.1:9090', 'listen-address=127.0.0.1:9100'])
  t.match(model.host(3).files.get('/etc/karst/pd-10.0.0.3.toml'), 'security.tidb-hosts = ["10.0.0.1","10.0.0.2"]')
})

t.test('edits, restarts and repairs touch only what they must', async t => {
  const model = await deployed(t)
  const eventsOf = async (command: () => Promise<unknown>): Promise<string[]> => {
    await command()
    return model.events.splice(0)
  }
  t.same([await eventsOf(() => redeploy(model)), model.plan], [[], []])
  t.same(await eventsOf(() => restart(model.session, ['10.0.0.2'])), ['restart karst-tidb 2'])
  writeFileSync(join(model.path, 'tidb-server'), program('2'))
  model.units.delete('karst-tidb 2')
  t.same(
    await eventsOf(() => redeploy(model)),
    ['restart karst-tidb 2', 'restart karst-tidb 1'],
    'the stopped server is first',
  )
  model.edit(text => text.replace('# keep = "14d"', 'keep = "1y"'))
  t.same(await eventsOf(() => redeploy(model)), [], 'another period needs no base')
  model.hasLog = false
  t.match((await status(model.session.folder, model.session.world)).problems, [/the continuous backup does not run/])
  t.same(await eventsOf(() => redeploy(model)), ['base'])
  model.baseDamage = 'the newest base cannot be restored'
  t.match((await status(model.session.folder, model.session.world)).problems, [/the newest base cannot be restored/])
  t.same(await eventsOf(() => redeploy(model)), ['base'])
  model.baseUnchecked = 'it has 100001 files'
  const { problems, notes } = await status(model.session.folder, model.session.world)
  t.strictSame([problems, notes], [[], ["the files of the backup's newest base were not checked: it has 100001 files"]])
  model.restoreProblem = 'a restore would fail'
  t.same((await status(model.session.folder, model.session.world)).problems, ['a restore would fail'])
  model.baseUnchecked = model.restoreProblem = undefined
  const before = model.rootHash
  await resetSqlPassword(model.session)
  t.not(model.rootHash, before)
  await assertSettled(model)
  model.edit(text => text.replace(/, "(tidb|monitor)"]/g, ']').replace(/^(location|keep)/gm, '# $1'))
  await redeploy(model)
  t.same([...model.units.keys()], [])
  t.match(model.warnings.join('\n'), /its log goes on/)
})

t.test('a database with its own password keeps it, and the folder claims none', async t => {
  const model = blank(t)
  model.rootHash = hashOf('own')
  await redeploy(model)
  t.same([model.rootHash, existsSync(join(model.path, 'sql-root-password'))], [hashOf('own'), false])
  t.notMatch(readFileSync(join(model.path, 'mysql.cnf'), 'utf8'), 'password')
})

t.test('what cannot work is refused before any change', async t => {
  const cases: [RegExp, (model: ServicesModel) => unknown][] = [
    [/TiDB needs port 4000/, model => model.host(1).facts.push('listener 0: 00000000:0FA0')],
    [
      /exporter needs port 9100.*monitor\.exporter-port/,
      model => model.host(3).facts.push('listener 0: 00000000:238C'),
    ],
    [/karst-tidb of another cluster/, model => model.host(1).files.set('/etc/systemd/system/karst-tidb.service', '')],
    [/is not a Linux program for amd64/, model => writeFileSync(join(model.path, 'tidb-server'), '#!/bin/sh')],
    [/cannot read tidb\.program/, model => model.edit(text => text.replace('"tidb-server"', '"none"'))],
    [/\/mnt\/nfs is not a directory/, model => model.edit(text => text.replace('s3://bucket/karst', '/mnt/nfs'))],
  ]
  for (const [reason, prepare] of cases) {
    const model = blank(t)
    prepare(model)
    await t.rejects(redeploy(model), reason)
    t.equal(model.host(1).version, '')
  }
  const host = '\n[[host]]\naddress = "db-1"\nservices = ["pd", "node"]\ndisks = ["/mnt/a"]'
  const withLocation = 'backup.location = "s3://b"\nbackup.'
  for (const [line, reason] of Object.entries({
    'tidb.config.Security.Skip-Grant-Table = true': /must be left out/,
    'tidb.config.host = "0.0.0.0"': /must be left out/,
    'tidb.config.status = { status-host = "0.0.0.0" }': /must be left out/,
    'monitor.port = 9100': /two ports/,
    'monitor.retention = "6m"': /retention must be/,
    'backup.keep = "1y"': /has no location/,
    'backup.location = "backups"': /location must be/,
    'backup.location = "/mnt/a/backups"': /is in a data folder/,
    [`${withLocation}keep = "6m"`]: /at least a day/,
    [`${withLocation}keep = "1y6m"`]: /at least a day/,
    [`${withLocation}s3-secret-access-key = "a b"`]: /access-key must be a string without spaces$/m,
    [`${withLocation}at = "24:00"`]: /time of day/,
    [`${withLocation}s3-access-key-id = "a"`]: /needs both/,
  }))
    t.throws(() => parseTopology('t', line + host), reason, line)
})

t.test("TiDB's status port lists no name of a withdrawn certificate, until the CA is replaced", async t => {
  const model = await deployed(t, true)
  const namesIn = (config: string): string[] => JSON.parse(/cluster-verify-cn = (.*)/.exec(config)![1]!) as string[]
  const lists = (): string[][] =>
    [
      ...[1, 2].map(at => model.host(at).files.get('/etc/karst-tidb/tidb.toml')!),
      clientFiles(model.session.folder.topology, model.session.folder.credentials, '')[0]!.text,
    ].map(namesIn)
  const assertLists = async (names: readonly string[]): Promise<void> => {
    t.strictSame(lists(), [names, names, names])
    model.assertCurrent()
    await redeploy(model)
    t.strictSame(model.plan, [], 'deploy agrees')
  }
  await withdraw(model.session, ['app'], [])
  t.strictSame(
    [model.events.splice(0).filter(event => event.includes('tidb')), model.warnings],
    [[], []],
    'TiDB has never accepted this name',
  )

  await withdraw(model.session, ['admin'], [])
  t.match(model.warnings, [
    /TiDB restarts/,
    /admin .*karst cluster replace-ca/,
    /by hand .*tidb\/tidb\.toml.*TiCDC .* admin/,
  ])
  t.strictSame(
    model.events.filter(event => event.includes('tidb')),
    ['restart karst-tidb 1', 'restart karst-tidb 2'],
  )
  await assertLists(['monitor@10.0.0.3', 'tidb', 'tidb@10.0.0.1', 'tidb@10.0.0.2'])

  // These need the port, so they get new names. The command is interrupted between the two TiDB servers.
  const targets = ['tidb', '10.0.0.2', '10.0.0.3']
  model.scriptsLeft = 3
  await t.rejects(withdraw(model.session, targets, []), /killed/)
  model.scriptsLeft = Infinity
  await withdraw(model.session, targets, [])
  const renamed = ['monitor@10.0.0.3#3', 'tidb@#3', 'tidb@10.0.0.1', 'tidb@10.0.0.2#3']
  await assertLists(renamed)
  const list = parseAccessList(model.host(1).files.get(hostPaths.access)!)
  const roleOf = (pem: string): unknown => {
    const certificate = new X509Certificate(pem)
    return withdrawalOf(list, certificate) ?? listedRoleOf(list, commonNameOf(certificate))
  }
  const installed = [
    model.host(2).files.get('/etc/karst-tidb/cert.pem')!,
    model.host(3).files.get('/etc/karst-prometheus/cert.pem')!,
  ]
  t.strictSame([model.session.folder.credentials.pem('tidb'), ...installed].map(roleOf), [
    'admin',
    'admin',
    'read-only',
  ])

  await beginNewCa(model.session, [])
  t.strictSame(lists()[0], renamed, 'the old CA is still trusted')
  await finishNewCa(model.session, [])
  await assertLists(['admin', ...renamed])
})

t.test('a skipped host is refused before TiDB restarts, with the first name that 0.8.0 has issued again', async t => {
  const model = await deployed(t, true)
  const { certificates } = model.session.folder
  certificates.update({ withdrawn: { ...certificates.trust.withdrawn, 'tidb@10.0.0.2': '2001-01-01T00:00:00Z' } })
  const leaked = ['node-10.0.0.2', 'tidb-10.0.0.2'].map(name => new X509Certificate(certificates.pem(name)))
  model.scriptsLeft = 0
  await t.rejects(withdraw(model.session, ['10.0.0.2'], ['10.0.0.2']), /killed/)
  const list = parseAccessList(model.host(1).files.get(hostPaths.access)!)
  for (const certificate of leaked) t.match(withdrawalOf(list, certificate), /was withdrawn/)
  model.scriptsLeft = Infinity
  await redeploy(model)
  await assertSettled(model)
  t.notMatch(model.host(1).files.get('/etc/karst-tidb/tidb.toml'), '"tidb@10.0.0.2"')
})

for (const outage of ['PD', 'a region'])
  t.test(`while ${outage} has no leader, a host within reach is refused before TiDB restarts`, async t => {
    const model = await deployed(t, true)
    const { certificates } = model.session.folder
    const leaked = ['admin', 'node-10.0.0.2', 'tidb-10.0.0.2'].map(name => new X509Certificate(certificates.pem(name)))
    if (outage === 'PD') for (const at of [1, 3]) model.host(at).running.delete('pd')
    else model.problems = [{ kind: 'region-without-leader', subject: 4, text: 'a region has no leader' }]
    // TiDB cannot start, so the command halts there.
    model.scriptsLeft = 0
    await t.rejects(withdraw(model.session, ['admin', '10.0.0.2'], []), /killed/)
    const list = parseAccessList(model.host(1).files.get(hostPaths.access)!)
    for (const certificate of leaked) t.match(withdrawalOf(list, certificate), /was withdrawn/)
    model.scriptsLeft = Infinity
    model.problems = []
    await redeploy(model)
    await assertSettled(model)
    t.notMatch(model.host(1).files.get('/etc/karst-tidb/tidb.toml'), /"admin"|"tidb@10\.0\.0\.2"/)
  })

t.test('in a cluster that serves, TiDB has its new certificate first, and the plan warns of an outage', async t => {
  const model = blank(t, true)
  model.edit(text => text.replace(', "tidb"]', ']'))
  await redeploy(model)
  const leaked = new X509Certificate(model.session.folder.certificates.pem('tidb-10.0.0.2'))
  model.scriptsLeft = 0
  await t.rejects(withdraw(model.session, ['10.0.0.2'], []), /killed/)
  t.equal(withdrawalOf(parseAccessList(model.host(1).files.get(hostPaths.access)!), leaked), undefined)
  t.match(model.warnings.join(), /SQL is unavailable while its only TiDB restarts/)
  model.scriptsLeft = Infinity
  await withdraw(model.session, ['admin', '10.0.0.2'], [])
  await assertSettled(model)
})

t.test('an admin that is withdrawn during a change of the CA needs another change', async t => {
  const model = await deployed(t, true)
  await beginNewCa(model.session, [])
  await withdraw(model.session, ['admin'], [])
  t.match(model.warnings.join(), /admin until .*replace-ca.* once more/)
  await finishNewCa(model.session, [])
  t.notMatch(model.host(1).files.get('/etc/karst-tidb/tidb.toml'), '"admin"', 'the new CA has signed the withdrawn one')
})
