import t from 'tap'
import { regionId, storeId } from '../../../src/common/ids.js'
import { tsZero } from '../../../src/common/keys/ts-codec.js'
import { PdRefusedError, PdUnavailableError, type PdClient } from '../../../src/pd/api.js'
import { StorePdAdapter } from '../../../src/server/store/store-pd.js'
import type {
  LedRegions,
  Operator,
  ReceivedOperator,
  RegionBeat,
  Responses,
  StoreMeta,
  StoreStats,
} from '../../../src/wire/messages.js'
import { TestEnv } from '../../world.js'

interface Waiting<T> {
  readonly resolve: (value: T) => void
  readonly reject: (error: Error) => void
}

/** PD as the adapter sees it: every request waits until the test answers it. */
class ScriptedPd {
  readonly env = new TestEnv()
  readonly beats: (Waiting<readonly ReceivedOperator[]> & {
    readonly sent: readonly RegionBeat[]
    readonly led: LedRegions | undefined
  })[] = []
  knowsAll = true
  newStores = 0
  readonly reports: Waiting<readonly StoreMeta[]>[] = []
  readonly learnt: (readonly StoreMeta[])[] = []
  readonly refused: PdRefusedError[] = []
  readonly adapter: StorePdAdapter

  constructor() {
    const pd = {
      regionHeartbeat: (sent: readonly RegionBeat[], led?: LedRegions) =>
        new Promise<Responses['RegionHeartbeat']>((resolve, reject) => {
          this.beats.push({
            sent,
            led,
            resolve: operators => {
              resolve({ operators, knowsAll: this.knowsAll })
            },
            reject,
          })
        }),
      storeHeartbeat: () =>
        new Promise<Responses['StoreHeartbeat']>((resolve, reject) => {
          this.reports.push({
            resolve: stores => {
              resolve({
                stores,
                fullStoreIds: [],
                lowStoreIds: [],
                features: 0n,
                tsoBoundMs: 0,
                safePoint: tsZero,
                pollMs: 0,
              })
            },
            reject,
          })
        }),
    } as unknown as PdClient
    this.adapter = new StorePdAdapter({
      env: this.env,
      pd,
      storeId: storeId(1),
      onNewStore: () => {
        this.newStores++
      },
      onStores: stores => {
        this.learnt.push(stores)
      },
      onShortOfSpace: () => {},
      onSafePoint: () => {},
      onRefused: error => {
        this.refused.push(error)
      },
    })
  }
}

const settle = (): Promise<void> => new Promise(resolve => setImmediate(resolve))
const beat = (id: number, term = 1): RegionBeat => ({ region: { regionId: regionId(id) }, term }) as RegionBeat
const meta = (id: number): StoreMeta => ({ storeId: storeId(id), state: 'up' }) as StoreMeta
const stats = { storeId: storeId(1) } as StoreStats
const idsOf = (beats: readonly RegionBeat[]): number[] => beats.map(one => one.region.regionId)

t.test('while PD is away heartbeats do not pile up: the newest of each region waits', async t => {
  const { adapter, beats } = new ScriptedPd()
  const got: (readonly ReceivedOperator[])[] = []
  const done = (operators: readonly ReceivedOperator[]): void => {
    got.push(operators)
  }
  adapter.regionHeartbeat([beat(1), beat(2)], done)
  for (let term = 2; term < 50; term++) adapter.regionHeartbeat([beat(1, term), beat(3, term)], done)
  t.equal(beats.length, 1, 'one request is under way')
  t.strictSame(idsOf(beats[0]!.sent), [1, 2])
  beats[0]!.reject(new PdUnavailableError('gone'))
  await settle()
  t.equal(beats.length, 2)
  t.strictSame(
    beats[1]!.sent.map(one => [one.region.regionId, one.term]),
    [
      [1, 49],
      [3, 49],
    ],
  )
  const operator = { kind: 'addLearner' } as Operator
  beats[1]!.resolve([operator])
  await settle()
  t.strictSame(got.flat(), [operator], 'an operator is carried out once, however many waited')
})

t.test(
  'a young store sends fewer extra heartbeats in a large cluster, whose stores may all start together',
  async t => {
    const heartbeatsAmong = async (count: number): Promise<number> => {
      const { adapter, env, reports } = new ScriptedPd()
      const stores = Array.from({ length: count }, (_, at) => meta(at + 1))
      adapter.storeHeartbeat(stats)
      for (let ms = 0; ms < 10_000; ms += 50) {
        reports.at(-1)!.resolve(stores)
        await settle()
        await env.advance(50)
      }
      return reports.length
    }
    t.equal(await heartbeatsAmong(3), 35)
    t.equal(await heartbeatsAmong(480), 4)
  },
)

t.test('the heartbeats of a failed request are returned to the store', async t => {
  const { adapter, beats } = new ScriptedPd()
  const failed: RegionBeat[] = []
  for (const id of [1, 2])
    adapter.regionHeartbeat([beat(id)], (_operators, _isKnown, some = []) => failed.push(...some))
  beats[0]!.reject(new PdUnavailableError('gone'))
  await settle()
  beats[1]!.resolve([])
  await settle()
  t.strictSame([failed, beats.length], [[beat(1)], 2])
})

t.test('many regions go in several requests', async t => {
  const { adapter, beats } = new ScriptedPd()
  adapter.regionHeartbeat(
    Array.from({ length: 600 }, (_, at) => beat(at + 1)),
    () => {},
  )
  for (let at = 0; at < 3; at++) {
    beats[at]!.resolve([])
    await settle()
  }
  t.strictSame(
    beats.map(one => one.sent.length),
    [256, 256, 88],
  )
})

t.test('a region that changes again keeps its place among them', async t => {
  const { adapter, beats } = new ScriptedPd()
  const all = Array.from({ length: 600 }, (_, at) => beat(at + 1))
  adapter.regionHeartbeat(all, () => {})
  adapter.regionHeartbeat([beat(257, 2)], () => {})
  beats[0]!.resolve([])
  await settle()
  t.strictSame(beats[1]!.sent[0], beat(257, 2))
})

t.test('the digest of all regions leaves with the last of them, as it is then', async t => {
  const pd = new ScriptedPd()
  const { adapter, beats } = pd
  const heard: (boolean | undefined)[] = []
  const led = { count: 257, digest: 1 }
  const done = (_operators: readonly ReceivedOperator[], isKnown: boolean | undefined): void => {
    heard.push(isKnown)
  }
  adapter.regionHeartbeat(
    Array.from({ length: 257 }, (_, at) => beat(at + 1)),
    done,
    () => ({ ...led }),
  )
  beats[0]!.resolve([])
  led.digest = 2
  await settle()
  t.strictSame(
    beats.map(one => [one.sent.length, one.led]),
    [
      [256, undefined],
      [1, { storeId: 1, count: 257, digest: 2 }],
    ],
  )
  beats[1]!.resolve([])
  await settle()
  adapter.regionHeartbeat([], done, () => led)
  t.equal(beats[2]!.sent.length, 0, 'a store that has nothing else to say')
  pd.knowsAll = false
  beats[2]!.resolve([])
  await settle()
  adapter.regionHeartbeat([], done, () => led)
  beats[3]!.reject(new PdUnavailableError('gone'))
  await settle()
  t.strictSame(heard, [undefined, true, false, undefined])
  adapter.close()
  adapter.regionHeartbeat([beat(2)], () => {})
  t.equal(beats.length, 4)
})

t.test('a new store polls PD often; when another store joins, regions are reported again', async t => {
  const pd = new ScriptedPd()
  const { adapter, reports } = pd
  adapter.storeHeartbeat(stats)
  reports[0]!.resolve([meta(1)])
  await settle()
  await pd.env.advance(200)
  t.equal(reports.length, 2, 'again, long before its clock says so')
  reports[1]!.resolve([meta(1), meta(2)])
  await settle()
  t.equal(pd.newStores, 1)
  for (let i = 0; i < 60; i++) {
    reports.at(-1)!.resolve([meta(1), meta(2)])
    await settle()
    await pd.env.advance(200)
  }
  t.ok(reports.length < 40, 'it grows up')
  t.equal(pd.newStores, 1, 'nobody is new')
  t.equal(pd.learnt.at(-1)?.length, 2)
})

t.test('refusals', async t => {
  const pd = new ScriptedPd()
  pd.adapter.storeHeartbeat(stats)
  pd.reports[0]!.reject(
    new PdRefusedError('StoreHeartbeat', { kind: 'InvalidArgument', reason: 'store 1 is a tombstone' }),
  )
  await settle()
  t.equal(pd.refused.length, 1)
  pd.adapter.regionHeartbeat([beat(1)], () => {})
  pd.beats[0]!.reject(new PdRefusedError('RegionHeartbeat', { kind: 'InvalidArgument', reason: 'no' }))
  await settle()
  t.equal(pd.refused.length, 1, 'only that of the store itself counts')
})
