/** Splits the target's empty regions at the backup's keys and spreads them, so that all stores take part in a restore. */
import { setTimeout as sleep } from 'node:timers/promises'
import { KarstError } from '../client/errors.js'
import { compareBytes } from '../common/encoding/bytes.js'
import type { RegionId } from '../common/ids.js'
import { encodeBytes } from '../common/encoding/memcomparable.js'
import { isBeforeEnd } from '../common/keys/key-range.js'
import { isInSharedSpace } from '../common/keys/row-kinds.js'
import { PdRefusedError, PdUnavailableError } from '../pd/api.js'
import type { ClusterLink, SplitSizes } from './cluster-link.js'
import { byFirstKey, fileBytes, spaceOfFile } from './format.js'
import { groupsIn, totalOf, type Piece } from './pieces.js'
import type { WorkOptions } from './tasks.js'

const regionsPerStore = 2
const splitKeysMax = 128
/** A new region is on the stores of the one that was split, so regions are scattered before this many more are made. */
const unscatteredMax = 1_024
const scatterMsMax = 60_000
/** Of the regions of one request, this many may still be moving when the next are made. Some cannot move, for example after a failure. */
const stragglersMax = 16
/** Splitting ends after this many waits in a row during which no region was scattered. */
const fruitlessMax = 2

/**
 * The keys at which to split, in ascending batches. A region takes files until it has the size at which the stores would split it. They
 * measure that on disk, so it is compared with the compressed files. A small backup gets smaller regions, so that every store has some.
 * @param pieces  with the puts of a full backup, or with raw rows
 */
export async function* splitKeys(
  pieces: readonly Piece[],
  stores: number,
  sizes: SplitSizes,
): AsyncGenerator<Uint8Array[], void> {
  const shareBytes = totalOf(pieces, 'bytes') / (regionsPerStore * stores)
  // Whether the backup has API V1 transactions, whose clients break on a region boundary at a raw key.
  const hasSharedTxn = groupsIn(pieces).some(group => group.kind === 'put' && isInSharedSpace(spaceOfFile(group)))
  let filled = { bytes: 0, storedBytes: 0, rows: 0 }
  for (const piece of pieces) {
    const keys: Uint8Array[] = []
    for (const file of [...(await piece.read())].sort(byFirstKey)) {
      const storedBytes = file.storedBytes + (file.values?.storedBytes ?? 0)
      const isFull =
        filled.bytes >= shareBytes ||
        filled.storedBytes + storedBytes > sizes.bytes ||
        filled.rows + file.rows > sizes.keys
      const isAllowed = !(file.kind === 'raw' && hasSharedTxn && isInSharedSpace(spaceOfFile(file)))
      if (isFull && isAllowed && filled.bytes >= fileBytes) {
        keys.push(encodeBytes(Buffer.from(file.firstKey, 'hex')))
        filled = { bytes: 0, storedBytes: 0, rows: 0 }
      }
      filled.bytes += file.bytes
      filled.storedBytes += storedBytes
      filled.rows += file.rows
    }
    for (let at = 0; at < keys.length; at += unscatteredMax) yield keys.slice(at, at + unscatteredMax)
  }
}

export interface PresplitOptions {
  readonly signal?: AbortSignal | undefined
  /** Counts the regions that have been made. The total is an estimate until the end. */
  readonly onSplitProgress?: WorkOptions['onProgress']
}

/**
 * Pre-splits and scatters the target's regions. Stores and PD also do that by themselves, so a failure only slows the restore. @returns a
 * warning
 * @param bounds  further keys to split at, ascending
 */
export async function presplit(
  link: ClusterLink,
  pieces: readonly Piece[],
  { signal, onSplitProgress }: PresplitOptions,
  bounds: readonly Uint8Array[] = [],
): Promise<string | undefined> {
  try {
    await split(link, bounds)
    const stores = await link.upStores()
    const created = new Set<RegionId>()
    let made = 0
    let fruitless = 0
    const scatterCreated = async (leftMax: number): Promise<void> => {
      if (stores > 1 && created.size > 0) fruitless = (await scatter(link, [...created], leftMax)) ? 0 : fruitless + 1
      created.clear()
    }
    const sizes = await link.splitSizes()
    const expected = Math.ceil(totalOf(pieces, 'storedBytes') / sizes.bytes)
    for await (const keys of splitKeys(pieces, stores, sizes)) {
      signal?.throwIfAborted()
      // Further regions would all stay on the same stores.
      if (fruitless >= fruitlessMax)
        return `only ${made} regions were split in advance, because PD does not scatter them: see \`karst ctl operator history\``
      for (const regionId of await split(link, keys)) created.add(regionId)
      made += keys.length
      onSplitProgress?.({ done: made, total: Math.max(made, expected), bytes: 0 })
      if (created.size >= unscatteredMax) await scatterCreated(stragglersMax)
    }
    await scatterCreated(0)
    return undefined
  } catch (error) {
    if (!(error instanceof KarstError || error instanceof PdRefusedError || error instanceof PdUnavailableError))
      throw error
    return `regions were not split and scattered in advance: ${error.message}`
  }
}

/** @param keys  ascending @returns the regions that have changed */
async function split({ router }: ClusterLink, keys: readonly Uint8Array[]): Promise<RegionId[]> {
  const settings = { kind: 'idempotentWrite', timeoutMs: 30_000, signal: undefined } as const
  const regionIds: RegionId[] = []
  for (let at = 0; at < keys.length;) {
    const next = keys.slice(at, at + splitKeysMax)
    let covered = 1
    const outcome = await router.call(
      'SplitRegion',
      { key: next[0]!, isBefore: false },
      (context, { region }) => {
        const inside = next.filter(key => isBeforeEnd(key, region.endKey))
        const wanted = inside.filter(key => compareBytes(key, region.startKey) > 0)
        covered = inside.length
        return wanted.length === 0 ? undefined : { context, keys: wanted }
      },
      settings,
    )
    if (outcome.kind === 'failed') throw outcome.error
    if (outcome.kind === 'done') regionIds.push(...outcome.value.regions.map(({ regionId }) => regionId))
    at += Math.max(1, covered)
  }
  return regionIds
}

/**
 * Scatters the regions and waits for the moves, because moving a region is cheapest while it is empty.
 * @param leftMax  it does not wait for this many of each request's regions
 * @returns false if the time ran out, and no region had been scattered
 */
async function scatter({ pd, router }: ClusterLink, regionIds: readonly RegionId[], leftMax: number): Promise<boolean> {
  const untilMs = router.nowMs + scatterMsMax
  let isAnyDone = false
  for (let at = 0; at < regionIds.length; at += splitKeysMax) {
    const batch = regionIds.slice(at, at + splitKeysMax)
    // PD rejects a region until its leader has reported it.
    for (let left = batch, attempt = 0; left.length > 0 && attempt < 10; attempt++) {
      await sleep(attempt * 20)
      left = (await pd.scatterRegions(left, 'restore')).map(({ regionId }) => regionId as RegionId)
    }
    const isMoving = async (): Promise<boolean> => {
      const operators = await pd.getOperators(batch)
      isAnyDone ||= operators.some(({ status }) => status === 'done')
      return operators.filter(({ status }) => ['waiting', 'running'].includes(status)).length > leftMax
    }
    while (router.nowMs < untilMs && (await isMoving())) await sleep(50)
  }
  return isAnyDone || router.nowMs < untilMs
}
