import { fromUtf8, toHex } from '../common/encoding/bytes.js'
import { errorJson } from '../common/error-json.js'
import { shareClasses } from './copies.js'
import { typedKeyText } from './tuple-encoding.js'

/**
 * The `code` of a KarstError. Branch on it or on the error's class. After a failed write, check `isUndetermined`:
 *
 * - false: the write was not applied and never will be. (PartialWriteError says how much of a batch was applied.)
 * - true: the write may have been applied, or may still be. Read the key to find out.
 */
export type KarstErrorCode =
  | 'Undetermined'
  | 'Timeout'
  | 'Aborted'
  | 'LimitExceeded'
  | 'InvalidArgument'
  | 'InvalidValue'
  | 'PartialWrite'
  | 'PdUnavailable'
  | 'ClusterMismatch'
  | 'Unsupported'
  | 'PermissionDenied'
  | 'Refused'
  | 'Closed'
  | 'TooOld'
  | 'MissedIngest'
  | 'WriteConflict'
  | 'Deadlock'
  | 'LockTimeout'
  | 'KeyExists'
  | 'TxnLost'
  | 'TxnEnded'
  | 'LockLost'
  | 'LockBusy'
  | 'TableChanged'
  | 'TableDropped'
  | 'IndexBuild'

/** The base class of the errors that the client throws. */
export class KarstError extends Error {
  override readonly name: string = 'KarstError'
  readonly isUndetermined: boolean = false
  /** If one row of an array made `table.insert` or `table.upsert` fail: its index in that array. */
  declare readonly rowIndex?: number
  constructor(
    readonly code: KarstErrorCode,
    message: string,
    options?: ErrorOptions,
  ) {
    super(message, options)
  }

  /** For `JSON.stringify`: the name, message, stack, cause and fields. A bigint becomes a string, and bytes become `{ hex }`. */
  toJSON(): Record<string, unknown> {
    return errorJson(this)
  }
}

/** A write was sent, but its outcome is unknown. The client does not retry it unless `retryUndetermined` is set. */
export class UndeterminedError extends KarstError {
  override readonly name: string = 'UndeterminedError'
  override readonly isUndetermined = true
  constructor(reason: string, options?: ErrorOptions) {
    super('Undetermined', `the write may or may not have happened: ${reason}`, options)
  }
}

/** The timeout expired. A write that fails with this error was not applied. `waitedFor` is the last cause of delay. */
export class TimeoutError extends KarstError {
  override readonly name: 'TimeoutError' | 'OverloadedError' = 'TimeoutError'
  constructor(
    readonly timeoutMs: number,
    readonly waitedFor: string,
  ) {
    super('Timeout', `not done within ${timeoutMs} ms: ${waitedFor}`)
  }
}

/**
 * A store or PD has more work than it can do, so the call could not finish within its time limit. It usually fails long before that
 * limit, and nothing was written. Retrying at once prolongs the overload. It is a TimeoutError, and has that class's `code`.
 */
export class OverloadedError extends TimeoutError {
  override readonly name = 'OverloadedError'
  /** @param server  such as `store 4`, or `PD` */
  constructor(
    timeoutMs: number,
    readonly server: string,
    waitedFor: string,
  ) {
    super(timeoutMs, waitedFor)
    this.message = `${server} is overloaded, so the call cannot finish within ${timeoutMs} ms (${waitedFor}): send less, or retry later`
  }
}

/** A time limit. `givenMs` is the limit that the caller set, if `timeoutMs` is only a part of it or is cut short by it. */
export interface TimeLimit {
  readonly timeoutMs: number
  readonly givenMs?: number | undefined
}
export const givenMsOf = ({ givenMs, timeoutMs }: TimeLimit): number => givenMs ?? timeoutMs

/** The caller's signal was aborted. A write that fails with this error was not applied. */
export class AbortedError extends KarstError {
  override readonly name = 'AbortedError'
  /** @param obstacle  what the call was waiting for */
  constructor(options?: ErrorOptions, obstacle?: string) {
    super('Aborted', `aborted by the caller${obstacle === undefined ? '' : `: ${obstacle}`}`, options)
  }
}

const shownBytesMax = 64
const shownCharsMax = 160

/** Formats a key for a message, truncated if it is long. A typed key is shown by its parts. */
export function keyText(key: Uint8Array): string {
  const typed = typedKeyText(key)
  if (typed !== undefined)
    return typed.length > shownCharsMax ? `${typed.slice(0, shownCharsMax)}… (${key.length} bytes)` : typed
  const start = key.subarray(0, shownBytesMax)
  const text = start.every(byte => byte >= 0x20 && byte < 0x7f) ? `"${fromUtf8(start)}"` : `x'${toHex(start)}'`
  return key.length > shownBytesMax ? `${text}… (${key.length} bytes)` : text
}

/** A size or count exceeds a limit. `limit` is the limit's name, such as `keyBytesMax` (see `limits`). */
export class LimitExceededError extends KarstError {
  override readonly name = 'LimitExceededError'
  /** @param key  the key that is too long or whose value is too large; the message shows its beginning */
  constructor(
    readonly limit: string,
    readonly actual: number,
    readonly max: number,
    key?: Uint8Array,
  ) {
    const where =
      key === undefined
        ? ''
        : typedKeyText(key) === undefined
          ? `, at the key that begins with ${keyText(key.subarray(0, shownBytesMax))}`
          : `, at the key ${keyText(key)}`
    super('LimitExceeded', `${limit}: ${actual}, at most ${max}${where}`)
  }
}

/** An argument is invalid. Nothing was written. */
export class InvalidArgumentError extends KarstError {
  override readonly name: 'InvalidArgumentError' | 'KeyspaceReplacedError' = 'InvalidArgumentError'
  constructor(reason: string, options?: ErrorOptions) {
    super('InvalidArgument', reason, options)
  }
}

/**
 * The client's keyspace was replaced by a restore or an exchange, or was removed, so its name may have other rows by now. Nothing was
 * written. Connect again. It ends the client's locks. It is an InvalidArgumentError, and has that class's `code`.
 */
export class KeyspaceReplacedError extends InvalidArgumentError {
  override readonly name = 'KeyspaceReplacedError'
}

/** What a schema found wrong with a value. `path` leads to the field. */
export interface ValueIssue {
  readonly message: string
  readonly path: readonly PropertyKey[]
}

/** The codec of a typed key has rejected a stored value, or a value that was to be written. Nothing was written. */
export class InvalidValueError extends KarstError {
  override readonly name = 'InvalidValueError'
  /** @param issues  empty unless a schema rejected the value */
  constructor(
    readonly key: Uint8Array,
    during: 'read' | 'write',
    reason: string,
    readonly issues: readonly ValueIssue[] = [],
    options?: ErrorOptions,
  ) {
    const what = during === 'read' ? 'cannot decode the stored value of' : 'cannot write this value to'
    super('InvalidValue', `${what} ${keyText(key)}: ${reason}`, options)
  }
}

/**
 * A watch cannot continue, because an import or a restore added versions to its range that it may have missed. Read the range again,
 * for example with a new watch that has `withState`.
 */
export class MissedIngestError extends KarstError {
  override readonly name = 'MissedIngestError'
  constructor(reason: string) {
    super('MissedIngest', reason)
  }
}

/** A write to several regions was applied in some of them, and definitely not in the others. `cause` is the first failure. */
export class PartialWriteError extends KarstError {
  override readonly name = 'PartialWriteError'
  constructor(
    readonly written: number,
    readonly failed: number,
    readonly unit: 'keys' | 'regions',
    options: ErrorOptions,
  ) {
    super('PartialWrite', `${written} ${unit} were written, ${failed} were not`, options)
  }
}

/** PD did not respond in time to a request for a region, a timestamp or the list of stores. */
export class PdUnreachableError extends KarstError {
  override readonly name = 'PdUnreachableError'
  constructor(reason: string, options?: ErrorOptions) {
    super('PdUnavailable', reason, options)
  }
}

/** The timestamp is below the GC safe point, so its versions may have been deleted. Reads at `safeTs` or later are possible. */
export class TooOldError extends KarstError {
  override readonly name = 'TooOldError'
  constructor(readonly safeTs: bigint) {
    super(
      'TooOld',
      `the timestamp is below the GC safe point ${safeTs}, so its versions may have been deleted: start again from ` +
        'the beginning with a new snapshot or transaction, because rows of two snapshots are not consistent with each other. ' +
        'To keep old versions for longer, raise gc.life-time',
    )
  }
}

/** The server at this address belongs to a different cluster. */
export class ClusterMismatchError extends KarstError {
  override readonly name = 'ClusterMismatchError'
  constructor(
    readonly requested: string,
    readonly actual: string,
  ) {
    super(
      'ClusterMismatch',
      `expected cluster ${requested}, but the server belongs to cluster ${actual}: check the PD addresses`,
    )
  }
}

/** The server runs a release that is too old for this client, or does not support this request. */
export class UnsupportedError extends KarstError {
  override readonly name = 'UnsupportedError'
  constructor(what: string, message = `the server does not support ${what}`) {
    super('Unsupported', message)
  }
}

/** @param reason  the handshake's, which names the server and the remedy */
export const oldServerError = (address: string, reason: string): UnsupportedError =>
  new UnsupportedError('this client', `${address}: ${reason}`)

/** The client is not allowed to make this request. */
export class PermissionDeniedError extends KarstError {
  override readonly name = 'PermissionDeniedError'
  constructor(reason: string) {
    super('PermissionDenied', reason)
  }
}

/** The request failed on the server and changed nothing. Also stands for errors of a newer server that this client does not know. */
export class RefusedError extends KarstError {
  override readonly name = 'RefusedError'
  constructor(reason: string) {
    super('Refused', `the server refused the request${reason === '' ? '' : `: ${reason}`}`)
  }
}

/** The client was closed. A write that fails with this error was not applied. */
export class ClosedError extends KarstError {
  override readonly name = 'ClosedError'
  constructor() {
    super('Closed', 'the client is closed')
  }
}

shareClasses({
  KarstError,
  UndeterminedError,
  TimeoutError,
  OverloadedError,
  AbortedError,
  LimitExceededError,
  InvalidArgumentError,
  KeyspaceReplacedError,
  InvalidValueError,
  MissedIngestError,
  PartialWriteError,
  PdUnreachableError,
  TooOldError,
  ClusterMismatchError,
  UnsupportedError,
  PermissionDeniedError,
  RefusedError,
  ClosedError,
})
