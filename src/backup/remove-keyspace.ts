/**
 * Removes a keyspace: marks it as a tombstone, destroys its keys, checks that they are gone, and frees its name.
 *
 * A command does this, and PD never does it by itself. A PD that was rebuilt or restored may hold an old mark, and no such state may
 * delete data without an operator. An interrupted removal leaves a tombstone, which stores refuse, and is finished by running it again.
 * It is here because it needs the same access to the stores as a restore that is abandoned.
 */
import { destroyRange } from '../client/destroy-range.js'
import { InvalidArgumentError } from '../client/errors.js'
import { restoreLost } from '../meta/files/restore-record.js'
import { incarnationOf } from '../meta/keyspace-restores.js'
import { keyspaceRanges } from '../meta/keyspaces.js'
import type { Registry } from '../meta/registry.js'
import { removalRunOf } from '../meta/restore-machine.js'
import type { KeyspaceInfo } from '../pd/api.js'
import type { Requests, Responses } from '../wire/messages.js'
import type { ClusterLink } from './cluster-link.js'
import { firstKeyIn } from './contents.js'
import { drainRestores } from './drain.js'

export { isFenceRefusal } from './cluster-link.js'
export { fetchRegistry } from './registry.js'

/** A write that a store had accepted before the keyspace was disabled can be applied after the first round. */
const roundsMax = 3

/** @returns the stores' responses, and the ids of those that gave none */
export async function surveyKeyspaces(
  link: ClusterLink,
  request: Requests['SurveyKeyspaces'],
  skipped: readonly number[] = [],
): Promise<{ readonly responses: readonly Responses['SurveyKeyspaces'][]; readonly silent: readonly number[] }> {
  const stores = (await link.pd.getStores()).filter(({ state }) => state !== 'tombstone')
  const results = await Promise.all(
    stores.map(async ({ storeId, address }) =>
      skipped.includes(storeId) ? undefined : await link.callStore({ storeId, address }, 'SurveyKeyspaces', request),
    ),
  )
  return {
    responses: results.flatMap(result => (result?.ok === true ? [result.value] : [])),
    silent: stores.filter((_store, at) => results[at]?.ok !== true).map(({ storeId }) => storeId),
  }
}

/** Feeds of the keyspace alone have ended. Those of a wider range get no event for the destroyed rows. */
async function checkFeeds(link: ClusterLink, { id, name }: KeyspaceInfo): Promise<void> {
  const { responses, silent } = await surveyKeyspaces(link, { ids: [id], subject: 'feeds' })
  const feeds = [...new Set(responses.flatMap(response => response.feeds))]
  if (feeds.length === 0 && silent.length === 0) return
  if (feeds.length === 0)
    throw new InvalidArgumentError(
      `store ${silent.join(', ')} did not say whether a change feed covers keyspace "${name}". Start the store, or remove it from the ` +
        'cluster, or pass --ignore-feeds',
    )
  throw new InvalidArgumentError(
    `the change feed of ${feeds.join(', ')} covers keyspace "${name}", and would not learn that its rows are deleted. Stop the feed, or ` +
      'pass --ignore-feeds',
  )
}

export interface RemovalOptions {
  /** As read before the keyspace was chosen and confirmed. The rows of a later restore are not deleted. */
  readonly registry: Registry
  readonly ignoresFeeds: boolean
  /** The time limit for one round of deletion. */
  readonly timeoutMs: number
  /** Runs once the rows are gone. PD and the stores accept the link's writes only during a removal of the keyspace. */
  readonly cleanUp?: (fenced: ClusterLink) => Promise<void>
}

/** Rejects with KarstError, PdUnavailableError or PdRefusedError. */
export async function removeKeyspace(
  link: ClusterLink,
  keyspace: KeyspaceInfo,
  options: RemovalOptions,
): Promise<void> {
  const { id, name } = keyspace
  // A later restore may fill the same number, and a late destruction must not reach its rows.
  const fenced = link.forRestore(() => removalRunOf(id))
  const { pd, router } = fenced
  const [raw, txn] = keyspaceRanges(id)
  if (!options.ignoresFeeds && keyspace.state !== 'enabled') await checkFeeds(link, keyspace)
  const incarnation = incarnationOf(options.registry, id)
  await pd.changeKeyspace({ action: 'beginRemoval', name, id, incarnation })
  for (let round = 1; ; round++) {
    // The removal may have ended a restore.
    await drainRestores(link, [raw, txn])
    // The transactional keys come first, because a log backup may refuse their destruction.
    for (const range of [txn, raw]) await destroyRange(router, pd, range, options.timeoutMs)
    if (((await firstKeyIn(link, 'txn', txn)) ?? (await firstKeyIn(link, 'raw', raw))) === undefined) break
    // If this command was suspended, the rows may be those of a restore that has brought the number back.
    if ((await pd.listKeyspaces({ startId: id })).keyspaces.find(one => one.id === id)?.state !== 'tombstone')
      throw new InvalidArgumentError(`another command has finished the removal of keyspace "${name}"`, {
        cause: restoreLost.code,
      })
    if (round === roundsMax)
      throw new InvalidArgumentError(`rows keep arriving in keyspace "${name}": stop the import that writes them`)
  }
  await options.cleanUp?.(fenced)
  await pd.changeKeyspace({ action: 'finishRemoval', name, id, incarnation })
  // Stores reclaim the space by themselves too, only later. So one that refuses is no failure.
  const stores = (await pd.getStores()).filter(({ state }) => state !== 'tombstone')
  await Promise.all(
    stores.flatMap(store =>
      [txn, raw].map(range => link.callStore(store, 'CompactRange', { ...range, isPoll: false })),
    ),
  )
}
