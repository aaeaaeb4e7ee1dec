/** The backup, commands and target states that the tests of late requests share. */
import assert from 'node:assert/strict'
import { join } from 'node:path'
import type { Test } from 'tap'
import { abandonRestore } from '../../src/backup/abandon.js'
import type { ClusterLink } from '../../src/backup/cluster-link.js'
import { createBackup } from '../../src/backup/create.js'
import { abandonKeyspace, restoreKeyspace, restoreToAbandon } from '../../src/backup/keyspace/restore.js'
import { fetchRegistry } from '../../src/backup/registry.js'
import { removeKeyspace } from '../../src/backup/remove-keyspace.js'
import { restoreBackup } from '../../src/backup/restore.js'
import { restorePoint } from '../../src/backup/restore-point.js'
import { RestoreState } from '../../src/backup/restore-state.js'
import { DirectoryStorage } from '../../src/backup/storage/directory.js'
import { utf8 } from '../../src/common/encoding/bytes.js'
import { encodeBytes } from '../../src/common/encoding/memcomparable.js'
import { PackedRows } from '../../src/common/encoding/rows.js'
import type { Ts } from '../../src/common/ids.js'
import { tsZero } from '../../src/common/keys/ts-codec.js'
import { err } from '../../src/common/result.js'
import { keyspacesOf } from '../../src/meta/keyspaces.js'
import { keyspaceMax } from '../../src/rawkv/codec.js'
import { startCluster, type Cluster } from '../../src/server/cluster.js'
import type { Requests } from '../../src/wire/messages.js'
import { onFaultyLink, type Fault } from './faulty-link.js'
import { onCluster } from './kit.js'
import { LogMaker } from './log-kit.js'

export const work = { concurrency: 1, bytesPerSecond: 0, withMetadata: true, isDirect: false }
export const rule = { group_id: 'app', id: 'all', start_key: '', end_key: '', role: 'voter', count: 1 }
export const putEtcd = (link: ClusterLink, value: string): Promise<unknown> =>
  link.callPd('PdIngest', { afterTs: tsZero, rows: PackedRows.of([{ key: utf8('/app'), value: utf8(value) }]) })

export type Command = (link: ClusterLink) => Promise<unknown>
export const remove: Command = async link => {
  const registry = await fetchRegistry(link)
  await removeKeyspace(link, keyspacesOf(registry).byId(1)!, { registry, ignoresFeeds: true, timeoutMs: 60_000 })
}

export const unimplemented = { answered: true, result: err({ kind: 'Unimplemented', what: 'it' } as const) } as const

const beforeOpening: Fault = ({ request }) =>
  (request as Requests['RestoreKeyspace']).action === 'finish' ? unimplemented : undefined
export const other = { clusterId: '1', ts: '1', name: 'other', location: '', firstTs: '1' }
export const markOther = (cluster: Cluster): Promise<unknown> =>
  onCluster(cluster, link => new RestoreState(link).claim({ ...other, prefixes: [] }))

/** Starts a cluster with rows in three keyspaces, and gives it a backup and a log. */
async function backUpSource(t: Test) {
  const location = join(t.testdir(), 'location')
  const storage = new DirectoryStorage(location)
  const source = await startCluster({ stores: 1 })
  t.teardown(() => source.close())
  const from = source.client()
  await from.pd.changeKeyspace({ action: 'create', name: 'shop', id: 1 })
  for (const keyspace of [0, 1, keyspaceMax]) await source.client({ keyspace }).raw.put('raw', 'restored')
  await from.transact(txn => txn.put('txn', 'restored'))
  await from.pd.setPlacement(JSON.stringify([rule]))
  await onCluster(source, link => putEtcd(link, 'restored'))
  const log = new LogMaker(location, String(from.pd.clusterId), await from.pd.tso(1))
  await onCluster(source, link =>
    createBackup(link, storage, { ...work, isIncremental: false, holdMs: 0, karstVersion: 'test' }),
  )
  const startTs = await from.pd.tso(1)
  const commitTs = await from.pd.tso(1)
  await log.flush(1, [
    { key: encodeBytes(utf8('x\0\0\0logged')), startTs, commitTs, isDelete: false, value: utf8('v') },
  ])
  const pointTs: Ts = await from.pd.tso(1)
  log.checkpoint(pointTs)
  await log.claimBackups()

  return { source, storage, pointTs }
}

/** The commands that restore a new source's backup, and the states that they leave in a target. */
export async function startSource(t: Test) {
  const { source, storage, pointTs } = await backUpSource(t)
  const restore: Command = link => restoreBackup(link, storage, work)
  const toPoint: Command = link => restorePoint(link, storage, { ...work, to: { fromTs: pointTs, toTs: pointTs } })
  const abandon: Command = link => abandonRestore(link, storage, { ...work, isForced: true })
  const fill: Command = link => restoreKeyspace(link, storage, { ...work, keyspace: 'shop' })
  const abandonFill: Command = async link =>
    await abandonKeyspace(link, (await restoreToAbandon(link, storage, 'shop'))!)

  /** Stops a restore before it compares and ends, as kill -9 would. */
  async function interrupt(cluster: Cluster): Promise<void> {
    const controller = new AbortController()
    const onProgress = ({ done, total }: { done: number; total: number }): void => {
      if (done === total) controller.abort()
    }
    const options = { ...work, signal: controller.signal, onProgress }
    await assert.rejects(
      onCluster(cluster, link => restoreBackup(link, storage, options)),
      { name: 'AbortError' },
    )
  }

  const halfFilled = { first: (cluster: Cluster) => assert.rejects(onFaultyLink(cluster, beforeOpening, fill)) }
  const disabled = {
    first: (cluster: Cluster) =>
      onCluster(cluster, link => fill(link).then(() => link.pd.changeKeyspace({ action: 'disabled', name: 'shop' }))),
  }
  return { source, storage, restore, toPoint, abandon, fill, abandonFill, interrupt, halfFilled, disabled }
}
