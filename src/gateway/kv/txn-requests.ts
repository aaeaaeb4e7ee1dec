/**
 * Parses the frequent transactional commands of a batch straight into the store's requests, under the rules of point-requests.ts:
 * anything unusual, unknown or malformed leaves the command to the general path.
 */
import { emptyBytes } from '../../common/encoding/bytes.js'
import type { Ts } from '../../common/ids.js'
import { limits } from '../../common/flow/limits.js'
import type { RequestContext, Requests } from '../../wire/messages.js'
import {
  BatchedRequest,
  BatchGetRequest as BatchGet,
  BatchRollbackRequest as Rollback,
  CommitRequest as Commit,
  ForUpdateTSConstraint as Constraint,
  Mutation as MutationFields,
  PessimisticLockRequest as Lock,
  PrewriteRequest as Prewrite,
} from '../../kvproto/generated/field-numbers.js'
import { fitsOneBatch } from '../keys/txn-keys.js'
import { delimited, giveUp, varint, type FastReader } from './fast-reader.js'
import { waitTagOf } from './lock-waits.js'
import { readContext, snapshotAt, type ParsedContext } from './point-requests.js'
import {
  assertionLevelOf,
  checkPessimisticChecks,
  isForceLock,
  lockKeyOf,
  mutationOf,
  waitMsOf,
} from './txn-writing.js'

/** The stored form of a client's key, or undefined if the fast path does not serve that key. @throws Refused */
export type StoredKey = (key: Uint8Array, apiVersion: number) => Uint8Array | undefined

/** Computed once: V8 does not fold imported constants. */
const tags = {
  op: varint(MutationFields.op),
  key: delimited(MutationFields.key),
  value: delimited(MutationFields.value),
  assertion: varint(MutationFields.assertion),
  pessimisticActions: varint(Prewrite.pessimisticActions),
  packedActions: delimited(Prewrite.pessimisticActions),
  forUpdateTsConstraints: delimited(Prewrite.forUpdateTsConstraints),
  index: varint(Constraint.index),
  expectedForUpdateTs: varint(Constraint.expectedForUpdateTs),
}

/** Scalar fields are kept in an array of this length, by field number. One with a higher number is unusual. */
const scalarsMax = 16
/** A template to copy. Its first item is a bigint, so that V8 need not convert the copy when one is stored. */
const noScalars = Array.from({ length: scalarsMax }, (_, field): bigint | number => (field === 0 ? 0n : 0))
const int64Max = (1n << 63n) - 1n

/** The fields of a command. */
interface Shape {
  /** The 64-bit numbers, as a bit set of field numbers. */
  readonly wide: number
  /** The booleans and enums, likewise. */
  readonly small: number
  /** The tags of the other fields. -1: the command has no such field. */
  readonly context: number
  readonly keys: number
  readonly primary: number
  readonly mutations: number
}

const bits = (...fields: readonly number[]): number => fields.reduce((set, field) => set | (1 << field), 0)

/** The transactional commands of the fast path, by their field numbers in a batch. */
const shapes = new Map<number, Shape>()
shapes.set(BatchedRequest.Prewrite, {
  wide: bits(
    Prewrite.startVersion,
    Prewrite.lockTtl,
    Prewrite.txnSize,
    Prewrite.forUpdateTs,
    Prewrite.minCommitTs,
    Prewrite.maxCommitTs,
  ),
  small: bits(Prewrite.skipConstraintCheck, Prewrite.useAsyncCommit, Prewrite.tryOnePc, Prewrite.assertionLevel),
  context: delimited(Prewrite.context),
  keys: delimited(Prewrite.secondaries),
  primary: delimited(Prewrite.primaryLock),
  mutations: delimited(Prewrite.mutations),
})
shapes.set(BatchedRequest.Commit, {
  wide: bits(Commit.startVersion, Commit.commitVersion),
  small: bits(Commit.commitRole, Commit.useAsyncCommit),
  context: delimited(Commit.context),
  keys: delimited(Commit.keys),
  primary: delimited(Commit.primaryKey),
  mutations: -1,
})
shapes.set(BatchedRequest.BatchGet, {
  wide: bits(BatchGet.version),
  small: 0,
  context: delimited(BatchGet.context),
  keys: delimited(BatchGet.keys),
  primary: -1,
  mutations: -1,
})
shapes.set(BatchedRequest.BatchRollback, {
  wide: bits(Rollback.startVersion),
  small: 0,
  context: delimited(Rollback.context),
  keys: delimited(Rollback.keys),
  primary: -1,
  mutations: -1,
})
shapes.set(BatchedRequest.PessimisticLock, {
  wide: bits(Lock.startVersion, Lock.lockTtl, Lock.forUpdateTs, Lock.waitTimeout, Lock.minCommitTs),
  small: bits(Lock.isFirstLock, Lock.returnValues, Lock.checkExistence, Lock.lockOnlyIfExists, Lock.wakeUpMode),
  context: delimited(Lock.context),
  keys: -1,
  primary: delimited(Lock.primaryLock),
  mutations: delimited(Lock.mutations),
})

interface ParsedMutation {
  op: number
  key: Uint8Array
  value: Uint8Array
  assertion: number
}

/** A parsed command. Its methods build the request of that command, and throw `unusual` or Refused to leave it to the general path. */
// Hot path: measure changes with client-go transactions.
export class TxnRequest implements ParsedContext {
  context: RequestContext | undefined
  storeId = 0
  clusterId = 0n
  apiVersion = 0
  isRetry = false
  resourceGroupTagAt = 0
  /** The keys of a BatchGet, Commit or BatchRollback, or the secondaries of a Prewrite, as the client sent them. */
  readonly keys: Uint8Array[] = []
  readonly #mutations: ParsedMutation[] = []
  readonly #actions: number[] = []
  readonly #scalars = noScalars.slice()
  #expected: Map<number, Ts> | undefined
  #primary = emptyBytes
  readonly #reader: FastReader
  readonly #storedKey: StoredKey

  private constructor(
    readonly command: number,
    reader: FastReader,
    storedKey: StoredKey,
  ) {
    this.#reader = reader
    this.#storedKey = storedKey
  }

  /**
   * @param command  a field number of tikvpb.BatchedRequest
   * @param reader  at the start of that field's message
   * @throws `unusual`
   */
  static parse(command: number, reader: FastReader, storedKey: StoredKey): TxnRequest | undefined {
    const shape = shapes.get(command)
    if (shape === undefined) return undefined
    const request = new TxnRequest(command, reader, storedKey)
    while (reader.pos < reader.len) {
      const tag = reader.small()
      const field = tag >>> 3
      const scalarBit = (tag & 7) === 0 && field < scalarsMax ? 1 << field : 0
      if ((shape.wide & scalarBit) !== 0) request.#scalars[field] = reader.uint64()
      else if ((shape.small & scalarBit) !== 0) request.#scalars[field] = reader.small()
      else if (tag === shape.keys) request.keys.push(reader.bytes())
      else if (tag === shape.primary) request.#primary = reader.bytes()
      else if (tag === shape.mutations) request.#readMutation()
      else if (tag === shape.context && request.context === undefined) {
        if (!readContext(reader, request)) return undefined
      } else if (command === BatchedRequest.Prewrite) request.#readPessimisticCheck(tag)
      else return undefined
      if (request.keys.length + request.#mutations.length > limits.batchKeysMax) return undefined
    }
    return request
  }

  /** As the client sent it. */
  get firstKey(): Uint8Array | undefined {
    return this.#mutations.length > 0 ? this.#mutations[0]!.key : this.keys[0]
  }

  batchGet(): Requests['KvGet'] {
    return { context: this.context!, at: snapshotAt(this.#ts(BatchGet.version)), keys: this.#storedKeys() }
  }

  commit(): Requests['KvCommit'] {
    return {
      context: this.context!,
      keys: this.#storedKeys(),
      startTs: this.#ts(Commit.startVersion),
      commitTs: this.#ts(Commit.commitVersion),
    }
  }

  rollback(): Requests['KvBatchRollback'] {
    const keys = this.#storedKeys()
    // The general path sends a larger rollback in several requests.
    if (!fitsOneBatch(keys)) giveUp()
    return { context: this.context!, startTs: this.#ts(Rollback.startVersion), keys }
  }

  prewrite(): Requests['KvPrewrite'] {
    const forUpdateTs = this.#ts(Prewrite.forUpdateTs)
    const hasActions = forUpdateTs !== 0n && this.#actions.length > 0
    const expected = forUpdateTs === 0n ? undefined : this.#expected
    checkPessimisticChecks(this.#mutations.length, hasActions ? this.#actions.length : 0, expected?.keys())
    const mutations = this.#mutations.map((mutation, at) =>
      mutationOf(mutation, this.#stored(mutation.key), hasActions ? this.#actions[at]! : 0, expected?.get(at)),
    )
    return {
      context: this.context!,
      primary: this.#stored(this.#primary),
      mutations,
      startTs: this.#ts(Prewrite.startVersion),
      forUpdateTs,
      minCommitTs: this.#ts(Prewrite.minCommitTs),
      maxCommitTs: this.#ts(Prewrite.maxCommitTs),
      lockTtl: this.#ts(Prewrite.lockTtl),
      txnSize: this.#ts(Prewrite.txnSize),
      tryOnePc: this.#isSet(Prewrite.tryOnePc),
      skipConstraintCheck: this.#isSet(Prewrite.skipConstraintCheck),
      secondaries: this.#isSet(Prewrite.useAsyncCommit) ? this.#storedKeys() : undefined,
      isRetryRequest: this.isRetry,
      assertionLevel: assertionLevelOf(this.#scalars[Prewrite.assertionLevel] as number),
      generation: 0n,
      txnSource: 0n,
    }
  }

  lock(): Requests['KvPessimisticLock'] {
    const waitTimeout = this.#ts(Lock.waitTimeout)
    const keys = this.#mutations.map(mutation => lockKeyOf(mutation, this.#stored(mutation.key)))
    return {
      context: this.context!,
      primary: this.#stored(this.#primary),
      startTs: this.#ts(Lock.startVersion),
      keys,
      forUpdateTs: this.#ts(Lock.forUpdateTs),
      minCommitTs: this.#ts(Lock.minCommitTs),
      lockTtl: this.#ts(Lock.lockTtl),
      returnValues: this.#isSet(Lock.returnValues),
      checkExistence: this.#isSet(Lock.checkExistence),
      lockOnlyIfExists: this.#isSet(Lock.lockOnlyIfExists),
      allowLockWithConflict: isForceLock(this.#scalars[Lock.wakeUpMode] as number),
      // The field is signed, and was read as unsigned. Any negative value means the same.
      waitMs: waitMsOf(waitTimeout > int64Max ? -1n : waitTimeout),
      tag: this.#waitTag(),
      isFirstLock: this.#isSet(Lock.isFirstLock),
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

  #readMutation(): void {
    const reader = this.#reader
    const mutation: ParsedMutation = { op: 0, key: emptyBytes, value: emptyBytes, assertion: 0 }
    const end = reader.end()
    while (reader.pos < end) {
      const tag = reader.small()
      if (tag === tags.op) mutation.op = reader.small()
      else if (tag === tags.key) mutation.key = reader.bytes()
      else if (tag === tags.value) mutation.value = reader.bytes()
      else if (tag === tags.assertion) mutation.assertion = reader.small()
      else giveUp()
    }
    if (reader.pos !== end) giveUp()
    this.#mutations.push(mutation)
  }

  /** Reads a prewrite's `pessimistic_actions`, packed or not, or one of its `for_update_ts_constraints`. */
  #readPessimisticCheck(tag: number): void {
    if (tag === tags.pessimisticActions) return this.#readAction()
    const reader = this.#reader
    const end = reader.end()
    if (tag === tags.packedActions) while (reader.pos < end) this.#readAction()
    else if (tag === tags.forUpdateTsConstraints) this.#readConstraint(end)
    else giveUp()
    if (reader.pos !== end) giveUp()
  }

  #readAction(): void {
    if (this.#actions.push(this.#reader.small()) > limits.batchKeysMax) giveUp()
  }

  #readConstraint(end: number): void {
    const reader = this.#reader
    let index = 0
    let expected = 0n
    while (reader.pos < end) {
      const tag = reader.small()
      if (tag === tags.index) index = reader.small()
      else expected = tag === tags.expectedForUpdateTs ? reader.uint64() : giveUp()
    }
    if (index >= limits.batchKeysMax) giveUp()
    this.#expected = (this.#expected ?? new Map<number, Ts>()).set(index, expected as Ts)
  }

  #waitTag(): Uint8Array | undefined {
    if (this.resourceGroupTagAt === 0) return undefined
    this.#reader.pos = this.resourceGroupTagAt
    return waitTagOf(this.#reader.bytes())
  }
}
