import { compareBytes, emptyBytes } from '../encoding/bytes.js'

/** The keys in [start, end), in byte order. An empty `end` is unbounded. They are engine keys unless stated otherwise. */
export interface KeyRange {
  readonly start: Uint8Array
  readonly end: Uint8Array
}

export const allKeys: KeyRange = { start: emptyBytes, end: emptyBytes }

/** The smallest byte string after this key. It is not a valid encoded key, so use it only as a bound. */
export function afterKey(key: Uint8Array): Uint8Array {
  const next = new Uint8Array(key.length + 1)
  next.set(key)
  return next
}

/** Whether the key lies before the end of a range. */
export const isBeforeEnd = (key: Uint8Array, end: Uint8Array): boolean => end.length === 0 || compareBytes(key, end) < 0

export const earlierEnd = (left: Uint8Array, right: Uint8Array): Uint8Array =>
  right.length > 0 && isBeforeEnd(right, left) ? right : left

export const containsKey = ({ start, end }: KeyRange, key: Uint8Array): boolean =>
  compareBytes(start, key) <= 0 && isBeforeEnd(key, end)

/** Whether each range starts before the other ends. For ranges that hold keys, that means that they share one. */
export const overlaps = (left: KeyRange, right: KeyRange): boolean =>
  isBeforeEnd(left.start, right.end) && isBeforeEnd(right.start, left.end)

/** @returns undefined if the ranges share no key */
export function intersection(left: KeyRange, right: KeyRange): KeyRange | undefined {
  const start = compareBytes(left.start, right.start) > 0 ? left.start : right.start
  const end = earlierEnd(left.end, right.end)
  return isBeforeEnd(start, end) ? { start, end } : undefined
}
