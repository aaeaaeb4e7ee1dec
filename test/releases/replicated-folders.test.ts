/** All nodes of a cluster whose replicas differed start on this tree, and agree again (data-replicated.ts). */
import { readFileSync, readdirSync } from 'node:fs'
import { join } from 'node:path'
import t, { type Test } from 'tap'
import { equalBytes, fromUtf8 } from '../../src/common/encoding/bytes.js'
import { ts } from '../../src/common/ids.js'
import { connect, openTable, startCluster, type Cluster, type KarstClient } from '../../src/index.js'
import { PdProcess } from '../../src/server/pd/pd-member.js'
import { patienceMs, waitFor } from '../../src/verify/waiting.js'
import { floor } from '../../src/wire/features.js'
import { CliSession } from '../cli/cli-session.js'
import { folder } from '../cli/kit.js'
import { isLong } from '../long.js'
import { unpack } from './archive.js'
import { expected } from './data-folders.js'
import { location } from './data-logged.js'
import {
  hasTenantsAndLog,
  openKey,
  orderOf,
  orders,
  ordersKeyspace,
  replicatedReleases,
  sendToLeader,
  type OpenTransaction,
  type RecordedReplicas,
} from './data-replicated.js'
import { encryptionSettings, masterKeyPath } from './nodes.js'
import { confirmsByQuorum, onceOffSettings, upgradedSettings } from './pd-defaults.js'
import { setClock } from './recorded-time.js'
import { currentRoot, isSince, type ReleaseName } from './releases.js'
import { etcdKeysOf, isLogProgress, karstContentsOf } from './stored-contents.js'

/** Moves this process into the recording's folder and its time, and starts all nodes. */
async function open(t: Test, release: ReleaseName) {
  const home = folder(t)
  const before = process.cwd()
  unpack(`${release}-replicated`, home)
  const recorded = JSON.parse(readFileSync(join(home, 'replicated.json'), 'utf8')) as RecordedReplicas
  setClock(t, recorded.atMs + 60_000)
  process.chdir(home)
  const cli = new CliSession(currentRoot, home)
  t.teardown(() => {
    process.chdir(before)
    return cli.close()
  })
  const starts = t.capture(PdProcess.prototype, 'start', PdProcess.prototype.start)
  const encryption = hasTenantsAndLog(release) ? encryptionSettings(masterKeyPath(home)) : {}
  const cluster = await startCluster({
    pd: 3,
    stores: 3,
    dataDir: home,
    // PD refuses a store at another store's recorded address. These ports lie below the range that the recorder drew from.
    ports: { stores: [9_601, 9_602, 9_603] },
    pdConfig: encryption,
    storeConfig: { 'storage.reserve-space': '0B', ...encryption },
    timeoutMs: 2 * patienceMs,
  })
  t.teardown(() => cluster.close())
  const members = starts.calls.slice(-3).map(({ receiver }) => receiver as PdProcess)
  const karst = async <T = RecordedReplicas>(line: string, { pdAddresses } = cluster): Promise<T> =>
    JSON.parse(await cli.mustRun([...line.split(' '), '--pd', pdAddresses.join(), '--json'])) as T
  return { recorded, cluster, members, cli, karst }
}

type Opened = Awaited<ReturnType<typeof open>>

async function withClient<T>(
  { pdAddresses }: Cluster,
  keyspace: string | number,
  run: (client: KarstClient) => Promise<T>,
): Promise<T> {
  const client = await connect({ pd: [...pdAddresses], keyspace, timeoutMs: patienceMs })
  return await run(client).finally(() => client.close())
}

const read = (cluster: Cluster, keyspace: string, key: string): Promise<string> =>
  withClient(cluster, keyspace, async client => fromUtf8((await client.transact(txn => txn.get(key)))!))

const readOrders = (cluster: Cluster, release: ReleaseName): Promise<unknown[]> =>
  withClient(cluster, ordersKeyspace(release), async client =>
    (await openTable(client, orders)).query().useIndex('byItem').toArray(),
  )

async function checkPdStates(t: Test, members: readonly PdProcess[]): Promise<void> {
  const states = await waitFor('all PD members to apply the same entries', patienceMs, () => {
    const applied = new Set(members.map(({ node }) => node.describe().applied))
    return applied.size === 1 ? members.map(({ node }) => node.state.encode()) : undefined
  })
  t.strictSame(
    states.map(state => equalBytes(state, states[0]!)),
    [true, true, true],
    'the PD members have equal states',
  )
}

/** Commits the secondary key at a timestamp that the log has passed, which only a raised floor corrects. */
async function checkRaisedFloor(t: Test, cluster: Cluster, open: OpenTransaction): Promise<void> {
  const connection = cluster.connection({ timeoutMs: patienceMs })
  const startTs = ts(BigInt(open.startTs))
  const passedTs = ts(BigInt(open.passedTs))
  for (const name of ['secondary', 'primary'] as const) {
    const key = openKey(open.keyspaceId, name)
    const commitTs = name === 'secondary' ? passedTs : ts(await connection.pd.tso(1))
    t.has(await sendToLeader(connection, key, 'KvCommit', { keys: [key], startTs, commitTs }), {
      errors: { length: 0 },
    })
  }
  const early = await withClient(cluster, 'shop', shop => shop.snapshot(passedTs).get('open/secondary'))
  t.equal(early, undefined, 'nothing is committed below a raised floor')
  t.equal(await read(cluster, 'shop', 'open/secondary'), 'open')
}

async function checkTenants(t: Test, { recorded, cluster, karst }: Opened): Promise<void> {
  const linesOf = ({ keyspaces }: RecordedReplicas): string[] =>
    keyspaces!.map(one => `${one.id} ${one.name} ${one.state}`)
  t.strictSame(linesOf(await karst('ctl keyspace list')), linesOf(recorded))
  t.strictSame((await karst('ctl grant list')).grants, recorded.grants)
  t.equal(await read(cluster, 'catalog', 'price'), 'right')
  const { fence } = recorded
  if (fence === undefined) return
  const fenced = withClient(cluster, 'catalog', client => client.transact(txn => txn.put('price', 'late'), { fence }))
  await t.rejects(fenced, { code: 'LockLost', message: /before a restore/ }, 'a restored keyspace keeps its history')
  const replaced = recorded.keyspaces!.find(({ state }) => state === 'disabled')!.name
  await karst(`ctl keyspace enable ${replaced}`)
  t.equal(await read(cluster, replaced, 'price'), 'wrong', 'and its previous rows')
}

async function checkLog(t: Test, { cluster, cli, karst }: Opened, release: ReleaseName): Promise<void> {
  const isWriteOnce = readdirSync('backups', { recursive: true }).some(path => path.includes('checkpoints_v2'))
  t.equal(isWriteOnce, isSince(release, '4a1f4840'), 'a log is write-once from 0.8.0 on')
  t.has(await karst('backup stop'), { isComplete: true })
  await cluster.close()
  await cli.mustRun(['backup', 'verify', location])
  const target = await startCluster({ stores: 1, timeoutMs: patienceMs })
  t.teardown(() => target.close())
  await karst(`backup restore ${location} --to latest`, target)
  t.same((await karstContentsOf({ connect }, target.pdAddresses)).txn, expected.txn)
  t.same(await readOrders(target, release), [1, 2, 3, 4].map(orderOf), 'the log has the rows of both releases')
  t.equal(await read(target, 'catalog', 'price'), 'right')
  if (isWriteOnce) t.equal(await read(target, 'shop', 'open/primary'), 'open')
}

for (const release of replicatedReleases) {
  // CI opens the oldest, whose PD has the fewest features, and the newest.
  const skip = !isLong && release !== replicatedReleases[0] && release !== replicatedReleases.at(-1)
  t.test(`three PD members and three stores of ${release} agree again`, { skip }, async t => {
    const opened = await open(t, release)
    const { recorded, cluster, members, karst } = opened
    const [first, second, lagging] = recorded.pdLogs
    t.ok(
      lagging!.first === 1 && [first!, second!].every(log => log.first > 1 && log.first <= lagging!.last),
      'pd-3 replays its whole log, and gets the rest without a snapshot',
    )
    if (recorded.open !== undefined) await checkRaisedFloor(t, cluster, recorded.open)
    await checkPdStates(t, members)
    t.equal(await confirmsByQuorum(cluster.pdStatusAddresses), !isSince(release, '4a1f4840'), 'an explicit lease stays')
    t.equal(members[0]!.node.state.features & floor, floor, 'the whole floor is enabled')
    t.strictSame(await onceOffSettings(cluster), upgradedSettings(release))

    t.same(await karstContentsOf({ connect }, cluster.pdAddresses), expected)
    for (const address of cluster.pdAddresses) {
      const found = (await etcdKeysOf(address)).filter(key => !isLogProgress(key))
      t.same(
        found,
        recorded.etcd.filter(key => !isLogProgress(key)),
      )
    }
    await withClient(cluster, ordersKeyspace(release), async client => {
      const table = await openTable(client, orders)
      await client.transact(txn => table.insert(txn, orderOf(4)))
    })
    t.same(await readOrders(cluster, release), [1, 2, 3, 4].map(orderOf))
    if (hasTenantsAndLog(release)) await checkTenants(t, opened)

    const checked = await karst<{ regions: { replicas: { verdict: string }[] }[] }>('ctl region check')
    const verdicts = checked.regions.map(({ replicas }) => replicas.map(({ verdict }) => verdict).join())
    t.ok(verdicts.length >= 3)
    t.same(new Set(verdicts), new Set(['equal,equal,equal']), 'store-3 has caught up, also with a split')
    await checkPdStates(t, members)
    if (hasTenantsAndLog(release)) await checkLog(t, opened, release)
  })
}
