/** The upgrade, the faults and the operator's work. Each step confirms that it took effect, and returns a line about it. */
import assert from 'node:assert/strict'
import { createHash } from 'node:crypto'
import { mkdirSync, readFileSync, rmSync, writeFileSync } from 'node:fs'
import { dirname, join } from 'node:path'
import type { EncryptionReport } from '../../src/security/encryption/report.js'
import type { StoreSummary } from '../../src/supervisor/node-pages.js'
import type { NodeProcess } from '../../src/verify/process-cluster.js'
import { patienceMs, sleep, waitFor } from '../../src/verify/waiting.js'
import { currentRoot, manifestOf } from '../releases/releases.js'
import type { Load } from './load.js'
import { overload } from './overload.js'
import type { Step, StepName } from './plan.js'
import { reboot } from './reboot.js'
import { nameOf, type Site } from './site.js'
import { withSql } from './sql-bank.js'
import { bankRange } from './tenant.js'

const syncDelayMs = 600

/** In the order of docs/operate/upgrading.md: PD's followers, PD's leader, the nodes. */
export async function upgrade(load: Load, say: (text: string) => void): Promise<void> {
  const { site, workers } = load
  const leader = await site.pdLeader()
  for (const one of [...site.processes.members.filter(member => member !== leader), leader, ...site.nodes]) {
    assert.equal(await site.processes.stop(one), 0, `the exit code of ${nameOf(one)}`)
    site.launch(one)
    await site.untilWhole()
    await workers.progress()
    const { version } = JSON.parse(await site.page(one, '/status')) as { version: string }
    assert.equal(version, manifestOf(currentRoot).version)
    say(`${nameOf(one)} runs ${version}`)
  }
}

/** Makes a host's member PD's leader, so that no fault hits host 0. */
async function leaderOn(site: Site, host: number): Promise<NodeProcess> {
  const { pd } = site.admin
  const wanted = site.processes.members[host]!
  const poll = async (): Promise<NodeProcess | undefined> => {
    const member = (await pd.getMembers()).find(({ name }) => name === nameOf(wanted))!
    if (member.isLeader) return wanted
    await pd.transferPdLeader(member.memberId)
    return undefined
  }
  return await waitFor(`${nameOf(wanted)} leads PD`, patienceMs, poll, 200)
}

/** The store of a node that has the most replicas. */
async function fullestStore(site: Site, node: NodeProcess): Promise<StoreSummary> {
  const peers = (await site.regions()).flatMap(({ region }) => region.peers)
  const replicasOn = ({ storeId }: StoreSummary): number => peers.filter(peer => peer.storeId === storeId).length
  return [...(await site.storesOf(node))].sort((left, right) => replicasOn(right) - replicasOn(left))[0]!
}

/** The load must go on without the process. */
async function killFor({ site, workers }: Load, one: NodeProcess, forMs: number): Promise<string> {
  assert.ok(await site.processes.kill(one), `${nameOf(one)} was not running`)
  await Promise.all([sleep(forMs), workers.progress()]).finally(() => site.launch(one))
  return `killed ${nameOf(one)}`
}

/** @param untilReplaced  resolves when others have taken over */
async function pause(pids: readonly number[], forMs: number, untilReplaced: () => Promise<unknown>): Promise<void> {
  for (const pid of pids) process.kill(pid, 'SIGSTOP')
  await Promise.all([sleep(forMs), untilReplaced()]).finally(() => {
    for (const pid of pids) process.kill(pid, 'SIGCONT')
  })
}

async function pausePd({ site }: Load, { host, forMs }: Step): Promise<string> {
  const leader = await leaderOn(site, host)
  const isReplaced = async (): Promise<true | undefined> => (await site.pdLeader()) !== leader || undefined
  await pause([leader.child!.pid!], forMs, () => waitFor('another PD leader', patienceMs, isReplaced, 200))
  return `paused PD's leader, ${nameOf(leader)}`
}

/** TiDB waits for a silent store for longer than the pause, so only a tenant's reads have to go on. */
async function pauseNode({ site, tenants }: Load, { host, forMs }: Step): Promise<string> {
  const node = site.nodes[host]!
  const pids = [node.child!.pid!, ...(await site.storesOf(node)).map(({ pid }) => pid!)]
  await pause(pids, forMs, () => tenants[0]!.client.snapshot().scan(bankRange, { timeoutMs: 40_000 }).toArray())
  return `paused ${nameOf(node)} and its stores`
}

async function killStore({ site }: Load, { host }: Step): Promise<string> {
  const node = site.nodes[host]!
  const victim = await fullestStore(site, node)
  site.killStore(node, victim)
  const isBack = (store: StoreSummary): boolean => store.storeId === victim.storeId && store.restarts > victim.restarts
  await waitFor('the restart of the store', patienceMs, async () => (await site.storesOf(node)).find(isBack), 200)
  return `killed store ${victim.storeId}, and ${nameOf(node)} restarted it`
}

async function slowDisk({ site, workers }: Load, { host, forMs }: Step): Promise<string> {
  const node = site.nodes[host]!
  const ids = (await site.storesOf(node)).map(({ storeId }) => storeId)
  const findReport = async (): Promise<string | undefined> =>
    (await site.admin.pd.getHealth()).problems.find(
      ({ kind, subject }) => kind === 'store-slow' && ids.includes(subject),
    )?.text
  site.delaySyncs(node, syncDelayMs)
  const [report] = await Promise.all([
    waitFor("PD's report of the slow disk", patienceMs, findReport, 500),
    sleep(forMs),
    workers.progress(),
  ]).finally(() => site.delaySyncs(node, 0))
  return `delayed the syncs of ${nameOf(node)} by ${syncDelayMs} ms, and PD reported: ${report}`
}

/** The procedure of docs/deploy/nodes.md for a disk that is lost for good. */
async function replaceDisk({ site, workers }: Load, { host, forMs }: Step): Promise<string> {
  const node = site.nodes[host]!
  const before = (await site.storesOf(node)).map(({ storeId }) => storeId)
  const lost = await fullestStore(site, node)
  const disk = dirname(lost.dataDir)
  await site.processes.kill(node)
  try {
    await Promise.all([sleep(forMs), workers.progress()])
    rmSync(disk, { recursive: true })
    await site.ctl('store', 'offline', String(lost.storeId))
    mkdirSync(disk)
    writeFileSync(join(disk, 'NODE.new'), '')
  } finally {
    site.launch(node)
  }
  await site.untilWhole()
  const stores = await site.storesOf(node)
  const [kept, added] = [true, false].map(isOld => stores.find(({ storeId }) => before.includes(storeId) === isOld))
  assert.ok(kept && added && dirname(added.dataDir) === disk, `no new store is on ${disk}: ${JSON.stringify(stores)}`)
  // PD may have rebuilt all replicas on the other disk, and regions this small are not worth balancing.
  const hasReplica = async (): Promise<true | undefined> => {
    const regions = (await site.regions()).map(({ region }) => region)
    const votingOn = (store: StoreSummary) =>
      regions.findLast(({ peers }) => peers.some(peer => peer.storeId === store.storeId && peer.role === 'voter'))
    if (votingOn(added) !== undefined) return true
    const move = ['--region', votingOn(kept)!.regionId, '--store', kept.storeId, '--to', added.storeId]
    await site.ctl('region', 'move-peer', ...move.map(String))
    return undefined
  }
  await waitFor('a replica on the new disk', patienceMs, hasReplica, 1_000)
  const isRemoved = async (): Promise<true | undefined> =>
    (await site.admin.pd.getStores()).every(
      ({ storeId, state }) => storeId !== lost.storeId || state === 'tombstone',
    ) || undefined
  await waitFor(`store ${lost.storeId} is a tombstone`, site.rebuildMsMax, isRemoved, 500)
  return `store ${added.storeId} on a new disk of ${nameOf(node)} replaces store ${lost.storeId}`
}

/** Replaces the master key and all data keys. The old master key is deleted, so every later restart needs the new one to work. */
async function rotateKeys({ site }: Load): Promise<string> {
  type Reports = { readonly nodes: readonly (EncryptionReport & { readonly node: string })[] }
  const keysOf = ({ nodes }: Reports): string[] =>
    nodes.flatMap(({ node, keys }) => keys.map(({ id }) => `key ${id} of ${node}`))
  const reload = (masterKey: string, previous?: string): void => {
    site.configure(masterKey, previous)
    for (const one of site.all) one.child!.kill('SIGHUP')
  }
  const before = await site.ctl<Reports>('encryption', 'status')
  const oldKeys = keysOf(before)
  const previous = site.masterKeyPath
  const next = site.newMasterKey()
  const digest = createHash('sha256').update(readFileSync(next)).digest('hex')
  reload(next, previous)
  const isSealed = async (): Promise<true> => {
    for (const { node, masterKeyFingerprint } of (await site.ctl<Reports>('encryption', 'status')).nodes)
      assert.ok(masterKeyFingerprint && digest.startsWith(masterKeyFingerprint), `${node} has another master key`)
    return true
  }
  await waitFor('the new master key', patienceMs, isSealed, 1_000)
  reload(next)
  const after = await site.ctl<Reports>('encryption', 'rewrite', '--wait')
  rmSync(previous)
  const left = keysOf(after).filter(key => oldKeys.includes(key))
  assert.ok(left.length === 0, `the rewrite has left ${left.join(', ')}`)
  for (const { node, plaintextBytes } of [...before.nodes, ...after.nodes])
    assert.ok(plaintextBytes === 0, `${node} has plaintext`)
  return `${after.nodes.length} processes have a new master key, and none of their ${oldKeys.length} earlier data keys`
}

/** Makes the transfers span regions. PD merges them again later. */
async function split({ site, tidb, tenants, ledger }: Load): Promise<string> {
  const statements = `split table accounts by (4), (${ledger.shape.accounts / 2}); split table documents by (0)`
  const key = `${bankRange.prefix}account/4`
  // A scatter is refused while PD has another operator for the region.
  const retried = (work: () => Promise<unknown>): Promise<unknown> => waitFor('a split', patienceMs, work, 2_000)
  await retried(() => withSql(tidb, sql => sql.query(statements)))
  for (const { keyspace } of tenants)
    await retried(() =>
      site.ctl('region', 'scatter', '--mode', 'txn', '--keyspace', String(keyspace), '--split-at', key),
    )
  return `${(await site.regions()).length} regions`
}

async function backup(load: Load): Promise<string> {
  const { name, warnings } = await load.backUp()
  assert.ok(warnings.length === 0, `karst backup create warns: ${warnings.join('; ')}`)
  return `added the base ${name}`
}

export const steps: Record<StepName, (load: Load, step: Step) => Promise<string>> = {
  'kill-pd': async (load, { host, forMs }) => await killFor(load, await leaderOn(load.site, host), forMs),
  'kill-node': (load, { host, forMs }) => killFor(load, load.site.nodes[host]!, forMs),
  'kill-store': killStore,
  'pause-pd': pausePd,
  'pause-node': pauseNode,
  'slow-disk': slowDisk,
  'replace-disk': replaceDisk,
  'rotate-keys': rotateKeys,
  'restore-tenant': load => load.restored!.takeBack(load),
  reboot: (load, step) => load.alone(() => reboot(load, step)),
  overload,
  split,
  backup,
}
