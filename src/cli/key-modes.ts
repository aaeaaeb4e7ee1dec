/** `--mode` and `--keyspace`: which of the cluster's keys a command means. See docs/design/key-views.md. */
import { Option, type Command } from 'commander'
import { findKeyspace } from '../client/keyspace-names.js'
import { v1Keyspace } from '../client/v1-keyspace.js'
import { concatBytes, emptyBytes, toHex } from '../common/encoding/bytes.js'
import { KeyCodec, prefixEnd } from '../common/keys/key-codec.js'
import { decodeBytes, encodeBytes } from '../common/encoding/memcomparable.js'
import { isInSharedSpace, sharedSpace } from '../common/keys/row-kinds.js'
import { viewOf } from '../gateway/keys/key-view.js'
import type { PdClient } from '../pd/api.js'
import { keyspaceMax, rawMode, wireKey, wirePrefixBytes } from '../rawkv/codec.js'
import { usageError } from '../runtime/process/command-error.js'
import { integerOption } from './arguments.js'
import { showKey } from './bytes-text.js'
import { withConnection } from './connection.js'

export const dataModes = ['raw', 'txn', 'v1-raw', 'v1-txn'] as const
export const txnModes = ['txn', 'v1-txn'] as const
export const boundaryModes = [...dataModes, 'unprefixed', 'engine'] as const
export type KeyMode = (typeof boundaryModes)[number]

export interface KeyOptions {
  readonly mode: KeyMode
  readonly keyspace: number
  readonly hex?: true
}

const txnMode = 0x78

/** PD accepts no name that looks like a number. */
export const keyspaceOption = (text: string): number | string =>
  /^[-\w]+$/.test(text) && !/^-?\d+$/.test(text) ? text : integerOption(0, keyspaceMax)(text)

/** @param modes  the first is the default */
export const withKeyOptions = (
  command: Command,
  modes: readonly KeyMode[],
  hexHelp = 'keys are hex-encoded',
): Command =>
  command
    .addOption(
      new Option('--mode <mode>', "kind of keys; v1- is TiKV's API V1, which TiDB uses")
        .choices(modes)
        .default(modes[0]),
    )
    .option('--keyspace <name|id>', 'keyspace of the keys; keyspaces are isolated from each other', keyspaceOption, 0)
    .option('--hex', hexHelp)

const modeNames: Readonly<Record<KeyMode, string>> = {
  raw: 'raw keys',
  txn: 'transactional keys',
  'v1-raw': 'raw keys of API V1',
  'v1-txn': 'transactional keys of API V1',
  unprefixed: 'transactional keys without a keyspace',
  engine: 'engine keys',
}

/** Completes an empty answer with where the command has looked, and how to look elsewhere. @param modes  those of the command */
export function scopeText({ mode, keyspace }: KeyOptions, modes: readonly KeyMode[]): string {
  const others = `--mode ${modes.filter(one => one !== mode).join('|')}`
  return mode === 'raw' || mode === 'txn'
    ? `among the ${modeNames[mode]} of keyspace ${keyspace}; other keys need ${others} or --keyspace`
    : `among the ${modeNames[mode]}; other keys need ${others}`
}

/** Replaces the name in `--keyspace` by its number. It connects to PD, so the TLS flags and `--cluster` must be applied first. */
export async function resolveKeyspace(own: Command, action: Command): Promise<void> {
  // `karst table` has no --mode.
  const {
    mode = 'txn',
    keyspace,
    pd,
    timeout,
  } = action.optsWithGlobals<Partial<KeyOptions> & { pd: string[]; timeout: number }>()
  if (keyspace !== 0 && mode !== 'raw' && mode !== 'txn')
    throw usageError(`--mode ${mode} has no keyspaces: remove --keyspace`)
  const name: unknown = own.getOptionValue('keyspace')
  if (typeof name !== 'string') return
  const { id } = await withConnection({ pd, timeoutMs: timeout }, connection => findKeyspace(connection.pd, name))
  own.setOptionValueWithSource('keyspace', id, 'cli')
}

/** A cluster that was created with `storage.enable-ttl` keeps its V1 keys among the raw keys of `v1Keyspace`. */
export const hasV1Ttl = async (pd: PdClient): Promise<boolean> => viewOf('standard', await pd.getStores()) === '1ttl'

export const txnCodecOf = ({ mode, keyspace }: KeyOptions): KeyCodec =>
  mode === 'v1-txn' ? KeyCodec.v1 : mode === 'unprefixed' ? KeyCodec.unprefixed : KeyCodec.keyspace(keyspace)

/** @param key  without mode and keyspace */
export const storedTxnKey = (codec: KeyCodec, key: Uint8Array): Uint8Array =>
  codec.layout.isEncoded ? codec.toStored(key) : concatBytes(codec.layout.prefix, key)

const rawPrefixOf = async ({ mode, keyspace }: KeyOptions, pd: PdClient): Promise<Uint8Array> =>
  mode === 'raw' ? wireKey(keyspace, emptyBytes) : (await hasV1Ttl(pd)) ? wireKey(v1Keyspace, emptyBytes) : sharedSpace

/** @returns a function that converts a key of this mode to an engine key, the form that region boundaries use */
export async function engineKeysOf(options: KeyOptions, pd: PdClient): Promise<(key: Uint8Array) => Uint8Array> {
  const { mode } = options
  if (mode === 'engine') return key => key
  if (mode !== 'raw' && mode !== 'v1-raw') return key => encodeBytes(storedTxnKey(txnCodecOf(options), key))
  const prefix = await rawPrefixOf(options, pd)
  return key => encodeBytes(concatBytes(prefix, key))
}

/** The range of engine keys that covers this mode. */
export async function engineSpaceOf(
  options: KeyOptions,
  pd: PdClient,
): Promise<{ readonly start: Uint8Array; readonly end: Uint8Array }> {
  if (options.mode === 'engine') return { start: emptyBytes, end: emptyBytes }
  if (options.mode !== 'raw' && options.mode !== 'v1-raw') return txnCodecOf(options).space
  const prefix = await rawPrefixOf(options, pd)
  return { start: encodeBytes(prefix), end: encodeBytes(prefixEnd(prefix)) }
}

export function keyParts(stored: Uint8Array): {
  readonly mode: KeyMode
  readonly keyspace: number
  readonly key: Uint8Array
} {
  const key = stored.subarray(wirePrefixBytes)
  const hasPrefix = stored.length >= wirePrefixBytes && (stored[0] === rawMode || stored[0] === txnMode)
  if (!hasPrefix) return { mode: 'unprefixed', keyspace: 0, key: stored }
  if (!isInSharedSpace(stored)) {
    return {
      mode: stored[0] === rawMode ? 'raw' : 'txn',
      keyspace: (stored[1]! << 16) | (stored[2]! << 8) | stored[3]!,
      key,
    }
  }
  const decoded = decodeBytes(key)
  return decoded?.taken === key.length
    ? { mode: 'v1-txn', keyspace: 0, key: decoded.plain }
    : { mode: 'v1-raw', keyspace: 0, key }
}

/**
 * Formats a stored key as the client sees it, followed by its mode and keyspace: `a (txn, keyspace 5)`.
 * @param implied  modes that are left out of the text
 */
export function storedKeyText(stored: Uint8Array, implied: readonly KeyMode[] = ['raw', 'txn']): string {
  const { mode, keyspace, key } = keyParts(stored)
  const notes = [...(implied.includes(mode) ? [] : [mode]), ...(keyspace === 0 ? [] : [`keyspace ${keyspace}`])]
  return notes.length === 0 ? showKey(key) : `${showKey(key)} (${notes.join(', ')})`
}

/** Formats a region boundary. @param open  the text for an unbounded end */
export function boundText(engine: Uint8Array, open: string): string {
  if (engine.length === 0) return open
  const decoded = decodeBytes(engine)
  return decoded?.taken === engine.length ? storedKeyText(decoded.plain, ['raw']) : `x'${toHex(engine)}' (engine)`
}
