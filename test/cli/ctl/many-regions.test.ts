/** Commands and calls that meet more regions than fit into one string or response. */
import t from 'tap'
import type { Test } from 'tap'
import { countRegions, regionPages } from '../../../src/cli/ctl/ctl-cluster.js'
import { printRegionPages } from '../../../src/cli/ctl/ctl-region.js'
import { emptyBytes } from '../../../src/common/encoding/bytes.js'
import type { Caller } from '../../../src/gateway/grpc/call.js'
import { regionQueries } from '../../../src/gateway/pd/pd-regions.js'
import type { PdClient } from '../../../src/pd/api.js'
import type { RegionRoute } from '../../../src/wire/messages.js'

const keyOf = (at: number): Uint8Array => Uint8Array.of(at >> 16, at >> 8, at)
const peers = [1, 2, 3].map(id => ({ peerId: id, storeId: id, role: 'voter' }))

function pdOf(regions: number): PdClient & { served: number } {
  const pd = {
    clusterId: 5n,
    served: 0,
    async scanRegions([high = 0, middle = 0, low = 0]: Uint8Array, _end: Uint8Array, limit: number) {
      const first = (high << 16) + (middle << 8) + low
      const length = Math.min(limit || 4_096, 4_096, regions - first)
      pd.served += length
      return Array.from({ length }, (_, index) => {
        const at = first + index
        const [startKey, endKey] = [keyOf(at), at + 1 === regions ? emptyBytes : keyOf(at + 1)]
        const region = { regionId: at + 1, startKey, endKey, epoch: { confVer: 1, version: 1 }, peers }
        return { region, leader: peers[at % 2] } as unknown as RegionRoute
      })
    },
  }
  return pd as unknown as PdClient & { served: number }
}

/** @returns each write, with the number of regions that had been fetched before it */
async function print(t: Test, regions: number, isJson: boolean, limit?: number): Promise<[string, number][]> {
  const pd = pdOf(regions)
  const writes: [string, number][] = []
  const write = t.capture(process.stdout, 'write', ((text: string, done: () => void) => {
    writes.push([text, pd.served])
    done()
  }) as unknown as typeof process.stdout.write)
  await printRegionPages(regionPages(pd, limit), isJson).finally(() => write.restore())
  return writes
}
const textOf = (writes: [string, number][]): string => writes.map(([text]) => text).join('')

t.test('ctl region prints each page before it fetches the next', async t => {
  const [json, table] = [await print(t, 2_500, true), await print(t, 2_500, false, 2_001)]
  t.same(
    json.map(([, served]) => served),
    [1_000, 2_000, 2_500, 2_500],
  )
  t.same(
    table.map(([, served]) => served),
    [1_000, 2_000, 2_001],
  )
  const { regions } = JSON.parse(textOf(json)) as { regions: { id: number }[] }
  t.same(
    regions.map(({ id }) => id),
    Array.from({ length: 2_500 }, (_, at) => at + 1),
  )
  t.equal(textOf(table).split('\n').length, 1 + 2_001 + 1)
  t.equal(textOf(await print(t, 0, true)), '{"regions":[]}\n')
  t.match(textOf(await print(t, 0, false)), /^id +from +to +epoch +leader +replicas\n$/)
})

t.test('ctl store counts in one pass', async t => {
  const pd = pdOf(2_500)
  const counts = [1_250, 1_250, 0].map((leaders, at) => [at + 1, { leaders, regions: 2_500 }])
  t.same([[...(await countRegions(pd))], pd.served], [counts, 2_500])
})

const [caller, clock] = [{} as Caller, { wallMs: (): number => 9_000 }]

t.test("gRPC's scans are refused only if the response does not fit into the heap", async t => {
  const range = { startKey: emptyBytes, endKey: emptyBytes }
  const request = { header: undefined, ...range, limit: 0 }
  const { regionMetas } = await regionQueries(pdOf(270_000), 'extra', clock, 2 ** 30).ScanRegions(request, caller)
  t.equal(regionMetas?.length, 270_000)
  const pd = pdOf(1_500_000)
  const { ScanRegions, BatchScanRegions } = regionQueries(pd, 'extra', clock, 16 << 20)
  const refusal = { message: /more than 8192 regions, which do not fit into PD's heap: set a limit/ }
  await t.rejects(async () => await ScanRegions(request, caller), refusal)
  t.equal(pd.served, 8_192 + 4_096)
  const batch = { ...request, ranges: [range] } as unknown as Parameters<typeof BatchScanRegions>[0]
  await t.rejects(async () => await BatchScanRegions(batch, caller), refusal)
})

t.test("gRPC's GetStore requests one store, and not the schedulers' status", async t => {
  const requested: number[] = []
  const getStore = async (storeId: number): Promise<unknown> => {
    requested.push(storeId)
    const stores = storeId === 2 ? [{ storeId, state: 'up', labels: {}, startedAtWallMs: 0 }] : []
    return { stores, silentMs: 4_000, isPreparing: true }
  }
  const { GetStore } = regionQueries({ clusterId: 5n, getStore } as unknown as PdClient, 'extra', clock)
  const { store } = await GetStore({ header: undefined, storeId: 2n }, caller)
  t.match(store, { id: 2n, nodeState: 0, lastHeartbeat: 5_000_000_000n })
  await t.rejects(async () => await GetStore({ header: undefined, storeId: 3n }, caller), { message: /not found/ })
  t.same(requested, [2, 3])
})
