/** Today's `karst cluster` manages a cluster that a release has deployed. The hosts are those of ../deploy/model.ts. */
import { X509Certificate } from 'node:crypto'
import { readFileSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import t, { type Test } from 'tap'
import { parseTopology } from '../../src/deploy/topology.js'
import { isBelowFloor } from '../../src/deploy/floor.js'
import { ClusterFolder } from '../../src/deploy/folder.js'
import { configPathOf, hostPaths } from '../../src/deploy/layout.js'
import { deploy, renewCertificates, restart, status, stop, upgrade } from '../../src/deploy/operations.js'
import { release as packageOf } from '../deploy/model.js'
import { ServicesModel } from '../deploy/services-model.js'
import { folder } from '../cli/kit.js'
import { unpack } from './archive.js'
import type { RecordedHosts } from './data-cluster.js'
import { runCli } from './nodes.js'
import { setClock } from './recorded-time.js'
import { currentRoot, releasesSince, type ReleaseName } from './releases.js'

const next = packageOf('99.0.0-1')
const yearMs = 365 * 86_400_000
/** A program, which an upgrade replaces. */
const backupJob = '/opt/karst-backup/backup-job.mjs'

function unpacked(t: Test, release: ReleaseName) {
  const home = folder(t)
  unpack(`${release}-cluster`, home)
  return { home, recorded: JSON.parse(readFileSync(join(home, 'hosts.json'), 'utf8')) as RecordedHosts }
}

/** The recorded folder and its hosts, at a time after the recording. */
function deployed(t: Test, release: ReleaseName, afterMs: number) {
  const { home, recorded } = unpacked(t, release)
  setClock(t, recorded.atMs + afterMs)
  const path = join(home, 'karst-cluster')
  const model = Object.assign(new ServicesModel(join(home, 'unused'), 1), { path })
  for (const { address, disk, services, files } of recorded.hosts) {
    const host = Object.assign(model.host(address), { version: recorded.version, disk })
    for (const [name, text] of Object.entries(files)) host.files.set(name, text)
    if (backupJob in files) {
      model.units.set(`karst-backup.timer ${address.split('.').at(-1)}`, '')
      model.hasLog = true
    }
    for (const service of services) {
      host.data.add(service)
      host.joined.add(service)
      host.running.set(service, { version: host.version, config: files[configPathOf(address, service)]! })
    }
  }
  // The recording has no data of PD, which holds the grants that were deployed.
  for (const { name, keyspace: keyspaceName, access } of parseTopology(
    'recorded',
    readFileSync(join(path, 'topology.toml'), 'utf8'),
  ).grants) {
    const keyspace = model.keyspaces.push(String(keyspaceName)) - 1
    model.grants.set(`${name} ${keyspace}`, { name, keyspace, keyspaceName: String(keyspaceName), access })
  }
  // The model's own folder keeps its state in memory.
  const session = () => ({ ...model.session, folder: new ClusterFolder(path) })
  const stopAll = async (): Promise<void> => {
    model.allowsOutage = true
    await stop(session(), [], [])
    model.allowsOutage = false
  }
  return { recorded, model, session, stopAll, look: () => status(new ClusterFolder(path), model.session.world) }
}

/** A later release may add lines to a host's files. @returns the recorded lines that are gone, without comments */
const lostLines = (files: Readonly<Record<string, string>>, read: (path: string) => string | undefined): string[] =>
  Object.entries(without(files, backupJob)).flatMap(([path, text]) => {
    const lines = new Set(read(path)?.split('\n'))
    return text.split('\n').flatMap(line => (line.startsWith('#') || lines.has(line) ? [] : `${path}: ${line}`))
  })

const without = (files: Readonly<Record<string, string>>, ...paths: string[]): Record<string, string> =>
  Object.fromEntries(Object.entries(files).filter(([path]) => !paths.includes(path)))

const isIssuedBy = (certificate: string, authority: string): boolean =>
  new X509Certificate(certificate).verify(new X509Certificate(authority).publicKey)

for (const release of releasesSince('30611a33')) {
  t.test(`a cluster that ${release} deployed is upgraded, restarted and extended`, async t => {
    const { recorded, model, session, stopAll, look } = deployed(t, release, 60_000)
    const isOld = isBelowFloor(recorded.version)
    t.has(await look(), {
      problems: { length: isOld ? 1 : 0 },
      hosts: recorded.hosts.map(({ address }) => ({ address, version: recorded.version })),
    })
    if (isOld) {
      await t.rejects(upgrade(session(), next), /run `karst cluster stop`/)
      await stopAll()
    }
    await upgrade(session(), next)
    t.same(
      [...model.hosts.values()].flatMap(({ running }) => [...running.values()].map(({ version }) => version)),
      recorded.hosts.flatMap(({ services }) => services.map(() => next.version)),
    )
    await deploy(session(), undefined, [])
    for (const { address, files } of recorded.hosts) {
      const lost = lostLines(without(files, hostPaths.serial, hostPaths.cert, hostPaths.key), path =>
        model.host(address).files.get(path),
      )
      t.same(lost, [], `${address} keeps its settings, secret and CA`)
      const own = model.host(address).files.get(hostPaths.cert)!
      t.ok(isIssuedBy(own, files[hostPaths.ca]!))
      t.equal(new X509Certificate(own).subject, `CN=node-${address}`, 'and gets a name of its own')
    }
    model.starts.length = 0
    await restart(session(), [])
    t.equal(model.starts.length, recorded.hosts.flatMap(({ services }) => services).length)
    const { problems, notes } = await look()
    t.same([...problems, ...notes], [])

    model.edit(text => `${text}\n[[host]]\naddress = "10.0.0.9"\nzone = "z2"\nservices = ["pd", "node"]\n`)
    await deploy(session(), next, [])
    const [added, { files }] = [model.host(9), recorded.hosts[0]!]
    t.match(added.running.get('pd')?.config, /^join = /m, 'a new PD member joins, and founds no group')
    t.equal(added.files.get(hostPaths.secret), files[hostPaths.secret])
    t.ok(isIssuedBy(added.files.get(hostPaths.cert)!, files[hostPaths.ca]!))
  })

  t.test(`the expired certificates of ${release} are renewed under its CA`, async t => {
    const { recorded, model, session, look } = deployed(t, release, 2 * yearMs)
    // The hosts have been upgraded by other means, so the folder is still as the release has left it.
    model.setVersion(next.version)
    t.match((await look()).problems, [/renew-certificates/])
    // The CA counts these days from the real time.
    await renewCertificates(session(), 3_650)
    t.same((await look()).problems, [])
    for (const { address, files } of recorded.hosts) {
      const renewed = model.host(address).files.get(hostPaths.cert)!
      t.ok(renewed !== files[hostPaths.cert] && isIssuedBy(renewed, files[hostPaths.ca]!), address)
    }
  })

  t.test(`the upgrade of a stopped cluster of ${release} replaces a certificate that is not usable`, async t => {
    const { recorded, model, session, stopAll } = deployed(t, release, 60_000)
    const { address, files } = recorded.hosts[0]!
    await stopAll()
    writeFileSync(join(model.path, `tls/node-${address}.pem`), '')
    await upgrade(session(), next)
    const renewed = model.host(address).files.get(hostPaths.cert)!
    t.ok(renewed !== files[hostPaths.cert] && isIssuedBy(renewed, files[hostPaths.ca]!))
  })

  t.test(`karst cluster render gives each host the files that ${release} deployed`, async t => {
    const { home, recorded } = unpacked(t, release)
    t.has(await runCli(currentRoot, home, ['cluster', 'render', 'out'], { KARST_CLUSTER: '' }), { code: 0 })
    for (const { address, files } of recorded.hosts) {
      const read = (path: string): string => readFileSync(join(home, 'out', address, path), 'utf8')
      // Only `deploy` writes the backup job, and the hosts' copies of the cluster's folder.
      const unrendered = Object.keys(files).filter(path => /karst-backup|cluster-copy/.test(path))
      // The command has the real clock, and replaces certificates that have expired by it.
      t.same(
        lostLines(without(files, hostPaths.serial, hostPaths.cert, hostPaths.key, ...unrendered), read),
        [],
        address,
      )
      t.ok(isIssuedBy(read(hostPaths.cert), files[hostPaths.ca]!))
    }
  })
}
