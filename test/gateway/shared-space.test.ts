/** Under API V1 raw keys and transactional keys share one key space. Neither kind of request may see or harm the other kind's rows. */
import { mkdtempSync, rmSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import t from 'tap'
import { emptyBytes } from '../../src/common/encoding/bytes.js'
import { encodeBytes } from '../../src/common/encoding/memcomparable.js'
import { isTxnValueKey } from '../../src/common/keys/row-kinds.js'
import { tsZero } from '../../src/common/keys/ts-codec.js'
import { Cf, type Engine } from '../../src/engine/api.js'
import { BatchWriter } from '../../src/engine/batch-writer.js'
import { openRocksEngine } from '../../src/engine/rocks-engine.js'
import { crc64 } from '../../src/common/encoding/crc64.js'
import type { Context } from '../../src/kvproto/generated/kvrpcpb.js'
import type { PDService } from '../../src/kvproto/generated/pdpb.js'
import type { TikvService } from '../../src/kvproto/generated/tikvpb.js'
import type { Sent } from '../../src/kvproto/proto-codec.js'
import { startCluster } from '../../src/server/cluster.js'
import { patienceMs, waitFor } from '../../src/verify/waiting.js'
import { useSteadyClock } from '../steady-clock.js'
import { GrpcClient } from './grpc-client.js'

useSteadyClock()

const bytes = (text: string): Buffer => Buffer.from(text)
const textOf = (key: Uint8Array | undefined): string => Buffer.from(key ?? emptyBytes).toString()
const anyPort = '127.0.0.1:0'
const dataDir = mkdtempSync(join(tmpdir(), 'karst-shared-'))
const events: string[] = []
const cluster = await startCluster({
  stores: 1,
  dataDir,
  log: (_node, level, event) => {
    if (level === 'error') events.push(event)
  },
  storeConfig: { 'server.grpc-addr': anyPort, 'storage.api-version': 1 },
  pdConfig: { 'grpc-addr': anyPort },
})
const native = cluster.connection()
const pd = new GrpcClient<PDService>(cluster.pdGrpcAddresses[0]!, 'pdpb.PD')
let tikv = new GrpcClient<TikvService>(cluster.stores[0]!.grpcAddress, 'tikvpb.Tikv')
t.teardown(async () => {
  for (const client of [pd, tikv]) client.close()
  await cluster.close()
  rmSync(dataDir, { recursive: true })
})
const context: Sent<Context> = await waitFor('a leader', patienceMs, async () => {
  const { region, leader: peer } = await pd.call('GetRegion', { regionKey: bytes('k') })
  return peer && { regionId: region!.id, regionEpoch: region!.regionEpoch, peer }
})
const timestamp = (): Promise<bigint> => native.pd.tso(1)

/** Empties the caches. @param offline  runs on the store's engine while the store is down */
async function restart(offline: (engine: Engine) => void = () => {}): Promise<void> {
  tikv.close()
  await cluster.stopStore(0)
  const engine = openRocksEngine({
    path: join(dataDir, 'store-1', 'db'),
    onError: error => {
      throw error
    },
  })
  offline(engine)
  await engine.close()
  await cluster.startStore(0)
  tikv = new GrpcClient<TikvService>(cluster.stores[0]!.grpcAddress, 'tikvpb.Tikv')
  await waitFor(
    'a leader',
    patienceMs,
    async () => !(await tikv.call('RawGet', { context, key: bytes('~') })).regionError || undefined,
  )
}

/** A last byte of 0xff is no valid raw value, 0 looks like a raw value, and 1 looks like an expired one. */
const longValue = (at: number): Buffer =>
  Buffer.concat([Buffer.alloc(2_999, at % 3 === 0 ? 0xff : 0), Uint8Array.of([0xff, 0, 1][at % 3]!)])
const namesOf = (prefix: string, count: number): string[] =>
  Array.from({ length: count }, (_, at) => `${prefix}${String(at).padStart(4, '0')}`)

/** @returns the function that commits */
async function prewrite(names: readonly string[]): Promise<() => Promise<void>> {
  const keys = names.map(bytes)
  const startVersion = await timestamp()
  const mutations = keys.map((key, at) => ({ op: 0, key, value: longValue(at) }))
  const { regionError, errors } = await tikv.call('KvPrewrite', {
    context,
    mutations,
    primaryLock: keys[0]!,
    startVersion,
    lockTtl: 60_000n,
  })
  if (regionError !== undefined || errors.length > 0)
    throw new Error(`prewrite failed: ${regionError?.message ?? errors[0]?.abort}`)
  return async () => {
    await tikv.call('KvCommit', { context, keys, startVersion, commitVersion: await timestamp() })
  }
}
const commit = async (names: readonly string[]): Promise<void> => {
  await (await prewrite(names))()
}
const rawPut = (names: readonly string[]): Promise<unknown> =>
  tikv.call('RawBatchPut', { context, pairs: names.map(name => ({ key: bytes(name), value: bytes('raw') })) })
const rangeOf = (prefix: string): { startKey: Buffer; endKey: Buffer } => ({
  startKey: bytes(prefix),
  endKey: bytes(`${prefix}~`),
})

async function rawKeys(prefix: string, more: object = {}): Promise<string[]> {
  const { kvs, regionError } = await tikv.call('RawScan', { context, ...rangeOf(prefix), limit: 10_000, ...more })
  if (regionError !== undefined) throw new Error(regionError.message)
  return kvs.map(({ key }) => textOf(key))
}

/** The keys whose committed value is intact. */
async function txnKeys(prefix: string): Promise<string[]> {
  const { pairs } = await tikv.call('KvScan', {
    context,
    ...rangeOf(prefix),
    limit: 10_000,
    version: await timestamp(),
  })
  return pairs.filter(({ value }) => value.length === 3_000).map(({ key }) => textOf(key))
}

t.test('raw reads skip transactional rows, cold and cached', async t => {
  const names = namesOf('a', 20)
  const raw = ['a0007', 'a0007x', 'a9']
  await commit(names)
  await rawPut(raw)
  await restart()
  const { startKey, endKey } = rangeOf('a')
  const downwards = { startKey: endKey, endKey: startKey, reverse: true }
  for (const round of ['cold', 'cached']) {
    t.same(await rawKeys('a'), raw, round)
    t.same(await rawKeys('a', { keyOnly: true }), raw)
    t.same(await rawKeys('a', { limit: 1 }), ['a0007'])
    t.same(await rawKeys('a', downwards), raw.toReversed())
    t.same(await rawKeys('a', { ...downwards, limit: 2 }), ['a9', 'a0007x'])
    t.same(
      (await tikv.call('RawBatchScan', { context, ranges: [rangeOf('a')], eachLimit: 9 })).kvs.map(({ key }) =>
        textOf(key),
      ),
      raw,
    )
    t.equal(
      (await tikv.call('RawChecksum', { context, ranges: [rangeOf('a')] })).checksum,
      raw.reduce((sum, name) => sum ^ crc64(bytes(name), bytes('raw')), 0n),
    )
    t.same(
      (await tikv.call('RawBatchGet', { context, keys: names.map(bytes) })).pairs.map(({ key }) => textOf(key)),
      ['a0007'],
    )
    t.same(await txnKeys('a'), names, 'and transactional reads skip raw rows')
  }
})

t.test('raw writes to the stored form of a transactional key leave it alone', async t => {
  await commit(['b'])
  const key = encodeBytes(bytes('b'))
  t.ok((await tikv.call('RawGet', { context, key })).notFound)
  t.ok((await tikv.call('RawCompareAndSwap', { context, key, previousNotExist: true, value: bytes('1') })).succeed)
  await tikv.call('RawPut', { context, key, value: bytes('2') })
  t.same(await txnKeys('b'), ['b'])
  await commit(['b'])
  t.equal(textOf((await tikv.call('RawGet', { context, key })).value), '2')
  await tikv.call('RawDelete', { context, key })
  t.same([await rawKeys('b'), await txnKeys('b')], [[], ['b']])
})

t.test('a raw range delete keeps committed and prewritten values', async t => {
  const names = namesOf('c', 20)
  await commit(names)
  await rawPut([...namesOf('c', 5_000), 'd1', 'e1'])
  t.same(await tikv.call('RawDeleteRange', { context, ...rangeOf('c') }), {})
  t.same([await rawKeys('c'), await txnKeys('c'), await rawKeys('d')], [[], names, ['d1']])

  const finish = await prewrite(['d2'])
  t.same(await tikv.call('RawDeleteRange', { context, ...rangeOf('d') }), {})
  await finish()
  t.same([await rawKeys('d'), await txnKeys('d')], [[], ['d2']])

  t.same(await tikv.call('RawDeleteRange', { context, ...rangeOf('e') }), {})
  t.same(await rawKeys('e'), [], 'a range without transactions')
})

t.test('a transactional range delete keeps raw keys and frees its long values', async t => {
  for (const [call, prefix] of [
    ['KvDeleteRange', 'f'],
    ['UnsafeDestroyRange', 'g'],
  ] as const) {
    await commit(namesOf(prefix, 20))
    await rawPut(namesOf(prefix, 20))
    t.same(await tikv.call(call, { context, ...rangeOf(prefix) }), {})
    t.same([await rawKeys(prefix), await txnKeys(prefix)], [namesOf(prefix, 20), []], call)
    await commit([`${prefix}1`])
    t.same(await txnKeys(prefix), [`${prefix}1`], 'the region takes transactions again')
  }
  await restart(engine => {
    t.same(longValueKeys(engine, 'fg').length, 2)
  })
})

/** @param initials  the first letters of the client's keys */
function longValueKeys(engine: Engine, initials: string): Uint8Array[] {
  const { rows } = engine.scan({ cf: Cf.Default, start: emptyBytes, end: emptyBytes, rowsMax: 1e6, bytesMax: 1e9 })
  return rows
    .map(({ key }) => key)
    .filter(key => isTxnValueKey(key.length) && initials.includes(String.fromCharCode(key[4]!)))
}

t.test('the consistency check reads both kinds', async t => {
  const {
    region: { regionId, epoch },
    leader,
  } = (await native.pd.scanRegions(emptyBytes, emptyBytes, 0))[0]!
  const asked = { regionId, epoch, peerId: leader!.peerId, timeoutMs: patienceMs }
  const verdicts = await waitFor('a check', patienceMs, async () => {
    const call = await native
      .channel(cluster.stores[0]!.address)
      .call('CheckRegion', { context: asked, safePoint: tsZero }, asked)
    return call.answered && call.result.ok ? call.result.value.replicas.map(({ verdict }) => verdict) : undefined
  })
  t.same([verdicts, events], [['equal'], []])
})

t.test('a value that an earlier release deleted fails its key only, until the key is written again', async t => {
  t.teardown(() => {
    events.length = 0
  })
  await commit(['h1', 'h2'])
  await restart(engine => {
    engine.write(new BatchWriter().del(Cf.Default, longValueKeys(engine, 'h')[0]!).finish())
  })
  const get = async (name: string): Promise<string | number> => {
    const { error, value } = await tikv.call('KvGet', { context, key: bytes(name), version: await timestamp() })
    return error?.abort ?? value.length
  }
  for (const round of ['cold', 'cached'])
    t.match(await get('h1'), /no value in CF default.*overwrite or delete the key/, round)
  t.equal(await get('h2'), 3_000)
  await commit(['h1'])
  t.equal(await get('h1'), 3_000)
  t.same([...new Set(events)], ['store.bad-record'], 'the replica is not declared damaged')
})
