/**
 * A cluster of three PD members and three stores, which was killed while its replicas differed:
 *
 * - pd-1 and pd-2 have saved their state. pd-3 has not, so it replays its whole log, and it lacks the last entries.
 * - store-3 was down during the second half of the writes.
 *
 * From 0.6.0 on, the folders are encrypted, a tenant has a grant, and a continuous backup is running. 0.8.0 adds a restored keyspace, an
 * open transaction whose floors were raised, and an explicit `leadership.confirm-by`.
 */
import assert from 'node:assert/strict'
import { writeFileSync } from 'node:fs'
import { join } from 'node:path'
import type { Connection } from '../../src/client/connect/connection.js'
import { encodeBytes } from '../../src/common/encoding/memcomparable.js'
import { ts } from '../../src/common/ids.js'
import type { KarstClient } from '../../src/index.js'
import { connectTo } from '../../src/verify/cluster-access.js'
import { patienceMs, waitFor } from '../../src/verify/waiting.js'
import type { Requests, Responses } from '../../src/wire/messages.js'
import { CliSession } from '../cli/cli-session.js'
import { bytes, EtcdClient } from '../gateway/etcd/etcd-client.js'
import { put } from '../txn/stores.js'
import { contextOf, prewriteOf } from '../txn/test-client.js'
import { pack } from './archive.js'
import { writeRows } from './data-folders.js'
import { location } from './data-logged.js'
import { createAuthority, roleSettings, tlsFlags } from './data-tenants.js'
import { writeEtcdKeys } from './data-tikv.js'
import { encryptionSettings, Nodes, setFlags, writeMasterKey, type Node } from './nodes.js'
import { isSince, libraryOf, type ReleaseName } from './releases.js'
import { etcdKeysOf, type EtcdKey } from './stored-contents.js'

/** The releases that have this recording. */
export const replicatedReleases: readonly ReleaseName[] = ['f6f19e09', '2f1d7745', '4a1f4840']

export const hasTenantsAndLog = (release: ReleaseName): boolean => isSince(release, '41f8f037')
export const ordersKeyspace = (release: ReleaseName): string | number => (hasTenantsAndLog(release) ? 'shop' : 9)

export const orders = {
  name: 'orders',
  columns: { id: 'integer', item: 'text' },
  primaryKey: ['id'],
  indexes: { byItem: { columns: ['item'], unique: true } },
} as const

export const orderOf = (id: number): { id: number; item: string } => ({ id, item: `item ${id}` })

/** The first and the last index of a PD member's Raft log. */
interface LogRange {
  readonly first: number
  readonly last: number
}

/** A transaction that has locked `open/primary` and `open/secondary` in the keyspace `shop`. */
export interface OpenTransaction {
  readonly keyspaceId: number
  readonly startTs: string
  /** Above the floors in the locks themselves. The log has passed it, so the region has raised those. */
  readonly passedTs: string
}

/** replicated.json */
export interface RecordedReplicas {
  readonly pdLogs: readonly LogRange[]
  readonly etcd: readonly EtcdKey[]
  readonly keyspaces?: readonly { readonly name: string; readonly id: number; readonly state: string }[]
  readonly grants?: readonly object[]
  /** A lock of the keyspace `catalog`, from before that was restored. */
  readonly fence?: { readonly name: string; readonly token: string }
  readonly open?: OpenTransaction
  readonly atMs: number
}

/** PD saves its state after this many entries, and keeps the last 200 of them in its log. */
const savedAfter = 2_000

export function openKey(keyspaceId: number, name: 'primary' | 'secondary'): Buffer {
  const key = bytes(`x\0\0\0open/${name}`)
  key.writeUIntBE(keyspaceId, 1, 3)
  return key
}

/** The client cannot leave a transaction between its two phases, so this sends the requests to the key's leader. */
export function sendToLeader<N extends 'KvPrewrite' | 'KvCommit'>(
  { pd, channel }: Connection,
  key: Uint8Array,
  name: N,
  request: Omit<Requests[N], 'context'>,
): Promise<Responses[N]> {
  const send = async (): Promise<Responses[N] | undefined> => {
    const route = (await pd.getRegion(encodeBytes(key)))!
    const { address } = (await pd.getStores()).find(({ storeId }) => storeId === route.leader?.storeId)!
    const whole = { ...request, context: contextOf(route) } as Requests[N]
    const called = await channel(address).call(name, whole, { timeoutMs: patienceMs })
    return called.answered && called.result.ok ? (called.result.value as Responses[N]) : undefined
  }
  return waitFor(`a response to ${name}`, patienceMs, send, 100)
}

async function leaveOpen(nodes: Nodes, keyspaceId: number): Promise<OpenTransaction> {
  const connection = connectTo(nodes.pdAddresses, patienceMs)
  try {
    const keys = [openKey(keyspaceId, 'primary'), openKey(keyspaceId, 'secondary')]
    const startTs = ts(await connection.pd.tso(1))
    const mutations = keys.map(key => put('', 'open', { key }))
    const request = prewriteOf(startTs, mutations, { lockTtl: 3_600_000n })
    assert.deepEqual((await sendToLeader(connection, keys[0]!, 'KvPrewrite', request)).errors, [])
    return { keyspaceId, startTs: String(startTs), passedTs: String(await connection.pd.tso(1)) }
  } finally {
    connection.close()
  }
}

async function logOf(member: Node): Promise<LogRange> {
  const { raft } = (await (await member.fetch('/pd/api/v1/status')).json()) as { raft: LogRange }
  return { first: raft.first, last: raft.last }
}

/** Adds entries that change nothing to PD's log. */
async function fillLog(nodes: Nodes, lastIndex: number): Promise<void> {
  const etcd = new EtcdClient(nodes.pdAddresses[0]!)
  const add = (): Promise<unknown> => etcd.kv.call('DeleteRange', { key: bytes('-') })
  const fill = async (): Promise<true | undefined> => {
    const left = lastIndex - (await logOf(nodes.pd[0]!)).last
    await Promise.all(Array.from({ length: Math.max(0, Math.min(left, 200)) }, add))
    return left <= 0 || undefined
  }
  await waitFor(`entry ${lastIndex} of PD's log`, 5 * patienceMs, fill).finally(() => {
    etcd.close()
  })
}

export async function recordReplicas(release: ReleaseName, root: string, home: string): Promise<void> {
  const isLogged = hasTenantsAndLog(release)
  const isWriteOnce = isSince(release, '4a1f4840')
  const encryption = isLogged ? setFlags(encryptionSettings(writeMasterKey(home))) : []
  const nodes = await Nodes.plan(home, {
    pd: 3,
    stores: 3,
    pdArgs: ['--set', 'schedule.merge-schedule-limit=0', ...encryption],
    storeArgs: ['--set', 'storage.reserve-space=0B', ...encryption],
  })
  const library = await libraryOf(root)
  const cli = new CliSession(root, home)
  const pd = [...nodes.pdAddresses]
  const karst = async <T = RecordedReplicas>(line: string, ...flags: string[]): Promise<T> =>
    JSON.parse(await cli.mustRun([...line.split(' '), ...flags, '--pd', pd.join(), '--json'])) as T
  const clients: KarstClient[] = []
  const clientOf = async (keyspace: string | number): Promise<KarstClient> => {
    clients.push(await library.connect({ pd, keyspace, timeoutMs: patienceMs }))
    return clients.at(-1)!
  }
  // PD's state records that the cluster has had three hosts.
  const start = (...flags: string[]): Promise<unknown> =>
    Promise.all([
      ...nodes.pd.map(member => member.start(root, [...member.commandLine, ...flags])),
      ...nodes.stores.map((store, at) => store.start(root, [...store.commandLine, ...flags, `--labels=host=h${at}`])),
    ])
  const untilLogged = async (client: KarstClient): Promise<void> => {
    const now = await client.pd.tso(1)
    const hasPassed = async (): Promise<true | undefined> => {
      const { out } = await cli.run(['backup', 'status', '--pd', pd.join(), '--json'])
      return BigInt((JSON.parse(out) as { task: { checkpointTs?: string } }).task.checkpointTs ?? 0) > now || undefined
    }
    await waitFor('the log', 3 * patienceMs, hasPassed, 500)
  }
  /** Only a grant needs TLS. Without it, the test can run at the time of the recording, when the log still held GC. */
  const createTenants = async (): Promise<void> => {
    const authority = await createAuthority(home)
    const files = await authority.issue('node')
    const paths = { 'ca-path': files.caPath, 'cert-path': files.certPath, 'key-path': files.keyPath }
    const security = Object.fromEntries(Object.entries(paths).map(([key, path]) => [`security.${key}`, path]))
    await start(...setFlags({ ...roleSettings, ...security }))
    for (const line of ['keyspace create shop', 'keyspace create catalog', 'grant add shop-app shop'])
      await karst(`ctl ${line}`, '--timeout', `${patienceMs}ms`, ...tlsFlags(files))
    await Promise.all(nodes.stores.map(store => store.stop()))
    await Promise.all(nodes.pd.map(member => member.stop()))
  }
  const restoreCatalog = async (catalog: KarstClient): Promise<Pick<RecordedReplicas, 'fence'>> => {
    const fence = (await catalog.lock('report', { ttlMs: 3_600_000 })).toJSON()
    const point = await catalog.pd.tso(1)
    await catalog.transact(txn => txn.put('price', 'wrong'))
    await untilLogged(catalog)
    await karst(`backup restore ${location} --keyspace catalog --replace --to ${point}`)
    await karst(`backup create ${location} --continuous`)
    return { fence }
  }
  try {
    if (isLogged) await createTenants()
    await start()
    await nodes.untilReplicated()
    await writeRows(root, nodes, 'first')
    await writeEtcdKeys(pd[0]!, 'first')
    await karst('ctl region split --key m')
    const shop = await clientOf(ordersKeyspace(release))
    const table = await library.openTable(shop, orders)
    await shop.transact(txn => table.insert(txn, [1, 2].map(orderOf)))
    const catalog = isLogged ? await clientOf('catalog') : undefined
    await catalog?.transact(txn => txn.put('price', 'right'))
    if (isLogged) await karst(`backup create ${location} --continuous`)
    const restored = isWriteOnce ? await restoreCatalog(catalog!) : {}
    await nodes.untilReplicated(2)

    await nodes.stores[2]!.stop('SIGKILL')
    await writeRows(root, nodes, 'second')
    await karst('ctl region split --key t/05 --mode txn')
    await shop.transact(txn => table.insert(txn, orderOf(3)))
    const tenants = isLogged ? { ...(await karst('ctl keyspace list')), ...(await karst('ctl grant list')) } : undefined
    const shopId = tenants?.keyspaces!.find(({ name }) => name === 'shop')!.id
    const open = isWriteOnce ? await leaveOpen(nodes, shopId!) : undefined
    if (isLogged) await untilLogged(shop)

    await fillLog(nodes, savedAfter - 80)
    const lagging = await logOf(nodes.pd[2]!)
    await nodes.pd[2]!.stop('SIGKILL')
    await fillLog(nodes, savedAfter + 10)
    await writeEtcdKeys(pd[0]!, 'second')
    if (isWriteOnce) await karst('ctl config set pd leadership.confirm-by=lease')
    const saved = await waitFor('two members to save their state', patienceMs, async () => {
      const logs = await Promise.all(nodes.pd.slice(0, 2).map(logOf))
      return logs.every(({ first }) => first > 1) ? logs : undefined
    })
    const recorded = {
      pdLogs: [...saved, lagging],
      etcd: await etcdKeysOf(pd[0]!),
      keyspaces: tenants?.keyspaces,
      grants: tenants?.grants,
      ...restored,
      open,
      atMs: Date.now(),
    }
    writeFileSync(join(home, 'replicated.json'), JSON.stringify(recorded))
  } finally {
    await nodes.kill()
    await Promise.all([cli.close(), ...clients.map(client => client.close())])
  }
  pack(`${release}-replicated`, home, /^(pd-|store-|backups\/|replicated\.json$|master\.key$)/)
}
