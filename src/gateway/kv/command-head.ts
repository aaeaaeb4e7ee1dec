/** The few fields of a batched command that decide where it waits. */
import { keyspaceShareOf } from '../../common/keys/keyspace-share.js'
import * as fields from '../../kvproto/generated/field-numbers.js'
import { APIVersion } from '../../kvproto/generated/kvrpcpb.js'
import { keyspaceMax } from '../../rawkv/codec.js'
import { batchedCommands, type Command } from '../methods.js'
import { delimited, FastReader, giveUp, unusual, varint } from './fast-reader.js'

/** Field numbers. A command has either one key, or a list of keys or pairs, of which the first counts. */
type Fields = Partial<Record<'key' | 'keys' | 'pairs' | 'startTs' | 'forUpdateTs' | 'tasks', number>>

/** Lock requests are missing on purpose: a pessimistic rollback must find those of its transaction, so they wait parsed. */
const fieldsByCommand = {
  RawGet: { key: fields.RawGetRequest.key },
  RawBatchGet: { keys: fields.RawBatchGetRequest.keys },
  RawPut: { key: fields.RawPutRequest.key },
  RawBatchPut: { pairs: fields.RawBatchPutRequest.pairs },
  RawDelete: { key: fields.RawDeleteRequest.key },
  RawBatchDelete: { keys: fields.RawBatchDeleteRequest.keys },
  RawScan: { key: fields.RawScanRequest.startKey },
  Get: { key: fields.GetRequest.key, startTs: fields.GetRequest.version },
  BatchGet: { keys: fields.BatchGetRequest.keys, startTs: fields.BatchGetRequest.version },
  Scan: { key: fields.ScanRequest.startKey, startTs: fields.ScanRequest.version },
  Prewrite: {
    key: fields.PrewriteRequest.primaryLock,
    startTs: fields.PrewriteRequest.startVersion,
    forUpdateTs: fields.PrewriteRequest.forUpdateTs,
  },
  Coprocessor: { startTs: 7, tasks: 11 },
} satisfies Partial<Record<keyof typeof batchedCommands, Fields>>

/** The tags of a command's fields. That of a field that it lacks is negative. */
interface Layout extends Required<Fields> {
  readonly row: Command
}

/** By the command's tag in a batch. */
const layouts: (Layout | undefined)[] = []
for (const name of Object.keys(fieldsByCommand) as (keyof typeof fieldsByCommand)[]) {
  const numbers: Fields = fieldsByCommand[name]
  layouts[delimited(fields.BatchedRequest[name])] = {
    row: batchedCommands[name],
    key: delimited(numbers.key ?? -1),
    keys: delimited(numbers.keys ?? -1),
    pairs: delimited(numbers.pairs ?? -1),
    startTs: varint(numbers.startTs ?? -1),
    forUpdateTs: varint(numbers.forUpdateTs ?? -1),
    tasks: delimited(numbers.tasks ?? -1),
  }
}

/** Constants of this module, which V8 folds. */
const contextTag = delimited(fields.GetRequest.context)
const rawKeyTag = delimited(fields.RawGetRequest.key)
const pairKeyTag = delimited(fields.KvPair.key)
const regionIdTag = varint(fields.Context.regionId)
const requestedMsTag = varint(fields.Context.maxExecutionDurationMs)
const clusterIdTag = varint(fields.Context.clusterId)
const apiVersionTag = varint(fields.Context.apiVersion)
const keyspaceIdTag = varint(fields.Context.keyspaceId)
const isRetryTag = varint(fields.Context.isRetryRequest)
const priorityTag = varint(fields.Context.priority)
const busyThresholdTag = varint(fields.Context.busyThresholdMs)
const replicaReadTag = varint(fields.Context.replicaRead)
const staleReadTag = varint(fields.Context.staleRead)
const sourceTag = delimited(fields.Context.requestSource)
const controlTag = delimited(fields.Context.resourceControlContext)
/** Of kvrpcpb.ResourceControlContext. */
const groupTag = delimited(1)
const scanRow: Command = batchedCommands.Coprocessor
/** Only the end of a longer text is hashed. */
const hashedBytesMax = 128

/** It is reused: each `read` replaces all fields. A malformed command may pass, and then fails when it is parsed. */
// Hot path: measure changes with bench overload --open-loop.
export class CommandHead {
  /** The command's field number in a batch. */
  field = 0
  row = scanRow
  regionId = 0
  keyspace = 0
  requestedMs = 0
  /** See `transactionMsOf`. */
  startMs = 0
  holdsLocks = false
  needsLeader = true
  isRetry = false
  /** Its context has other hints than `isRetry` (load-hints.ts). */
  hasHints = false
  /** After a refusal, its client would try another replica at once. */
  hasAlternative = false
  /** A hash of the hints that can put requests of one keyspace into different shares. */
  shareHash = 0
  /** The result of `#readNumber`. */
  #value = 0

  /** It needs a push-down worker. */
  get isScan(): boolean {
    return this.row === scanRow
  }

  /** @returns false: the command between these positions has to be parsed before it can wait, or never waits */
  read(bytes: Uint8Array, start: number, end: number): boolean {
    try {
      const tag = smallAt(bytes, start, end)
      const layout = tag < layouts.length ? layouts[tag] : undefined
      if (layout === undefined) return false
      this.field = tag >>> 3
      this.row = layout.row
      const lengthAt = start + widthOf(tag)
      const length = smallAt(bytes, lengthAt, end)
      const bodyAt = lengthAt + widthOf(length)
      if (bodyAt + length !== end || bytes[bodyAt] !== contextTag) return false
      const contextLength = smallAt(bytes, bodyAt + 1, end)
      const contextAt = bodyAt + 1 + widthOf(contextLength)
      const contextEnd = contextAt + contextLength
      return (
        contextEnd <= end &&
        this.#readContext(bytes, contextAt, contextEnd) &&
        this.#readFields(layout, bytes, contextEnd, end)
      )
    } catch (error) {
      if (error !== unusual) throw error
      return false
    }
  }

  /**
   * Reads only `regionId` and `keyspace`, of a raw command.
   * @returns false unless it is one command of less than 16 KiB, with a short context that begins with the region, and then a short key
   */
  readRoute(bytes: Uint8Array, start: number, end: number): boolean {
    if (end - start < 8) return false
    let at = start
    // A tag below 256 equals its first byte. From 128 on, a byte of 1 follows.
    if (bytes[at++]! >= 0x80 && bytes[at++] !== 1) return false
    let length = bytes[at++]!
    if (length >= 0x80) length += (bytes[at++]! - 1) << 7
    if (at + length !== end || length >= 0x4000 || bytes[at++] !== contextTag || bytes[at]! >= 0x80) return false
    const keyAt = at + 1 + bytes[at++]!
    if (keyAt + 2 > end || bytes[keyAt] !== rawKeyTag || bytes[keyAt + 1]! >= 0x80 || bytes[at++] !== regionIdTag)
      return false
    let regionId = 0
    for (let shift = 0, byte = 0x80; byte >= 0x80; shift += 7) {
      if (at >= keyAt || shift > 21) return false
      byte = bytes[at++]!
      regionId |= (byte & 0x7f) << shift
    }
    this.regionId = regionId
    this.keyspace = keyspaceShareOf(bytes, keyAt + 2, Math.min(end, keyAt + 2 + bytes[keyAt + 1]!))
    return true
  }

  #readContext(bytes: Uint8Array, start: number, end: number): boolean {
    this.regionId = this.keyspace = this.requestedMs = this.shareHash = 0
    this.isRetry = this.hasHints = this.hasAlternative = false
    this.needsLeader = true
    let isV2 = false
    let at = start
    while (at < end) {
      const tag = smallAt(bytes, at, end)
      at += widthOf(tag)
      if ((tag & 7) === 2) {
        const length = smallAt(bytes, at, end)
        at += widthOf(length) + length
        if ((tag === sourceTag || tag === controlTag) && length > 0 && at <= end)
          this.#hashText(tag, bytes, at - length, at)
      } else if ((tag & 7) !== 0) return false
      else if (tag === clusterIdTag) while (at < end && bytes[at++]! >= 0x80);
      else {
        at = this.#readNumber(bytes, at, end)
        if (tag === regionIdTag) this.regionId = this.#value
        else if (tag === requestedMsTag) this.requestedMs = this.#value
        else if (tag === apiVersionTag) isV2 = this.#value === APIVersion.V2
        else if (tag === isRetryTag) this.isRetry = this.#value !== 0
        else this.#setRareField(tag)
      }
    }
    if (!isV2) this.keyspace = 0
    return at === end
  }

  #setRareField(tag: number): void {
    if (tag === keyspaceIdTag) this.keyspace = Math.min(this.#value, keyspaceMax + 1)
    else if (tag === replicaReadTag || tag === staleReadTag) this.needsLeader = false
    else if (tag === priorityTag || tag === busyThresholdTag) this.hasHints = true
    if (tag === busyThresholdTag || !this.needsLeader) this.hasAlternative = true
    if (tag === priorityTag) this.shareHash = mixed(this.shareHash, this.#value)
  }

  /** Of the resource control context, only the group's name counts. It comes first, and the other fields change with each request. */
  #hashText(tag: number, bytes: Uint8Array, start: number, end: number): void {
    this.hasHints = true
    if (tag === controlTag && bytes[start] !== groupTag) return
    const to = tag === controlTag ? Math.min(end, start + 2 + smallAt(bytes, start + 1, end)) : end
    let hash = this.shareHash
    for (let at = Math.max(start, to - hashedBytesMax); at < to; at++) hash = mixed(hash, bytes[at]!)
    this.shareHash = hash
  }

  /** In protobuf, a second command, context or key changes the first. That is not accepted: what is admitted must be what runs. */
  #readFields(layout: Layout, bytes: Uint8Array, start: number, end: number): boolean {
    let hasKeyspace = layout.row === scanRow
    this.startMs = 0
    this.holdsLocks = false
    let at = start
    while (at < end) {
      const tag = smallAt(bytes, at, end)
      at += widthOf(tag)
      if ((tag & 7) === 0) {
        at = this.#readNumber(bytes, at, end)
        if (tag === layout.startTs) this.startMs = this.#value >= 2 ** 62 ? 0 : Math.floor(this.#value / 2 ** 18)
        else if (tag === layout.forUpdateTs) this.holdsLocks = this.#value > 0
        continue
      }
      // The tasks of a batched coprocessor request are admitted one by one.
      if ((tag & 7) !== 2 || tag === contextTag || tag === layout.tasks || (hasKeyspace && tag === layout.key))
        return false
      const length = smallAt(bytes, at, end)
      at += widthOf(length) + length
      if (hasKeyspace || at > end || (tag !== layout.key && tag !== layout.keys && tag !== layout.pairs)) continue
      this.keyspace =
        tag === layout.pairs ? keyspaceOfPair(bytes, at - length, at) : keyspaceShareOf(bytes, at - length, at)
      hasKeyspace = true
    }
    return at === end && hasKeyspace && this.keyspace <= keyspaceMax
  }

  /** Reads a uint64 into `#value`, rounded if it is no safe integer. @returns the position behind it */
  #readNumber(bytes: Uint8Array, start: number, end: number): number {
    let value = 0
    for (let at = start, factor = 1; at < end && at < start + 10; factor *= 0x80) {
      const byte = bytes[at++]!
      value += (byte & 0x7f) * factor
      if (byte >= 0x80) continue
      this.#value = value
      return at
    }
    return giveUp()
  }
}

/** A tag or a length of up to three bytes, in its shortest encoding. @throws `unusual` */
const smallAt = (bytes: Uint8Array, at: number, end: number): number =>
  at < end && bytes[at]! < 0x80 ? bytes[at]! : widerAt(bytes, at, end)

function widerAt(bytes: Uint8Array, at: number, end: number): number {
  const second = at + 1 < end ? bytes[at + 1]! : 0
  if (second < 0x80) return second === 0 ? giveUp() : (bytes[at]! & 0x7f) | (second << 7)
  const third = at + 2 < end ? bytes[at + 2]! : 0
  return third === 0 || third >= 0x80 ? giveUp() : (bytes[at]! & 0x7f) | ((second & 0x7f) << 7) | (third << 14)
}

const widthOf = (small: number): number => (small < 0x80 ? 1 : small < 0x4000 ? 2 : 3)

/** One step of a multiplicative hash of 24 bits. */
const mixed = (hash: number, byte: number): number => Math.imul(hash ^ byte, 0x9e3779b1) >>> 8

/** @throws `unusual` */
function keyspaceOfPair(bytes: Uint8Array, start: number, end: number): number {
  const reader = new FastReader(bytes, start, end)
  let keyspace = 0
  while (reader.pos < end) {
    const tag = reader.small()
    const fieldEnd = (tag & 7) === 2 ? reader.end() : giveUp()
    if (tag === pairKeyTag) keyspace = keyspaceShareOf(bytes, reader.pos, fieldEnd)
    reader.pos = fieldEnd
  }
  return keyspace
}
