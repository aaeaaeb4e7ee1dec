/** gRPC's scans of many regions are fetched, encoded and sent in pages. */
import t, { type Test } from 'tap'
import { emptyBytes } from '../../src/common/encoding/bytes.js'
import { encodeBytes } from '../../src/common/encoding/memcomparable.js'
import type { StreamCalls, UnaryCalls } from '../../src/gateway/grpc/call.js'
import { GrpcServer } from '../../src/gateway/grpc/grpc-server.js'
import { Http2Stream } from '../../src/gateway/grpc/http2-stream.js'
import { encodeParts, type Parts } from '../../src/gateway/grpc/response-parts.js'
import { v1PdCalls } from '../../src/gateway/keys/v1-calls.js'
import { V1Keys } from '../../src/gateway/keys/v1-keys.js'
import { regionQueries } from '../../src/gateway/pd/pd-regions.js'
import { ErrorType, type PDService, type Region } from '../../src/kvproto/generated/pdpb.js'
import { PdUnavailableError, type PdClient } from '../../src/pd/api.js'
import type { RegionRoute } from '../../src/wire/messages.js'
import { GrpcClient } from './grpc-client.js'
import { listen, testEnv } from './raw-grpc.js'

const { env } = testEnv()
const regions = 5_000
const peers = [1, 2, 3].map(id => ({ peerId: id, storeId: id, role: 'voter' }))
const keyOf = (at: number): Buffer => Buffer.from(String(10_000 + at))
const idsOf = (found: readonly Region[]): number[] => found.map(({ region }) => Number(region!.id))
const idsIn = (first: number, end: number): number[] => Array.from({ length: end - first }, (_, at) => first + at + 1)

/** Region N + 1 starts at `keyOf(N)`. */
async function start(t: Test, v1?: V1Keys) {
  const border = (at: number): Uint8Array =>
    at % regions === 0 ? emptyBytes : (v1?.boundary ?? encodeBytes)(keyOf(at))
  const state = {
    routes: Array.from({ length: regions }, (_, at) => {
      const startKey = border(at)
      const endKey = border(at + 1)
      const region = { regionId: at + 1, startKey, endKey, epoch: { confVer: 1, version: 1 }, peers }
      return { region, leader: peers[at % 3] } as unknown as RegionRoute
    }),
    pages: [] as number[],
    onPage: (): void => {},
  }
  const isBelow = (key: Uint8Array, end: Uint8Array): boolean => end.length === 0 || Buffer.compare(key, end) < 0
  const scanRegions: PdClient['scanRegions'] = async (from, end, limit) => {
    state.onPage()
    const inside = state.routes.filter(({ region }) => isBelow(from, region.endKey) && isBelow(region.startKey, end))
    const page = inside.slice(0, limit || 4_096)
    state.pages.push(page.length)
    return page
  }
  const queries = regionQueries({ clusterId: 5n, scanRegions } as PdClient, 'extra', env.clock)
  const calls = v1PdCalls(queries, () => Promise.resolve(v1))
  const server = new GrpcServer(env)
  server.add('pdpb.PD', calls as UnaryCalls<PDService>, {} as StreamCalls<PDService>)
  const pd = new GrpcClient<PDService>(await listen(t, server), 'pdpb.PD')
  t.teardown(() => pd.close())
  const range = (first: number, end: number) => ({ startKey: border(first), endKey: border(end) })
  return { pd, state, range }
}

for (const v1 of [undefined, new V1Keys('1')])
  t.test(`a scan without a limit works on one page at a time, in the ${v1 ? 'V1' : 'V2'} view`, async t => {
    const { pd, state } = await start(t, v1)
    const writes = t.capture(Http2Stream.prototype, 'write', Http2Stream.prototype.write)
    const all = await pd.call('ScanRegions', {})
    t.strictSame(state.pages, [1_024, 1_024, 1_024, 1_024, 904])
    t.equal(all.header?.clusterId, 5n)
    t.strictSame(idsOf(all.regions), idsIn(0, regions))
    t.same([all.regionMetas.length, all.leaders.length], [regions, regions])
    t.same(Buffer.from(all.regionMetas[3_000]!.startKey), Buffer.from(v1 ? keyOf(3_000) : encodeBytes(keyOf(3_000))))
    const sizes = writes().map(({ args }) => args[0].length)
    t.ok(Math.max(...sizes) < sizes.reduce((sum, size) => sum + size) / 4, `writes of ${sizes.join(', ')} bytes`)
    const batch = await pd.call('BatchScanRegions', { ranges: [{}], containAllKeyRange: true })
    t.strictSame([batch.header?.clusterId, idsOf(batch.regions)], [5n, idsIn(0, regions)])
    t.equal(writes().length, 1 + 5)
  })

t.test('limits, shared regions and holes count across pages', async t => {
  const { pd, state, range } = await start(t)
  t.strictSame(idsOf((await pd.call('ScanRegions', { limit: 1_025 })).regions), idsIn(0, 1_025))
  const within = encodeBytes(Buffer.from(`${String(keyOf(2_000))}x`))
  const ranges = [
    { ...range(10, 0), endKey: within },
    { ...range(0, 4_000), startKey: within },
  ]
  const scan = (limit = 0) => pd.call('BatchScanRegions', { ranges, limit, containAllKeyRange: true })
  t.strictSame(idsOf((await scan()).regions), idsIn(10, 4_000))
  state.routes.splice(3_500, 1)
  t.strictSame(idsOf((await scan(3_000)).regions), idsIn(10, 3_010), 'the hole is behind the limit')
  const { header, regions: found } = await scan()
  t.strictSame([header?.error?.type, found], [ErrorType.REGIONS_NOT_CONTAIN_ALL_KEY_RANGE, []])
})

t.test('a region that grows between two pages is listed once, as it is afterwards', async t => {
  const { pd, state } = await start(t)
  state.onPage = () => {
    if (state.pages.length !== 1) return
    const [left, right] = state.routes.slice(1_023)
    state.routes.splice(1_023, 2, { ...left!, region: { ...left!.region, endKey: right!.region.endKey } })
  }
  const { regions: found } = await pd.call('BatchScanRegions', { ranges: [{}], containAllKeyRange: true })
  t.strictSame(idsOf(found), [...idsIn(0, 1_024), ...idsIn(1_025, regions)])
  t.same(found[1_023]!.region!.endKey, found[1_024]!.region!.startKey)
})

for (const method of ['ScanRegions', 'BatchScanRegions'] as const) {
  /** Scans while the regions from `first` to the one after the first page become one, which starts at `startKey`. */
  const scanAcrossMerge = async (t: Test, first: number, startKey?: Uint8Array) => {
    const { pd, state } = await start(t)
    state.onPage = () => {
      if (state.pages.length !== 1) return
      const right = state.routes[1_024]!
      const region = { ...right.region, startKey: startKey ?? state.routes[first]!.region.startKey }
      state.routes.splice(first, 1_025 - first, { ...right, region })
    }
    const limit = 2_000
    return method === 'ScanRegions' ? pd.call(method, { limit }) : pd.call(method, { ranges: [{}], limit })
  }

  t.test(`${method} replaces the regions that merge into one of the next page`, async t => {
    const { regions: found } = await scanAcrossMerge(t, 1_022)
    t.strictSame(idsOf(found), [...idsIn(0, 1_022), ...idsIn(1_024, 2_002)])
  })

  t.test(`${method} fails with a status that clients retry if its pages do not fit together`, async t => {
    const within = encodeBytes(Buffer.from(`${String(keyOf(1_023))}x`))
    await t.rejects(scanAcrossMerge(t, 1_023, within), { code: 14 }, 'a merge and a split')
    await t.rejects(scanAcrossMerge(t, 10), { code: 14 }, 'a merge of regions that are encoded already')
  })
}

t.test('a failure on a later page fails the call with a status that clients retry', async t => {
  const { pd, state } = await start(t)
  state.onPage = () => {
    if (state.pages.length === 2) throw new PdUnavailableError('no leader')
  }
  await t.rejects(pd.call('ScanRegions', {}), { code: 14 })
})

t.test('no further part is made for a call that has ended, or for a response that is too large', async t => {
  let made = 0
  async function* parts(): Parts<number> {
    for (;;) yield ++made
  }
  const encode = (): Buffer => Buffer.alloc(10)
  await t.rejects(encodeParts(parts(), encode, { isEnded: false }, 25), { message: /exceeds 25 bytes: set a limit/ })
  t.equal(made, 3)
  const call = {
    get isEnded() {
      return made === 5
    },
  }
  await t.rejects(encodeParts(parts(), encode, call), { message: /has ended/ })
  t.equal(made, 5)
})
