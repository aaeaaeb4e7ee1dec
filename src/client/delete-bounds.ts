/**
 * The ranges of deletes. A read takes a missing bound as "no limit". A delete must not, because an unset variable looks the same, so it
 * needs a word for an open side, for everything, and for karst's own keys.
 */
import { compareBytes, prefixEnd } from '../common/encoding/bytes.js'
import { wirePrefixBytes } from '../rawkv/codec.js'
import { checkBoolean, checkRangeShape, toWireRange, type Bytes, type KeyRangeInput } from './arguments.js'
import { InvalidArgumentError } from './errors.js'
import { lockKeys } from './fencing/records.js'
import { familyOf, familyOfRange } from './values/value-keys.js'

/** `{ prefix }`, `{ start, end }` or `{ all: true }`. No bound may be empty. One alone needs `unbounded: true`, or a key with a codec. */
export type DeleteRangeInput<K extends Bytes = Bytes> =
  (KeyRangeInput<K> & { readonly unbounded?: boolean; readonly all?: undefined }) | { readonly all: true }

const fields = ['start', 'end', 'prefix', 'all', 'unbounded']
const bounds = ['prefix', 'start', 'end'] as const

/** @returns the same range in the form that reads take. @throws InvalidArgumentError */
export function toDeleteRange<K extends Bytes>(call: string, given: DeleteRangeInput<K>): KeyRangeInput<K | ''> {
  checkRangeShape(given as KeyRangeInput, fields)
  const { prefix, start, end, all, unbounded } = given as Partial<Record<(typeof bounds)[number], K>> &
    Record<'all' | 'unbounded', unknown>
  checkBoolean('all', all)
  checkBoolean('unbounded', unbounded)
  const range = { prefix, start, end }
  const refuse = (problem: string): never => {
    throw new InvalidArgumentError(
      `${call} ${problem}, so nothing was deleted. Pass { prefix } or { start, end }, { start, unbounded: true } to leave a side ` +
        'open, or { all: true } to delete all keys',
    )
  }
  const empty = bounds.find(name => (range[name] as Bytes | null | undefined)?.length === 0)
  if (empty !== undefined) refuse(`got an empty ${empty}`)
  const isClosed = prefix !== undefined || (start !== undefined && end !== undefined)
  const unset = bounds.find(name => name in given && range[name] === undefined)
  if (!isClosed && unset !== undefined) refuse(`got ${unset}: undefined`)
  const hasBound = isClosed || start !== undefined || end !== undefined
  if (all === true) return hasBound ? refuse('got a bound beside all: true') : { prefix: '' }
  if (!hasBound) refuse('got no bound')
  if (!isClosed && unbounded !== true && familyOfRange(range) === undefined)
    refuse(`got no ${start === undefined ? 'start' : 'end'}`)
  // The caller may reuse its bytes while the delete waits for a check.
  const own = (bound: unknown): unknown =>
    bound instanceof Uint8Array ? (familyOf(bound)?.attach(Uint8Array.from(bound)) ?? Uint8Array.from(bound)) : bound
  return { prefix: own(prefix), start: own(start), end: own(end) } as KeyRangeInput<K>
}

/** Transactional keys that a program does not write itself. */
export interface InternalKeys {
  readonly what: string
  readonly prefix: Uint8Array
}

export const internalKeys: readonly InternalKeys[] = [
  { what: 'tables', prefix: Uint8Array.of(0x74, 0x80, 0x04) },
  { what: 'locks and elections', prefix: lockKeys.range().start },
]

/** Refuses a range that holds internal keys now. It reads only where the range overlaps theirs. @throws InvalidArgumentError */
export async function refuseInternalKeys(
  range: KeyRangeInput,
  hasKeys: (part: KeyRangeInput<Uint8Array>) => Promise<boolean>,
): Promise<void> {
  const doomed = toWireRange(0, range)
  for (const { what, prefix } of internalKeys) {
    const own = toWireRange(0, { start: prefix, end: prefixEnd(prefix) })
    const start = compareBytes(doomed.start, own.start) > 0 ? doomed.start : own.start
    const end = compareBytes(doomed.end, own.end) < 0 ? doomed.end : own.end
    if (compareBytes(start, end) >= 0) continue
    const overlap = { start: start.subarray(wirePrefixBytes), end: end.subarray(wirePrefixBytes) }
    if (!(await hasKeys(overlap))) continue
    throw new InvalidArgumentError(
      `the range of destroyKeys holds the keys of ${what}, so nothing was deleted. Narrow it, or pass the option ` +
        'includeInternal: true to delete them too',
    )
  }
}
