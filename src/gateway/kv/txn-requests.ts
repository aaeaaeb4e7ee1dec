/**
 * Parses the frequent transactional commands of a batch straight into the store's requests, under the rules of point-requests.ts:
 * anything unusual, unknown or malformed leaves the command to the general path.
 */
import { emptyBytes } from '../../common/bytes.js'
import type { Ts } from '../../common/ids.js'
import { limits } from '../../common/limits.js'
import type { Mutation } from '../../mvcc/commands.js'
import type { RequestContext, Requests } from '../../wire/messages.js'
import { Op } from '../generated/kvrpcpb.js'
import { WideReader } from '../grpc/proto-codec.js'
import { readContext } from './point-requests.js'
import type { Addressee } from './point-requests.js'
import { assertionLevels, assertions, ops, pessimisticActions } from './txn-writing.js'

/** The transactional commands of the fast path, by their field numbers in tikvpb.BatchedRequest and BatchedResponse. */
export const TxnCommand = { Prewrite: 3, Commit: 4, BatchGet: 7, BatchRollback: 8, PessimisticLock: 23 } as const
export type TxnCommand = (typeof TxnCommand)[keyof typeof TxnCommand]

/** The stored form of a client's key, or undefined if the fast path does not serve that key. */
export type StoredKey = (key: Uint8Array, apiVersion: number) => Uint8Array | undefined

/** As bit sets of field numbers: the 64-bit numbers of each command, and its booleans and enums. */
const bits = (...fields: readonly number[]): number => fields.reduce((set, field) => set | (1 << field), 0)
const shapes = new Map<
  number,
  { readonly wide: number; readonly small: number; readonly keys: number; readonly primary: number }
>([
  [TxnCommand.Prewrite, { wide: bits(4, 5, 8, 9, 10, 14), small: bits(6, 11, 13, 15), keys: 12, primary: 3 }],
  [TxnCommand.Commit, { wide: bits(2, 4), small: bits(6, 8), keys: 3, primary: 7 }],
  [TxnCommand.BatchGet, { wide: bits(3), small: 0, keys: 2, primary: -1 }],
  [TxnCommand.BatchRollback, { wide: bits(2), small: 0, keys: 3, primary: -1 }],
  [TxnCommand.PessimisticLock, { wide: bits(4, 5, 6, 8, 11), small: bits(7, 10, 12, 13, 14), keys: -1, primary: 3 }],
])

const [varint, delimited] = [0, 2]
const noLocks: readonly Ts[] = []

/** Thrown to leave a command to the general path. */
const unusual = new Error('not a command for the fast path')
const giveUp = (): never => {
  throw unusual
}

interface ParsedMutation {
  op: number
  key: Uint8Array
  value: Uint8Array
  assertion: number
}

/** A parsed command. Its methods build the request of that command, and throw if the general path has to handle it. */
// Hot path: measure changes with client-go transactions.
export class TxnRequest implements Addressee {
  context: RequestContext | undefined
  storeId = 0
  clusterId = 0n
  apiVersion = 0
  isRetry = false
  /** The keys of a BatchGet, Commit or BatchRollback, or the secondaries of a Prewrite, as the client sent them. */
  readonly keys: Uint8Array[] = []
  readonly #mutations: ParsedMutation[] = []
  readonly #actions: number[] = []
  readonly #scalars = new Array<bigint | number>(16).fill(0)
  #expected: Map<number, Ts> | undefined
  #primary = emptyBytes
  readonly #reader: WideReader
  readonly #buffer: ArrayBufferLike
  readonly #storedKey: StoredKey

  private constructor(
    readonly command: TxnCommand,
    reader: WideReader,
    storedKey: StoredKey,
  ) {
    this.#reader = reader
    this.#buffer = reader.buf.buffer
    this.#storedKey = storedKey
  }

  /** @param bytes  a tikvpb.BatchedRequest @throws if it is malformed or unusual */
  static parse(bytes: Uint8Array, storedKey: StoredKey): TxnRequest | undefined {
    const reader = new WideReader(bytes)
    const tag = reader.uint32()
    const shape = shapes.get(tag >>> 3)
    if (shape === undefined || (tag & 7) !== delimited || reader.uint32() + reader.pos !== reader.len) return undefined
    const request = new TxnRequest((tag >>> 3) as TxnCommand, reader, storedKey)
    while (reader.pos < reader.len) {
      const next = reader.uint32()
      const field = next >>> 3
      if ((next & 7) === varint && field < 16 && (shape.wide & (1 << field)) !== 0)
        request.#scalars[field] = request.#wide()
      else if ((next & 7) === varint && field < 16 && (shape.small & (1 << field)) !== 0)
        request.#scalars[field] = reader.uint32()
      else if ((next & 7) !== delimited) request.#readAction(next)
      else if (field === shape.keys) request.keys.push(request.#bytes())
      else if (field === shape.primary) request.#primary = request.#bytes()
      else request.#readMessage(field)
      if (request.keys.length + request.#mutations.length > limits.batchKeysMax) giveUp()
    }
    return reader.pos === reader.len ? request : undefined
  }

  batchGet(): Requests['KvGet'] {
    const at = {
      ts: this.#ts(3),
      isolation: 'SI',
      resolvedLocks: noLocks,
      committedLocks: noLocks,
      isReplicaRead: false,
      needCommitTs: false,
    } as const
    return { context: this.context!, at, keys: this.#storedKeys() }
  }

  commit(): Requests['KvCommit'] {
    return { context: this.context!, keys: this.#storedKeys(), startTs: this.#ts(2), commitTs: this.#ts(4) }
  }

  rollback(): Requests['KvBatchRollback'] {
    return { context: this.context!, startTs: this.#ts(2), keys: this.#storedKeys() }
  }

  prewrite(): Requests['KvPrewrite'] {
    const forUpdateTs = this.#ts(9)
    const hasActions = forUpdateTs !== 0n && this.#actions.length > 0
    const expected = forUpdateTs === 0n ? undefined : this.#expected
    if (expected !== undefined) for (const index of expected.keys()) if (index >= this.#mutations.length) giveUp()
    const mutations = this.#mutations.map(
      ({ op, key, value, assertion }, at): Mutation => ({
        op: ops.get(op) ?? giveUp(),
        key: this.#stored(key),
        value,
        assertion: assertions[assertion] ?? giveUp(),
        pessimisticAction: pessimisticActions[hasActions ? (this.#actions[at] ?? giveUp()) : 0] ?? giveUp(),
        expectedForUpdateTs: expected?.get(at),
      }),
    )
    return {
      context: this.context!,
      primary: this.#stored(this.#primary),
      mutations,
      startTs: this.#ts(4),
      forUpdateTs,
      minCommitTs: this.#ts(10),
      maxCommitTs: this.#ts(14),
      lockTtl: this.#ts(5),
      txnSize: this.#ts(8),
      tryOnePc: this.#isSet(13),
      skipConstraintCheck: this.#isSet(6),
      secondaries: this.#isSet(11) ? this.#storedKeys() : undefined,
      isRetryRequest: this.isRetry,
      assertionLevel: assertionLevels[this.#scalars[15] as number] ?? giveUp(),
      generation: 0n,
      txnSource: 0n,
    }
  }

  /**
   * Builds a pessimistic lock request that does not wait. If a key is locked, the general path runs the command again with the client's
   * wait.
   */
  lock(): Requests['KvPessimisticLock'] {
    if (this.#scalars[14]! > 1) giveUp()
    const keys = this.#mutations.map(({ op, key, assertion }) => ({
      key: op < Op.SharedLock ? this.#stored(key) : giveUp(),
      shouldNotExist: (assertions[assertion] ?? giveUp()) === 'NotExist',
    }))
    return {
      context: this.context!,
      primary: this.#stored(this.#primary),
      startTs: this.#ts(4),
      keys,
      forUpdateTs: this.#ts(6),
      minCommitTs: this.#ts(11),
      lockTtl: this.#ts(5),
      returnValues: this.#isSet(10),
      checkExistence: this.#isSet(12),
      lockOnlyIfExists: this.#isSet(13),
      allowLockWithConflict: this.#isSet(14),
      waitMs: 0,
    }
  }

  #ts(field: number): Ts {
    const value = this.#scalars[field]
    return (value === 0 ? 0n : value) as Ts
  }

  #isSet(field: number): boolean {
    return this.#scalars[field] !== 0
  }
  #stored(key: Uint8Array): Uint8Array {
    return this.#storedKey(key, this.apiVersion) ?? giveUp()
  }
  #storedKeys(): Uint8Array[] {
    return this.keys.map(key => this.#stored(key))
  }

  #readMessage(field: number): void {
    const reader = this.#reader
    if (field === 1 && this.context === undefined) return readContext(reader, this) ? undefined : giveUp()
    const isPrewrite = this.command === TxnCommand.Prewrite
    const end = reader.uint32() + reader.pos
    if (field === 2 && (isPrewrite || this.command === TxnCommand.PessimisticLock)) this.#readMutation(end)
    else if (field === 7 && isPrewrite) while (reader.pos < end) this.#readAction(7 << 3)
    else if (field === 16 && isPrewrite) this.#readConstraint(end)
    else giveUp()
    if (reader.pos !== end) giveUp()
  }

  #readAction(tag: number): void {
    if (
      tag !== 7 << 3 ||
      this.command !== TxnCommand.Prewrite ||
      this.#actions.push(this.#reader.uint32()) > limits.batchKeysMax
    )
      giveUp()
  }

  #readMutation(end: number): void {
    const reader = this.#reader
    const mutation: ParsedMutation = { op: 0, key: emptyBytes, value: emptyBytes, assertion: 0 }
    while (reader.pos < end) {
      const tag = reader.uint32()
      if (tag === 1 << 3) mutation.op = reader.uint32()
      else if (tag === ((2 << 3) | delimited)) mutation.key = this.#bytes()
      else if (tag === ((3 << 3) | delimited)) mutation.value = this.#bytes()
      else if (tag === 4 << 3) mutation.assertion = reader.uint32()
      else giveUp()
    }
    this.#mutations.push(mutation)
  }

  #readConstraint(end: number): void {
    const reader = this.#reader
    let index = 0
    let expected = 0n
    while (reader.pos < end) {
      const tag = reader.uint32()
      if (tag === 1 << 3) index = reader.uint32()
      else expected = tag === 2 << 3 ? this.#wide() : giveUp()
    }
    if (index >= limits.batchKeysMax) giveUp()
    this.#expected = (this.#expected ?? new Map<number, Ts>()).set(index, expected as Ts)
  }

  /** A plain Uint8Array, as the rest of the store has them. The library's view of a Buffer is slower to make and to use. */
  #bytes(): Uint8Array {
    const reader = this.#reader
    const length = reader.uint32()
    const start = reader.pos
    if ((reader.pos += length) > reader.len) giveUp()
    return new Uint8Array(this.#buffer, reader.buf.byteOffset + start, length)
  }

  #wide(): bigint {
    return this.#reader.uint64() as unknown as bigint
  }
}
