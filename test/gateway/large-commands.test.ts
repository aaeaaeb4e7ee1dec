/** TiDB batches by rows, so its commands may be far larger than a page of the store. `npm run compat -- tidb limits` has the SQL. */
import { join } from 'node:path'
import t from 'tap'
import { limits } from '../../src/common/flow/limits.js'
import type { Expression } from '../../src/coprocessor/plan/expression.js'
import { Op } from '../../src/kvproto/generated/kvrpcpb.js'
import { call, column, int, types } from '../coprocessor/evaluate.js'
import { dagRequest, Fields } from '../coprocessor/plans/kit.js'
import { rowKey } from '../coprocessor/tidb-rows.js'
import { temporaryFolder } from '../engine/helpers.js'
import { isLong } from '../long.js'
import { useSteadyClock } from '../steady-clock.js'
import { GrpcCluster } from './grpc-cluster.js'

useSteadyClock()

const folder = temporaryFolder()
const grpc = await GrpcCluster.start(1, { dataDir: join(folder.path, 'shared') })
t.teardown(async () => {
  await grpc.close()
  folder.remove()
})
const { tikv, timestamp } = grpc
const keyOf = (table: string, at: number): Buffer => Buffer.from(`${table}${String(at).padStart(6, '0')}`)
const context = await grpc.contextOf('txn', keyOf('a', 0))

async function commit(pairs: readonly { readonly key: Buffer; readonly value: Buffer }[]): Promise<void> {
  const startVersion = await timestamp()
  const keys = pairs.map(({ key }) => key)
  const { errors } = await tikv.call('KvPrewrite', {
    context,
    startVersion,
    mutations: pairs,
    primaryLock: keys[0],
    lockTtl: 60_000n,
  })
  const { error, regionError } = await tikv.call('KvCommit', {
    context,
    startVersion,
    keys,
    commitVersion: await timestamp(),
  })
  t.same([errors, error, regionError], [[], undefined, undefined])
}

await t.test('a pessimistic lock returns 20 MB of values, in order', async t => {
  const keys = Array.from({ length: 22 }, (_, at) => keyOf('a', at))
  for (let from = 0; from < 20; from += 5)
    await commit(keys.slice(from, from + 5).map((key, at) => ({ key, value: Buffer.alloc(1e6, from + at) })))
  const lock = async (
    some: readonly Buffer[],
    startVersion: bigint,
  ): ReturnType<typeof tikv.call<'KvPessimisticLock'>> =>
    await tikv.call('KvPessimisticLock', {
      context,
      startVersion,
      forUpdateTs: startVersion,
      primaryLock: some[0],
      returnValues: true,
      lockTtl: 60_000n,
      waitTimeout: -1n,
      mutations: some.map(key => ({ op: Op.PessimisticLock, key })),
    })
  const own = await timestamp()
  const other = await timestamp()
  await lock(keys.slice(19, 20), other)
  const blocked = await lock(keys, own)
  t.same(
    [blocked.errors.map(({ locked }) => locked?.lockVersion), blocked.values.length],
    [[other], 0],
    'a lock in the last part',
  )
  await tikv.call('KVPessimisticRollback', { context, startVersion: other, forUpdateTs: other, keys })
  const { errors, values, notFounds } = await lock(keys, own)
  t.same([errors, notFounds], [[], keys.map((_, at) => at >= 20)])
  t.same(
    values.map((value, at) => Buffer.alloc(at < 20 ? 1e6 : 0, at).equals(value)),
    keys.map(() => true),
  )
})

await t.test('a response larger than the shared budget arrives whole', { skip: !isLong }, async t => {
  for (let at = 0; at < 20; at++) await commit([{ key: keyOf('d', at), value: Buffer.alloc(1e6, at) }])
  const keys = Array.from({ length: 300 }, (_, at) => keyOf('d', at % 20))
  const { pairs, regionError } = await tikv.call('KvBatchGet', { context, keys, version: await timestamp() })
  t.same([regionError, pairs.length], [undefined, 300])
  t.ok(pairs.every(({ value }, at) => Buffer.alloc(1e6, at % 20).equals(value)))
})

await t.test(
  'a plan of 50,000 pairs runs, although it exceeds 16 MiB and has no form of a list',
  { skip: !isLong },
  async t => {
    const type = { ...types.int, charset: '', members: ['x'.repeat(20)] }
    const terms = (from: number, count: number): Expression =>
      count > 1
        ? call('LogicalOr', type, terms(from, count >> 1), terms(from + (count >> 1), count - (count >> 1)))
        : call(
            'LogicalAnd',
            type,
            call('EQInt', type, column(0, type), int(from)),
            call('GEInt', type, column(1, type), int(from)),
          )
    // Row format 1: a column id, then a datum.
    const datum = (id: number): string => `03${((1n << 63n) + BigInt(id)).toString(16)}`
    await commit(
      [7, 49_999, 50_000].map(id => ({
        key: Buffer.from(rowKey(1, id)),
        value: Buffer.from(`0802${datum(id)}0804${datum(id)}`, 'hex'),
      })),
    )
    const data = dagRequest([types.int, types.int], [{ step: 'filter', conditions: [terms(0, 50_000)] }], [0])
      .int(8, 1)
      .finish()
    const ranges = [{ start: rowKey(1, 0), end: rowKey(1, 60_000) }]
    const patient = { ...context, maxExecutionDurationMs: 600_000n }
    const response = await tikv.call('Coprocessor', {
      context: patient,
      tp: 103n,
      data,
      ranges,
      startTs: await timestamp(),
    })
    t.same([data.length > limits.frameBytesMax, response.otherError, response.regionError], [true, '', undefined])
    const chunk = new Fields(response.data).message(3).bytes(3)[0]!
    t.same([chunk.readUInt32LE(0), chunk.readUInt32LE(8), chunk.readUInt32LE(16)], [2, 7, 49_999])
  },
)

await t.test('a prewrite and a commit take more keys than those of the binary protocol', async t => {
  const keys = Array.from({ length: limits.batchKeysMax + 1 }, (_, at) => keyOf('b', at))
  await commit(keys.map(key => ({ key, value: key })))
  t.same((await tikv.call('KvGet', { context, key: keys.at(-1), version: await timestamp() })).value, keys.at(-1))
})

await t.test('MvccGetByKey lists every version of a large row once', async t => {
  const key = keyOf('c', 0)
  const sizes = [1, 700_000, 2, 700_001, 700_002, 3, 700_003, 4]
  for (const size of sizes) await commit([{ key, value: Buffer.alloc(size) }])
  const { error, info } = await tikv.call('MvccGetByKey', { context, key })
  const sizeAt = new Map(info?.values.map(({ startTs, value }) => [startTs, value.length]))
  t.same([error, info?.values.length], ['', 4])
  t.same(
    info?.writes.map(({ startTs, shortValue }) => sizeAt.get(startTs) ?? shortValue.length),
    sizes.toReversed(),
  )
})

await t.test('a flush of 20 MB runs in parts, and again after a lock in its middle is gone', async t => {
  const mutations = Array.from({ length: 20 }, (_, at) => ({ key: keyOf('f', at), value: Buffer.alloc(1e6, at) }))
  const keys = mutations.map(({ key }) => key)
  const other = await timestamp()
  const startTs = await timestamp()
  const flush = () =>
    tikv.call('KvFlush', { context, mutations, primaryKey: keys[19], startTs, generation: 1n, lockTtl: 600_000n })
  await tikv.call('KvPrewrite', {
    context,
    startVersion: other,
    mutations: [{ key: keys[3] }],
    primaryLock: keys[3],
    lockTtl: 600_000n,
  })
  t.match(await flush(), { regionError: undefined, errors: [{ locked: { key: keys[3] } }] })
  t.equal(
    (await tikv.call('MvccGetByKey', { context, key: keys[19] })).info?.lock?.startTs,
    startTs,
    'the primary is locked first',
  )
  await tikv.call('KvBatchRollback', { context, startVersion: other, keys: [keys[3]!] })
  t.match(await flush(), { regionError: undefined, errors: { length: 0 } })
  await tikv.call('KvCommit', { context, startVersion: startTs, keys, commitVersion: await timestamp() })
  const { pairs } = await tikv.call('KvBatchGet', { context, keys, version: await timestamp() })
  t.same(
    pairs.map(({ value }, at) => mutations[at]!.value.equals(value)),
    keys.map(() => true),
  )
})

await t.test('a region splits at more keys than one command of the store takes', { skip: !isLong }, async t => {
  const splitKeys = Array.from({ length: 1_030 }, (_, at) => keyOf('z', at))
  const own = await GrpcCluster.start(1, { dataDir: join(folder.path, 'split') })
  t.teardown(() => own.close())
  const context = await own.contextOf('txn', splitKeys[0]!)
  const { regions, regionError } = await own.tikv.call('SplitRegion', { context, splitKeys })
  t.equal(regionError, undefined)
  t.same(
    regions.slice(1).map(({ startKey }) => Buffer.from(startKey)),
    splitKeys.map(key => Buffer.from(grpc.boundary('txn', key))),
  )
})
