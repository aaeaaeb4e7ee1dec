import { compareBytes, emptyBytes } from '../../../common/encoding/bytes.js'
import { spanOf, type KeyHistory } from './key-history.js'
import {
  CompareResult,
  CompareTarget,
  SortOrder,
  SortTarget,
  type Compare,
  type KeyValue,
  type RangeRequest,
  type RangeResponse,
} from './types.js'

type Fields = Omit<KeyValue, 'key'>
type Order = (left: Fields, right: Fields) => number

const byNumber =
  (field: Exclude<keyof Fields, 'value'>): Order =>
  (left, right) =>
    left[field] < right[field] ? -1 : left[field] > right[field] ? 1 : 0
const byValue: Order = (left, right) => compareBytes(left.value, right.value)
const byVersion = byNumber('version')
const byCreate = byNumber('createRevision')
const byMod = byNumber('modRevision')

const sortOrders: Readonly<Record<number, Order>> = {
  [SortTarget.version]: byVersion,
  [SortTarget.create]: byCreate,
  [SortTarget.mod]: byMod,
  [SortTarget.value]: byValue,
}
const compareOrders: Readonly<Record<number, Order>> = {
  [CompareTarget.version]: byVersion,
  [CompareTarget.create]: byCreate,
  [CompareTarget.mod]: byMod,
  [CompareTarget.value]: byValue,
  [CompareTarget.lease]: byNumber('lease'),
}
const absent: Fields = { value: emptyBytes, createRevision: 0n, modRevision: 0n, version: 0n, lease: 0n }

/** Evaluates an etcd comparison, which every key of its range must pass. An absent key has zeros, and fails any comparison of values. */
export function holds(history: KeyHistory, compare: Compare): boolean {
  const found = history.range(spanOf(compare))
  if (found.length === 0 && compare.target === CompareTarget.value) return false
  return (found.length === 0 ? [absent] : found).every(kv => {
    const order = compareOrders[compare.target]!(kv, compare)
    if (compare.result === CompareResult.equal) return order === 0
    return compare.result === CompareResult.greater
      ? order > 0
      : compare.result === CompareResult.less
        ? order < 0
        : order !== 0
  })
}

const isWithin = (value: bigint, min: bigint, max: bigint): boolean =>
  (min === 0n || value >= min) && (max === 0n || value <= max)

/** As in etcd, `count` ignores the limit and the revision filters. Keys that sort as equal stay in key order. */
export function readRange(history: KeyHistory, request: RangeRequest): RangeResponse {
  const { revision, sortOrder, sortTarget, limit } = request
  const all = history.range(spanOf(request), revision > 0n ? revision : history.revision)
  const header = { revision: history.revision }
  const count = BigInt(all.length)
  if (request.countOnly) return { header, kvs: [], more: false, count }
  const kvs = all.filter(
    kv =>
      isWithin(kv.modRevision, request.minModRevision, request.maxModRevision) &&
      isWithin(kv.createRevision, request.minCreateRevision, request.maxCreateRevision),
  )
  // With a sort target but no order and no filter, etcd applies the limit before it sorts, so do the same.
  const isFiltered = [
    request.minModRevision,
    request.maxModRevision,
    request.minCreateRevision,
    request.maxCreateRevision,
  ].some(Boolean)
  if (sortOrder === SortOrder.none && !isFiltered && limit > 0n && kvs.length > limit) kvs.length = Number(limit) + 1
  const order = sortOrders[sortTarget]
  if (order !== undefined) kvs.sort(sortOrder === SortOrder.descend ? (left, right) => order(right, left) : order)
  else if (sortOrder === SortOrder.descend) kvs.reverse()
  const more = limit > 0n && kvs.length > limit
  if (more) kvs.length = Number(limit)
  return { header, kvs: request.keysOnly ? kvs.map(kv => ({ ...kv, value: emptyBytes })) : kvs, more, count }
}
