import { toHex } from '../common/encoding/bytes.js'
import { BadRecordError, type ServerError } from '../common/errors.js'
import { limits } from '../common/flow/limits.js'
import type { PackedKeys } from '../common/encoding/packed-keys.js'
import { err, ok, type Result } from '../common/result.js'
import { Cf, wholeValue, type Hot, type ValuesPage } from '../engine/api.js'
import { readFailure, readLater, type RegionView } from '../store/api.js'
import type { RpcResult } from '../wire/messages.js'
import { isWellFormed, liveValue, storedTailBytes, ttlLeft, wireKeyOf } from './codec.js'
import { responseTooLarge, type TurnLimits } from './limits.js'

/*
 * Raw reads of a region view. Cached data is read at once. The rest is read on a read thread, from the engine's state when the view was
 * obtained: the store responds only if it was the latest leader when the read arrived, so that state has every earlier acknowledged write.
 * The read is thus linearizable whatever happens to the region or its leadership meanwhile. It fails only if the replica is removed,
 * because its files may be deleted with it.
 */
type Stored = Uint8Array | undefined
type Respond<T> = (result: Result<T, ServerError>) => void

export function readValue(view: RegionView, key: Uint8Array, respond: (result: RpcResult<'RawGet'>) => void): void {
  const stored = tryStored(view, key, wholeValue, respond)
  if (stored === 'failed') return
  if (stored !== 'cold') return respond(valueResponse(view, key, stored))
  readLater<Stored>(
    view,
    done => view.reader.getLater(Cf.Default, key, wholeValue, done),
    found => {
      respond(valueResponse(view, key, found))
    },
    respond,
  )
}

const isMalformed = (stored: Stored): boolean => stored !== undefined && !isWellFormed(stored)

function valueResponse(view: RegionView, key: Uint8Array, stored: Stored): RpcResult<'RawGet'> {
  if (isMalformed(stored)) return err(malformedValue(view, key))
  const value = stored && liveValue(stored, view.nowMs)
  view.countRead(value?.length ?? 0)
  return ok({ value })
}

/** Reads only the value's tail, so that a value of several MiB is not copied to learn its expiry. */
export function readTtl(
  view: RegionView,
  key: Uint8Array,
  respond: (result: RpcResult<'RawGetTtl'>) => void,
  round = Math.floor,
): void {
  const take = (stored: Stored): void => {
    if (isMalformed(stored)) return respond(err(malformedValue(view, key)))
    const isLive = stored !== undefined && liveValue(stored, view.nowMs) !== undefined
    view.countRead(0)
    respond(ok({ ttlSeconds: isLive ? ttlLeft(stored, view.nowMs, round) : undefined }))
  }
  const stored = tryStored(view, key, storedTailBytes, respond)
  if (stored === 'failed') return
  if (stored !== 'cold') return take(stored)
  readLater<Stored>(view, done => view.reader.getLater(Cf.Default, key, storedTailBytes, done), take, respond)
}

/** @param isPrefixWelcome  the client accepts the values of only the first keys, and requests the rest. Otherwise it gets all or none. */
export function readBatch(
  view: RegionView,
  keys: PackedKeys,
  isPrefixWelcome: boolean,
  turn: TurnLimits,
  respond: (result: RpcResult<'RawBatchGet'>) => void,
): void {
  // Allow one flags byte per value. Values with an expiry take more, so the prefix may be slightly shorter than necessary.
  const bytesMax = limits.responseBytesMax + keys.length
  const take = ({ values, more }: ValuesPage): void => {
    if (more && !isPrefixWelcome) return respond(err(responseTooLarge(limits.responseBytesMax + 1)))
    const malformed = values.findIndex(isMalformed)
    if (malformed >= 0) return respond(err(malformedValue(view, keys.unpack()[malformed]!)))
    const live = values.map(stored => stored && liveValue(stored, view.nowMs))
    view.countRead(live.reduce((sum, value) => sum + (value?.length ?? 0), 0))
    respond(ok({ values: live, more }))
  }
  let page: Hot<ValuesPage> = 'cold'
  try {
    if (keys.length <= turn.keysMax) page = view.tryCaches(() => view.reader.tryMultiGet(Cf.Default, keys, bytesMax))
  } catch (error) {
    return respond(err(readFailure(view, error)))
  }
  if (page !== 'cold') return take(page)
  readLater<ValuesPage>(view, done => view.reader.multiGetLater(Cf.Default, keys, bytesMax, done), take, respond)
}

/** @returns the error for the client, after reporting the value to the store */
export function malformedValue(view: RegionView, engineKey: Uint8Array): ServerError {
  return readFailure(view, new BadRecordError(`the raw value of key ${toHex(wireKeyOf(engineKey))} is malformed`))
}

function tryStored(
  view: RegionView,
  key: Uint8Array,
  tailBytes: number,
  respond: Respond<never>,
): Hot<Stored> | 'failed' {
  try {
    return view.tryCaches(() => view.reader.tryGet(Cf.Default, key, tailBytes))
  } catch (error) {
    respond(err(readFailure(view, error)))
    return 'failed'
  }
}
