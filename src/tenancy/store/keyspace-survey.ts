/** What a store knows about keyspaces. Small keyspaces share regions, so PD's sizes of regions say nothing about them. */
import type { KeyRange } from '../../common/keys/key-range.js'
import { isBeforeEnd } from '../../common/keys/key-range.js'
import { keyspaceRanges } from '../../meta/keyspaces.js'
import type { Region } from '../../common/cluster/region.js'
import { compareBytes } from '../../common/encoding/bytes.js'
import type { Env } from '../../common/env.js'
import { err, ok } from '../../common/result.js'
import { Cf } from '../../engine/api.js'
import type { Engine } from '../../engine/api.js'
import { keyspaceMax } from '../../rawkv/codec.js'
import type { StoreApi } from '../../store/api.js'
import type { RpcHandler } from '../../transport/api.js'
import type { ChangeStream } from '../../txn/stream/api.js'

export interface SurveyPorts {
  readonly env: Env
  readonly engine: Engine
  readonly store: StoreApi
  readonly changes: ChangeStream
}

const idsMax = 1_000
const feedsMax = 16
/** Limits the work per event-loop iteration, so that other requests are served in between. */
const idsPerTurn = 32
const families = [Cf.Default, Cf.Write, Cf.Lock]
const nothing = { sizes: [], usedIds: [], feeds: [] }

/** @param led  in key order @returns the parts of the range that lie in these regions */
function ledParts(led: readonly Region[], { start, end }: KeyRange): KeyRange[] {
  let low = 0
  for (let high = led.length; low < high; ) {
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

export const surveyKeyspaces =
  ({ env, engine, store, changes }: SurveyPorts): RpcHandler<'SurveyKeyspaces'> =>
  ({ ids, subject }, respond) => {
    const max = subject === 'feeds' ? 1 : idsMax
    if (ids.length > max) return respond(err({ kind: 'LimitExceeded', limit: 'keyspacesMax', actual: ids.length, max }))
    if (ids.some(id => id > keyspaceMax) || !['sizes', 'use', 'feeds'].includes(subject)) {
      const reason = `the subject must be sizes, use or feeds, and a keyspace's number at most ${keyspaceMax}`
      return respond(err({ kind: 'InvalidArgument', reason }))
    }
    if (subject === 'feeds') return respond(ok({ ...nothing, feeds: feedsIn(changes, ids) }))
    const led = (subject === 'sizes' ? store.peers(0) : [])
      .filter(({ role }) => role === 'leader')
      .map(({ region }) => region)
      .sort((left, right) => compareBytes(left.startKey, right.startKey))
    const sizeOf = (id: number): number =>
      keyspaceRanges(id)
        .flatMap(range => ledParts(led, range))
        .flatMap(({ start, end }) => families.map(cf => engine.approximateBytes(cf, start, end)))
        .reduce((sum, bytes) => sum + Math.round(bytes), 0)
    const isUsed = (id: number): boolean =>
      keyspaceRanges(id).some(range =>
        families.some(
          cf => engine.scan({ cf, ...range, rowsMax: 1, bytesMax: 1 << 16, valueTailBytes: 0 }).rows.length > 0,
        ),
      )
    const found = { sizes: [] as number[], usedIds: [] as number[], feeds: [] }
    const turn = (from: number): void => {
      const part = ids.slice(from, from + idsPerTurn)
      if (subject === 'sizes') found.sizes.push(...part.map(sizeOf))
      else found.usedIds.push(...part.filter(isUsed))
      if (from + idsPerTurn >= ids.length) respond(ok(found))
      else env.defer(() => turn(from + idsPerTurn))
    }
    turn(0)
  }
