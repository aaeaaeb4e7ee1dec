/**
 * The text form of a place in a watch's changes: `ts:` and the timestamp, then `:` and the key in hex if it is inside a transaction, then
 * `@` and its history: the cluster, the keyspace and the history's beginning. A position that 0.6.0 wrote ends before the `@`.
 */
import { fromHex, toHex } from '../../common/encoding/bytes.js'
import { tsMax } from '../../common/keys/ts-codec.js'
import { toBytes } from '../arguments.js'
import { InvalidArgumentError, MissedIngestError } from '../errors.js'
import type { History } from '../history.js'

/** After the change of `key` at `commitTs`. Without a key, after all changes at `commitTs`. */
export interface Position {
  readonly commitTs: bigint
  readonly key?: Uint8Array | undefined
  /** Only a parsed position has it. */
  readonly history?: string | undefined
}

const placeText = ({ clusterId, keyspace }: History): string => `${clusterId.toString(36)}.${keyspace}.`

export const historyText = (history: History): string => placeText(history) + history.beganTs.toString(36)

export const positionText = ({ commitTs, key }: Position, history: string | undefined): string =>
  `ts:${commitTs}${key === undefined ? '' : `:${toHex(key)}`}${history === undefined ? '' : `@${history}`}`

/** The stores check the timestamp too, which is all that a position without a history has. @throws MissedIngestError */
export function checkHistory({ commitTs, key, history: saved }: Position, history: History): void {
  if (saved === undefined || saved === historyText(history)) return
  const isOwnKeyspace = saved.split('.')[1] === String(history.keyspace)
  // The source and the restored keyspace have the same rows there.
  if (isOwnKeyspace && key === undefined && commitTs === history.pointTs) return
  const origin = !isOwnKeyspace
    ? 'another keyspace, such as a removed one of the same name'
    : saved.startsWith(placeText(history))
      ? 'another history of this cluster, which was restored from a backup or from a copy of its folders'
      : 'another cluster, such as the one whose backup was restored here'
  throw new MissedIngestError(
    `the position at ${commitTs} is from ${origin}. Discard what you have built from the earlier changes, and start again with withState`,
  )
}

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
  const [, digits, hex, history] =
    /^ts:(\d{1,20})(?::([0-9a-f]+))?(?:@([\da-z]{1,13}\.\d{1,8}\.[\da-z]{1,13}))?$/.exec(text) ?? []
  const key = hex === undefined ? undefined : fromHex(hex)
  return digits === undefined || (hex !== undefined && key === undefined)
    ? undefined
    : { commitTs: BigInt(digits), key, history }
}

function copied(change: unknown): Position | undefined {
  const { commitTs, key } = (change ?? {}) as Partial<Position>
  return commitTs === undefined || key === undefined ? undefined : { commitTs, key: toBytes(key, 'a key') }
}
