/** Splits the target's empty regions at the backup's keys and spreads them, so that all stores take part in a restore. */
import { setTimeout as sleep } from 'node:timers/promises'
import { KarstError } from '../client/errors.js'
import { compareBytes } from '../common/encoding/bytes.js'
import type { RegionId } from '../common/ids.js'
import { encodeBytes } from '../common/encoding/memcomparable.js'
import { isBeforeEnd } from '../common/keys/key-range.js'
import { isInSharedSpace } from '../common/keys/row-kinds.js'
import { PdRefusedError } from '../pd/api.js'
import type { ClusterLink } from './cluster-link.js'
import { fileBytes } from './format.js'
import type { DataFile } from './format.js'

/** The target size of a pre-split region: below the default size at which a store splits a region. */
const regionBytesMax = 64 << 20
const regionsPerStore = 2
const splitKeysMax = 128
const scatterMsMax = 60_000

export function splitKeys(files: readonly DataFile[], stores: number): Uint8Array[] {
  const keyed = files
    .filter(({ kind }) => kind === 'put' || kind === 'raw')
    .map(({ kind, firstKey, bytes }) => ({ kind, bytes, key: Buffer.from(firstKey, 'hex') }))
    .sort((a, b) => compareBytes(a.key, b.key))
  const total = keyed.reduce((sum, { bytes }) => sum + bytes, 0)
  const regionBytes = Math.max(fileBytes, Math.min(regionBytesMax, total / (regionsPerStore * stores)))
  // Whether the backup has API V1 transactions, whose clients break on a region boundary at a raw key.
  const hasSharedTxn = keyed.some(({ kind, key }) => kind === 'put' && isInSharedSpace(key))
  const keys: Uint8Array[] = []
  let filled = 0
  for (const { kind, key, bytes } of keyed) {
    if (filled >= regionBytes && !(kind === 'raw' && hasSharedTxn && isInSharedSpace(key))) {
      keys.push(encodeBytes(key))
      filled = 0
    }
    filled += bytes
  }
  return keys
}

/**
 * Pre-splits and scatters the target's regions. Stores and PD also do that by themselves, so a failure only slows the restore. @returns a
 * warning
 */
export async function presplit(
  link: ClusterLink,
  stores: number,
  files: readonly DataFile[],
): Promise<string | undefined> {
  const created = new Set<RegionId>()
  try {
    for (let keys = splitKeys(files, stores); keys.length > 0; ) {
      const settings = { kind: 'idempotentWrite', timeoutMs: 30_000, signal: undefined } as const
      let covered = 1
      const outcome = await link.router.call(
        'SplitRegion',
        { key: keys[0]!, isBefore: false },
        (context, { region }) => {
          const inside = keys.slice(0, splitKeysMax).filter(key => isBeforeEnd(key, region.endKey))
          const wanted = inside.filter(key => compareBytes(key, region.startKey) > 0)
          covered = inside.length
          return wanted.length === 0 ? undefined : { context, keys: wanted }
        },
        settings,
      )
      if (outcome.kind === 'failed') throw outcome.error
      for (const { regionId } of outcome.kind === 'done' ? outcome.value.regions : []) created.add(regionId)
      keys = keys.slice(Math.max(1, covered))
    }
    if (stores > 1 && created.size > 0) await scatter(link, [...created])
    return undefined
  } catch (error) {
    if (!(error instanceof KarstError || error instanceof PdRefusedError)) throw error
    return `regions were not split and scattered in advance: ${error.message}`
  }
}

/** Scatters the regions and waits for the moves, because moving a region is cheapest while it is empty. */
async function scatter({ pd }: ClusterLink, regionIds: readonly RegionId[]): Promise<void> {
  const untilMs = performance.now() + scatterMsMax
  for (let at = 0; at < regionIds.length; at += splitKeysMax) {
    const batch = regionIds.slice(at, at + splitKeysMax)
    // PD rejects a region until its leader has reported it.
    for (let left = batch, attempt = 0; left.length > 0 && attempt < 10; attempt++) {
      await sleep(attempt * 20)
      left = (await pd.scatterRegions(left, 'restore')).map(({ regionId }) => regionId as RegionId)
    }
    const isMoving = async (): Promise<boolean> =>
      (await pd.getOperators(batch)).some(({ status }) => ['waiting', 'running'].includes(status))
    while (performance.now() < untilMs && (await isMoving())) await sleep(50)
  }
}
