import { assert } from '../assert.js'
import { ts, type Ts } from '../ids.js'
import { readBigU32, writeBigU32 } from '../encoding/u32.js'

/**
 * Encodes 64-bit numbers, ten times as fast as DataView's BigInt methods.
 *
 * A timestamp has one encoding: the eight bytes of NOT ts, big-endian, so that newer ones sort first. Keys and records both use
 * it, so it can be copied between them and compared without decoding.
 */
const word = new BigUint64Array(1)
const halves = new Uint32Array(word.buffer)
word[0] = 1n
assert(halves[0] === 1, 'a little-endian machine')

export const tsBytes = 8
export const tsZero = ts(0n)
/** Requests the latest version. No transaction has this timestamp. */
export const tsMax = ts(0xffff_ffff_ffff_ffffn)
/** The next timestamp, saturating at tsMax. */
export const tsNext = (value: Ts): Ts => (value === tsMax ? tsMax : value + 1n) as Ts
export const tsPrevious = (value: Ts): Ts => (value === tsZero ? tsZero : value - 1n) as Ts
export const laterTs = (left: Ts, right: Ts): Ts => (left > right ? left : right)

/** @returns the offset after the timestamp */
export function writeTs(target: Uint8Array, at: number, value: Ts): number {
  word[0] = value
  writeBigU32(target, at, ~halves[1]!)
  writeBigU32(target, at + 4, ~halves[0]!)
  return at + tsBytes
}

export function readTs(source: Uint8Array, at: number): Ts {
  halves[1] = ~readBigU32(source, at)
  halves[0] = ~readBigU32(source, at + 4)
  return word[0] as Ts
}

/** Whether the encoded timestamp at `at` is 0. */
export function isTsZeroAt(source: Uint8Array, at: number): boolean {
  for (let i = 0; i < tsBytes; i++) if (source[at + i] !== 0xff) return false
  return true
}

/** Writes a big-endian u64, not inverted. @returns the offset after it */
export function writeU64(target: Uint8Array, at: number, value: bigint): number {
  word[0] = value
  writeBigU32(target, at, halves[1]!)
  writeBigU32(target, at + 4, halves[0]!)
  return at + 8
}

export function readU64(source: Uint8Array, at: number): bigint {
  halves[1] = readBigU32(source, at)
  halves[0] = readBigU32(source, at + 4)
  return word[0]!
}
