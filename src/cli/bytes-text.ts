/** How the CLI spells keys and values, and reads them back. */
import { isUtf8 } from 'node:buffer'
import { fromHex, utf8 } from '../common/encoding/bytes.js'
import { printable } from '../dashboard/format.js'
import { bytesArgument } from './arguments.js'

const spelling = /^[xX]'((?:[0-9a-fA-F]{2})*)'$/

const bufferOf = (bytes: Uint8Array): Buffer => Buffer.from(bytes.buffer, bytes.byteOffset, bytes.length)
const spelled = (bytes: Uint8Array): string => `x'${bufferOf(bytes).toString('hex')}'`

/** A key for people: printable text as it is, anything else as `x'6b00'`. `keyArgument` reads both. */
export function showKey(key: Uint8Array): string {
  const text = bufferOf(key).toString()
  return isUtf8(key) && printable(text) === text && text.trim() === text && text !== '' && !spelling.test(text)
    ? text
    : spelled(key)
}

/** A key from the command line: text or `x'6b00'`, or hex digits with --hex. @throws CommandError */
export function keyArgument(text: string, isHex: boolean): Uint8Array {
  const digits = spelling.exec(text)?.[1]
  return digits !== undefined ? fromHex(digits)! : isHex ? bytesArgument(text, true) : utf8(text)
}

/** A key in the rows of `karst kv`. A pipe gets all text unchanged. */
export function rowKey(key: Uint8Array, isHex: boolean): string {
  if (isHex) return bufferOf(key).toString('hex')
  const text = process.stdout.isTTY ? showKey(key) : rowValue(key, false)
  return spelling.test(bufferOf(key).toString()) ? spelled(key) : text
}

/** A value in the rows of `karst kv`. A terminal gets control characters as `\x1b`. */
export function rowValue(value: Uint8Array, isHex: boolean, isTerminal = process.stdout.isTTY): string {
  if (isHex) return bufferOf(value).toString('hex')
  if (!isUtf8(value)) return spelled(value)
  return isTerminal ? printable(bufferOf(value).toString()) : bufferOf(value).toString()
}

/** A key or value in JSON: a string, or `{"hex": …}` if it is not UTF-8. */
export function bytesJson(bytes: Uint8Array, isHex: boolean): string | { hex: string } {
  const buffer = bufferOf(bytes)
  if (isHex) return buffer.toString('hex')
  return isUtf8(bytes) ? buffer.toString() : { hex: buffer.toString('hex') }
}
