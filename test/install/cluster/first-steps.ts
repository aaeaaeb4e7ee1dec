/** The steps from nothing to the cluster of the page. */
import assert from 'node:assert/strict'
import { copyFileSync } from 'node:fs'
import { join } from 'node:path'
import { tidbCacheName } from '#scripts/install/tidb.mjs'
import { patienceMs, waitFor } from '../../../src/verify/waiting.js'
import { prefixes } from './load.js'
import { run, type Machine } from './machines.js'
import { openPorts, sqlLogin } from './ports.js'
import {
  allScraped,
  commandsOf,
  echo,
  first,
  folder,
  founders,
  fourth,
  inFolder,
  interrupt,
  machines,
  mustRefuse,
  ok,
  oldVersion,
  operator,
  s3Endpoint,
  scrapes,
  sql,
  third,
  tidb,
  type,
} from './site.js'

export async function boot(): Promise<void> {
  copyFileSync(join(folder, 'new.deb'), join(operator.root, 'root/karst-new.deb'))
  await Promise.all(machines.map(machine => machine.boot()))
  await operator.must('dpkg --force-unsafe-io --install karst-new.deb')
}

/** The fourth host is reached as a user with sudo. The operator does not know its host key yet. */
export async function prepare(): Promise<void> {
  const keyOf = (machine: Machine, path: string): string => {
    run('ssh-keygen', '-q', '-t', 'ed25519', '-N', '', '-f', join(machine.root, path))
    return machine.read(`${path}.pub`)
  }
  operator.write('/root/.ssh/config', 'Host 10.0.0.4\n  User admin\n')
  const publicKey = keyOf(operator, '/root/.ssh/id_ed25519')
  const knownHosts = machines.map(machine => `${machine.address} ${keyOf(machine, '/etc/ssh/ssh_host_ed25519_key')}`)
  operator.write('/root/.ssh/known_hosts', knownHosts.slice(0, 3).join(''))
  operator.write('/root/fourth-key', knownHosts[3]!)
  for (const host of [...founders, fourth])
    host.write(`/${host === fourth ? 'home/admin' : 'root'}/.ssh/authorized_keys`, publicKey)
  fourth.write('/etc/sudoers.d/admin', 'admin ALL=(root) NOPASSWD: ALL\n', 0o440)
  copyFileSync(join(folder, 'old.deb'), join(operator.root, 'root/karst.deb'))
  copyFileSync(join(folder, 'oldest.deb'), join(operator.root, 'root/karst-oldest.deb'))
  // With the pinned TiDB in its cache, `deploy` need not build it.
  const cached = `/root/.cache/karst/${tidbCacheName()}`
  operator.write(cached, '', 0o755)
  copyFileSync(tidb, join(operator.root, cached))
  const topology = commandsOf('Deploy', 'toml')[0]!.replace('[backup]\n', `$&s3-endpoint = "${s3Endpoint}"\n`)
  operator.write('/usr/bin/editor', `#!/bin/sh\ncat > "$1" <<END\n${topology}END\n`, 0o755)
  await boot()
  await fourth.must('useradd --no-create-home --password "*" admin; chown -R admin /home/admin; mkdir -p /mnt/a /mnt/b')
  await ok("five machines have booted, and only the operator's has karst")
}

/** Tries to log in as root without a password, as often as it can. @returns a function that ends this, and gives the results */
function tryRoot(host: Machine): () => Promise<Set<string>> {
  const results = new Set<string>()
  let isOver = false
  const attempt = async (): Promise<true | undefined> => {
    const isLast = isOver
    results.add(await sqlLogin(host, { user: 'root', ssl: { rejectUnauthorized: false } }))
    return isLast || undefined
  }
  const attempts = waitFor('the end of the deployment', 3_600_000, attempt, 200)
  return async () => {
    isOver = true
    await attempts
    return results
  }
}

export async function deployFirst(): Promise<void> {
  const [block, more] = commandsOf('Deploy') as [string, string]
  const commands = block.trim().split('\n')
  assert.ok(commands.length <= 5)
  const [init, edit, deploy] = commands as [string, string, string]
  await operator.must(`${init}\n${edit}`, echo)
  third.connect(false)
  await mustRefuse(deploy, /nothing was changed:\n {2}10\.0\.0\.3: ssh: connect to host/)
  assert.equal(await first.must('ls -d /opt/karst* /etc/karst 2>/dev/null || true'), '')
  third.connect(true)
  await ok('an unreachable host stops the deployment before any change')

  const rootLogins = tryRoot(first)
  const isUnpacking = (): Promise<string> => waitFor('dpkg', patienceMs, () => first.must('ls -d /opt/karst'), 100)
  await interrupt(deploy, /^karst: \S+ install karst/m, isUnpacking)
  await interrupt(deploy, /^karst: \S+ start PD/m, () =>
    waitFor('PD', patienceMs, () => first.must('ls -d /var/lib/karst/pd-*'), 100),
  )
  await interrupt(deploy, /^karst: \S+ install and start TiDB/m, () =>
    waitFor('TiDB', patienceMs, () => first.must('systemctl is-active karst-tidb'), 1_000),
  )
  assert.ok(!(await openPorts(first)).includes(4000))
  assert.match(await operator.must(commands.slice(2).join('\n'), echo), /TiDB-v8[^]*the cluster is healthy/)
  for (const result of await rootLogins()) assert.match(result, /ECONNREFUSED|Access denied/)
  await ok(`a deployment of ${oldVersion} that was interrupted three times finishes, in ${commands.length} commands`)

  await operator.must(more)
  assert.match(await type('karst kv get hello; karst cluster deploy karst.deb'), /^world\nnothing to change/)
  await mustRefuse('KARST_CLUSTER= karst kv get hello --pd 10.0.0.1:2379 --timeout 2s', /TLS/)
  await type(prefixes.map(key => `karst ctl region split --key ${key}`).join('\n'))
}

export async function useServices(): Promise<void> {
  const password = operator.read('/root/karst-cluster/sql-root-password').trim()
  for (const host of founders) {
    const caKey = operator.read('/root/karst-cluster/tls/ca-key.pem').split('\n')[1]!
    assert.equal(await host.must(`grep -rlF -e ${password} -e ${caKey} /etc/karst* /var/log || true`), '')
    const started = await host.must(
      'systemctl show --value --property ExecMainStartTimestampMonotonic prometheus prometheus-node-exporter',
    )
    assert.deepEqual(started.split(/\s+/), ['0', '0'])
  }
  await ok("no host has the CA's key or root's password, and Debian's units for Prometheus have never started")

  await type(commandsOf('SQL')[0]!)
  await sql('CREATE TABLE shop.orders (id BIGINT PRIMARY KEY); CREATE TABLE shop.payments LIKE shop.orders')
  assert.match(await sql("SHOW STATUS LIKE 'Ssl_version'"), /TLSv1/)
  assert.match(await type(commandsOf('Monitor')[0]!), /"11"/)
  assert.deepEqual(await scrapes(), allScraped(founders))
  const curl = 'cd karst-cluster/tls; curl -fsS --cacert ca.pem --cert monitor.pem --key monitor-key.pem'
  await operator.must(`${curl} https://10.0.0.3:9090/api/v1/rules | grep -q KarstStoreDown`)
  // A browser offers its certificate only to a server that names the issuer.
  const handshake = await operator.shell('openssl s_client -connect 10.0.0.3:9090 </dev/null')
  assert.match(handshake.text, /Acceptable client certificate CA names[^]*CN = karst CA/)
  assert.match(await operator.must(inFolder(commandsOf('Back up')[0]!), echo), /is running[^]*log-\S+ is intact/)
  await ok('SQL works over TLS, Prometheus scrapes every service and has the alerts, and the backup is intact')
}
