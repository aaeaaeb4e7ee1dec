/** What the restore of a keyspace checks in the cluster that gets it. */
import { compareBytes, concatBytes, utf8 } from '../../common/encoding/bytes.js'
import { encodeBytes } from '../../common/encoding/memcomparable.js'
import { tsMax } from '../../common/keys/ts-codec.js'
import { inKeyspace, keyspaceRanges, type Keyspace } from '../../meta/keyspaces.js'
import { unfinishedRestores } from '../../meta/keyspace-restores.js'
import type { ClusterLink } from '../cluster-link.js'
import { firstKeyIn } from '../contents.js'
import { BackupError } from '../errors.js'
import { fetchRegistry } from '../registry.js'
import { surveyKeyspaces } from '../remove-keyspace.js'
import { describeKey, prefixRange } from '../spaces.js'

/** A failure that running the restore again cannot mend. */
export class FinalError extends BackupError {}

/** The key in which TiDB records that it has initialized its keyspace. */
const tidbKey = concatBytes(utf8('x\0\0\0m'), encodeBytes(utf8('BootstrapKey')))

/** TiDB keeps its keyspace's number in etcd keys, rules and caches, which a restore does not move. */
export async function checkNotTidb(link: ClusterLink, id: number, name: string): Promise<void> {
  if ((await firstKeyIn(link, 'txn', prefixRange(inKeyspace(tidbKey, id)))) === undefined) return
  throw new FinalError(
    'TargetMismatch',
    `keyspace "${name}" holds a TiDB database, which cannot get another number or a point in time alone. Restore the whole backup into ` +
      'a new cluster, and copy the tables back with SQL',
  )
}

export async function feedsOf(link: ClusterLink, id: number): Promise<string[]> {
  const { responses } = await surveyKeyspaces(link, { ids: [id], subject: 'feeds' })
  return [...new Set(responses.flatMap(response => response.feeds))]
}

/** Stores refuse an ingest under a change feed, which would miss the rows. */
export async function checkNoFeed(link: ClusterLink, id: number): Promise<void> {
  const feeds = await feedsOf(link, id)
  if (feeds.length === 0) return
  throw new BackupError(
    'TargetMismatch',
    `the change feed of ${feeds.join(', ')} covers keyspace ${id}, and would miss the restored rows. Stop the feed`,
  )
}

async function hasLock(link: ClusterLink, id: number): Promise<boolean> {
  const { start, end } = keyspaceRanges(id)[1]
  for (let from = start; from.length > 0 && compareBytes(from, end) < 0;) {
    const scan = { start: from, end, maxTs: tsMax, locksMax: 1 }
    const { value, route } = await link.call('KvScanLock', 'read', from, context => ({ context, ...scan }))
    if (value.locks.length > 0) return true
    from = value.resume ?? route.region.endKey
  }
  return false
}

async function checkEmpty(link: ClusterLink, { id, name }: Keyspace, isClosed: boolean): Promise<void> {
  const [raw, txn] = keyspaceRanges(id)
  const refusal = (what: string): BackupError =>
    new BackupError(
      'TargetNotEmpty',
      `the target already has ${what}. Nothing was written. Restore a copy beside keyspace "${name}" with --as NAME, or take its place ` +
        'with --replace',
    )
  // A transaction that has prewritten its keys can commit in a disabled keyspace. So locks are looked for before rows.
  if (isClosed && (await firstKeyIn(link, 'txn', txn)) === undefined && (await hasLock(link, id)))
    throw refusal(`an open transaction in keyspace ${id}`)
  for (const [kind, range] of [['txn', txn] as const, ['raw', raw] as const]) {
    const key = await firstKeyIn(link, kind, range)
    if (key !== undefined)
      throw refusal(`${kind === 'raw' ? kind : 'transactional'} data in keyspace ${id} (${describeKey(kind, key)})`)
  }
}

/**
 * Disables the keyspace whose place a restore is to take, unless it has rows. Its application could otherwise commit on no data.
 * @param begin  runs then. If it fails and no restore has begun, the keyspace is enabled again
 */
export async function closeEmpty(link: ClusterLink, keyspace: Keyspace, begin: () => Promise<void>): Promise<void> {
  const { id, name, state } = keyspace
  await checkEmpty(link, keyspace, false)
  try {
    const { unconfirmedStoreIds } = await link.pd.changeKeyspace({ action: 'disabled', name, id })
    if (unconfirmedStoreIds.length > 0)
      throw new BackupError(
        'TargetMismatch',
        `store ${unconfirmedStoreIds.join(', ')} has not confirmed that keyspace "${name}" is closed. Nothing was written. Start the ` +
          'store, or remove it from the cluster',
      )
    await checkEmpty(link, keyspace, true)
    await begin()
  } catch (error) {
    const reopen = async (): Promise<void> => {
      // Another command may have begun, or this one's response may have been lost.
      if (unfinishedRestores(await fetchRegistry(link)).some(one => one.name === name)) return
      await link.pd.changeKeyspace({ action: 'enabled', name, id })
    }
    if (state === 'enabled')
      await reopen().catch((failure: unknown) => {
        if (error instanceof Error) error.message += `. Keyspace "${name}" may be disabled now: ${String(failure)}`
      })
    throw error
  }
}
