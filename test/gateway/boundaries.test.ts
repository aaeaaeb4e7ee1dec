/** What TiKV's clients see of regions on the standard port of a default cluster. */
import t from 'tap'
import { validateBoundary, validateTxnBoundary, txnBoundaryOf } from '../../src/common/keys/boundary.js'
import { compareBytes, emptyBytes } from '../../src/common/encoding/bytes.js'
import { decodeBytes, encodeBytes } from '../../src/common/encoding/memcomparable.js'
import { V1Keys } from '../../src/gateway/keys/v1-keys.js'
import type { Context } from '../../src/kvproto/generated/kvrpcpb.js'
import type { PDService, QueryRegionRequest, QueryRegionResponse } from '../../src/kvproto/generated/pdpb.js'
import type { TikvService } from '../../src/kvproto/generated/tikvpb.js'
import { codecOf, type Sent } from '../../src/kvproto/proto-codec.js'
import { startCluster } from '../../src/server/cluster.js'
import { patienceMs, waitFor } from '../../src/verify/waiting.js'
import { fc } from '../fast-check.js'
import { useSteadyClock } from '../steady-clock.js'
import { answersOf, GrpcClient } from './grpc-client.js'

useSteadyClock()

const cluster = await startCluster({
  stores: 1,
  pdConfig: {
    'schedule.enable-region-merge': false,
    'schedule.patrol-region-interval': '20ms',
    'grpc-addr': '127.0.0.1:0',
  },
  storeConfig: {
    'raftstore.pd-store-heartbeat-tick-interval': '100ms',
    'split.qps-threshold': 100,
    'split.detect-times': 1,
  },
})
const standard = cluster.pdAddresses[0]!
const extra = cluster.pdGrpcAddresses[0]!
const pd = new GrpcClient<PDService>(standard, 'pdpb.PD')
const tikv = new GrpcClient<TikvService>(cluster.stores[0]!.standardGrpcAddress, 'tikvpb.Tikv')
const native = cluster.connection()
t.teardown(async () => {
  for (const client of [pd, tikv]) client.close()
  await cluster.close()
})

const view = new V1Keys('1')
const bytes = (text: string): Buffer => Buffer.from(text, 'latin1')
const encoded = (text: string): Uint8Array => encodeBytes(bytes(text))
const hex = (key: Uint8Array): string => Buffer.from(key).toString('hex').toUpperCase()
const until = <T>(what: string, get: () => Promise<T | undefined | false>): Promise<T> =>
  waitFor(what, patienceMs, async () => (await get()) || undefined)

async function http(
  path: string,
  body?: unknown,
  address = standard,
): Promise<{ readonly status: number; readonly json: unknown }> {
  const response = await fetch(
    `http://${address}/pd/api/v1/${path}`,
    body === undefined ? {} : { method: 'POST', body: JSON.stringify(body) },
  )
  return { status: response.status, json: await response.json() }
}

const starts = async (): Promise<string[]> =>
  (await pd.call('ScanRegions', {})).regions.map(({ region }) => hex(region!.startKey))
const contextAt = (regionKey: Uint8Array): Promise<Sent<Context>> =>
  until('a leader', async () => {
    const { region, leader: peer } = await pd.call('GetRegion', { regionKey })
    const context = { regionId: region?.id, regionEpoch: region?.regionEpoch, peer }
    return peer !== undefined && (await tikv.call('ReadIndex', { context })).regionError === undefined && context
  })
const rule = (group: string, start: Uint8Array, end: Uint8Array, id = 'rule'): object => ({
  group_id: group,
  id,
  role: 'voter',
  count: 1,
  start_key: hex(start),
  end_key: hex(end),
})
const bundle = (group: string, ...rules: object[]): object => ({
  group_id: group,
  group_index: 1,
  group_override: true,
  rules,
})

async function commit(name: string): Promise<void> {
  const key = bytes(name)
  const startVersion = await native.pd.tso(1)
  await until(
    'a commit',
    async () =>
      (
        await tikv.call('KvPrewrite', {
          context: await contextAt(encodeBytes(key)),
          mutations: [{ key, value: key }],
          primaryLock: key,
          startVersion,
          lockTtl: 60_000n,
          tryOnePc: true,
        })
      ).onePcCommitTs > 0n,
  )
}

const isDecodable = (key: Uint8Array): boolean =>
  key.length === 0 || (decodeBytes(key)?.taken === key.length && hex(key) !== hex(encoded('')))
const names = ['a', 'lzzzzzzzzzz', 'm', 'mDB:1', 't1', 'w', 'w\0', 'ww', 'z']

await t.test('a repaired boundary can be decoded, and has the same transactional keys on each side', async t => {
  const key = fc
    .array(fc.constantFrom(0, 1, 0x6d, 0xf7, 0xf8, 0xff), { maxLength: 20 })
    .map(list => Uint8Array.from(list))
  await fc.assert(
    fc.property(
      fc.oneof(key, key.map(encodeBytes)),
      key.filter(one => one.length > 0),
      (seen, other) => {
        const before = view.boundary(seen)
        const row = view.boundary(encodeBytes(other))
        const after = txnBoundaryOf(before)
        return (
          (validateTxnBoundary(before) === undefined) === isDecodable(seen) &&
          isDecodable(view.region({ startKey: after })!.startKey!) &&
          compareBytes(row, before) < 0 === compareBytes(row, after) < 0
        )
      },
    ),
    { numRuns: 500 },
  )
  t.equal(
    validateBoundary(txnBoundaryOf(view.boundary(Buffer.alloc(8_192, 0xff)))),
    undefined,
    'the longest key stays a key',
  )
  t.equal(validateTxnBoundary(encoded('x\0\0\0m')), undefined, 'other views are not concerned')
})

await t.test('a cluster gains transactional data and loses it again', async t => {
  await t.test('without transactional data, regions split at raw keys', async t => {
    const rules = [
      bundle('meta', rule('meta', bytes('m'), encoded('t'))),
      bundle('empty', rule('empty', bytes('w'), bytes('w\0'))),
    ]
    await until('the rules', async () => (await http('config/placement-rule?partial=true', rules)).status === 200)
    await until('the splits of the rules', async () => (await starts()).length === 5)
    const splitKeys = [encoded(''), Buffer.concat([encoded('a'), Buffer.of(1)]), bytes('y')]
    await until('the splits', async () => (await pd.call('SplitRegions', { splitKeys })).finishedPercentage === 100n)
    const label = {
      id: 'keep',
      labels: [{ key: 'merge_option', value: 'deny' }],
      rule_type: 'key-range',
      data: [{ start_key: '6c', end_key: '6e' }],
    }
    t.equal((await http('config/region-label/rule', label)).status, 200)
    await tikv.call('RawPut', { context: await contextAt(bytes('m')), key: bytes('m'), value: bytes('raw') })
    t.same(
      await starts(),
      [emptyBytes, splitKeys[0]!, splitKeys[1]!, bytes('m'), encoded('t'), bytes('w'), bytes('w\0'), bytes('y')].map(
        hex,
      ),
    )
  })

  await t.test(
    'with transactional data, PD repairs those boundaries and the rules, although merges are off',
    async t => {
      for (const name of names) await commit(name)
      const repaired = ['', ...['\0', 'a\0', 'm', 't', 'w', 'y'].map(name => hex(encoded(name)))]
      await until('the repair', async () => (await starts()).every(key => isDecodable(Buffer.from(key, 'hex'))))
      t.same(
        (await starts()).filter(key => !repaired.includes(key)),
        [],
      )
      t.match((await http('config/rule/meta/rule')).json, { start_key: hex(encoded('m')), end_key: hex(encoded('t')) })
      t.equal((await http('config/rule/empty/rule')).status, 404, 'a rule that covers no transactional key is removed')
      t.ok((await starts()).includes(hex(encoded('m'))))
      const version = await native.pd.tso(1)
      for (const key of names.map(bytes))
        t.same((await tikv.call('KvGet', { context: await contextAt(encodeBytes(key)), key, version })).value, key)
      t.same((await tikv.call('RawGet', { context: await contextAt(bytes('m')), key: bytes('m') })).value, bytes('raw'))
    },
  )

  await t.test('every source of boundaries then refuses such a key', async t => {
    const before = await starts()
    const why = /holds transactional data/
    for (const key of [bytes('n'), Buffer.concat([encoded('n'), Buffer.alloc(8)]), encoded('')]) {
      const context = await contextAt(key)
      const engineKey = view.boundary(key)
      for (const [path, body, address] of [
        ['config/rule', rule('bad', key, emptyBytes)],
        ['config/rules', [rule('bad', emptyBytes, key)]],
        ['config/rules/batch', [{ ...rule('bad', key, emptyBytes), action: 'add' }]],
        ['config/placement-rule/bad', bundle('bad', rule('bad', key, emptyBytes))],
        ['config/rule', rule('bad', engineKey, emptyBytes), extra],
        ['regions/split', { split_keys: [hex(encoded('b')), hex(key)] }],
        [
          'operators',
          { name: 'split-region', region_id: Number(context.regionId), policy: 'usekey', keys: [hex(key)] },
        ],
      ] as const)
        t.match(await http(path, body, address), { status: 400, json: { error: why } }, path)
      t.match(await pd.call('SplitRegions', { splitKeys: [key] }), { header: { error: { message: why } } })
      t.match(await pd.call('SplitAndScatterRegions', { splitKeys: [key] }), { header: { error: { message: why } } })
      t.match(await tikv.call('SplitRegion', { context, splitKeys: [key], isRawKv: true }), {
        regionError: { message: why },
      })
      const { regionId, epoch } = (await native.pd.getRegion(engineKey))!.region
      await t.rejects(native.pd.addOperator({ kind: 'splitRegion', regionId, epoch, keys: [engineKey] }), why)
    }
    t.match(await tikv.call('SplitRegion', { context: await contextAt(emptyBytes), splitKeys: [emptyBytes] }), {
      regionError: { message: why },
    })
    t.same(await starts(), before)
  })

  const ownKeys = ['r\0\0\0a', 'r\0\0\0b', 'x\xff\xff\xff'].map(encoded)
  const hiddenIds = async (): Promise<number[]> =>
    (await native.pd.scanRegions(emptyBytes, emptyBytes, 0))
      .map(({ region }) => region)
      .filter(region => view.region(region as never) === undefined)
      .map(({ regionId }) => regionId)

  await t.test('the standard port shows the regions, rules and labels of its view only', async t => {
    await http('config/placement-rule/meta', bundle('meta', rule('meta', ownKeys[0]!, ownKeys[1]!, 'own')), extra)
    await http('config/placement-rule/own', bundle('own', rule('own', ownKeys[2]!, emptyBytes)), extra)
    const data = [{ start_key: hex(ownKeys[0]!), end_key: hex(ownKeys[1]!) }]
    await http(
      'config/region-label/rule',
      { id: 'own', labels: [{ key: 'a', value: 'b' }], rule_type: 'key-range', data },
      extra,
    )
    const hidden = await until(
      'three regions outside the view',
      async () => (await hiddenIds()).length === 3 && (await hiddenIds()),
    )
    const shown = (await pd.call('ScanRegions', {})).regions.map(({ region }) => Number(region!.id))
    const idsAt = async (path: string, address = standard): Promise<number[]> =>
      await until(path, async () =>
        ((await http(path, undefined, address)).json as { regions?: { id: number }[] }).regions?.map(({ id }) => id),
      )
    const store = cluster.stores[0]!.storeId
    for (const path of [
      'regions',
      'regions?limit=99',
      'regions/key?limit=99',
      `regions/store/${store}`,
      'regions/check/empty-region',
    ]) {
      t.same(await idsAt(path), shown, path)
    }
    for (const top of ['size', 'keys', 'version', 'readflow'])
      t.same((await idsAt(`regions/${top}?limit=99`)).sort(), shown.toSorted(), top)
    t.same(
      [await idsAt(`regions/sibling/${shown[0]}`), await idsAt(`regions/sibling/${shown.at(-1)}`)],
      [[shown[1]], [shown.at(-2)]],
    )
    for (const path of ['regions/count', 'regions?limit=1', 'stats/region'])
      t.match((await http(path)).json, { count: shown.length }, path)
    t.match((await http('regions/check/hist-size')).json, [{ count: shown.length }])
    t.equal((await idsAt('regions', extra)).length, shown.length + hidden.length)
    for (const id of hidden) {
      t.strictSame((await http(`region/id/${id}`)).json, {}, 'as for an unknown id')
      for (const path of [`region/id/${id}/labels`, `config/rules/region/${id}`, `operators/${id}`]) {
        t.equal((await http(path)).status, 404, path)
      }
      t.equal((await http(`region/explain/${id}`)).status, 200, "karst's own route")
      t.equal((await http('operators', { name: 'scatter-region', region_id: id })).status, 404)
      t.same((await http('regions/scatter', { regions_id: [id] })).json, { 'processed-percentage': 0 })
      t.notMatch(JSON.stringify((await http('operators/records')).json), `(region:${id},`)
      t.equal((await pd.call('GetRegionByID', { regionId: BigInt(id) })).region, undefined)
      t.same((await pd.call('ScatterRegion', { regionsId: [BigInt(id)] })).failedRegionsId, [BigInt(id)])
      t.ok((await pd.call('GetOperator', { regionId: BigInt(id) })).header?.error)
    }
    const { region, leader } = (await native.pd.getRegion(ownKeys[0]!))!
    const regionEpoch = { confVer: BigInt(region.epoch.confVer), version: BigInt(region.epoch.version) }
    const context = {
      regionId: BigInt(region.regionId),
      regionEpoch,
      peer: { id: BigInt(leader!.peerId), storeId: BigInt(store) },
    }
    const { keyNotInRegion } = (await tikv.call('RawGet', { context, key: bytes('k') })).regionError!
    t.same(
      [keyNotInRegion?.key, keyNotInRegion?.startKey, keyNotInRegion?.endKey].map(key => hex(key!)),
      ['6B', '', ''],
    )

    t.same(
      ((await http('config/region-label/rules')).json as { id: string }[]).map(({ id }) => id),
      ['keep'],
    )
    const bundles = (await http('config/placement-rule')).json as { group_id: string }[]
    t.same(
      bundles.map(one => one.group_id),
      ['pd', 'empty'],
    )
    t.equal(
      (await http('config/placement-rule', [...bundles, bundle('meta', rule('meta', encoded('m'), encoded('t')))]))
        .status,
      200,
    )
    const all = (await http('config/rules', undefined, extra)).json as { group_id: string; id: string }[]
    t.same(
      all.map(one => `${one.group_id}/${one.id}`),
      ['pd/default', 'meta/own', 'meta/rule', 'own/rule'],
      'saving all keeps the hidden rules',
    )
  })

  await t.test('QueryRegion responds as the three unary lookups do', async t => {
    const requests = codecOf<QueryRegionRequest>('pdpb.QueryRegionRequest')
    const keys = [...Array.from({ length: 200 }, (_, at) => encoded(`${'zamq'[at % 4]}${at}`)), emptyBytes]
    const prevKeys = [encoded('z'), emptyBytes]
    const known = (await pd.call('GetRegion', { regionKey: encoded('t') })).region!
    const stream = pd.stream('QueryRegion')
    stream.write(requests.encode({ keys, prevKeys }))
    stream.end(requests.encode({ ids: [known.id, 0n, 999_999n, 2n ** 63n, ...(await hiddenIds()).map(BigInt)] }))
    const [first, second] = await answersOf<QueryRegionResponse>(stream, 'pdpb.QueryRegionResponse', 2)
    const found = (id: bigint): unknown => first!.regionsById.find(({ key }) => key === id)?.value
    const unary = async (name: 'GetRegion' | 'GetPrevRegion', regionKey: Uint8Array): Promise<unknown> => {
      const { region, leader } = await pd.call(name, { regionKey })
      return region && { region, leader }
    }
    t.same(first!.keyIdMap.map(found), await Promise.all(keys.map(key => unary('GetRegion', key))))
    t.same(first!.prevKeyIdMap.map(found), [await unary('GetPrevRegion', prevKeys[0]!), undefined])
    t.same(
      second!.regionsById.map(({ value }) => value?.region),
      [known],
    )
    for (const [request, error] of [
      [{ header: { clusterId: 1n } }, /mismatch cluster id/],
      [{ ids: Array(65_537).fill(1n) }, /limit is 65536/],
    ] as const) {
      await t.rejects(
        answersOf(pd.stream('QueryRegion').end(requests.encode(request)), 'pdpb.QueryRegionResponse', 1),
        error,
      )
    }
  })

  await t.test('load on raw keys splits at an encoded key', async t => {
    const keys = Array.from({ length: 100 }, (_, at) => bytes(`u${at}`))
    const context = await contextAt(keys[0]!)
    const before = await starts()
    await tikv.call('RawBatchPut', { context, pairs: keys.map(key => ({ key, value: key })) })
    await until('a split', async () =>
      (await Promise.all(keys.map(key => tikv.call('RawGet', { context, key })))).some(
        ({ regionError }) => regionError !== undefined,
      ),
    )
    const added = await until('its report', async () => (await starts()).find(key => !before.includes(key)))
    t.match(Buffer.from(decodeBytes(Buffer.from(added, 'hex'))?.plain ?? []).toString(), /^u\d+$/)
  })

  await t.test('when the transactional data is gone, regions split at raw keys again', async t => {
    t.equal((await tikv.call('UnsafeDestroyRange', { startKey: Buffer.of(0), endKey: Buffer.of(0xff) })).error, '')
    await until(
      'the split',
      async () => (await pd.call('SplitRegions', { splitKeys: [bytes('n')] })).finishedPercentage === 100n,
    )
    t.ok((await starts()).includes('6E'))
  })
})
