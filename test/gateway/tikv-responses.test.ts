/** Responses have TiKV's shape and content, in clusters of both API versions. */
import t, { type Test } from 'tap'
import { limits } from '../../src/common/flow/limits.js'
import { Op, type KvPair } from '../../src/kvproto/generated/kvrpcpb.js'
import { patienceMs, waitFor } from '../../src/verify/waiting.js'
import { useSteadyClock } from '../steady-clock.js'
import { GrpcCluster } from './grpc-cluster.js'
import { useDrawnKnobs } from '../knobs.js'

useDrawnKnobs(t)

useSteadyClock()

const none = Buffer.alloc(0)
const value = Buffer.from('value')

for (const api of [1, 2] as const) {
  t.test(`API V${api}`, async t => {
    const grpc = await GrpcCluster.start(api)
    t.teardown(() => grpc.close())
    const { tikv, pd, nameOf, timestamp } = grpc
    const raw = (name: string): Buffer => grpc.key('raw', name)
    const txn = (name: string): Buffer => grpc.key('txn', name)
    const context = await grpc.contextOf('txn', txn('a'))
    const describe = (pairs: readonly KvPair[]): string =>
      pairs.map(({ key, error }) => (error?.locked ? `${nameOf(error.locked.key)}:locked` : nameOf(key))).join(' ')
    const prewrite = async (...names: readonly string[]): Promise<bigint> => {
      const startVersion = await timestamp()
      const mutations = names.map(name => ({ op: Op.Put, key: txn(name), value }))
      const response = await tikv.call('KvPrewrite', {
        context,
        mutations,
        primaryLock: txn(names[0]!),
        startVersion,
        lockTtl: 600_000n,
      })
      t.same([response.regionError, response.errors], [undefined, []])
      return startVersion
    }
    const commit = async (startVersion: bigint, ...names: readonly string[]): Promise<bigint> =>
      (await tikv.call('KvCommit', { context, keys: names.map(txn), startVersion, commitVersion: await timestamp() }))
        .commitVersion

    t.test('a lock is reported in its pair, also when no other key has a value', async t => {
      await commit(await prewrite('j1', 'j2', 'j4'), 'j1')
      await commit(await prewrite('j3'), 'j3')
      const version = await timestamp()
      const batchGet = async (...names: readonly string[]): Promise<string> => {
        const { pairs, error } = await tikv.call('KvBatchGet', { context, keys: names.map(txn), version })
        t.equal(error, undefined)
        return describe(pairs)
      }
      t.equal(await batchGet('j2'), 'j2:locked')
      t.equal(await batchGet('j0', 'j4', 'j2'), 'j4:locked j2:locked')
      t.equal(await batchGet('j4', 'j1', 'j0', 'j2', 'j3', 'j3'), 'j4:locked j1 j2:locked j3 j3')
      const scan = async (from: string, to: string, limit: number, sampleStep = 0): Promise<string> => {
        const request = {
          context,
          startKey: txn(from),
          endKey: txn(to),
          reverse: from > to,
          limit,
          sampleStep,
          version,
        }
        const { pairs, error } = await tikv.call('KvScan', request)
        t.equal(error, undefined)
        return describe(pairs)
      }
      t.equal(await scan('j2', 'j3', 9), 'j2:locked')
      t.equal(await scan('j2', 'k', 1), 'j2:locked')
      t.equal(await scan('k', 'j', 1), 'j4:locked')
      t.equal(await scan('k', 'j', 9), 'j4:locked j3 j2:locked j1')
      t.equal(await scan('j', 'k', 2, 5), 'j1 j2:locked', 'locks count towards the limit of a sample')
    })

    t.test('an error of the whole read is repeated in a pair', async t => {
      const tooLong = txn('k'.repeat(2 * limits.keyBytesMax))
      const batch = await tikv.call('KvBatchGet', { context, keys: [tooLong], version: 1n })
      const scan = await tikv.call('KvScan', { context, startKey: tooLong, limit: 1, version: 1n })
      for (const { error, pairs } of [batch, scan]) {
        t.match(error?.abort, /keyBytesMax/)
        t.same(
          pairs.map(pair => pair.error),
          [error],
        )
      }
    })

    t.test('need_commit_ts', async t => {
      const first = await commit(await prewrite('c1'), 'c1')
      const second = await commit(await prewrite('c3'), 'c3')
      await prewrite('c2')
      for (const needCommitTs of [true, false]) {
        const request = { context, version: await timestamp(), needCommitTs }
        t.equal((await tikv.call('KvGet', { ...request, key: txn('c1') })).commitTs, needCommitTs ? first : 0n)
        const { pairs } = await tikv.call('KvBatchGet', { ...request, keys: ['c0', 'c3', 'c2', 'c1'].map(txn) })
        t.same(
          pairs.map(pair => pair.commitTs),
          needCommitTs ? [second, 0n, first] : [0n, 0n, 0n],
        )
      }
    })

    t.test('conflicts and missing locks have both the typed field and the text', async t => {
      const startVersion = await timestamp()
      await commit(await prewrite('d'), 'd')
      const { errors } = await tikv.call('KvPrewrite', {
        context,
        mutations: [{ key: txn('d') }],
        primaryLock: txn('d'),
        startVersion,
      })
      t.match(errors, [{ conflict: { key: txn('d') }, retryable: /WriteConflict/ }])
      const { error } = await tikv.call('KvCommit', {
        context,
        keys: [txn('d')],
        startVersion,
        commitVersion: await timestamp(),
      })
      t.match(error, { txnLockNotFound: { key: txn('d') }, retryable: /TxnLockNotFound/ })
    })

    t.test('a timestamp ahead of PD is the region error that client-go does not retry', async t => {
      const version = (await timestamp()) + (3_600_000n << 18n)
      const responses = [
        await tikv.call('KvGet', { context, key: txn('a'), version }),
        await tikv.call('KvBatchGet', { context, keys: [txn('a')], version }),
        await tikv.call('KvScan', { context, startKey: txn('a'), limit: 1, version }),
        await tikv.call('KvScanLock', { context, maxVersion: version }),
        await tikv.call('ReadIndex', { context, startTs: version }),
        await tikv.call('KvCheckTxnStatus', { context, primaryKey: txn('a'), lockTs: 1n, callerStartTs: version }),
      ]
      for (const { regionError } of responses) t.match(regionError?.message, /^invalid max_ts update/)
    })

    t.test('of two mutations of one key the last is written, in every commit mode', async t => {
      for (const mode of [{}, { useAsyncCommit: true }, { tryOnePc: true }]) {
        const key = txn('f')
        const startVersion = await timestamp()
        const last = Buffer.from(String(startVersion))
        const mutations = [
          { key, value: Buffer.alloc(3_000) },
          { key, value: last },
          { op: Op.CheckNotExists, key: txn('f0') },
        ]
        t.same(
          (await tikv.call('KvPrewrite', { context, mutations, primaryLock: key, startVersion, ...mode })).errors,
          [],
        )
        await commit(startVersion, 'f')
        t.same((await tikv.call('KvGet', { context, key, version: await timestamp() })).value, last)
      }
    })

    t.test('a start timestamp of 0 is refused', async t => {
      const key = txn('g')
      const errors = [
        (await tikv.call('KvCleanup', { context, key })).error,
        (await tikv.call('KvBatchRollback', { context, keys: [key] })).error,
        (await tikv.call('KvCheckTxnStatus', { context, primaryKey: key, rollbackIfNotExist: true })).error,
        (await tikv.call('KvPrewrite', { context, mutations: [{ key }], primaryLock: key })).errors[0],
      ]
      for (const error of errors) t.match(error?.abort, /the start timestamp is 0/)
    })

    t.test('a rollback takes more keys than one batch of the store', async t => {
      const startVersion = await prewrite('e')
      const keys = [...Array.from({ length: limits.batchKeysMax }, (_, at) => txn(`e${at}`)), txn('e')]
      const unlocked = await tikv.call('KVPessimisticRollback', {
        context,
        keys,
        startVersion,
        forUpdateTs: startVersion,
      })
      const rolledBack = await tikv.call('KvBatchRollback', { context, keys, startVersion })
      t.same(
        [unlocked.regionError, unlocked.errors, rolledBack.regionError, rolledBack.error],
        [undefined, [], undefined, undefined],
      )
      t.ok((await tikv.call('KvGet', { context, key: txn('e'), version: await timestamp() })).notFound)
    })

    t.test('compare-and-swap with delete', async t => {
      const key = raw('cas')
      await tikv.call('RawPut', { context, key, value })
      const swap = (more: object): Promise<unknown> =>
        tikv.call('RawCompareAndSwap', { context, key, delete: true, ...more })
      t.match(await swap({ previousValue: Buffer.from('other') }), { succeed: false, previousValue: value })
      t.match(await swap({ previousValue: value, value }), { succeed: true, previousValue: value })
      t.ok((await tikv.call('RawGet', { context, key })).notFound)
      t.match(await swap({ previousNotExist: true }), { succeed: true, previousNotExist: true })
      t.ok((await tikv.call('RawGet', { context, key })).notFound)
    })

    t.test('an open range of a batch scan ends where the next one starts', async t => {
      await tikv.call('RawBatchPut', {
        context,
        pairs: ['s1', 's2', 's3', 's4'].map(name => ({ key: raw(name), value })),
      })
      const scan = async (reverse: boolean, ...bounds: readonly (readonly [string, string?])[]): Promise<string> => {
        const ranges = bounds.map(([start, end]) => ({
          startKey: raw(start),
          endKey: end === undefined ? none : raw(end),
        }))
        const { kvs, regionError } = await tikv.call('RawBatchScan', { context, ranges, eachLimit: 9, reverse })
        return regionError?.message ?? describe(kvs)
      }
      t.equal(await scan(false, ['s1'], ['s3']), 's1 s2 s3 s4')
      t.equal(await scan(true, ['s5'], ['s3', 's']), 's4 s3 s2 s1')
      t.match(await scan(false, ['s3'], ['s1']), /Invalid KeyRanges: range 0/)
      t.match(await scan(true, ['s5', 's4'], ['s1', 's2']), /Invalid KeyRanges: range 1/)
    })

    const checkEmptyRawKey = async (t: Test): Promise<void> => {
      const read = async (): Promise<string> => Buffer.from((await tikv.call('RawGet', { context })).value).toString()
      t.equal(await read(), 'value')
      const { pairs } = await tikv.call('RawBatchGet', { context, keys: [none] })
      const forward = await tikv.call('RawScan', { context, limit: 1 })
      const backward = await tikv.call('RawScan', { context, startKey: raw('\0'), limit: 9, reverse: true })
      for (const found of [pairs, forward.kvs, backward.kvs])
        t.same(
          found.map(pair => [pair.key.length, pair.value]),
          [[0, value]],
        )
      t.ok(
        (await tikv.call('RawCompareAndSwap', { context, previousValue: value, value: Buffer.from('swapped') }))
          .succeed,
      )
      t.equal(await read(), 'swapped')
      for (const remove of [
        () => tikv.call('RawDelete', { context }),
        () => tikv.call('RawBatchDelete', { context, keys: [none] }),
        () => tikv.call('RawDeleteRange', { context, endKey: raw('\0') }),
      ]) {
        await tikv.call('RawBatchPut', { context, pairs: [{ value }] })
        t.equal(await read(), 'value')
        await remove()
        t.equal(await read(), '')
      }
    }

    t.test('the empty key', async t => {
      t.same(await tikv.call('RawGet', { context, key: raw('') }), { notFound: true })
      t.equal(describe((await tikv.call('RawBatchGet', { context, keys: [raw(''), raw('s1')] })).pairs), 's1')
      t.same(await tikv.call('RawDelete', { context, key: raw('') }), {})
      const { error } = await tikv.call('RawPut', { context, key: raw(''), value })
      if (api === 2) t.match(error, /the empty key cannot be stored/)
      else await checkEmptyRawKey(t)
      t.ok((await commit(await prewrite(''), '')) > 0n)
      t.same((await tikv.call('KvGet', { context, key: txn(''), version: await timestamp() })).value, value)
    })

    t.test('a range without a bound is not destroyed', async t => {
      for (const range of [{}, { startKey: txn('a') }, { endKey: txn('z') }]) {
        t.match((await tikv.call('UnsafeDestroyRange', range)).error, /both bounds/)
      }
      t.same((await tikv.call('KvGet', { context, key: txn('c1'), version: await timestamp() })).value, value)
    })

    if (api === 2) {
      t.test('an open-ended range delete stays in its keyspace', async t => {
        const key = Buffer.from('x\0\0\x01a')
        const startVersion = await timestamp()
        await tikv.call('KvPrewrite', {
          context,
          mutations: [{ key, value }],
          primaryLock: key,
          startVersion,
          tryOnePc: true,
        })
        await commit(await prewrite('y'), 'y')
        t.same(await tikv.call('KvDeleteRange', { context, startKey: txn('y') }), {})
        t.ok((await tikv.call('KvGet', { context, key: txn('y'), version: await timestamp() })).notFound)
        t.same((await tikv.call('KvGet', { context, key, version: await timestamp() })).value, value)
      })
    }

    t.test('splits take keys in any order; left and right are set only for two regions', async t => {
      const { regions, left } = await tikv.call('SplitRegion', { context, splitKeys: [txn('p'), txn('h')] })
      t.same([regions.length, left], [3, undefined])
      const split = await tikv.call('SplitRegion', {
        context: await grpc.contextOf('txn', txn('q')),
        splitKey: txn('t'),
        splitKeys: [txn('u')],
      })
      t.same(split.right?.startKey, grpc.boundary('txn', txn('t')), 'split_key comes first')
      const splitKeys = ['w', 'b', 'w', 'v'].map(name => grpc.boundary('txn', txn(name)))
      const { regionsId } = await waitFor('the splits', patienceMs, async () => {
        const response = await pd.call('SplitRegions', { splitKeys })
        return response.finishedPercentage === 100n ? response : undefined
      })
      t.equal(new Set(regionsId).size, 3)
      await waitFor(
        'PD knows all regions',
        patienceMs,
        async () => (await pd.call('ScanRegions', {})).regions.length === 7 || undefined,
      )
    })

    t.test('a lock scan without a start key begins at the start of its region', async t => {
      const request = { context: await grpc.contextOf('txn', txn('j')), maxVersion: await timestamp() }
      t.same(
        (await tikv.call('KvScanLock', request)).locks.map(({ key }) => nameOf(key)),
        ['j2', 'j4'],
      )
    })

    t.test('BatchScanRegions stops at its limit', async t => {
      const scan = async (limit: number, ...bounds: readonly string[]): Promise<string | number> => {
        const ranges = bounds
          .map(range => range.split('-').map(name => (name === '' ? none : grpc.boundary('txn', txn(name)))))
          .map(([startKey, endKey]) => ({ startKey, endKey }))
        const { header, regions } = await pd.call('BatchScanRegions', { ranges, limit, containAllKeyRange: true })
        return header?.error?.message ?? regions.length
      }
      for (let limit = 0; limit <= 8; limit++) {
        t.equal(await scan(limit, '-'), Math.min(limit || 7, 7))
        t.equal(await scan(limit, 'a-c', 'd-i', 'j-'), Math.min(limit || 7, 7))
      }
      t.match(await scan(0, 'a-i', 'c-j'), /ranges overlapped/)
      t.match(await scan(0, 'i-a'), /start key > end key/)
    })

    t.test('the empty key is in the first region, whatever lies before the keys of API V1', async t => {
      await pd.call('SplitRegions', { splitKeys: [none] })
      const first = await waitFor('the first region', patienceMs, async () => {
        const scanned = await pd.call('ScanRegions', {})
        const found = await pd.call('GetRegion', {})
        return scanned.regions.length === 7 ? { scanned: scanned.regions[0]!.region, found: found.region } : undefined
      })
      t.ok(first.found)
      t.same(first.found?.endKey, first.scanned?.endKey)
      t.equal((await pd.call('GetPrevRegion', {})).region, undefined)
    })
  })
}
