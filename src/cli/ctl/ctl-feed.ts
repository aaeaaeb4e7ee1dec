/** `karst ctl feed`: lists the subscriptions of change feeds. */
import { Option, type Command } from 'commander'
import { toHex } from '../../common/encoding/bytes.js'
import type { PdClient } from '../../pd/api.js'
import type { Connection } from '../../client/connect/connection.js'
import { exitCodes } from '../../runtime/process/command-error.js'
import { listedSubscriptionsMax, type FeedSubscription, type SubscriptionList } from '../../wire/feed-messages.js'
import type { StoreMeta } from '../../wire/messages.js'
import { integerOption } from '../arguments.js'
import { boundText } from '../key-modes.js'
import { printFilters, printJson, printLine, printTable } from '../output.js'
import { idOption, mustStore, onCluster } from './ctl-cluster.js'
import { mustNode } from './ctl-node.js'
import { storeRef } from '../../transport/api.js'

interface FeedOptions {
  readonly limit: number
  readonly store?: number
  readonly node?: string
}

type Found = FeedSubscription & { readonly storeId: number }

const requestMsMax = 5_000

export function addFeed(ctl: Command): void {
  ctl
    .command('feed')
    .description(
      'list the subscriptions of change feeds, longest delay first; exits with 1 if a store does not respond',
    )
    .option('--limit <subscriptions>', 'maximum number of subscriptions', integerOption(1, listedSubscriptionsMax), 50)
    .option('--store <id>', 'only those of this store', idOption)
    .addOption(new Option('--node <name>', "only those of this node's stores").conflicts('store'))
    .action(async (given: FeedOptions, command: Command) => {
      await onCluster(command, async (connection, options) => {
        const stores = await storesOf(connection.pd, given)
        const lists = await Promise.all(stores.map(store => fetchList(connection, store, given.limit)))
        const storesWithoutAnswer = stores.filter((_store, at) => lists[at] === undefined).map(store => store.storeId)
        const count = lists.reduce((sum, list) => sum + (list?.count ?? 0), 0)
        const shown = stores
          .flatMap(({ storeId }, at) => lists[at]?.subscriptions.map(one => ({ storeId, ...one })) ?? [])
          .sort((left, right) => right.delayMs - left.delayMs)
          .slice(0, given.limit)
        if (storesWithoutAnswer.length > 0) process.exitCode = exitCodes.failed
        if (options.json) return printJson({ count, subscriptions: shown.map(jsonOf), storesWithoutAnswer })
        if (count === 0) {
          printLine('no subscriptions')
          return printFilters({ store: given.store, node: given.node })
        }
        printTable(['delay', 'store', 'region', 'consumer', 'state', 'from', 'to'], shown.map(rowOf))
        if (count > shown.length) printLine(`and ${count - shown.length} more, with no longer delay`)
      })
    })
}

async function storesOf(pd: PdClient, { store, node }: FeedOptions): Promise<readonly StoreMeta[]> {
  if (node !== undefined) return (await mustNode(pd, node)).stores
  const stores = await pd.getStores()
  return store === undefined ? stores.filter(({ state }) => state !== 'tombstone') : [mustStore(stores, store)]
}

async function fetchList(
  connection: Connection,
  { storeId, address }: StoreMeta,
  subscriptionsMax: number,
): Promise<SubscriptionList | undefined> {
  const channel = connection.channel(address, storeRef(storeId))
  const response = await channel.call('ListSubscriptions', { subscriptionsMax }, { timeoutMs: requestMsMax })
  const result = response.answered ? response.result : { ok: false as const, error: response.failure }
  if (result.ok) return result.value
  process.stderr.write(`could not get subscriptions from store ${storeId}: ${result.error.kind}\n`)
  return undefined
}

const jsonOf = ({ start, end, ...found }: Found): object => ({
  ...found,
  resolvedTs: String(found.resolvedTs),
  delayMs: Math.round(found.delayMs),
  startKey: toHex(start),
  endKey: toHex(end),
})

const rowOf = ({ delayMs, storeId, regionId, consumer, state, isPaused, start, end }: Found): unknown[] => [
  `${(delayMs / 1_000).toFixed(1)} s`,
  storeId,
  regionId,
  consumer,
  isPaused ? `${state}, consumer not reading` : state,
  boundText(start, 'the start'),
  boundText(end, 'the end'),
]
