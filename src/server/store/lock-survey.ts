import { compareBytes, emptyBytes } from '../../common/encoding/bytes.js'
import type { Env } from '../../common/env.js'
import { peerId } from '../../common/ids.js'
import type { Region } from '../../common/cluster/region.js'
import { allKeys, isBeforeEnd, type KeyRange } from '../../common/keys/key-range.js'
import { err, ok } from '../../common/result.js'
import { CoverDigests, rangesOf, spansAt } from '../../meta/cover-digest.js'
import { sha256 } from '../../runtime/process/sha256.js'
import type { StoreApi } from '../../store/api.js'
import type { Txns } from '../../txn/txn-service.js'
import type { RpcHandler } from '../../transport/api.js'

/** Limits the work per event-loop turn, so that other requests are served in between. */
const regionsPerTurn = 32
/** The longest time that one region may delay the response. */
const timeoutMs = 5_000
const spansMax = 1_024

const rangeOf = ({ startKey, endKey }: Region): KeyRange => ({ start: startKey, end: endKey })

const areAscending = (spans: readonly KeyRange[]): boolean =>
  spans.every(({ start, end }, at) => isBeforeEnd(start, end) && (at === 0 || !isBeforeEnd(start, spans[at - 1]!.end)))

/**
 * Reports the ranges led by this store in which no transaction that began at or before `maxTs` has a lock, and none can still
 * commit at or below it. A region that is already resolved up to `maxTs` is not read, so that it can stay idle. The
 * others are scanned like a client's request.
 */
export const surveyLocks =
  (store: StoreApi, env: Env, txns: Txns): RpcHandler<'SurveyLocks'> =>
  ({ maxTs, spans: borders, wantsDigests }, respond, rpc) => {
    const spans = borders === undefined ? [allKeys] : rangesOf(borders)
    if (spans.length > spansMax)
      return respond(err({ kind: 'LimitExceeded', limit: 'spansMax', actual: spans.length, max: spansMax }))
    if ((borders?.length ?? 0) % 2 === 1 || !areAscending(spans))
      return respond(err({ kind: 'InvalidArgument', reason: 'spans must be ascending, disjoint pairs of keys' }))
    const led = store
      .peers(0)
      .filter(({ role, region }) => role === 'leader' && spansAt(spans, rangeOf(region)).length > 0)
      .map(({ region }) => region)
    const clean: Region[] = []
    const digests = wantsDigests === true ? new CoverDigests(spans, maxTs, sha256) : undefined
    const finish = (): void => {
      respond(ok(digests === undefined ? { clean: stretchesOf(clean) } : { clean: [], digests: digests.bytes }))
    }
    let left = led.length
    const end = (region: Region, isClean: boolean): void => {
      if (isClean && digests !== undefined) digests.add(rangeOf(region))
      else if (isClean) clean.push(region)
      if (--left === 0) finish()
    }
    const requestSurvey = (region: Region): void => {
      const { regionId, epoch, startKey, endKey } = region
      const context = { regionId, epoch, peerId: peerId(0), timeoutMs, extras: undefined }
      txns.handlers.KvScanLock(
        { context, start: startKey, end: endKey, maxTs, locksMax: 1 },
        found => {
          end(
            region,
            found.ok && found.value.locks.length + found.value.errors.length === 0 && found.value.resume === undefined,
          )
        },
        rpc,
      )
    }
    const surveyLocally = (region: Region): void => {
      txns.isFree(region, maxTs, isFree => {
        if (isFree) end(region, true)
        else requestSurvey(region)
      })
    }
    const turn = (): void => {
      for (const region of led.splice(0, regionsPerTurn)) surveyLocally(region)
      if (led.length > 0) env.defer(turn)
    }
    if (left === 0) finish()
    else turn()
  }

/** The start and end key of each range, with adjacent regions joined. */
function stretchesOf(regions: readonly Region[]): readonly Uint8Array[] {
  const stretches: Uint8Array[] = []
  for (const { startKey, endKey } of [...regions].sort((left, right) => compareBytes(left.startKey, right.startKey))) {
    const last = stretches.at(-1)
    if (last !== undefined && last.length > 0 && compareBytes(last, startKey) === 0)
      stretches[stretches.length - 1] = endKey
    else stretches.push(startKey, endKey)
  }
  return stretches.length === 0 ? [] : stretches.map(key => (key.length === 0 ? emptyBytes : key))
}
