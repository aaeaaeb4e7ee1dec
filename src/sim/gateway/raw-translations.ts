/** The raw requests of karst's client, sent as client-go sends them. */
import { toHex } from '../../common/encoding/bytes.js'
import { PackedRows } from '../../common/encoding/rows.js'
import { Refusal, requestErrorOf } from './proto-errors.js'
import type { StoreTools, Translations } from './translation.js'

/** @throws Refusal */
function checked<Response extends { readonly error: string }>(response: Response): Response {
  if (response.error !== '') throw new Refusal(requestErrorOf(response.error))
  return response
}

async function written(call: Promise<{ readonly error: string }>): Promise<Record<string, never>> {
  checked(await call)
  return {}
}

export const rawTranslations: Translations<StoreTools> = {
  RawGet: async ({ key }, { call, keys }) => {
    const { notFound, value } = checked(await call('RawGet', { key: keys.toProto(key) }))
    return { value: notFound ? undefined : value }
  },
  RawPut: ({ key, value, ttlSeconds }, { call, keys }) =>
    written(call('RawPut', { key: keys.toProto(key), value, ttl: BigInt(ttlSeconds) })),
  RawDelete: ({ key }, { call, keys }) => written(call('RawDelete', { key: keys.toProto(key) })),
  RawBatchGet: async (request, { call, keys }) => {
    const wanted = request.keys.unpack().map(keys.toProto)
    const { pairs } = await call('RawBatchGet', { keys: wanted })
    const found = new Map(pairs.map(({ key, value }) => [toHex(key), value]))
    return { values: wanted.map(key => found.get(toHex(key))), more: false }
  },
  RawBatchPut: ({ pairs }, { call, keys }) =>
    written(
      call('RawBatchPut', {
        pairs: pairs.map(({ key, value }) => ({ key: keys.toProto(key), value })),
        ttls: pairs.map(({ ttlSeconds }) => BigInt(ttlSeconds)),
      }),
    ),
  RawBatchDelete: (request, { call, keys }) =>
    written(call('RawBatchDelete', { keys: request.keys.map(keys.toProto) })),
  RawDeleteRange: ({ start, end }, { call, keys }) =>
    written(call('RawDeleteRange', { startKey: keys.toProto(start), endKey: keys.toProto(end) })),
  // kvproto has no flag for more rows: a response with fewer than the limit has reached the end of the region.
  RawScan: async ({ start, end, rowsMax: limit, keysOnly: keyOnly, reverse }, { call, keys }) => {
    const [startKey, endKey] = (reverse ? [end, start] : [start, end]).map(keys.toProto)
    const { kvs } = await call('RawScan', { startKey, endKey, limit, keyOnly, reverse })
    const rows = PackedRows.of(kvs.map(({ key, value }) => ({ key: keys.fromProto(key), value })))
    return { rows, more: kvs.length >= limit }
  },
  RawCas: async ({ key, expected, value, ttlSeconds }, { call, keys }) => {
    const { succeed, previousNotExist, previousValue } = checked(
      await call('RawCompareAndSwap', {
        key: keys.toProto(key),
        value,
        delete: value === undefined,
        previousNotExist: expected === undefined,
        previousValue: expected,
        ttl: BigInt(ttlSeconds),
      }),
    )
    return { swapped: succeed, previous: previousNotExist ? undefined : previousValue }
  },
}
