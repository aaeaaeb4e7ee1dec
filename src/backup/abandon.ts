/** Gives up an unfinished restore, and either deletes or keeps the rows that it has written. */
import { destroyRange } from '../client/destroy-range.js'
import { KarstError } from '../client/errors.js'
import { RawClient } from '../client/raw-client.js'
import type { Ts } from '../common/ids.js'
import type { RestoreRecord } from '../meta/files/restore-record.js'
import { firstHistory } from '../meta/histories.js'
import { keyspaceMax, keyspaceOf, sharedKeyspace, userKeyOf } from '../rawkv/codec.js'
import { chainOf } from './catalog.js'
import type { ClusterLink } from './cluster-link.js'
import { compareTarget } from './compare.js'
import { contentsOf, firstKeyIn, selectedKeyspace, type Contents, type Space } from './contents.js'
import { BackupError, isDamage } from './errors.js'
import { findChange } from './foreign-changes.js'
import { beginHistory } from './registry.js'
import { locationArguments, RestoreState } from './restore-state.js'
import { describeKey, describeSpace, destroyableRanges, prefixRange } from './spaces.js'
import type { BackupStorage } from './storage/api.js'
import type { WorkOptions } from './tasks.js'

export interface AbandonOptions extends WorkOptions {
  /** Also delete rows that are not known to be the backup's. */
  readonly isForced: boolean
}

export interface Abandoned {
  readonly name: string
  /** A description of the keyspaces that were emptied. */
  readonly emptied: readonly string[]
  readonly warnings?: readonly string[]
}

const keepAdvice = 'To end the restore and keep all rows, pass --keep-data'

async function unfinished(state: RestoreState): Promise<RestoreRecord> {
  await state.reviveInPd()
  const record = await state.read()
  if (record === undefined)
    throw new BackupError('NoRestore', 'the cluster has no unfinished restore. Nothing was changed')
  return record
}

/** Removes the mark, which opens the keyspaces, and keeps the rows. @throws BackupError, KarstError, PdUnavailableError, PdRefusedError */
export async function forgetRestore(link: ClusterLink): Promise<Abandoned> {
  const state = new RestoreState(link)
  const { name, keyspaceIds } = await unfinished(state)
  const warnings: string[] = []
  await state.renew()
  // This is the way out of a restore that cannot go on, so it must not need a region that has lost its quorum.
  await state.drain().catch((error: unknown) => {
    if (!(error instanceof KarstError)) throw error
    warnings.push(`a write that a store had already accepted from the restore may still take effect: ${error.message}`)
  })
  await state.whileOwn(async () => {
    await beginHistory(state.fenced, keyspaceIds ?? ['all'], { ...firstHistory, beganTs: await link.pd.tso(1) })
    await state.unmark()
  })
  return { name, emptied: [], ...(warnings.length > 0 && { warnings }) }
}

/** Deletes the restored rows, and then the restore record. @throws BackupError, KarstError, PdUnavailableError, PdRefusedError */
export async function abandonRestore(
  link: ClusterLink,
  storage: BackupStorage,
  options: AbandonOptions,
): Promise<Abandoned> {
  const state = new RestoreState(link)
  const record = await unfinished(state)
  const contents = await contentsFor(record, storage)
  await state.claim({ ...record, location: locationArguments(storage) })
  if (!options.isForced) await checkOnlyRestored(link, contents, record, options)
  // A log may have written to any transactional keyspace.
  const logRanges = record.point === undefined ? [] : destroyableRanges
  await state.whileOwn(async () => {
    for (const space of contents.spaces) await deleteSpace(state.fenced, space)
    for (const range of logRanges) await destroyRange(state.fenced.router, link.pd, range, link.timeoutMs)
  })
  const emptied = [
    ...contents.spaces.map(({ kind, prefix }) => [kind, prefixRange(prefix)] as const),
    ...logRanges.map(range => ['txn', range] as const),
  ]
  for (const [kind, range] of emptied) {
    const key = await firstKeyIn(link, kind, range)
    if (key === undefined) continue
    throw new BackupError(
      'TargetNotEmpty',
      `${describeKey(kind, key)} was written during the deletion. Stop the restore and all clients, ` +
        'and run the command again',
    )
  }
  await state.clear()
  const names = [
    ...contents.spaces.map(({ prefix }) => describeSpace(prefix)),
    ...logRanges.map(() => 'all transactional keys'),
  ]
  return { name: record.name, emptied: [...new Set(names)] }
}

/** For a restore to a point it has only the raw rows, because the log has changed the others. */
async function contentsFor(
  { name, clusterId, ts, point, keyspace }: RestoreRecord,
  storage: BackupStorage,
): Promise<Contents> {
  try {
    const chain = await chainOf(storage, name)
    const { folder, manifest } = chain.at(-1)!
    const contents = contentsOf(chain, { only: selectedKeyspace(chain, keyspace) })
    if (manifest.clusterId === clusterId && point !== undefined)
      return { ...contents, steps: [], spaces: contents.spaces.filter(({ kind }) => kind === 'raw') }
    if (manifest.clusterId === clusterId && manifest.ts === ts) return contents
    throw new BackupError('LocationMismatch', `${folder.describe('')} is not the backup that was being restored`)
  } catch (cause) {
    if (!(cause instanceof BackupError)) throw cause
    throw new BackupError(
      cause.code,
      `${cause.message}. Only the manifest tells which keyspaces to empty. ${keepAdvice}`,
      { cause },
    )
  }
}

async function checkOnlyRestored(
  link: ClusterLink,
  contents: Contents,
  { firstTs, ts, point }: RestoreRecord,
  options: WorkOptions,
): Promise<void> {
  const advice = `Nothing was deleted. To delete all rows of the backup's keyspaces anyway, pass --force. ${keepAdvice}`
  const { foreign } = await compareTarget(link, contents, {
    ...options,
    firstTs: BigInt(firstTs) as Ts,
    isFinal: false,
  }).catch((cause: unknown) => {
    if (!isDamage(cause)) throw cause
    throw new BackupError(
      cause.code,
      `cannot compare the cluster's rows with the backup: ${cause.message}. ${advice}`,
      { cause },
    )
  })
  if (foreign !== undefined)
    throw new BackupError('TargetMismatch', `${foreign} in the cluster is not from the backup. ${advice}`)
  const change = point && (await findChange(link, BigInt(ts) as Ts, undefined, options)).change
  if (change !== undefined) throw new BackupError('TargetMismatch', `${change}. ${advice}`)
}

async function deleteSpace(link: ClusterLink, { kind, prefix }: Space): Promise<void> {
  const { router, pd, timeoutMs } = link
  if (kind === 'txn') return await destroyRange(router, pd, prefixRange(prefix), timeoutMs)
  const keyspace = keyspaceOf(prefix) ?? sharedKeyspace
  const raw = new RawClient(router, keyspace, timeoutMs)
  if (keyspace !== keyspaceMax) return await raw.deleteRange({ all: true }, { retryUndetermined: true })
  // Delete key by key, because this keyspace also holds the cluster's own records, which `rawPages` leaves out.
  for await (const { rows } of link.rawPages(prefixRange(prefix)))
    await raw.batchDelete(rows.map(({ key }) => userKeyOf(key)))
}
