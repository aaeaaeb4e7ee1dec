/**
 * Rows of API V1 without TiDB, through TiKV's protocol. Their keys start with `row`, and lie in one region for each
 * kind.
 */
import assert from 'node:assert/strict'
import { randomBytes } from 'node:crypto'
import { encodeBytes } from '../../../../src/common/encoding/memcomparable.js'
import type { Context } from '../../../../src/kvproto/generated/kvrpcpb.js'
import type { Peer } from '../../../../src/kvproto/generated/metapb.js'
import type { PDService } from '../../../../src/kvproto/generated/pdpb.js'
import type { TikvService } from '../../../../src/kvproto/generated/tikvpb.js'
import type { Sent } from '../../../../src/kvproto/proto-codec.js'
import { patienceMs, waitFor } from '../../../../src/verify/waiting.js'
import { GrpcClient } from '../../../gateway/grpc-client.js'
import type { Testbed } from '../kit.js'

/** undefined deletes the row. */
export type Values = readonly (Buffer | undefined)[]

const range = { startKey: Buffer.from('row'), endKey: Buffer.from('rox') }
const keyOf = (at: number): Buffer => Buffer.from(`row${1_000 + at}`)

/** Short and long values, which are stored differently. */
export const randomValues = (count = 100, longBytes = 3_000): Buffer[] =>
  Array.from({ length: count }, (_, at) => randomBytes(at % 2 === 0 ? 20 : longBytes))

/** Repeats a call until it has no region error. `replica` is the index of a peer, by default the leader's. */
async function onRegion<Response extends { readonly regionError: unknown }>(
  { cluster }: Testbed,
  call: (kv: GrpcClient<TikvService>, context: Sent<Context>) => Promise<Response>,
  {
    replica,
    regionKey = encodeBytes(range.startKey),
  }: { readonly replica?: number; readonly regionKey?: Uint8Array } = {},
): Promise<Response> {
  const pd = new GrpcClient<PDService>(cluster!.pd.address, 'pdpb.PD')
  const attempt = async (): Promise<Response | undefined> => {
    const { region, leader } = await pd.call('GetRegion', { regionKey })
    const peer: Peer | undefined = replica === undefined ? leader : region?.peers[replica]
    if (region === undefined || peer === undefined) return undefined
    const { store } = await pd.call('GetStore', { storeId: peer.storeId })
    const kv = new GrpcClient<TikvService>(store!.address, 'tikvpb.Tikv', 64 << 20)
    const context = { regionId: region.id, regionEpoch: region.regionEpoch, peer, replicaRead: replica !== undefined }
    const response = await call(kv, context).catch(() => undefined)
    kv.close()
    return response?.regionError === undefined ? response : undefined
  }
  return await waitFor('a response from the region', patienceMs, attempt, 200).finally(() => {
    pd.close()
  })
}

export async function commit(testbed: Testbed, values: Values): Promise<void> {
  const { pd } = testbed.connection!
  for (let from = 0; from < values.length; from += 100) {
    const mutations = values
      .slice(from, from + 100)
      .map((value, at) => ({ op: value === undefined ? 1 : 0, key: keyOf(from + at), value }))
    const keys = mutations.map(({ key }) => key)
    const startVersion = await pd.tso(1)
    const { errors } = await onRegion(testbed, (kv, context) =>
      kv.call('KvPrewrite', { context, mutations, primaryLock: keys[0], startVersion, lockTtl: 60_000n }),
    )
    const commitVersion = await pd.tso(1)
    const { error } = await onRegion(testbed, (kv, context) =>
      kv.call('KvCommit', { context, keys, startVersion, commitVersion }),
    )
    assert.deepEqual([errors, error], [[], undefined])
  }
}

export async function deleteRange(testbed: Testbed): Promise<void> {
  assert.equal((await onRegion(testbed, (kv, context) => kv.call('KvDeleteRange', { context, ...range }))).error, '')
}

/** Reads the rows from each replica. */
export async function expectValues(testbed: Testbed, expected: readonly Buffer[]): Promise<void> {
  for (const replica of testbed.cluster!.stores.keys()) {
    const version = await testbed.connection!.pd.tso(1)
    const { pairs } = await onRegion(
      testbed,
      (kv, context) => kv.call('KvScan', { context, ...range, limit: 9_999, version }),
      { replica },
    )
    assert.equal(pairs.length, expected.length, `replica ${replica} has ${pairs.length} rows of ${expected.length}`)
    assert.ok(
      pairs.every(({ value }, at) => expected[at]!.equals(value)),
      `replica ${replica} has other values`,
    )
  }
}

const rawKey = keyOf(0)

export async function putRaw(testbed: Testbed, text: string): Promise<void> {
  const row = { key: rawKey, value: Buffer.from(text) }
  const { error } = await onRegion(testbed, (kv, context) => kv.call('RawPut', { context, ...row }), {
    regionKey: rawKey,
  })
  assert.equal(error, '')
}

export async function getRaw(testbed: Testbed): Promise<string> {
  const { value } = await onRegion(testbed, (kv, context) => kv.call('RawGet', { context, key: rawKey }), {
    regionKey: rawKey,
  })
  return Buffer.from(value).toString()
}
