/** The text form of a place in a watch's changes: `ts:` and the timestamp, then `:` and the key in hex if it is inside a transaction. */
import { fromHex, toHex } from '../../common/encoding/bytes.js'
import { tsMax } from '../../common/keys/ts-codec.js'
import { toBytes } from '../arguments.js'
import { InvalidArgumentError } from '../errors.js'

/** After the change of `key` at `commitTs`. Without a key, after all changes at `commitTs`. */
export interface Position {
  readonly commitTs: bigint
  readonly key?: Uint8Array | undefined
}

export const positionText = ({ commitTs, key }: Position): string =>
  key === undefined ? `ts:${commitTs}` : `ts:${commitTs}:${toHex(key)}`

/** Converts the option `from`. @throws InvalidArgumentError */
export function toPosition(from: unknown): Position {
  const position =
    typeof from === 'string' ? parsed(from) : typeof from === 'bigint' ? { commitTs: from } : copied(from)
  const ts = position?.commitTs
  if (position !== undefined && typeof ts === 'bigint' && ts > 0n && ts < tsMax) return position
  throw new InvalidArgumentError(
    'from must be a timestamp (a 64-bit bigint above 0), or a position or a change from an earlier watch',
  )
}

function parsed(text: string): Position | undefined {
  const [, digits, hex] = /^ts:(\d{1,20})(?::([0-9a-f]+))?$/.exec(text) ?? []
  const key = hex === undefined ? undefined : fromHex(hex)
  return digits === undefined || (hex !== undefined && key === undefined)
    ? undefined
    : { commitTs: BigInt(digits), key }
}

function copied(change: unknown): Position | undefined {
  const { commitTs, key } = (change ?? {}) as Partial<Position>
  return commitTs === undefined || key === undefined ? undefined : { commitTs, key: toBytes(key, 'a key') }
}
