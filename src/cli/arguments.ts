import { isUtf8 } from 'node:buffer'
import { existsSync, readFileSync } from 'node:fs'
import { InvalidArgumentError } from 'commander'
import { timeoutMsMax } from '../client/arguments.js'
import { fromHex, utf8 } from '../common/encoding/bytes.js'
import { parseDurationMs } from '../config/units.js'
import { isAddress, withoutScheme } from '../runtime/network/advertise.js'
import { usageError } from '../runtime/process/command-error.js'

/** Option parsers for commander. An error that they throw becomes a usage error with exit code 2. */
export function durationOption(text: string): number {
  const ms = parseDurationMs(text)
  if (ms === undefined || ms <= 0) throw new InvalidArgumentError('Expected a duration such as 500ms, 10s or 2m.')
  if (ms > timeoutMsMax) throw new InvalidArgumentError('The duration must be at most 24 days.')
  return ms
}

export function addressesOption(text: string): readonly string[] {
  const addresses = text
    .split(',')
    .map(part => withoutScheme(part.trim()))
    .filter(part => part !== '')
  const bad = addresses.find(address => !isAddress(address))
  if (bad !== undefined || addresses.length === 0) {
    throw new InvalidArgumentError(`${bad === undefined ? 'nothing' : `"${bad}"`} is not host:port.`)
  }
  return addresses
}

/** @param min, max inclusive */
export const integerOption =
  (min: number, max: number) =>
  (text: string): number => {
    const value = /^\d{1,15}$/.test(text) ? Number(text) : Number.NaN
    if (!(value >= min && value <= max))
      throw new InvalidArgumentError(`Expected a whole number from ${min} to ${max}.`)
    return value
  }

/** A value from the command line: text, or hex with --hex. @throws CommandError */
export function bytesArgument(text: string, isHex: boolean): Uint8Array {
  if (!isHex) return utf8(text)
  const bytes = fromHex(text.replace(/^0x|^[xX]'(.*)'$/, '$1'))
  if (bytes === undefined) throw usageError(`"${text}" is not hex: an even number of digits 0-9 a-f is expected`)
  return bytes
}

/**
 * Node replaces the bytes of an argument that are not UTF-8 with U+FFFD, which would make different keys equal. The character is
 * accepted only where the kernel shows that it was really given. npx is a Node program too, and has replaced them before.
 * @throws CommandError
 */
export function refuseGarbledArguments(args: readonly string[]): void {
  const garbled = args.find(arg => arg.includes('\ufffd'))
  if (garbled === undefined) return
  const original = '/proc/self/cmdline'
  if (process.env['npm_command'] !== 'exec' && existsSync(original) && isUtf8(readFileSync(original))) return
  throw usageError(
    `the argument "${garbled.substring(0, 80)}" is not valid UTF-8. ` +
      'Pass binary keys and values with --hex, and the bytes of a column as \\x00ff',
  )
}
