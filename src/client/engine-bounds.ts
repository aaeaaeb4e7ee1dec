/**
 * Checks that the bounds of `client.destroyRange` are engine keys.
 *
 * A program's own key sorts among engine keys without any error: `session/` lies between all raw keys (`r`) and all transactional ones
 * (`x`), so a range from there to the end holds the transactional keys of every keyspace.
 */
import { toHex } from '../common/encoding/bytes.js'
import { decodeBytes } from '../common/encoding/memcomparable.js'
import { wirePrefixBytes } from '../rawkv/codec.js'
import { InvalidArgumentError } from './errors.js'

/** The first bytes of stored keys: `r` and `x` for raw and transactional keys of a keyspace, `m` and `t` for TiDB's without one. */
const modes: ReadonlySet<number | undefined> = new Set([0x6d, 0x72, 0x74, 0x78])
const shownBytesMax = 64

const isPrintable = (byte: number): boolean => byte >= 0x20 && byte < 0x7f

/** @returns undefined unless the bytes are UTF-8 without control characters. An engine key never is: it has bytes above 0xf6. */
function textOf(bytes: Uint8Array): string | undefined {
  const text = new TextDecoder().decode(bytes)
  return /[\p{Cc}\ufffd]/u.test(text.replace(/[\t\n\r]/g, ' ')) ? undefined : text
}

/** Whether the bound is the byte after a mode, and `start` is in the last keyspace of that mode, whose prefix has no other successor. */
const endsLastKeyspace = (bound: Uint8Array, start: Uint8Array): boolean =>
  bound.length === 1 && bound[0] === start[0]! + 1 && [1, 2, 3].every(at => start[at] === 0xff)

function beginsMode(bound: Uint8Array): boolean {
  const plain = decodeBytes(bound)?.plain
  if (plain !== undefined) return modes.has(plain[0]) || (plain.length === 1 && modes.has(plain[0]! - 1))
  // Without the encoding, a mode must be followed by a keyspace or a table id. `tenant/` with a binary id only begins with its letter.
  return (
    modes.has(bound[0]) &&
    (!isPrintable(bound[1]!) || (bound.length === wirePrefixBytes && bound[0] !== 0x6d && bound[0] !== 0x74))
  )
}

/** Every region boundary passes, because a store splits only within a mode or at its end. @throws InvalidArgumentError */
export function checkEngineBounds({ start, end }: { readonly start: Uint8Array; readonly end: Uint8Array }): void {
  for (const [name, bound] of [
    ['start', start],
    ['end', end],
  ] as const) {
    if (bound.length === 0 || endsLastKeyspace(bound, start)) continue
    const text = textOf(bound)
    if (text === undefined && beginsMode(bound)) continue
    const problem =
      text === undefined
        ? `x'${toHex(bound.subarray(0, shownBytesMax))}' begins no key mode`
        : `${JSON.stringify(text.slice(0, shownBytesMax))} is text`
    throw new InvalidArgumentError(
      `destroyRange takes engine keys, which span all keyspaces, and its ${name} ${problem}. Nothing was deleted. To delete keys of ` +
        "this client's keyspace, use destroyKeys({ prefix }) or destroyKeys({ start, end })",
    )
  }
}
