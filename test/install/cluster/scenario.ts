/** Follows docs/deployment.md on four hosts and an operator's machine. main.ts starts it in a network and mount namespace of its own. */
import assert from 'node:assert/strict'
import { X509Certificate } from 'node:crypto'
import { copyFileSync } from 'node:fs'
import { join } from 'node:path'
import { shellWord } from '../../../src/common/shell.js'
import { connect } from '../../../src/index.js'
import { patienceMs, sleep, waitFor } from '../../../src/verify/waiting.js'
import { read } from '../../docs/markdown.js'
import { Load, prefixes } from './load.js'
import { createNetwork, Machine, run } from './machines.js'

const [folder, tidb, firstStep] = process.argv.slice(2) as [string, string, string]
const page = read('docs/deployment.md')
const topologyPath = '/root/karst-cluster/topology.toml'
const versionOf = (name: string): string => run('dpkg-deb', '--field', join(folder, name), 'Version')
const [oldVersion, newVersion] = [versionOf('old.deb'), versionOf('new.deb')]

/** The shell blocks of a section of the page. */
function commandsOf(heading: string): string[] {
  const section = page.split(/^## /m).find(text => text.startsWith(`${heading}\n`)) ?? ''
  const blocks = [...section.matchAll(/^```sh\n([^]*?)^```/gm)].map(([, block]) => block!)
  assert.ok(blocks.length > 0, `the page has no commands under "${heading}"`)
  return blocks
}

createNetwork('10.0.0.200')
const machines = [1, 2, 3, 4, 100].map(
  at => new Machine(`10.0.0.${at}`, join(folder, 'base'), join(folder, 'machines')),
)
const [first, second, third, fourth, operator] = machines as [Machine, Machine, Machine, Machine, Machine]
const hosts = [first, second, third, fourth]
/** The cluster after the first host's removal. */
const remaining = hosts.slice(1)
const onAll = (version: string): string[] => remaining.map(() => version)
let load: Load | undefined

const echo = (text: string): void => void process.stdout.write(text.replace(/^(?=.)/gm, '    '))
const inFolder = (script: string): string => `export KARST_CLUSTER=/root/karst-cluster; ${script}`
const type = (script: string): Promise<string> => operator.must(inFolder(script), echo)
const ask = async <T>(command: string): Promise<T> =>
  JSON.parse(await operator.must(inFolder(`${command} --json`))) as T
const background = (script: string): Promise<string> =>
  operator.must(`systemd-run --quiet sh -c ${shellWord(inFolder(script).replaceAll('$', '$$$$'))}`)
const editTopology = (edit: (text: string) => string): void =>
  operator.write(topologyPath, edit(operator.read(topologyPath)))
const pidsOf = (some: readonly Machine[]): Promise<string[]> =>
  Promise.all(
    some.flatMap(host =>
      ['pd', 'node'].map(kind =>
        host.must(`systemctl show --value --property MainPID karst-${kind}@${kind}-${host.address}`),
      ),
    ),
  )

async function ok(text: string): Promise<void> {
  await load?.progress()
  console.log(`ok - ${text} (${Math.round(process.uptime())} s)`)
}

async function mustRefuse(script: string, reason: RegExp, exitCode = 1): Promise<string> {
  const { code, text } = await operator.shell(inFolder(script), echo)
  assert.equal(code, exitCode)
  assert.match(text, reason)
  return text
}

/** Runs a command, and kills it and its ssh processes when it has printed `sign` and `when` is done. */
async function interrupt(
  command: string,
  sign: RegExp,
  when = (): Promise<unknown> => Promise.resolve(),
): Promise<void> {
  let killed: Promise<unknown> | undefined
  let printed = ''
  const { code } = await operator.shell(
    inFolder(`exec setsid --wait sh -c ${shellWord(`echo $$ > /run/command.pid; exec ${command}`)}`),
    text => {
      echo(text)
      printed += text
      if (sign.test(printed)) killed ??= when().then(() => operator.must('kill -KILL -$(cat /run/command.pid)'))
    },
  )
  assert.ok(killed !== undefined && code > 1, `${command} was not interrupted`)
  await killed
}

async function boot(): Promise<void> {
  copyFileSync(join(folder, 'new.deb'), join(operator.root, 'root/karst-new.deb'))
  await Promise.all(machines.map(machine => machine.boot()))
  await operator.must('dpkg --force-unsafe-io --install karst-new.deb')
}

/** The fourth host is reached as a user with sudo. The operator does not know its host key yet. */
async function prepare(): Promise<void> {
  const keyOf = (machine: Machine, path: string): string => {
    run('ssh-keygen', '-q', '-t', 'ed25519', '-N', '', '-f', join(machine.root, path))
    return machine.read(`${path}.pub`)
  }
  operator.write('/root/.ssh/config', 'Host 10.0.0.4\n  User admin\n')
  const publicKey = keyOf(operator, '/root/.ssh/id_ed25519')
  const knownHosts = machines.map(machine => `${machine.address} ${keyOf(machine, '/etc/ssh/ssh_host_ed25519_key')}`)
  operator.write('/root/.ssh/known_hosts', knownHosts.slice(0, 3).join(''))
  operator.write('/root/fourth-key', knownHosts[3]!)
  for (const host of hosts) host.write(`/${host === fourth ? 'home/admin' : 'root'}/.ssh/authorized_keys`, publicKey)
  fourth.write('/etc/sudoers.d/admin', 'admin ALL=(root) NOPASSWD: ALL\n', 0o440)
  copyFileSync(join(folder, 'old.deb'), join(operator.root, 'root/karst.deb'))
  await boot()
  await fourth.must('useradd --no-create-home --password "*" admin; chown -R admin /home/admin; mkdir -p /mnt/a /mnt/b')
  await ok("five machines have booted, and only the operator's has karst")
}

async function deployFirst(): Promise<void> {
  const commands = commandsOf('Deploy')[0]!.trim().split('\n')
  assert.ok(commands.length <= 5)
  const [init, deploy] = commands as [string, string]
  await operator.must(init, echo)
  third.connect(false)
  await mustRefuse(deploy, /nothing was changed:\n {2}10\.0\.0\.3: ssh: connect to host/)
  assert.equal(await first.must('ls -d /opt/karst* /etc/karst 2>/dev/null || true'), '')
  third.connect(true)
  await ok('an unreachable host stops the deployment before any change')

  const isUnpacking = (): Promise<string> => waitFor('dpkg', patienceMs, () => first.must('ls -d /opt/karst'), 100)
  await interrupt(deploy, /^karst: \S+ install karst/m, isUnpacking)
  await interrupt(deploy, /^karst: \S+ start PD/m, () =>
    waitFor('PD', patienceMs, () => first.must('ls -d /var/lib/karst/pd-*'), 100),
  )
  await operator.must(commands.slice(1).join('\n'), echo)
  assert.match(await type('karst kv get hello; karst cluster deploy karst.deb'), /^world\nnothing to change/)
  for (const host of hosts.slice(0, 3))
    assert.equal(await host.must('ls /etc/karst/tls'), 'ca.pem\nnode-key.pem\nnode.pem')
  await mustRefuse('KARST_CLUSTER= karst kv get hello --pd 10.0.0.1:2379 --timeout 2s', /TLS/)
  await type(prefixes.map(key => `karst ctl region split --key ${key}`).join('\n'))
  await ok(`a deployment of ${oldVersion} that was interrupted twice finishes, in ${commands.length} commands`)
}

async function addHost(): Promise<void> {
  const [block] = commandsOf('Add a host or change settings') as [string]
  const before = await pidsOf(hosts.slice(0, 3))
  await mustRefuse(block, /10\.0\.0\.4: Host key verification failed/)
  await type(`cat fourth-key >> .ssh/known_hosts\n${block.split('\nEND\n')[1]}`)
  assert.deepEqual(await pidsOf(hosts.slice(0, 3)), before)
  await ok('a host is added through sudo once ssh knows its key, and no other service restarts')
}

async function addDisk(): Promise<void> {
  const disk = String.raw`/mnt/b/it's "100%i" $(touch x) \ é`
  editTopology(text =>
    text.replace(/^disks = .*/m, () => `disks = ${JSON.stringify(['/mnt/a/karst', disk])}\nnode.stores = 2`),
  )
  assert.match(await type('karst cluster deploy'), /\+ node\.stores = 2/)
  assert.match(await fourth.must(`ls ${shellWord(disk)}`), /NODE\.json[^]*slot-2/)
  editTopology(text => text.replace('node.stores = 2', 'node.stores = 1'))
  await mustRefuse(
    'karst cluster deploy',
    /node\.stores is 1, but the node has 2 stores\. First run `karst ctl store remove/,
  )
  editTopology(text => text.replace('node.stores = 1', 'node.stores = 2'))
  await ok('a disk with shell characters in its name gets a store, and lowering the count is refused')
}

async function restart(): Promise<void> {
  const before = await pidsOf(hosts)
  await operator.must('cp -r karst-cluster copy')
  let refused: Promise<unknown> | undefined
  await operator.must(inFolder(commandsOf('Restart')[0]!), text => {
    echo(text)
    if (!text.includes('plan:')) return
    refused ??= mustRefuse('karst cluster restart --cluster copy', /another karst cluster command/).catch(String)
  })
  assert.match(String(await refused), /^karst: nothing was changed/)
  const after = await pidsOf(hosts)
  assert.ok(after.every((pid, at) => pid !== before[at] && pid !== '0'))
  await ok('every service restarts, and a second operator is refused meanwhile')
}

async function renew(): Promise<void> {
  const before = await pidsOf(hosts)
  const serials = (): string[] =>
    hosts.map(host => new X509Certificate(host.read('/etc/karst/tls/node.pem')).serialNumber)
  const old = serials()
  await type(commandsOf('Security')[0]!)
  assert.ok(serials().every(serial => !old.includes(serial)))
  assert.deepEqual(await pidsOf(hosts), before)
  await ok('the certificates are renewed without a restart')
}

async function removeHost(): Promise<void> {
  editTopology(text => text.replace(/\[\[host]]\naddress = "10\.0\.0\.1"[^]*?(?=\[\[host]])/, ''))
  await mustRefuse(
    'karst cluster deploy',
    /`karst ctl member remove pd-10\.0\.0\.1`[^]*`karst ctl node remove 10\.0\.0\.1 --wait`/,
  )
  await type(commandsOf('Remove a host')[0]!)
  assert.match(await type('karst cluster deploy'), /systemctl disable --now karst-node@node-10\.0\.0\.1/)
  await first.must('ls /var/lib/karst/node-10.0.0.1/NODE.json')
  await ok('removing a host is refused until ctl has drained it, and its data stays')
}

/** Compares the releases that the remaining PD members and nodes report, in any order. */
async function assertReleases(ofPd: readonly string[], ofNodes: readonly string[]): Promise<void> {
  const curl = 'cd karst-cluster/tls; curl -fsS --cacert ca.pem --cert monitor.pem --key monitor-key.pem'
  for (const [port, versions] of [
    [3380, ofPd],
    [20180, ofNodes],
  ] as const) {
    const pages = await Promise.all(
      remaining.map(({ address }) => operator.must(`${curl} https://${address}:${port}/status`)),
    )
    assert.deepEqual(
      pages.map(text => (JSON.parse(text) as { version: string }).version).sort(),
      versions.map(version => version.replace(/-.*/, '')).sort(),
    )
  }
}

async function assertSettled(version: string): Promise<void> {
  await assertReleases(onAll(version), onAll(version))
  for (const host of remaining)
    assert.equal(await host.must('ls -d /opt/karst-* /etc/systemd/system/karst-pd*/* 2>/dev/null || true'), '')
  const status = (): Promise<{ notes: string[] }> => ask('karst cluster status')
  assert.deepEqual((await waitFor('a healthy cluster', patienceMs, status, 1_000)).notes, [])
}

const installing = String.raw`^karst: \S+ install karst`

async function rollBack(): Promise<void> {
  await interrupt(commandsOf('Upgrade')[0]!, new RegExp(`${installing}[^]*${installing}`, 'm'))
  await assertReleases(onAll(newVersion), [newVersion, oldVersion, oldVersion])
  assert.match(await type('karst cluster deploy'), /warning: an upgrade is unfinished/)
  await type('karst cluster upgrade karst.deb')
  await assertSettled(oldVersion)
  await ok('an upgrade that has reached PD and one node is rolled back')
}

async function upgrade(): Promise<void> {
  const [command] = commandsOf('Upgrade') as [string]
  await interrupt(command, new RegExp(installing, 'm'))
  await assertReleases(onAll(newVersion), onAll(oldVersion))
  await ok('all PD members have the new release before any node')

  await type(command)
  await assertSettled(newVersion)
  await mustRefuse('karst cluster upgrade karst.deb', /A rollback is possible only while/)
  await ok(`the interrupted upgrade to ${newVersion} finishes`)
}

/** The host leaves as for a reboot, and returns with a new system and its old ssh keys. */
async function reinstall(): Promise<void> {
  const keys = ['/etc/ssh/ssh_host_ed25519_key', '/root/.ssh/authorized_keys'].map(
    path => [path, third.read(path)] as const,
  )
  await type('karst ctl node maintenance 10.0.0.3')
  await third.must('systemctl stop "karst-*@*"')
  await third.wipe()
  for (const [path, text] of keys) third.write(path, text, 0o600)
  await third.boot()
  const refusal = await mustRefuse(
    'karst cluster deploy karst-new.deb',
    /member replace pd-10\.0\.0\.3[^]*store offline/,
  )
  await type([...refusal.matchAll(/`(karst ctl .*?)`/g)].map(([, command]) => command).join('\n'))
  await type('karst ctl node maintenance 10.0.0.3 --end; karst cluster deploy karst-new.deb')
  await assertSettled(newVersion)
  await ok('a reinstalled host is refused, and returns after the ctl commands in the message')
}

/** Gives the hosts and the operator certificates that expire within seconds. `openssl x509` counts only whole days. */
async function expire(): Promise<void> {
  const endMs = Date.now() + 10_000
  const end = `${new Date(endMs).toISOString().replace(/\D/g, '').substring(0, 14)}Z`
  const settings =
    'database=index\nserial=serial\nnew_certs_dir=.\nunique_subject=no\ncopy_extensions=copy\npolicy=names'
  operator.write('/root/signer/config', `[signer]\n${settings}\n[names]\ncommonName=supplied\n`)
  await operator.must(`cd signer; : > index; tls=../karst-cluster/tls
    for name in admin ${remaining.map(({ address }) => `node-${address}`).join(' ')}; do
      openssl x509 -x509toreq -in $tls/$name.pem -key $tls/$name-key.pem -copy_extensions copy \\
        -ext subjectAltName,extendedKeyUsage -out request
      openssl ca -batch -notext -config config -name signer -md sha256 -rand_serial -cert $tls/ca.pem \\
        -keyfile $tls/ca-key.pem -enddate ${end} -in request -out $tls/$name.pem
    done`)
  for (const host of remaining) {
    host.write('/etc/karst/tls/node.pem', operator.read(`/root/karst-cluster/tls/node-${host.address}.pem`))
  }
  await sleep(endMs + 1_000 - Date.now())
  // An unusable certificate is a configuration error.
  await mustRefuse('karst ctl store --timeout 3s', /expired/, 2)
  assert.notEqual((await second.shell('systemctl restart karst-pd@pd-10.0.0.2 karst-node@node-10.0.0.2')).code, 0)
  await mustRefuse('karst cluster status', /karst cluster renew-certificates/)
  await type(commandsOf('Security')[0]!)
  assert.equal(await type('karst kv get hello'), 'world')
  await ok('expired certificates are renewed, and the services that could not start with them run again')
}

async function monitorAndBackUp(): Promise<void> {
  const [prometheus, browser] = commandsOf('Monitor') as [string, string]
  await background(prometheus)
  await type(browser)
  await type(commandsOf('Back up')[0]!)
  const query = 'curl -fsS "http://127.0.0.1:9090/api/v1/query?query=sum(up)"'
  await waitFor('Prometheus scrapes six targets', patienceMs, () => operator.must(`${query} | grep '"6"'`), 1_000)
  await operator.must(
    'curl -fsS http://127.0.0.1:9090/api/v1/rules | grep -q KarstStoreDown; karst top --json --cluster karst-cluster',
  )
  await operator.must('systemctl stop "run-*.service"')
  await ok('Prometheus scrapes every service and has the alerts, and a backup is verified')
}

async function addTidb(): Promise<void> {
  if (tidb === '') return
  editTopology(text => text.replace('# hosts = ["10.0.0.21"]', 'hosts = ["10.0.0.100"]'))
  await type('karst cluster deploy')
  copyFileSync(tidb, join(operator.root, 'usr/bin/tidb-server'))
  await background(`cd /root/karst-cluster/tidb; ${commandsOf('Add TiDB')[0]}`)
  const curl =
    'cd karst-cluster/tidb; curl -fsS --cacert ca.pem --cert tidb.pem --key tidb-key.pem https://10.0.0.100:10080/schema/mysql/user'
  await waitFor('TiDB', patienceMs, () => operator.must(curl), 1_000)
  await ok('TiDB starts from its folder')
}

async function startLoad(): Promise<Load> {
  const pem = (name: string): string => join(operator.root, `root/karst-cluster/tls/${name}.pem`)
  const tls = { caPath: pem('ca'), certPath: pem('app'), keyPath: pem('app-key') }
  return new Load(await connect({ pd: hosts.slice(0, 3).map(host => `${host.address}:2379`), tls, timeoutMs: 30_000 }))
}

async function finishLoad(): Promise<void> {
  const summary = await load!.finish()
  load = undefined
  await ok(`no request failed and no write is lost: ${summary}`)
}

async function destroy(): Promise<void> {
  await Promise.all(machines.map(machine => machine.kill()))
}

for (const signal of ['SIGINT', 'SIGTERM']) process.once(signal, () => void destroy().finally(() => process.exit(1)))
const underLoad = [addHost, addDisk, restart, renew, removeHost, rollBack, upgrade, reinstall]
const steps = [prepare, deployFirst, ...underLoad, expire, monitorAndBackUp, addTidb]
const from = firstStep === '' ? 0 : steps.findIndex(step => step.name === firstStep)
try {
  assert.ok(from >= 0, `the steps are ${steps.map(step => step.name).join(', ')}`)
  if (from > 0) await boot()
  for (const step of steps.slice(from)) {
    console.log(`# ${step.name}`)
    if (underLoad.includes(step)) load ??= await startLoad()
    await step()
    if (step === underLoad.at(-1)) await finishLoad()
  }
} catch (error) {
  process.exitCode = 1
  for (const host of hosts)
    console.error(
      (await host.shell('journalctl --no-pager --lines 15 --unit "karst-*"').catch(() => ({ text: '' }))).text,
    )
  console.error(error)
} finally {
  await destroy()
  process.exit()
}
