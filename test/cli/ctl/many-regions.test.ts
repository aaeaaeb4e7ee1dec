/** Commands and calls that meet more regions than fit into one string or response. */
import t, { type Test } from 'tap'
import { printChecks, type Checked } from '../../../src/cli/ctl/ctl-check.js'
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
        const startKey = keyOf(at)
        const endKey = at + 1 === regions ? emptyBytes : keyOf(at + 1)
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
  const json = await print(t, 2_500, true)
  const table = await print(t, 2_500, false, 2_001)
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

t.test("ctl store takes PD's totals, and counts the routes in one pass only if PD lacks regions", async t => {
  const inTree = [1_250, 1_250, 0]
  for (const [state, leaders, served] of [
    [{}, inTree, 0],
    [{ holes: 1 }, inTree, 2_500],
    [{ unknown: 'store 1 has not confirmed its regions' }, inTree, 2_500],
    [{ reported: [1_000, 1_500, 0] }, inTree, 0],
    [{ withoutLeader: 1, reported: [1_249, 1_250, 0] }, [1_249, 1_250, 0], 0],
    [{ dead: [3] }, inTree, 0],
    // The count of regions without a leader may lag in either direction.
    ...[0, 1_250, 1_251].map(withoutLeader => [{ dead: [1], withoutLeader }, [0, 1_250, 0], 0] as const),
    [{ dead: [1, 3], withoutLeader: 100, reported: [1_250, 0, 0] }, [0, 0, 0], 0],
  ] as const) {
    const { dead = [], reported = inTree } = state as { dead?: readonly number[]; reported?: readonly number[] }
    const stores = inTree.map((leaders, at) => ({
      storeId: at + 1,
      leaders,
      regions: 2_500,
      liveness: dead.includes(at + 1) ? 'disconnected' : 'up',
      stats: { leaderCount: reported[at] },
    }))
    const status = async () => ({ withoutLeader: 0, holes: 0, unknown: '', stores, ...state }) as never
    const pd = Object.assign(pdOf(2_500), { getHealth: status, getScheduling: status })
    const counts = leaders.map((leaders, at) => [at + 1, { leaders, regions: 2_500 }])
    t.same([[...(await countRegions(pd))], pd.served], [counts, served], JSON.stringify(state))
  }
})

t.test('ctl region check prints its JSON while it checks', async t => {
  let checked = 0
  let text = ''
  const checkedAtWrite: number[] = []
  async function* all(): AsyncGenerator<Checked> {
    while (checked < 10_002) {
      const replicas = [{ storeId: 1, verdict: ++checked === 7 ? 'differs' : 'equal', detail: '' }]
      yield {
        region: { regionId: checked, epoch: { confVer: 1, version: 1 } },
        index: 5,
        replicas,
      } as unknown as Checked
    }
  }
  const write = t.capture(process.stdout, 'write', ((piece: string, done: () => void) => {
    text += piece
    checkedAtWrite.push(checked)
    done()
  }) as unknown as typeof process.stdout.write)
  await printChecks(all(), true).finally(() => write.restore())
  const { exitCode } = process
  process.exitCode = undefined
  t.strictSame([exitCode, checkedAtWrite], [1, [10_000, 10_002, 10_002]])
  const { regions, ...counts } = JSON.parse(text) as { regions: object[] }
  t.strictSame([regions.length, counts], [10_002, { equal: 10_001, inconsistent: 1, incomplete: 0 }])
  t.has(regions[6], { region: 7, index: 5, verdict: 'inconsistent' })
})

const caller = {} as Caller
const clock = { wallMs: (): number => 9_000 }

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
