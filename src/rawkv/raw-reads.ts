import { toHex } from '../common/bytes.js'
import { BadRecordError } from '../common/errors.js'
import type { ServerError } from '../common/errors.js'
import { limits } from '../common/limits.js'
import type { PackedKeys } from '../common/packed-keys.js'
import { err, ok } from '../common/result.js'
import type { Result } from '../common/result.js'
import { Cf, wholeValue } from '../engine/api.js'
import type { Hot, ValuesPage } from '../engine/api.js'
import { readFailure, readLater } from '../store/api.js'
import type { RegionView } from '../store/api.js'
import type { RpcResult } from '../wire/messages.js'
import { isWellFormed, liveValue, storedTailBytes, ttlLeft, wireKeyOf } from './codec.js'
import { answerTooLarge, turnKeysMax } from './limits.js'

/*
 * Reads of a view, from caches at once. What is in none is read on another thread, at the state that the engine had when
 * the view was given out: the lease was valid then, and every write acknowledged before is in that state. So the answer is
 * that of a read at that moment, which lies between request and answer, whatever has become of region and leadership meanwhile.
 * Only where the replica itself went, files may have gone with it: then there is no answer.
 */
type Stored = Uint8Array | undefined
type Respond<T> = (result: Result<T, ServerError>) => void

// hot path: bench raw-service
export function readValue(view: RegionView, key: Uint8Array, respond: (result: RpcResult<'RawGet'>) => void): void {
  const stored = tryStored(view, key, wholeValue, respond)
  if (stored === 'failed') return
  if (stored !== 'cold') return respond(valueAnswer(view, key, stored))
  readLater<Stored>(view, done => view.reader.getLater(Cf.Default, key, wholeValue, done), found => {
    respond(valueAnswer(view, key, found))
  }, respond)
}

const isMalformed = (stored: Stored): boolean => stored !== undefined && !isWellFormed(stored)

function valueAnswer(view: RegionView, key: Uint8Array, stored: Stored): RpcResult<'RawGet'> {
  if (isMalformed(stored)) return err(malformedValue(view, key))
  const value = stored && liveValue(stored, view.nowMs)
  view.countRead(value?.length ?? 0)
  return ok({ value })
}

/** A value of several MiB is not copied to learn when it expires. */
export function readTtl(view: RegionView, key: Uint8Array, respond: (result: RpcResult<'RawGetTtl'>) => void): void {
  const take = (stored: Stored): void => {
    if (isMalformed(stored)) return respond(err(malformedValue(view, key)))
    const isLive = stored !== undefined && liveValue(stored, view.nowMs) !== undefined
    view.countRead(0)
    respond(ok({ ttlSeconds: isLive ? ttlLeft(stored, view.nowMs) : undefined }))
  }
  const stored = tryStored(view, key, storedTailBytes, respond)
  if (stored === 'failed') return
  if (stored !== 'cold') return take(stored)
  readLater<Stored>(view, done => view.reader.getLater(Cf.Default, key, storedTailBytes, done), take, respond)
}

/** @param isPrefixWelcome  the caller asks on behind a prefix; else it gets all values or none */
export function readBatch(view: RegionView, keys: PackedKeys, isPrefixWelcome: boolean,
  respond: (result: RpcResult<'RawBatchGet'>) => void): void {
  // A stored value is a byte longer than what is answered, or more: then the prefix is a little shorter than it might be.
  const bytesMax = limits.responseBytesMax + keys.length
  const take = ({ values, more }: ValuesPage): void => {
    if (more && !isPrefixWelcome) return respond(err(answerTooLarge(limits.responseBytesMax + 1)))
    const malformed = values.findIndex(isMalformed)
    if (malformed >= 0) return respond(err(malformedValue(view, keys.unpack()[malformed]!)))
    const live = values.map(stored => stored && liveValue(stored, view.nowMs))
    view.countRead(live.reduce((sum, value) => sum + (value?.length ?? 0), 0))
    respond(ok({ values: live, more }))
  }
  let page: Hot<ValuesPage> = 'cold'
  try {
    if (keys.length <= turnKeysMax) page = view.reader.tryMultiGet(Cf.Default, keys, bytesMax)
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

function tryStored(view: RegionView, key: Uint8Array, tailBytes: number, respond: Respond<never>): Hot<Stored> | 'failed' {
  try {
    return view.reader.tryGet(Cf.Default, key, tailBytes)
  } catch (error) {
    respond(err(readFailure(view, error)))
    return 'failed'
  }
}
