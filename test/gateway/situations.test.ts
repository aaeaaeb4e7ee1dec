/** Transactions through the gRPC gateway: what has gone wrong elsewhere when requests came late, twice, or with nonsense in them. */
import t from 'tap'
import type { PrewriteResponse } from '../../src/kvproto/generated/kvrpcpb.js'
import { startCluster } from '../../src/server/cluster.js'
import { useSteadyClock } from '../steady-clock.js'
import { key, OpenEndpoint } from './open-endpoint.js'

useSteadyClock()

const anyPort = '127.0.0.1:0'
const cluster = await startCluster({
  stores: 1,
  storeConfig: { 'server.grpc-addr': anyPort },
  pdConfig: { 'grpc-addr': anyPort },
})
t.teardown(() => cluster.close())
const endpoint = await OpenEndpoint.at(cluster.pdGrpcAddresses[0]!)
t.teardown(() => {
  endpoint.close()
})
const { tikv, timestamp } = endpoint
const context = await endpoint.contextOf(key(''))
const Put = 0
const hour = 3_600_000n << 18n

interface Kind {
  readonly useAsyncCommit?: boolean
  readonly tryOnePc?: boolean
}
const prewrite = (
  startVersion: bigint,
  names: readonly string[],
  value: string,
  kind: Kind = {},
): Promise<PrewriteResponse> =>
  tikv.call('KvPrewrite', {
    context,
    mutations: names.map(name => ({ op: Put, key: key(name), value: Buffer.from(value) })),
    primaryLock: key(names[0]!),
    startVersion,
    lockTtl: 3_000n,
    txnSize: BigInt(names.length),
    minCommitTs: startVersion + 1n,
    secondaries: names.slice(1).map(key),
    ...kind,
  })
const commit = async (startVersion: bigint, names: readonly string[], commitVersion: bigint): Promise<unknown> =>
  (await tikv.call('KvCommit', { context, keys: names.map(key), startVersion, commitVersion })).error

t.test(
  'an async commit in progress on one key of a hundred hides none of the others, for any kind of read',
  async t => {
    const names = Array.from({ length: 100 }, (_, at) => `many/${String(at).padStart(3, '0')}`)
    const loaded = await timestamp()
    t.same((await prewrite(loaded, names, '0')).errors, [])
    t.equal(await commit(loaded, names, await timestamp()), undefined)
    let isOver = false
    const failures: unknown[] = []
    const writer = (async () => {
      while (!isOver) {
        const startVersion = await timestamp()
        const { minCommitTs, errors } = await prewrite(startVersion, ['many/050'], 'new', { useAsyncCommit: true })
        failures.push(
          ...errors,
          await commit(startVersion, ['many/050'], minCommitTs === 0n ? await timestamp() : minCommitTs),
        )
      }
    })()
    const all = names.join()
    let met = 0
    for (let round = 0; round < 25; round++) {
      const version = await timestamp()
      const ends = { startKey: key('many/'), endKey: key('many0') }
      const [got, up, down] = await Promise.all([
        tikv.call('KvBatchGet', { context, keys: names.map(key), version }),
        tikv.call('KvScan', { context, ...ends, limit: 1_000, version }),
        tikv.call('KvScan', {
          context,
          startKey: ends.endKey,
          endKey: ends.startKey,
          limit: 1_000,
          version,
          reverse: true,
        }),
      ])
      for (const { error, pairs } of [got, up, { ...down, pairs: down.pairs.toReversed() }]) {
        // A lock is told as one of the pairs, or instead of all of them: then the client comes again.
        if (error !== undefined) met++
        else {
          const reported = pairs
            .map(pair => Buffer.from(pair.error?.locked?.key ?? pair.key).toString('latin1', 4))
            .sort()
            .join()
          if (reported !== all) t.equal(reported, all)
        }
      }
    }
    isOver = true
    await writer
    t.same(
      failures.filter(error => error !== undefined),
      [],
    )
    t.ok(met < 75, 'some were answered')
  },
)

t.test(
  'a repeated prewrite of a committed transaction reports the commit, although another transaction has locked the key',
  async t => {
    const names = ['late/a', 'late/z']
    const startVersion = await timestamp()
    const { minCommitTs } = await prewrite(startVersion, names, 'mine', { useAsyncCommit: true })
    t.ok(minCommitTs > startVersion)
    t.equal((await tikv.call('KvResolveLock', { context, startVersion, commitVersion: minCommitTs })).error, undefined)
    const next = await timestamp()
    t.same((await prewrite(next, ['late/z'], 'theirs')).errors, [])
    const again = (): Promise<PrewriteResponse> => prewrite(startVersion, names, 'mine', { useAsyncCommit: true })
    t.match(await again(), { errors: { length: 0 }, minCommitTs })
    t.equal(await commit(next, ['late/z'], await timestamp()), undefined)
    t.match(await again(), { errors: { length: 0 }, minCommitTs })
    t.match((await tikv.call('MvccGetByKey', { context, key: key('late/z') })).info?.lock, undefined)
  },
)

t.test('future timestamps are refused in every field, and do not affect other clients', async t => {
  const now = await timestamp()
  const lock = {
    context,
    startVersion: now,
    primaryLock: key('f'),
    lockTtl: 1n,
    mutations: [{ op: 4, key: key('f') }],
    returnValues: true,
  }
  const some = { context, keys: [key('f')] }
  for (const ahead of [now + hour, 1n << 63n]) {
    const answers = {
      get: (await tikv.call('KvGet', { context, key: key('f'), version: ahead })).error,
      batchGet: (await tikv.call('KvBatchGet', { ...some, version: ahead })).error,
      scan: (await tikv.call('KvScan', { context, startKey: key('f'), endKey: key('g'), limit: 9, version: ahead }))
        .error,
      scanLock: (await tikv.call('KvScanLock', { context, maxVersion: ahead, limit: 9 })).error,
      lockTs: (
        await tikv.call('KvCheckTxnStatus', { context, primaryKey: key('f'), lockTs: ahead, rollbackIfNotExist: true })
      ).error,
      currentTs: (await tikv.call('KvCheckTxnStatus', { context, primaryKey: key('f'), lockTs: now, currentTs: ahead }))
        .error,
      callerStartTs: (
        await tikv.call('KvCheckTxnStatus', { context, primaryKey: key('f'), lockTs: now, callerStartTs: ahead })
      ).error,
      secondaries: (await tikv.call('KvCheckSecondaryLocks', { ...some, startVersion: ahead })).error,
      prewrite: (await prewrite(ahead, ['f'], 'x')).errors[0],
      pessimistic: (await tikv.call('KvPessimisticLock', { ...lock, forUpdateTs: ahead })).errors[0],
      commit: (await tikv.call('KvCommit', { ...some, startVersion: now, commitVersion: ahead })).error,
      rollback: (await tikv.call('KvBatchRollback', { ...some, startVersion: ahead })).error,
      resolve: (await tikv.call('KvResolveLock', { ...some, startVersion: now, commitVersion: ahead })).error,
    }
    for (const [name, error] of Object.entries(answers))
      t.match(error?.abort, /InvalidMaxTsUpdate/, `${name} at ${ahead}`)
  }
  const latest = (1n << 64n) - 1n
  t.equal(
    (await tikv.call('KvGet', { context, key: key('f'), version: latest })).notFound,
    true,
    '"the latest" is no time',
  )
  const { onePcCommitTs, errors } = await prewrite(await timestamp(), ['f'], 'x', { tryOnePc: true })
  t.same(errors, [])
  t.ok(onePcCommitTs > now && onePcCommitTs < now + hour / 60n, 'still one phase, and now')
})
