/** `karst ctl slow`: lists the slowest recent requests of all stores. */
import type { Command } from 'commander'
import { userKey } from '../../client/txn/errors.js'
import { toHex } from '../../common/encoding/bytes.js'
import type { Connection } from '../../client/connect/connection.js'
import { exitCodes, usageError } from '../../runtime/process/command-error.js'
import type { Requests, StoreMeta } from '../../wire/messages.js'
import { slowKeptMs, slowRequestsMax, worstOf, type SlowRequest } from '../../wire/latency-messages.js'
import { durationOption, integerOption } from '../arguments.js'
import { onCluster } from './ctl-cluster.js'
import { bytesJson } from '../bytes-text.js'
import { storedKeyText } from '../key-modes.js'
import { printFilters, printJson, printLine, printTable } from '../output.js'
import { msText, waterfallSummary } from '../waterfall.js'
import { storeRef } from '../../transport/api.js'

type Found = SlowRequest & { readonly storeId: number }

const requestMsMax = 5_000

export function addSlow(ctl: Command): void {
  ctl
    .command('slow')
    .description('list the slowest requests of the last hour on all stores; exits with 1 if a store does not respond')
    .option('--limit <requests>', 'maximum number of requests', integerOption(1, slowRequestsMax), 20)
    .option('--since <duration>', 'show only requests that finished within this time', durationOption, slowKeptMs)
    .action(async ({ limit, since }: { readonly limit: number; readonly since: number }, command: Command) => {
      if (since < 1 || since > slowKeptMs)
        throw usageError('--since must be from 1ms to 1h: stores keep slow requests for one hour')
      await onCluster(command, async (connection, options) => {
        const stores = (await connection.pd.getStores()).filter(store => store.state !== 'tombstone')
        const responses = await Promise.all(
          stores.map(store => fetchSlow(connection, store, { slowMax: limit, slowWithinMs: Math.ceil(since) })),
        )
        const storesWithoutAnswer = stores
          .filter((_store, at) => responses[at] === undefined)
          .map(store => store.storeId)
        const worst = worstOf(
          responses.flatMap(response => response ?? []),
          limit,
        )
        if (options.json) printJson({ requests: worst.map(jsonOf), storesWithoutAnswer })
        else if (worst.length === 0) printLine('no slow requests')
        else
          printTable(['took', 'on', 'request', 'region', 'key', 'ended', 'outcome', 'time breakdown'], worst.map(rowOf))
        if (!options.json && worst.length === 0 && since < slowKeptMs) printFilters({ since: `${since / 1_000}s` })
        if (storesWithoutAnswer.length > 0) process.exitCode = exitCodes.failed
      })
    })
}

async function fetchSlow(
  connection: Connection,
  store: StoreMeta,
  request: Requests['StoreVitals'],
): Promise<Found[] | undefined> {
  const { storeId, address } = store
  const response = await connection
    .channel(address, storeRef(storeId))
    .call('StoreVitals', request, { timeoutMs: requestMsMax })
  const result = response.answered ? response.result : { ok: false as const, error: response.failure }
  if (result.ok) return result.value.slow.map(one => ({ storeId, ...one }))
  process.stderr.write(`could not get slow requests from store ${storeId}: ${result.error.kind}\n`)
  return undefined
}

const jsonOf = (found: Found): object => ({
  ...found,
  key: bytesJson(userKey(found.key), false),
  wireKey: toHex(found.key),
})

const rowOf = ({ storeId, kind, regionId, key, msAgo, outcome, waterfall }: Found): unknown[] => [
  msText(waterfall.totalMs),
  `store ${storeId}`,
  kind,
  regionId || '',
  key.length === 0 ? '' : storedKeyText(key),
  `${Math.round(msAgo / 1_000)} s ago`,
  outcome,
  waterfallSummary(waterfall),
]
