import { assert } from './assert.js'
import { ts } from './ids.js'
import type { Ts } from './ids.js'
import { readBigU32, writeBigU32 } from './u32.js'

/**
 * 64-bit numbers in bytes, ten times as fast as the DataView's BigInt methods.
 *
 * A timestamp has one form in bytes: the eight bytes of NOT ts, big-endian. Newer sorts first, and the form in a record
 * is the form in a key: it can be copied from one to the other and compared without being decoded.
 */
const word = new BigUint64Array(1)
const halves = new Uint32Array(word.buffer)
word[0] = 1n
assert(halves[0] === 1, 'a little-endian machine')

export const tsBytes = 8
export const tsZero = ts(0n)
/** "The latest": no transaction has it. */
export const tsMax = ts(0xffff_ffff_ffff_ffffn)
/** The next greater timestamp; there is none after the greatest. */
export const tsNext = (value: Ts): Ts => (value === tsMax ? tsMax : value + 1n) as Ts
export const tsPrevious = (value: Ts): Ts => (value === tsZero ? tsZero : value - 1n) as Ts
export const laterTs = (left: Ts, right: Ts): Ts => left > right ? left : right

/** @returns the position behind it */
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

/** Whether ts 0 stands there. */
export function isTsZeroAt(source: Uint8Array, at: number): boolean {
  for (let i = 0; i < tsBytes; i++) if (source[at + i] !== 0xff) return false
  return true
}

/** A plain number, big-endian. @returns the position behind it */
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
