/** The steps that change PD and the nodes. */
import assert from 'node:assert/strict'
import { X509Certificate } from 'node:crypto'
import { shellWord } from '../../../src/common/shell.js'
import { sleep } from '../../../src/verify/waiting.js'
import type { Machine } from './machines.js'
import {
  allScraped,
  assertWell,
  commandsOf,
  echo,
  editTopology,
  founders,
  fourth,
  inFolder,
  interrupt,
  mustRefuse,
  newVersion,
  ok,
  oldVersion,
  operator,
  pemOf,
  pidsOf,
  remaining,
  scrapes,
  second,
  sql,
  third,
  type,
} from './site.js'

const onAll = (version: string): string[] => founders.map(() => version)
const tidbPids = (): Promise<string[]> => pidsOf([second, fourth], () => ['karst-tidb'])
const allPids = async (): Promise<string[]> => [...(await pidsOf(remaining)), ...(await tidbPids())]

/** Compares the releases that the PD members and nodes report, in any order. */
async function assertReleases(
  hosts: readonly Machine[],
  ofPd: readonly string[],
  ofNodes: readonly string[],
): Promise<void> {
  const curl = 'cd karst-cluster/tls; curl -fsS --cacert ca.pem --cert monitor.pem --key monitor-key.pem'
  for (const [port, versions] of [
    [3380, ofPd],
    [20180, ofNodes],
  ] as const) {
    const pages = await Promise.all(
      hosts.map(({ address }) => operator.must(`${curl} https://${address}:${port}/status`)),
    )
    assert.deepEqual(
      pages.map(text => (JSON.parse(text) as { version: string }).version).sort(),
      versions.map(version => version.replace(/-.*/, '')).sort(),
    )
  }
}

async function assertSettled(hosts: readonly Machine[], version: string): Promise<void> {
  await assertReleases(hosts, onAll(version), onAll(version))
  for (const host of hosts)
    assert.equal(await host.must('ls -d /opt/karst-staging /etc/systemd/system/karst-pd*/* 2>/dev/null || true'), '')
  await assertWell()
}

const installing = String.raw`^karst: \S+ install karst`

export async function rollBack(): Promise<void> {
  await interrupt(commandsOf('Upgrade')[0]!, new RegExp(`${installing}[^]*${installing}`, 'm'))
  await assertReleases(founders, onAll(newVersion), [newVersion, oldVersion, oldVersion])
  assert.match(await type('karst cluster deploy'), /warning: an upgrade is unfinished/)
  await type('karst cluster upgrade karst.deb')
  await assertSettled(founders, oldVersion)
  await ok('an upgrade that has reached PD and one node is rolled back')
}

export async function upgrade(): Promise<void> {
  const [command] = commandsOf('Upgrade') as [string]
  await interrupt(command, new RegExp(installing, 'm'))
  await assertReleases(founders, onAll(newVersion), onAll(oldVersion))
  await ok('all PD members have the new release before any node')

  await type(command)
  await assertSettled(founders, newVersion)
  await mustRefuse('karst cluster upgrade karst.deb', /A rollback is possible only while/)
  await ok(`the interrupted upgrade to ${newVersion} finishes`)
}

export async function addDisk(): Promise<void> {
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

export async function deployWrongSettings(): Promise<void> {
  const before = await allPids()
  const withSetting = async (line: string, attempt: () => Promise<unknown>): Promise<void> => {
    editTopology(text => `${line}\n${text}`)
    await attempt()
    editTopology(text => text.replace(`${line}\n`, ''))
  }
  await withSetting('pd.replication.max-replicas = 5', () =>
    mustRefuse('karst cluster deploy', /nothing was changed[^]*max-replicas/),
  )
  await withSetting('tidb.config.log.levell = "warn"', () =>
    mustRefuse('karst cluster deploy', /TiDB does not accept[^]*log\.levell/),
  )
  assert.deepEqual(await allPids(), before)
  await ok('a setting that can never work, and one that TiDB does not know, stop no service')

  await withSetting('tidb.config.tmp-storage-path = "/usr/spill"', () =>
    mustRefuse('karst cluster deploy', /TiDB exited[^]*Halted/),
  )
  assert.equal((await tidbPids())[1], before.at(-1))
  await ok('a setting with which TiDB does not start reaches only one server')
  await withSetting('node.storage.reserve-space = "1TiB"', () =>
    mustRefuse('karst cluster deploy --timeout 1m', /the node is not ready after 60 s.*1048576 MiB reserved/),
  )
  assert.equal(
    remaining.filter(host => host.read(`/etc/karst/node-${host.address}.toml`).includes('reserve-space')).length,
    1,
  )
  await ok('a setting that fills the disk reaches only one node')
}

export async function takeBackSettings(): Promise<void> {
  await type('karst cluster deploy')
  await assertWell()
  assert.match(await type('karst ctl events --kind config'), /storage\.reserve-space = .* by admin \(root@/)
  await ok('the wrong settings are taken back without --force, and the history has their author')
}

export async function restart(): Promise<void> {
  const before = await allPids()
  await operator.must('cp -r karst-cluster copy')
  let refused: Promise<unknown> | undefined
  await operator.must(inFolder(commandsOf('Restart')[0]!), text => {
    echo(text)
    if (!text.includes('plan:')) return
    refused ??= mustRefuse('karst cluster restart --cluster copy', /another karst cluster command/).catch(String)
  })
  assert.match(String(await refused), /^karst: nothing was changed/)
  const after = await allPids()
  assert.ok(after.every((pid, at) => pid !== before[at] && pid !== '0'))
  await ok('every service restarts, and a second operator is refused meanwhile')
}

export async function renew(): Promise<void> {
  const before = await allPids()
  const serials = (): string[] =>
    remaining.map(host => new X509Certificate(host.read('/etc/karst/tls/node.pem')).serialNumber)
  const old = serials()
  await type(commandsOf('Security')[0]!)
  assert.ok(serials().every(serial => !old.includes(serial)))
  assert.deepEqual(await allPids(), before)
  const presented = await operator.shell('openssl s_client -starttls mysql -connect 10.0.0.2:4000 </dev/null')
  assert.ok(presented.text.includes(pemOf('tidb-10.0.0.2').trim()))
  await assertWell()
  await ok('the certificates are renewed without a restart of PD, a node or TiDB')
}

/** The host leaves as for a reboot, and returns with a new system and its old ssh keys. */
export async function reinstall(): Promise<void> {
  await type('karst ctl node maintenance 10.0.0.3')
  await third.must('systemctl stop "karst-*@*"')
  await third.reinstall()
  const refusal = await mustRefuse(
    'karst cluster deploy karst-new.deb',
    /member replace pd-10\.0\.0\.3[^]*store offline/,
  )
  await type([...refusal.matchAll(/`(karst ctl .*?)`/g)].map(([, command]) => command).join('\n'))
  await type('karst ctl node maintenance 10.0.0.3 --end; karst cluster deploy karst-new.deb')
  await assertSettled(remaining, newVersion)
  assert.deepEqual(await scrapes(), allScraped(remaining))
  await ok('a reinstalled host is refused, and returns after the ctl commands in the message')
}

/** Gives the hosts and the operator certificates that expire within seconds. `openssl x509` counts only whole days. */
export async function expire(): Promise<void> {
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

export async function stopAndStart(): Promise<void> {
  const before = await allPids()
  editTopology(text => `node.log.level = "warn"\n${text}`)
  assert.match(await type('karst cluster reload'), /reloaded/)
  assert.deepEqual(await allPids(), before)
  await type('karst cluster stop')
  assert.deepEqual(new Set(await allPids()), new Set(['0']))
  await type('karst cluster start')
  await assertWell()
  assert.equal(await sql('SELECT COUNT(*) > 0 FROM shop.orders'), '1')
  await ok('a setting is reloaded, and the whole cluster stops and starts')
}
