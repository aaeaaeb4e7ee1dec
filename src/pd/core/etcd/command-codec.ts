import { unreachable } from '../../../common/assert.js'
import type { ByteReader, ByteWriter } from '../../../common/encoding/byte-codec.js'
import type { EtcdCommand, RequestOp, TxnRequest } from './types.js'

const kinds: readonly EtcdCommand['kind'][] = [
  'txn',
  'compact',
  'grant',
  'renew',
  'revoke',
  'expire',
  'import',
  'barrier',
]
const opKinds = ['range', 'put', 'delete', 'txn'] as const

const signed = (reader: ByteReader): bigint => BigInt.asIntN(64, reader.u64())
const flag = (reader: ByteReader): boolean => reader.u8() === 1
const list = <T>(reader: ByteReader, read: () => T): T[] => Array.from({ length: reader.uint() }, read)

export function writeEtcdCommand(writer: ByteWriter, command: EtcdCommand): void {
  writer.u8(kinds.indexOf(command.kind))
  switch (command.kind) {
    case 'txn':
      writeTxn(writer, command.txn)
      break
    case 'compact':
      writer.u64(command.revision)
      break
    case 'grant':
      writer.u64(command.id).uint(command.ttlSeconds)
      break
    case 'renew':
    case 'revoke':
      writer.u64(command.id)
      break
    case 'expire':
      writer.u64(command.id).uint(command.stamp)
      break
    case 'import':
      writer.u64(command.revision).u8(Number(command.isLast)).uint(command.keys.length)
      for (const { key, value, revision } of command.keys) writer.bytes(key).bytes(value).u64(revision)
      break
    case 'barrier':
      break
    default:
      unreachable(command, 'etcd command')
  }
}

/** @returns a command that owns its bytes @throws StorageError('corruption') */
export function readEtcdCommand(reader: ByteReader): EtcdCommand {
  const kind = reader.choice(kinds)
  switch (kind) {
    case 'txn':
      return { kind, txn: readTxn(reader) }
    case 'compact':
      return { kind, revision: signed(reader) }
    case 'grant':
      return { kind, id: signed(reader), ttlSeconds: reader.uint() }
    case 'renew':
    case 'revoke':
      return { kind, id: signed(reader) }
    case 'expire':
      return { kind, id: signed(reader), stamp: reader.uint() }
    case 'import':
      return {
        kind,
        revision: signed(reader),
        isLast: flag(reader),
        keys: list(reader, () => ({ key: reader.bytes(), value: reader.bytes(), revision: signed(reader) })),
      }
    case 'barrier':
      return { kind }
    default:
      return unreachable(kind, 'etcd command')
  }
}

function writeTxn(writer: ByteWriter, { compare, success, failure }: TxnRequest): void {
  writer.uint(compare.length)
  for (const one of compare) {
    writer.bytes(one.key).bytes(one.rangeEnd).u8(one.result).u8(one.target).bytes(one.value)
    writer.u64(one.version).u64(one.createRevision).u64(one.modRevision).u64(one.lease)
  }
  for (const ops of [success, failure]) {
    writer.uint(ops.length)
    for (const op of ops) writeOp(writer, op)
  }
}

const readTxn = (reader: ByteReader): TxnRequest => ({
  compare: list(reader, () => ({
    key: reader.bytes(),
    rangeEnd: reader.bytes(),
    result: reader.u8(),
    target: reader.u8(),
    value: reader.bytes(),
    version: signed(reader),
    createRevision: signed(reader),
    modRevision: signed(reader),
    lease: signed(reader),
  })),
  success: list(reader, () => readOp(reader)),
  failure: list(reader, () => readOp(reader)),
})

function writeOp(
  writer: ByteWriter,
  { requestRange: range, requestPut: put, requestDeleteRange: deletion, requestTxn }: RequestOp,
): void {
  if (range !== undefined) {
    writer.u8(opKinds.indexOf('range')).bytes(range.key).bytes(range.rangeEnd).u64(range.limit).u64(range.revision)
    writer.u8(range.sortOrder).u8(range.sortTarget).u8(Number(range.keysOnly)).u8(Number(range.countOnly))
    writer.u64(range.minModRevision).u64(range.maxModRevision).u64(range.minCreateRevision).u64(range.maxCreateRevision)
  } else if (put !== undefined) {
    writer.u8(opKinds.indexOf('put')).bytes(put.key).bytes(put.value).u64(put.lease)
    writer.u8(Number(put.prevKv)).u8(Number(put.ignoreValue)).u8(Number(put.ignoreLease))
  } else if (deletion !== undefined) {
    writer.u8(opKinds.indexOf('delete')).bytes(deletion.key).bytes(deletion.rangeEnd).u8(Number(deletion.prevKv))
  } else {
    writeTxn(writer.u8(opKinds.indexOf('txn')), requestTxn!)
  }
}

function readOp(reader: ByteReader): RequestOp {
  const kind = reader.choice(opKinds)
  if (kind === 'txn') return { requestTxn: readTxn(reader) }
  const key = reader.bytes()
  if (kind === 'delete') return { requestDeleteRange: { key, rangeEnd: reader.bytes(), prevKv: flag(reader) } }
  if (kind === 'put') {
    const value = reader.bytes()
    const lease = signed(reader)
    return {
      requestPut: { key, value, lease, prevKv: flag(reader), ignoreValue: flag(reader), ignoreLease: flag(reader) },
    }
  }
  return {
    requestRange: {
      key,
      rangeEnd: reader.bytes(),
      limit: signed(reader),
      revision: signed(reader),
      sortOrder: reader.u8(),
      sortTarget: reader.u8(),
      keysOnly: flag(reader),
      countOnly: flag(reader),
      minModRevision: signed(reader),
      maxModRevision: signed(reader),
      minCreateRevision: signed(reader),
      maxCreateRevision: signed(reader),
    },
  }
}
