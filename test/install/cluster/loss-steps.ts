/** The steps in which a host, the operator's folder or the whole cluster is lost, and the check of the ports after them. */
import assert from 'node:assert/strict'
import { patienceMs, waitFor } from '../../../src/verify/waiting.js'
import { checkSqlPort, harmlessMethods, openPorts, servedTo, type Credential } from './ports.js'
import {
  allScraped,
  ask,
  assertWell,
  clusterPath,
  commandsOf,
  editTopology,
  first,
  fourth,
  loads,
  mustRefuse,
  ok,
  operator,
  pemOf,
  pidsOf,
  remaining,
  scrapes,
  second,
  sql,
  third,
  type,
  withS3,
} from './site.js'

const location = 's3://backups/karst'
/** On the operator's machine, so that a run that continues has them. */
const keptPath = '/root/removed-host'
const removedCertificates = {
  node: '/etc/karst/tls/node',
  tidb: '/etc/karst-tidb/',
  exporter: '/etc/karst-node-exporter/',
}

const bases = async (): Promise<number> =>
  (await ask<{ backups: { status: string }[] }>(withS3(`karst backup list ${location}`))).backups.filter(
    one => one.status === 'complete',
  ).length

/** Waits until the log has everything that is committed by now. */
export async function awaitLog(): Promise<void> {
  const nowMs = Date.now()
  const hasPassed = async (): Promise<true | undefined> => {
    const { task } = await ask<{ task: { checkpointTs: string } }>('karst backup status')
    return Number(BigInt(task.checkpointTs) >> 18n) > nowMs || undefined
  }
  await waitFor('the log advances', patienceMs, hasPassed, 5_000)
}

/** The host leads PD when it is cut off, so it is the one that would take the next base. */
export async function loseHost(): Promise<void> {
  for (const [name, path] of Object.entries(removedCertificates)) {
    const [cert, key] = path.endsWith('/') ? [`${path}cert.pem`, `${path}key.pem`] : [`${path}.pem`, `${path}-key.pem`]
    operator.write(`${keptPath}/${name}.json`, JSON.stringify({ cert: first.read(cert), key: first.read(key) }))
  }
  const curl = `cd ${clusterPath}/tls; curl -fsS --cacert ca.pem --cert admin.pem --key admin-key.pem`
  await operator.must(`${curl} -X POST https://10.0.0.1:2379/pd/api/v1/leader/transfer/pd-10.0.0.1`)
  for (const load of loads) load.expectHostLoss?.()
  first.connect(false)
  await awaitLog()
  const before = await bases()
  editTopology(text => text.replace('[backup]\n', `$&at = "${new Date().toISOString().substring(11, 16)}"\n`))
  await type('karst cluster deploy --skip 10.0.0.1')
  // As their timers do.
  await Promise.all([second, third].map(host => host.must('systemctl start karst-backup')))
  assert.equal(await bases(), before + 1)
  await ok('without the host that led PD, the log advances, and one other host takes the daily base')
}

export async function addHost(): Promise<void> {
  const [block] = commandsOf('Add a host or change settings') as [string]
  const [edit, commands] = block
    .replace('deploy karst.deb', 'deploy karst-new.deb --skip 10.0.0.1')
    .split(/(?<=\nEND\n)/) as [string, string]
  const before = await pidsOf([second, third])
  await mustRefuse(edit + commands, /10\.0\.0\.4: Host key verification failed/)
  await type(`cat fourth-key >> .ssh/known_hosts\n${commands}`)
  assert.deepEqual(await pidsOf([second, third]), before)
  await ok('its replacement is added through sudo once ssh knows its key, and no PD member or node restarts')
}

export async function removeHost(): Promise<void> {
  editTopology(text => text.replace(/\[\[host]]\naddress = "10\.0\.0\.1"[^]*?(?=\[\[host]])/, ''))
  await mustRefuse(
    'karst cluster deploy',
    /`karst ctl member remove pd-10\.0\.0\.1`[^]*`karst ctl node remove 10\.0\.0\.1 --wait`/,
  )
  await type(commandsOf('Remove a host')[0]!)
  const advice = await type('karst cluster deploy')
  assert.match(advice, /systemctl disable --now karst-node@node-10\.0\.0\.1[^]*systemctl disable --now karst-tidb/)
  await first.must('ls /var/lib/karst/node-10.0.0.1/NODE.json')
  await assertWell()
  assert.deepEqual(await scrapes(), allScraped(remaining))
  await ok('removing the host is refused until ctl has drained it, its data stays, and Prometheus follows')
  // Without the cluster, they would take a minute to stop.
  await first.must(
    `systemctl kill --signal KILL 'karst-*' || true\n${advice.match(/systemctl disable .*/g)!.join('\n')}`,
  )
  assert.deepEqual(await openPorts(first), [])
  first.connect(true)
  await checkPortsRefuse(keptCredentials(Object.keys(removedCertificates)), 'every certificate of the removed host')
}

const credentialOf = (name: string): Credential => ({ cert: pemOf(name), key: pemOf(`${name}-key`) })

const keptCredentials = (names: readonly string[]): Record<string, Credential> =>
  Object.fromEntries(names.map(name => [name, JSON.parse(operator.read(`${keptPath}/${name}.json`)) as Credential]))

export function checkPorts(): Promise<void> {
  const refused = {
    plaintext: undefined,
    'no certificate': {},
    'a certificate without a role': credentialOf('exporter-10.0.0.4'),
  }
  return checkPortsRefuse(
    { ...refused, ...keptCredentials(['lost-admin', 'node']) },
    'plaintext, a client without a credential, and the old CA',
  )
}

/** A port must serve the right credential, or else the probes would prove nothing about it. */
async function checkPortsRefuse(refused: Record<string, Credential>, what: string): Promise<void> {
  const pids = (): Promise<string[][]> => Promise.all([pidsOf(remaining), pidsOf(remaining, () => ['karst-tidb'])])
  const before = await pids()
  let count = 0
  for (const host of remaining) {
    const ports = await openPorts(host)
    for (const port of [2379, 20160, 9100, host === third ? 9090 : 4000])
      assert.ok(ports.includes(port), `${host.address}:${port}`)
    count += ports.length
    for (const port of ports) {
      if (port === 4000) {
        await checkSqlPort(host, pemOf('ca'))
        continue
      }
      const right = credentialOf(port === 9100 ? 'monitor-10.0.0.3' : 'admin')
      assert.notDeepEqual(
        await servedTo(right, host, port, port === 10080 ? harmlessMethods : undefined),
        [],
        `${host.address}:${port} serves nobody`,
      )
      const others = { ...refused, ...(port === 10080 && { 'read-only': credentialOf('monitor') }) }
      for (const [name, credential] of Object.entries(others)) {
        // An exporter accepts its own certificate, for the check of its readiness.
        if (name === 'a certificate without a role' && port === 9100 && host === fourth) continue
        const served = await servedTo(credential, host, port)
        assert.deepEqual(served, [], `${host.address}:${port} responds to ${name} with ${served.join()}`)
      }
    }
  }
  assert.deepEqual(await pids(), before, 'no probe has stopped a service')
  await ok(`all ${count} listening ports refuse ${what}`)
}

/** TiDB's status port checks only names, and those of an admin and of a host's TiDB stay in the topology. */
export async function withdrawKeys(): Promise<void> {
  const leaked = ['admin', 'tidb-10.0.0.2'].map(credentialOf)
  await type('karst cluster withdraw admin 10.0.0.2 --yes')
  for (const host of [second, fourth]) {
    assert.notDeepEqual(await servedTo(credentialOf('tidb-10.0.0.2'), host, 10080, harmlessMethods), [])
    for (const credential of leaked) assert.deepEqual(await servedTo(credential, host, 10080, harmlessMethods), [])
  }
  await assertWell()
  await ok(
    "TiDB's status port refuses the withdrawn certificates of an admin and a host, and accepts the host's new one",
  )
}

export async function recoverFolder(): Promise<void> {
  if ((await operator.shell(`test -e ${keptPath}/lost-admin.json`)).code !== 0)
    operator.write(`${keptPath}/lost-admin.json`, JSON.stringify(credentialOf('admin')))
  const before = await pidsOf(remaining)
  await type('rm -rf karst-cluster copy; karst cluster recover 10.0.0.2 --yes')
  await type('karst cluster reset-sql-password')
  assert.equal(await sql('SELECT CURRENT_USER()'), 'root@%')
  await ok('a lost folder is rebuilt from the hosts, and root gets a new password')
  await type('karst cluster replace-ca --finish --yes')
  assert.match(await type('karst cluster deploy --dry-run'), /nothing to change/)
  assert.deepEqual(await pidsOf(remaining), before)
  await assertWell()
  await awaitLog()
  await ok('the cluster has a new CA, and no PD member or node has restarted')
}

/** The tool of 0.5.0 deploys the target, on the host that was removed. It is upgraded through a full stop, and its backup goes to a directory. */
export async function restoreIntoOldCluster(): Promise<void> {
  const target = '/root/old-cluster'
  const summary = 'SELECT COUNT(*), SUM(id) FROM shop.orders JOIN shop.payments USING (id)'
  // A run that continues here has just booted the hosts.
  const rows = await waitFor('TiDB', patienceMs, () => sql(summary), 5_000)
  await awaitLog()
  await Promise.all(remaining.map(host => host.kill()))
  await first.reinstall()
  await first.must('mkdir /mnt/backups')
  const oldKarst = `old/opt/karst/node/node old/opt/karst/bin/karst.mjs`
  await type(
    `rm -rf old ${target}; dpkg-deb --extract karst-oldest.deb old; ${oldKarst} cluster init 10.0.0.1 --cluster ${target}`,
  )
  editTopology(text => text.replace(/^\[pd].*\n/m, '$&replication.max-replicas = 1\n'), target)
  await type(`${oldKarst} cluster deploy karst-oldest.deb --cluster ${target}`)
  const upgrade = `karst cluster upgrade karst-new.deb --cluster ${target}`
  await mustRefuse(upgrade, /nothing was changed[^]*run `karst cluster stop --cluster \/root\/old-cluster`/)
  await mustRefuse(`karst cluster status --cluster ${target}`, /run `karst cluster stop --cluster \/root\/old-cluster`/)
  await type(`karst cluster stop --cluster ${target}`)
  assert.match(await type(upgrade), /withdraw the shared name[^]*the cluster is healthy/)
  await ok('a cluster of 0.5.0 is refused while it runs, and upgraded after a full stop')

  await type(withS3(`karst backup restore ${location} --to latest --cluster ${target}`))
  await type(`cp karst-cluster/sql-root-password ${target}`)
  editTopology(
    text => `backup.location = "/mnt/backups"\n${text.replace('["pd", "node"]', '["pd", "node", "tidb", "monitor"]')}`,
    target,
  )
  // A single host cannot restart without an outage.
  await type(`karst cluster deploy --force --cluster ${target}`)
  assert.equal(await sql(summary, target), rows)
  await assertWell(target)
  // The job must recognise its base.
  await first.must('systemctl start karst-backup')
  assert.equal(await first.must("ls /mnt/backups | grep -c '^[0-9]'"), '1')
  assert.match(await first.must('karst backup verify /mnt/backups'), /log-\S+ is intact/)
  await ok('the backup restores every row into that cluster, which gets TiDB, Prometheus and a backup by an edit')
}
