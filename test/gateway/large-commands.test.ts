/** TiDB batches by rows, so its commands may be far larger than a page of the store. `npm run compat -- tidb limits` has the SQL. */
import t from 'tap'
import { Op } from '../../src/gateway/generated/kvrpcpb.js'
import { temporaryFolder } from '../engine/helpers.js'
import { isLong } from '../long.js'
import { useSteadyClock } from '../steady-clock.js'
import { GrpcCluster } from './grpc-cluster.js'

useSteadyClock()

const folder = temporaryFolder()
const grpc = await GrpcCluster.start(1, { dataDir: folder.path })
t.teardown(async () => {
  await grpc.close()
  folder.remove()
})
const { tikv, timestamp } = grpc
const keyOf = (table: string, at: number): Buffer => Buffer.from(`${table}${String(at).padStart(6, '0')}`)
const context = await grpc.contextOf('txn', keyOf('a', 0))

async function commit(pairs: readonly { readonly key: Buffer; readonly value: Buffer }[]): Promise<void> {
  const [startVersion, keys] = [await timestamp(), pairs.map(({ key }) => key)]
  const { errors } = await tikv.call('KvPrewrite', { context, startVersion, mutations: pairs, primaryLock: keys[0], lockTtl: 60_000n })
  const { error, regionError } = await tikv.call('KvCommit', { context, startVersion, keys, commitVersion: await timestamp() })
  t.same([errors, error, regionError], [[], undefined, undefined])
}

await t.test('a pessimistic lock returns 20 MB of values, in order', async t => {
  const keys = Array.from({ length: 22 }, (_, at) => keyOf('a', at))
  for (let from = 0; from < 20; from += 5) await commit(keys.slice(from, from + 5).map((key, at) => ({ key, value: Buffer.alloc(1e6, from + at) })))
  const lock = async (some: readonly Buffer[], startVersion: bigint): ReturnType<typeof tikv.call<'KvPessimisticLock'>> =>
    await tikv.call('KvPessimisticLock', {
      context, startVersion, forUpdateTs: startVersion, primaryLock: some[0], returnValues: true, lockTtl: 60_000n, waitTimeout: -1n,
      mutations: some.map(key => ({ op: Op.PessimisticLock, key })),
    })
  const [own, other] = [await timestamp(), await timestamp()]
  await lock(keys.slice(19, 20), other)
  const blocked = await lock(keys, own)
  t.same([blocked.errors.map(({ locked }) => locked?.lockVersion), blocked.values.length], [[other], 0], 'a lock in the last part')
  await tikv.call('KVPessimisticRollback', { context, startVersion: other, forUpdateTs: other, keys })
  const { errors, values, notFounds } = await lock(keys, own)
  t.same([errors, notFounds], [[], keys.map((_, at) => at >= 20)])
  t.same(values.map((value, at) => Buffer.alloc(at < 20 ? 1e6 : 0, at).equals(value)), keys.map(() => true))
})

await t.test('a region splits at more keys than one command of the store takes', { skip: !isLong }, async t => {
  const splitKeys = Array.from({ length: 1_030 }, (_, at) => keyOf('z', at))
  const { regions, regionError } = await tikv.call('SplitRegion', { context, splitKeys })
  t.equal(regionError, undefined)
  t.same(regions.slice(1).map(({ startKey }) => Buffer.from(startKey)), splitKeys.map(key => Buffer.from(grpc.boundary('txn', key))))
})
