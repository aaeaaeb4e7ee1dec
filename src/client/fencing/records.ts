/**
 * The stored form of a lock: transactional keys of the client's keyspace, with JSON values.
 *
 *   ('karst.lock', name, 0)        the holder: { ticket, token, value }
 *   ('karst.lock', name, ticket)   an entry for the holder and for each waiter: { beat, ttlMs, silentMs }
 *
 * Renewals write only the entry, so the transactions that read the holder's record for their fence never wait for them.
 */
import { fromUtf8, utf8 } from '../../common/encoding/bytes.js'
import { InvalidArgumentError, InvalidValueError, LimitExceededError } from '../errors.js'
import { bigInteger, text } from '../typed/key-elements.js'
import { txnKeys } from '../typed/typed-keys.js'

export const lockLimits = {
  nameBytesMax: 1_024,
  valueBytesMax: 4_096,
  ttlMsMin: 1_000,
  ttlMsMax: 3_600_000,
  /** The holder and the waiters of one lock. */
  contendersMax: 1_024,
  /** The calls of one client that have an entry. */
  placesMax: 2,
  fencesMax: 16,
} as const

export interface Holder {
  readonly ticket: bigint
  readonly token: bigint
  /** What the leader of an election has announced. Empty for a plain lock. */
  readonly value: string
}

export interface Entry {
  /** The start timestamp of the transaction that wrote the entry, so it differs with each renewal. */
  readonly beat: bigint
  readonly ttlMs: number
  /** For how long other clients have seen this beat, at least. Absent until one of them adds it to the entry. */
  readonly silentMs?: number
}

export const lockKeys = txnKeys('karst.lock', text, bigInteger)
export const holderTicket = 0n
export const holderKey = (name: string): Uint8Array => lockKeys.key(name, holderTicket)

export const holderText = ({ ticket, token, value }: Holder): string =>
  JSON.stringify({ ticket: String(ticket), token: String(token), value })
export const entryText = ({ beat, ttlMs, silentMs }: Entry): string =>
  JSON.stringify({ beat: String(beat), ttlMs, silentMs })

export const isTimestampText = (value: unknown): value is string =>
  typeof value === 'string' && /^[1-9]\d{0,18}$/.test(value)

/** @throws InvalidValueError */
export function toHolder(key: Uint8Array, bytes: Uint8Array | undefined): Holder | undefined {
  if (bytes === undefined) return undefined
  const { ticket, token, value } = fieldsOf(key, bytes)
  if (!isTimestampText(ticket) || !isTimestampText(token) || typeof value !== 'string') throw foreign(key)
  return { ticket: BigInt(ticket), token: BigInt(token), value }
}

/** @throws InvalidValueError */
export function toEntry(key: Uint8Array, bytes: Uint8Array): Entry {
  const { beat, ttlMs, silentMs = 0 } = fieldsOf(key, bytes)
  if (!isTimestampText(beat) || !isTtl(ttlMs) || typeof silentMs !== 'number' || silentMs < 0) throw foreign(key)
  return { beat: BigInt(beat), ttlMs, silentMs }
}

export const isTtl = (ms: unknown): ms is number =>
  typeof ms === 'number' && ms >= lockLimits.ttlMsMin && ms <= lockLimits.ttlMsMax

function fieldsOf(key: Uint8Array, bytes: Uint8Array): Readonly<Record<string, unknown>> {
  try {
    return { ...(JSON.parse(fromUtf8(bytes)) as object) }
  } catch {
    throw foreign(key)
  }
}

const foreign = (key: Uint8Array): InvalidValueError =>
  new InvalidValueError(Uint8Array.from(key), 'read', "it is not a lock's record; delete the key")

/** @throws InvalidArgumentError, LimitExceededError */
export function checkName(name: unknown): asserts name is string {
  if (typeof name !== 'string' || name === '')
    throw new InvalidArgumentError('the name of a lock or an election must be a string that is not empty')
  checkSize('lockNameBytesMax', name, lockLimits.nameBytesMax)
  holderKey(name)
}

/** @throws InvalidArgumentError, LimitExceededError */
export function checkValue(value: unknown): void {
  if (typeof value !== 'string') throw new InvalidArgumentError("a candidate's value must be a string")
  checkSize('electionValueBytesMax', value, lockLimits.valueBytesMax)
}

/** @param place  in a lock's queue, from 1 @throws LimitExceededError */
export function checkPlace(place: number): void {
  if (place > lockLimits.contendersMax)
    throw new LimitExceededError('lockContendersMax', place, lockLimits.contendersMax)
}

function checkSize(limit: string, value: string, max: number): void {
  const { length } = utf8(value)
  if (length > max) throw new LimitExceededError(limit, length, max)
}
