import { compareBytes, emptyBytes } from '../../common/bytes.js'
import type { Env } from '../../common/env.js'
import { peerId } from '../../common/ids.js'
import type { Region } from '../../common/region.js'
import { ok } from '../../common/result.js'
import type { StoreApi } from '../../store/api.js'
import type { Txns } from '../../txn/txn-service.js'
import type { RpcHandler } from '../../transport/api.js'

/** Others have their turns in between. */
const regionsPerTurn = 32
/** For so long one may keep the others waiting. */
const timeoutMs = 5_000

/**
 * Where no transaction that began at `maxTs` or before has a lock, of all that this store leads, and nobody commits at `maxTs` or below
 * from then on. A region that is known to be whole up to there is only looked at, for it may sleep; others are read as by a client.
 */
export const surveyLocks = (store: StoreApi, env: Env, txns: Txns): RpcHandler<'SurveyLocks'> =>
  ({ maxTs }, respond, rpc) => {
    const led = store.peers(0).filter(({ role }) => role === 'leader').map(({ region }) => region)
    const clean: Region[] = []
    let left = led.length
    const end = (region: Region, isClean: boolean): void => {
      if (isClean) clean.push(region)
      if (--left === 0) respond(ok({ clean: stretchesOf(clean) }))
    }
    const ask = (region: Region): void => {
      const { regionId, epoch, startKey, endKey } = region
      const context = { regionId, epoch, peerId: peerId(0), timeoutMs, extras: undefined }
      txns.handlers.KvScanLock!({ context, start: startKey, end: endKey, maxTs, locksMax: 1 }, found => {
        end(region, found.ok && found.value.locks.length + found.value.errors.length === 0 && found.value.resume === undefined)
      }, rpc)
    }
    const look = (region: Region): void => {
      txns.isFree(region, maxTs, isFree => {
        if (isFree) end(region, true)
        else ask(region)
      })
    }
    const turn = (): void => {
      for (const region of led.splice(0, regionsPerTurn)) look(region)
      if (led.length > 0) env.defer(turn)
    }
    if (left === 0) respond(ok({ clean: [] }))
    else turn()
  }

/** Start and end of each; neighbours are one. */
function stretchesOf(regions: readonly Region[]): readonly Uint8Array[] {
  const stretches: Uint8Array[] = []
  for (const { startKey, endKey } of [...regions].sort((left, right) => compareBytes(left.startKey, right.startKey))) {
    const last = stretches.at(-1)
    if (last !== undefined && last.length > 0 && compareBytes(last, startKey) === 0) stretches[stretches.length - 1] = endKey
    else stretches.push(startKey, endKey)
  }
  return stretches.length === 0 ? [] : stretches.map(key => key.length === 0 ? emptyBytes : key)
}
