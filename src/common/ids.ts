import { assert, AssertionError } from './assert.js'

declare const brand: unique symbol
type Branded<Name extends string> = number & { readonly [brand]: Name }

/** All ids, terms and indexes are integers in [0, 2^53). 0 means none. */
export type RegionId = Branded<'RegionId'>
export type PeerId = Branded<'PeerId'>
export type StoreId = Branded<'StoreId'>
export type Term = Branded<'Term'>
export type LogIndex = Branded<'LogIndex'>

/** A timestamp from PD: physical milliseconds << 18 | logical counter. It is too large for a `number`. */
export type Ts = bigint & { readonly [brand]: 'Ts' }

/**
 * Returns the same integer in the form that V8 stores inline. Results of floating-point arithmetic are boxed however small they are. One
 * boxed index in one entry changes the hidden class of all entries, and compiled code then converts each one that it creates.
 */
export const unboxed = (value: number): number => ((value | 0) === value ? value | 0 : value)

function checked(value: number, name: string): number {
  if (!Number.isSafeInteger(value) || value < 0) throw new AssertionError(`${name} out of range: ${value}`)
  return unboxed(value)
}

export const regionId = (value: number): RegionId => checked(value, 'RegionId') as RegionId
export const peerId = (value: number): PeerId => checked(value, 'PeerId') as PeerId
export const storeId = (value: number): StoreId => checked(value, 'StoreId') as StoreId
export const term = (value: number): Term => checked(value, 'Term') as Term
export const logIndex = (value: number): LogIndex => checked(value, 'LogIndex') as LogIndex

/** The next or an earlier index: `plus(index, -1)`. */
export const plus = (index: LogIndex, by: number): LogIndex => logIndex(index + by)

export const tsLogicalBits = 18n
export const ts = (value: bigint): Ts => {
  assert(value >= 0n && value < 1n << 64n, () => `Ts out of range: ${value}`)
  return value as Ts
}
export const composeTs = (physicalMs: number, logical: number): Ts =>
  ts((BigInt(physicalMs) << tsLogicalBits) | BigInt(logical))
export const physicalOf = (value: Ts): number => Number(value >> tsLogicalBits)
