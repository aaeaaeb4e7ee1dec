/** What a store knows about keyspaces. Small keyspaces share regions, so PD's sizes of regions say nothing about them. */
import { type KeyRange, isBeforeEnd } from '../../common/keys/key-range.js'
import { expiryQueuePrefix } from '../../meta/expiry-queue.js'
import { keyspaceIdOf, keyspaceRanges } from '../../meta/keyspaces.js'
import type { Region } from '../../common/cluster/region.js'
import { compareBytes, concatBytes, prefixEnd } from '../../common/encoding/bytes.js'
import { encodeBytes } from '../../common/encoding/memcomparable.js'
import { StorageError, type ServerError } from '../../common/errors.js'
import { err, ok } from '../../common/result.js'
import { Cf, type Engine, type FamilyRange, type RangeSize } from '../../engine/api.js'
import { scannedPage } from '../../engine/pages.js'
import { keyspaceMax } from '../../rawkv/codec.js'
import type { StoreApi } from '../../store/api.js'
import type { RpcHandler } from '../../transport/api.js'
import type { ChangeStream } from '../../txn/stream/api.js'
import type { Responses } from '../../wire/messages.js'

export interface SurveyPorts {
  readonly engine: Engine
  readonly store: StoreApi
  readonly changes: ChangeStream
}

type Found = Pick<Responses['SurveyKeyspaces'], 'usedIds' | 'nextId'>

const idsMax = 1_000
const feedsMax = 16
/** The keyspaces whose rows are looked for at the same time. */
const idsAtOnce = 16
/** The most consecutive reads of one search for expiry queues. PD does not wait long for its response. */
const seekRoundsMax = 16
const firstKey = { rowsMax: 1, bytesMax: 1 << 16, valueTailBytes: 0, isOnce: true }
const families = [Cf.Default, Cf.Write, Cf.Lock]
const nothing = { sizes: [], usedIds: [], feeds: [] }

/** @param led  in key order @returns the parts of the range that lie in these regions */
function ledParts(led: readonly Region[], { start, end }: KeyRange): KeyRange[] {
  let low = 0
  for (let high = led.length; low < high;) {
    const middle = (low + high) >>> 1
    if (isBeforeEnd(start, led[middle]!.endKey)) high = middle
    else low = middle + 1
  }
  const parts: KeyRange[] = []
  for (let at = low; at < led.length && compareBytes(led[at]!.startKey, end) < 0; at++) {
    const { startKey, endKey } = led[at]!
    parts.push({
      start: compareBytes(startKey, start) > 0 ? startKey : start,
      end: isBeforeEnd(end, endKey) ? end : endKey,
    })
  }
  return parts
}

function feedsIn(changes: ChangeStream, ids: readonly number[]): string[] {
  const ranges = ids.flatMap(keyspaceRanges)
  const covering = changes
    .list()
    .filter(({ kind }) => kind === 'feed')
    .filter(({ start, end }) =>
      ranges.some(range => isBeforeEnd(range.start, end) && compareBytes(start, range.end) < 0),
    )
  return [...new Set(covering.map(({ consumer }) => consumer))].slice(0, feedsMax)
}

const busy = (reason: string): ServerError => ({ kind: 'ServerIsBusy', reason, backoffMs: 100 })
const inAllFamilies = (range: KeyRange): FamilyRange[] => families.map(cf => ({ cf, ...range }))

/** The bytes of each keyspace in the regions that the store leads. */
async function sizesOf(engine: Engine, store: StoreApi, ids: readonly number[]): Promise<number[]> {
  const led = store
    .peers(0)
    .filter(({ role }) => role === 'leader')
    .map(({ region }) => region)
    .sort((left, right) => compareBytes(left.startKey, right.startKey))
  const parts = ids.map(id =>
    keyspaceRanges(id)
      .flatMap(range => ledParts(led, range))
      .flatMap(inAllFamilies),
  )
  const sizes = await new Promise<readonly RangeSize[]>((resolve, reject) => {
    engine.estimateLater(parts.flat(), result => {
      if (result.ok) resolve(result.value)
      else reject(result.error)
    })
  })
  let at = 0
  return parts.map(({ length }) =>
    sizes.slice(at, (at += length)).reduce((sum, { bytes }) => sum + Math.round(bytes), 0),
  )
}

/** The keyspaces that have a row on this store. @returns undefined if the read queue is full */
async function usedAmong(engine: Engine, ids: readonly number[]): Promise<Found | undefined> {
  const pagesOf = (id: number) =>
    Promise.all(
      keyspaceRanges(id)
        .flatMap(inAllFamilies)
        .map(range => scannedPage(engine, { ...range, ...firstKey })),
    )
  const used: number[] = []
  for (let from = 0; from < ids.length; from += idsAtOnce) {
    const part = ids.slice(from, from + idsAtOnce)
    const pages = await Promise.all(part.map(pagesOf))
    if (pages.flat().includes(undefined)) return undefined
    used.push(...part.filter((_, at) => pages[at]!.some(page => page!.rows.length > 0)))
  }
  return { usedIds: used }
}

/**
 * Whether a keyspace's expiry queue has a record, and the first keyspace that has one from there on.
 * @returns undefined if the read queue is full
 */
async function seekQueue(engine: Engine, id: number): Promise<{ hasQueue: boolean; foundId: number } | undefined> {
  const prefix = concatBytes(Uint8Array.of(0x78, id >>> 16, id >>> 8, id), Buffer.from(expiryQueuePrefix, 'latin1'))
  const { end } = keyspaceRanges(keyspaceMax)[1]
  const page = await scannedPage(engine, { cf: Cf.Write, start: encodeBytes(prefix), end, ...firstKey })
  const key = page?.rows[0]?.key
  if (key === undefined) return page && { hasQueue: false, foundId: Infinity }
  return { hasQueue: compareBytes(key, encodeBytes(prefixEnd(prefix))) < 0, foundId: keyspaceIdOf(key)! }
}

/** The keyspaces from `fromId` on that have an expiry queue. It skips those without data. @returns undefined if the read queue is full */
async function withQueues(engine: Engine, fromId: number): Promise<Found | undefined> {
  const usedIds: number[] = []
  for (let [id, round] = [fromId, 0]; id <= keyspaceMax; round++) {
    if (round === seekRoundsMax) return { usedIds, nextId: id }
    const length = Math.min(2 ** round, idsAtOnce, keyspaceMax + 1 - id)
    const ids = Array.from({ length }, (_, at) => id + at)
    const found = await Promise.all(ids.map(one => seekQueue(engine, one)))
    if (found.includes(undefined)) return undefined
    usedIds.push(...ids.filter((_, at) => found[at]!.hasQueue))
    id = Math.max(id + length, found.at(-1)!.foundId)
  }
  return { usedIds }
}

export const surveyKeyspaces =
  ({ engine, store, changes }: SurveyPorts): RpcHandler<'SurveyKeyspaces'> =>
  ({ ids, subject }, respond) => {
    const max = subject === 'feeds' ? 1 : idsMax
    if (ids.length > max) return respond(err({ kind: 'LimitExceeded', limit: 'keyspacesMax', actual: ids.length, max }))
    if (ids.some(id => id > keyspaceMax) || !['sizes', 'use', 'feeds', 'expiry'].includes(subject)) {
      const reason = `the subject must be sizes, use, feeds or expiry, and a keyspace's number at most ${keyspaceMax}`
      return respond(err({ kind: 'InvalidArgument', reason }))
    }
    if (subject === 'feeds') return respond(ok({ ...nothing, feeds: feedsIn(changes, ids) }))
    const survey = async (): Promise<void> => {
      if (subject === 'sizes') return respond(ok({ ...nothing, sizes: await sizesOf(engine, store, ids) }))
      const found = subject === 'use' ? await usedAmong(engine, ids) : await withQueues(engine, ids[0] ?? 0)
      if (found === undefined) respond(err(busy('too many reads are waiting for the disk')))
      else respond(ok({ ...nothing, ...found }))
    }
    survey().catch((error: unknown) => {
      if (!(error instanceof StorageError)) throw error
      respond(err(busy(`this store cannot read its rows: ${error.message}`)))
    })
  }
