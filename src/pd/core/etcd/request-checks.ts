import { afterAllKeys, keyText } from '../key-text.js'
import { isInSpan, spanOf, type Span } from './key-history.js'
import {
  CompareResult,
  CompareTarget,
  etcdFailures,
  etcdLimits,
  SortOrder,
  SortTarget,
  type Compare,
  type EtcdFailure,
  type KeyRange,
  type PutRequest,
  type RequestOp,
  type TxnRequest,
} from './types.js'

const isOneOf = (values: Readonly<Record<string, number>>, value: number): boolean =>
  Object.values(values).includes(value)

/** All operations of both branches, nested ones included. */
function* opsOf({ success, failure }: TxnRequest): Generator<RequestOp> {
  for (const op of [...success, ...failure]) {
    yield op
    if (op.requestTxn !== undefined) yield* opsOf(op.requestTxn)
  }
}

export const isReadOnly = (txn: TxnRequest): boolean =>
  [...opsOf(txn)].every(op => op.requestPut === undefined && op.requestDeleteRange === undefined)

/** The size of all keys and values. */
export function txnBytes(txn: TxnRequest): number {
  const ops = [...opsOf(txn)]
  const parts: readonly (Partial<KeyRange & Pick<PutRequest, 'value'>> | undefined)[] = [
    ...txn.compare,
    ...ops.flatMap(op => op.requestTxn?.compare ?? []),
    ...ops.map(op => op.requestRange ?? op.requestPut ?? op.requestDeleteRange),
  ]
  return parts.reduce(
    (sum, part) => sum + (part?.key?.length ?? 0) + (part?.rangeEnd?.length ?? 0) + (part?.value?.length ?? 0),
    0,
  )
}

/** Validates a transaction, independently of the store's contents. */
export function checkTxn(txn: TxnRequest): EtcdFailure | undefined {
  const mistake = checkShape(txn, 1, { ops: 0 })
  if (mistake !== undefined) return mistake
  if (txnBytes(txn) > etcdLimits.requestBytesMax) return etcdFailures.tooLarge
  return writesOf(txn.success) === undefined || writesOf(txn.failure) === undefined
    ? etcdFailures.duplicateKey
    : undefined
}

function checkShape(
  { compare, success, failure }: TxnRequest,
  depth: number,
  total: { ops: number },
): EtcdFailure | undefined {
  total.ops += compare.length + success.length + failure.length
  const longest = Math.max(compare.length, success.length, failure.length)
  if (longest > etcdLimits.txnListMax || total.ops > etcdLimits.txnOpsMax || depth > etcdLimits.txnDepthMax)
    return etcdFailures.tooManyOps
  for (const one of compare) {
    const mistake = checkCompare(one)
    if (mistake !== undefined) return mistake
  }
  for (const op of [...success, ...failure]) {
    const mistake = checkOp(op) ?? (op.requestTxn && checkShape(op.requestTxn, depth + 1, total))
    if (mistake !== undefined) return mistake
  }
  return undefined
}

function checkCompare({ key, result, target }: Compare): EtcdFailure | undefined {
  if (key.length === 0) return etcdFailures.emptyKey
  if (isOneOf(CompareResult, result) && isOneOf(CompareTarget, target)) return undefined
  return {
    status: 'INVALID_ARGUMENT',
    message: `etcdserver: unknown comparison: result ${result} must be 0 to 3, target ${target} 0 to 4`,
  }
}

function checkOp({
  requestRange: range,
  requestPut: put,
  requestDeleteRange,
  requestTxn,
}: RequestOp): EtcdFailure | undefined {
  const given = [range, put, requestDeleteRange, requestTxn].filter(one => one !== undefined).length
  if (given === 0) return etcdFailures.keyNotFound
  if (given > 1)
    return { status: 'INVALID_ARGUMENT', message: `etcdserver: an operation holds ${given} requests, and may hold one` }
  if ((range ?? put ?? requestDeleteRange)?.key.length === 0) return etcdFailures.emptyKey
  if (range && !(isOneOf(SortOrder, range.sortOrder) && isOneOf(SortTarget, range.sortTarget)))
    return etcdFailures.invalidSort
  if (put?.ignoreValue && put.value.length > 0) return etcdFailures.valueProvided
  return put?.ignoreLease && put.lease !== 0n ? etcdFailures.leaseProvided : undefined
}

interface Writes {
  readonly puts: string[]
  readonly deletes: Span[]
}

/**
 * Rejects exactly what etcd rejects. A put may thus overlap a deletion that has no upper bound, or is in a later nested transaction.
 * @returns undefined if a key may be put twice, or put and deleted. The two branches of a nested transaction exclude each other.
 */
function writesOf(ops: readonly RequestOp[]): Writes | undefined {
  const all: Writes = { puts: [], deletes: [] }
  const covers = ({ deletes }: Writes, name: string): boolean => deletes.some(span => isInSpan(span, name))
  const rank = (op: RequestOp): number => (op.requestDeleteRange ? 0 : op.requestTxn ? 1 : 2)
  for (const { requestPut, requestDeleteRange, requestTxn } of ops.toSorted(
    (left, right) => rank(left) - rank(right),
  )) {
    const own: Writes = {
      puts: requestPut ? [keyText(requestPut.key)] : [],
      deletes: requestDeleteRange ? [spanOf(requestDeleteRange)].filter(({ end }) => end !== afterAllKeys) : [],
    }
    for (const branch of requestTxn ? [requestTxn.success, requestTxn.failure] : []) {
      const nested = writesOf(branch)
      if (nested === undefined) return undefined
      own.puts.push(...nested.puts)
      own.deletes.push(...nested.deletes)
    }
    if (own.puts.some(name => all.puts.includes(name) || covers(all, name))) return undefined
    all.puts.push(...own.puts)
    all.deletes.push(...own.deletes)
  }
  return all
}
