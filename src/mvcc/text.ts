import { fromHex, fromUtf8, toHex, utf8 } from '../common/encoding/bytes.js'
import { StorageError } from '../common/errors.js'
import { ts, type Ts } from '../common/ids.js'
import type { KeyError, LockInfo } from '../common/keys/key-error.js'
import { tsMax, tsZero } from '../common/keys/ts-codec.js'
import { LockType, type Lock } from './lock.js'
import { WriteType, type Write } from './write.js'

/**
 * Stable one-line text forms of records and errors, for `ctl mvcc`, golden tests and comparing readers. Fields with their
 * default value are omitted.
 */
const plain = /^(?!0x)[\w./:-]+$/

/** Formats bytes as text if they are a simple word, otherwise as 0x and hex digits. */
export function bytesText(bytes: Uint8Array): string {
  const text = bytes.every(byte => byte < 0x80) ? fromUtf8(bytes) : ''
  return plain.test(text) ? text : `0x${toHex(bytes)}`
}

export function parseBytes(text: string): Uint8Array {
  const bytes = text.startsWith('0x') ? fromHex(text.slice(2)) : utf8(text)
  if (bytes === undefined) throw new StorageError('invalid', `not bytes: ${text}`)
  return bytes
}

export const tsText = (value: Ts): string => (value === tsMax ? 'max' : String(value))
export const parseTs = (text: string): Ts => (text === 'max' ? tsMax : ts(BigInt(text)))

const nameOf = (types: Readonly<Record<string, number>>, value: number): string =>
  Object.keys(types).find(name => types[name] === value) ?? `type-${value}`

type Facts = readonly (readonly [name: string, value: string | false])[]
const join = (head: string, facts: Facts): string =>
  facts.reduce(
    (text, [name, value]) => (value === false ? text : value === '' ? `${text} ${name}` : `${text} ${name}=${value}`),
    head,
  )
const unlessZero = (value: bigint): string | false => value !== 0n && tsText(value as Ts)
const keysText = (keys: readonly Uint8Array[]): string => `(${keys.map(bytesText).join(',')})`

const changeText = ({ lastChange }: Lock | Write): string | false =>
  lastChange.versions !== 0 && (lastChange.ts === tsZero ? 'none' : `${lastChange.ts}/${lastChange.versions}`)

export const describeLock = (lock: Lock): string =>
  join(nameOf(LockType, lock.type), [
    ['start', tsText(lock.startTs)],
    ['primary', bytesText(lock.primary)],
    ['value', lock.shortValue !== undefined && bytesText(lock.shortValue)],
    ['ttl', unlessZero(lock.ttl)],
    ['forUpdate', unlessZero(lock.forUpdateTs)],
    ['txnSize', unlessZero(lock.txnSize)],
    ['minCommit', unlessZero(lock.minCommitTs)],
    ['floor', lock.floorTs !== undefined && tsText(lock.floorTs)],
    ['async', lock.useAsyncCommit && keysText(lock.secondaries)],
    ['onePc', lock.useOnePc && ''],
    ['rolledBack', lock.rollbackTs.length > 0 && `(${lock.rollbackTs.map(tsText).join(',')})`],
    ['lastChange', changeText(lock)],
    ['source', unlessZero(lock.txnSource)],
    ['withConflict', lock.isLockedWithConflict && ''],
    ['generation', unlessZero(lock.generation)],
  ])

export const describeWrite = (write: Write): string =>
  join(nameOf(WriteType, write.type), [
    ['start', tsText(write.startTs)],
    ['value', write.shortValue !== undefined && bytesText(write.shortValue)],
    ['protected', write.isProtected && ''],
    ['overlappedRollback', write.hasOverlappedRollback && ''],
    ['gcFence', write.gcFence !== undefined && tsText(write.gcFence)],
    ['lastChange', changeText(write)],
    ['source', unlessZero(write.txnSource)],
  ])

export const describeLockInfo = (lock: LockInfo): string =>
  join(lock.lockType, [
    ['key', bytesText(lock.key)],
    ['start', tsText(lock.lockVersion)],
    ['primary', bytesText(lock.primaryLock)],
    ['ttl', String(lock.lockTtl)],
    ['forUpdate', unlessZero(lock.lockForUpdateTs)],
    ['txnSize', unlessZero(lock.txnSize)],
    ['minCommit', unlessZero(lock.minCommitTs)],
    ['async', lock.useAsyncCommit && keysText(lock.secondaries)],
  ])

export function describeKeyError(error: KeyError): string {
  if (error.kind === 'Locked' || error.kind === 'PrimaryMismatch')
    return `${error.kind} ${describeLockInfo(error.lock)}`
  const facts: [string, string][] = []
  for (const [name, value] of Object.entries(error)) {
    if (name === 'kind') continue
    if (value instanceof Uint8Array) facts.push([name, bytesText(value)])
    else facts.push([name, typeof value === 'bigint' ? tsText(value as Ts) : String(value)])
  }
  return join(error.kind, facts)
}
