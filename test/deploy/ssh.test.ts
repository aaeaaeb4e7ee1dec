/** The command line and the host scripts, with a stand-in for ssh that runs them in a temporary folder. */
import { createHash } from 'node:crypto'
import { existsSync, mkdirSync, readdirSync, readFileSync, statSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { Command } from 'commander'
import t from 'tap'
import { addClusterOption } from '../../src/cli/cluster/cluster-option.js'
import { ClusterFolder } from '../../src/deploy/folder.js'
import { withHostLocks } from '../../src/deploy/host-locks.js'
import { render } from '../../src/deploy/operations.js'
import { parseFacts, probeScript } from '../../src/deploy/probe.js'
import { configureScript, unitScript, uploadCommand } from '../../src/deploy/scripts.js'
import { openSsh } from '../../src/deploy/ssh.js'
import { parseTopology } from '../../src/deploy/topology.js'
import { folder, karstProcess } from '../cli/kit.js'

const root = folder(t)
const programs = {
  // It moves the host's system folders into `root`, in the command and in a script on standard input.
  ssh: `printf '%s\\n' "$@" > ${root}/arguments
for word; do host=$command; command=$word; done
[ "$host" != down ] || { echo 'ssh: connect to host down port 22: No route to host' >&2; exit 255; }
move() { sed -E 's#(^|[ >=])/(etc|run|opt|var/lib)/#\\1${root}/\\2/#g'; }
cd ${root}
case $command in *'sh -es'*) move | sh -c "$command" ;; *) sh -c "$(printf %s "$command" | move)" ;; esac`,
  id: 'echo 1000',
  sudo: `printf %s "$1" > ${root}/sudo; shift; exec "$@"`,
  systemctl: `case $1 in
list-units) echo 'karst-pd@pd-db.service loaded activating start PD' ;;
start) until [ -e ${root}/reported ]; do sleep; done ;;
restart) exit 1 ;;
esac`,
  journalctl: 'echo pd.waits-for-members',
  sleep: 'exec /bin/sleep 0.05',
  'dpkg-query': 'echo half-configured 0.4.0-1',
  getent: 'echo 10.0.0.1 STREAM db',
  install:
    'for word; do shift; case $word in -o|-g|karst) ;; *) set -- "$@" "$word" ;; esac; done; exec /usr/bin/install "$@"',
  sync: '',
  karst: '! grep bad "$3" >&2',
}
for (const name of ['bin', 'run']) mkdirSync(join(root, name))
for (const [name, text] of Object.entries(programs))
  writeFileSync(join(root, 'bin', name), `#!/bin/sh\n${text}\n`, { mode: 0o755 })
process.env['PATH'] = `${root}/bin:${process.env['PATH']}`
for (const name of ['KARST_CLUSTER', 'KARST_CA_PATH', 'KARST_CERT_PATH', 'KARST_KEY_PATH']) process.env[name] = ''

const topology = parseTopology(
  't',
  'ssh = { user = "admin", port = 2222, config = "my config" }\n[[host]]\naddress = "db"\nservices = ["pd", "node"]',
)
const host = topology.hosts[0]!
const remote = openSsh(topology.ssh, root, 60_000)
const text = (path: string): string => readFileSync(join(root, path), 'utf8')
const cluster = (...args: string[]): ReturnType<typeof karstProcess> =>
  karstProcess(['cluster', ...args], { cwd: root })

t.test('paths and contents stay text, and secrets stay out of the arguments', async t => {
  const odd = `it's "$(touch hacked)" \`touch hacked\` \\n; *`
  const disk = join(root, odd)
  const files = [
    { path: '/etc/karst/cluster-secret', text: 'top-secret\n', isPrivate: true },
    { path: '/etc/karst/node-db.toml', text: `${odd}\n}\nEND\n`, service: 'node' },
  ] as const
  await remote.run(host, configureScript(files, [disk]))
  t.equal(text('etc/karst/node-db.toml'), files[1].text)
  t.same(
    [disk, join(root, 'etc/karst/cluster-secret')].map(path => statSync(path).mode & 0o777),
    [0o700, 0o600],
  )
  t.match(text('arguments'), `-F\n${root}/my config\n-l\nadmin\n-p\n2222\n--\ndb\n`)
  t.notMatch(text('arguments'), /top-secret|HostKey|KnownHosts/i)
  t.equal(text('sudo'), '-n')

  await t.rejects(remote.run(host, configureScript([{ ...files[1], text: 'bad = 1\n' }], [])), /db: bad = 1/)
  t.equal(text('etc/karst/node-db.toml'), files[1].text, 'a file that the release refuses replaces nothing')

  writeFileSync(join(disk, 'NODE.json'), '')
  const disks = [disk, join(disk, 'new'), join(disk, 'not/mounted'), join(root, 'bin')]
  const facts = parseFacts(await remote.run(host, probeScript('db', disks)), disks, 0, 0)
  t.same(
    [...facts.disks.values()].map(one => one.content),
    ['node', 'empty', 'missing', 'other'],
  )
  t.ok(facts.disks.get(disk)!.freeBytes > 0 && facts.clockOffsetMs.min > 0)
  t.match(facts, { version: '0.4.0-1', isPackageWhole: false, resolvedAddress: '10.0.0.1' })
  t.same([...facts.units], [['karst-pd@pd-db.service', 'activating']])
  t.same([[...facts.texts.values()], facts.hashes.size], [[files[1].text], 2])
  t.notOk(existsSync(join(root, 'hacked')))
})

t.test("a start reports the service's log while it waits, and when it fails", async t => {
  const reports = new Set<string>()
  const reporting = openSsh(topology.ssh, root, 60_000, line => {
    reports.add(line)
    writeFileSync(join(root, 'reported'), '')
  })
  t.equal(await reporting.run(host, unitScript('start', 'db', 'pd')), '')
  t.same([...reports], ['db: waiting: pd.waits-for-members'])
  await t.rejects(remote.run(host, unitScript('restart', 'db', 'pd')), /^db: pd\.waits-for-members$/)
})

t.test('a package arrives whole or not at all', async t => {
  const path = join(root, 'package')
  writeFileSync(path, 'contents')
  const release = {
    path,
    version: '1',
    architecture: 'all',
    sha256: createHash('sha256').update('contents').digest('hex'),
  }
  const stored = (): string[] => readdirSync(join(root, 'opt/karst-staging')).filter(name => name.endsWith('.deb'))
  await t.rejects(remote.upload(host, uploadCommand({ ...release, sha256: '0'.repeat(64) }), path), /FAILED/)
  t.same(stored(), [])
  await remote.upload(host, uploadCommand(release), path)
  t.same(stored(), [`${release.sha256}.deb`])
})

t.test('a second operator is refused while the first holds the lock of a PD host', async t => {
  const withDown = parseTopology(
    't',
    ['down', 'db'].map(name => `[[host]]\naddress = "${name}"\nservices = ["pd", "node"]\n`).join(''),
  )
  const locked = (work: () => Promise<unknown>): Promise<unknown> => withHostLocks(withDown, root, work)
  await locked(() =>
    t.rejects(
      locked(async () => t.fail('the second command ran')),
      { code: 'Busy', message: /another karst cluster command is changing db\./ },
    ),
  )
  await t.rejects(
    locked(() => Promise.reject(new Error('halted'))),
    /halted/,
  )
  t.equal(await withHostLocks(withDown, root, async holdsMost => holdsMost()), false, 'one host of two is not enough')
  await withHostLocks(topology, root, async holdsMost => {
    t.ok(holdsMost(), 'the locks have ended with the earlier commands')
    const nowMs = Date.now()
    t.capture(Date, 'now', () => nowMs + 60_000)
    t.notOk(holdsMost(), 'a machine that has slept has lost them')
  })
})

t.test('init, render and an unreachable host', async t => {
  t.match(await cluster('init', 'a b'), { code: 2, err: /Expected an IP address/ })
  t.match(await cluster('init', 'down'), { code: 0, out: /wrote karst-cluster\/topology\.toml/ })
  t.match(await cluster('init', 'down'), { code: 2, err: /topology\.toml exists/ })
  t.match(await cluster('upgrade', 'package'), { code: 2, err: /package is not a Debian package of karst/ })
  t.match(await cluster('deploy', '--json'), {
    code: 1,
    out: /"code":"Unreachable".*nothing was changed.*No route to host/,
  })
  const { out } = await cluster('render', 'out')
  t.equal(out, 'out/down\n')
  t.same(readdirSync(join(root, 'out/down/etc/karst')).sort(), [
    'cluster-secret',
    'node-down.toml',
    'pd-down.toml',
    'tls',
  ])
  const modes = [
    'karst-cluster',
    'karst-cluster/tls/ca-key.pem',
    'karst-cluster/tidb/tidb-key.pem',
    'out/down/etc/karst/tls/node-key.pem',
  ]
  t.same(
    modes.map(path => statSync(join(root, path)).mode & 0o077),
    [0, 0, 0, 0],
  )
  writeFileSync(join(root, 'karst-cluster/lock'), String(process.pid))
  t.match(await cluster('restart'), { code: 1, err: /is changing this cluster/ })
})

t.test('--cluster supplies what no flag has given', async t => {
  const optionsOf = async (...args: string[]): Promise<unknown> => {
    const program = new Command('karst')
    const command = program
      .command('ctl')
      .command('store')
      .option('--pd <addresses>', '', 'default')
      .option('--cluster-secret-file <path>')
    addClusterOption(command.action(() => {}))
    await program.parseAsync(['ctl', 'store', ...args], { from: 'user' })
    return { ...command.opts(), certificate: process.env['KARST_CERT_PATH'] }
  }
  const secured = join(root, 'karst-cluster')
  const plain = join(root, 'plain')
  mkdirSync(plain)
  writeFileSync(join(plain, 'topology.toml'), 'tls = false\n[[host]]\naddress = "fd00::1"\nservices = ["pd", "node"]')
  await t.rejects(optionsOf('--cluster', plain), /has no deployed cluster/)
  await render(new ClusterFolder(plain), join(root, 'out'))
  t.match(await optionsOf(), { pd: /^default$/, certificate: /^$/ })
  t.same(await optionsOf('--cluster', plain), {
    cluster: plain,
    pd: ['[fd00::1]:2379'],
    clusterSecretFile: join(plain, 'cluster-secret'),
    certificate: '',
  })
  process.env['KARST_CLUSTER'] = secured
  t.same(await optionsOf(), { cluster: secured, pd: ['down:2379'], certificate: join(secured, 'tls/admin.pem') })
  process.env['KARST_CERT_PATH'] = ''
  t.match(await optionsOf('--pd', 'other'), { pd: /^other$/, certificate: /^$/ })
  t.match(await optionsOf('--pd', 'down:2379'), { certificate: /admin\.pem$/ })
  process.env['KARST_CERT_PATH'] = 'own.pem'
  t.match(await optionsOf(), { certificate: /^own\.pem$/ })
  t.match(await optionsOf('--cluster', secured), { certificate: /admin\.pem$/ })
})
