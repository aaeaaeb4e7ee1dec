// A GC round finds the regions with old locks, and its work does not grow with the clean ones.
import t from 'tap'
import { LockSurvey } from '../../src/client/txn/lock-survey.js'
import { fromUtf8, utf8 } from '../../src/common/encoding/bytes.js'
import type { Env } from '../../src/common/env.js'
import { storeId, type Ts } from '../../src/common/ids.js'
import { containsKey, type KeyRange } from '../../src/common/keys/key-range.js'
import { CoverDigests } from '../../src/meta/cover-digest.js'
import { RegionTree } from '../../src/pd/core/regions/region-tree.js'
import { sha256 } from '../../src/runtime/process/sha256.js'
import { keyPartsOf } from '../../src/server/pd/gc-worker.js'
import { surveyLocks } from '../../src/server/store/lock-survey.js'
import type { StoreApi } from '../../src/store/api.js'
import type { RpcHandlerContext } from '../../src/transport/api.js'
import type { Txns } from '../../src/txn/txn-service.js'
import type { Region } from '../../src/common/cluster/region.js'
import type { Requests, RpcResult } from '../../src/wire/messages.js'
import { fc } from '../fast-check.js'
import { beat, peer } from './samples.js'

const maxTs = (1n << 58n) as Ts
const stores = [1, 2, 3].map(storeId)
const env = {
  defer: queueMicrotask,
  setTimer: (_ms: number, run: () => void) => queueMicrotask(run),
} as unknown as Env

/** The response of a store's real handler. */
function surveyOf(led: readonly Region[], locked: readonly number[], request: Requests['SurveyLocks']) {
  const store = { peers: () => led.map(region => ({ role: 'leader', region })) } as unknown as StoreApi
  const txns = {
    isFree: ({ regionId }: Region, _ts: Ts, done: (isFree: boolean) => void) => done(!locked.includes(regionId)),
    handlers: {
      KvScanLock: (_request: unknown, respond: (result: unknown) => void) =>
        respond({ ok: true, value: { locks: [{}], errors: [] } }),
    },
  } as unknown as Txns
  return new Promise<RpcResult<'SurveyLocks'>>(resolve => {
    surveyLocks(store, env, txns)(request, resolve, {} as RpcHandlerContext)
  })
}

interface Trouble {
  readonly locked?: readonly number[]
  readonly silentStore?: number
}

/** @returns the ranges that the stores have listed, and the regions that are left to scan */
async function round(count: number, { locked = [], silentStore }: Trouble = {}) {
  const tree = new RegionTree()
  const keyOf = (at: number): string => (at % count === 0 ? '' : `k${1e6 + at}`)
  const regions = Array.from({ length: count }, (_, at) => {
    const heartbeat = beat({ id: at + 1, start: keyOf(at), end: keyOf(at + 1), peers: [peer(at + 1, 1 + (at % 3))] })
    tree.putHeartbeat(heartbeat)
    return heartbeat.region
  })
  let listed = 0
  const send = async (store: number, request: Requests['SurveyLocks']) => {
    if (store === silentStore) return undefined
    const led = regions.filter(({ peers }) => peers[0]!.storeId === store)
    const result = await surveyOf(led, locked, request)
    if (!result.ok) throw new Error(result.error.kind)
    listed += result.value.clean.length / 2
    return result.value
  }
  const survey = new LockSurvey({ env, send }, stores, maxTs)
  const toScan: number[] = []
  for (const batch of await survey.doubtful({ parts: keyPartsOf(tree), sha256 })) {
    const clean = new Set((await survey.cleanIn(batch)).map(({ start }) => fromUtf8(start)))
    for (const { regionId, startKey } of regions)
      if (batch.some(part => containsKey(part, startKey)) && !clean.has(fromUtf8(startKey))) toScan.push(regionId)
  }
  return { listed, toScan }
}

t.test('the stores list no clean region, and only the part around a lock', async t => {
  for (const count of [1_024, 8_192]) {
    t.strictSame(await round(count), { listed: 0, toScan: [] }, `${count} regions`)
    t.strictSame(await round(count, { locked: [1, count] }), { listed: 2 * 255, toScan: [1, count] })
  }
})

t.test('the regions of a silent store are scanned', async t => {
  t.equal((await round(1_024, { silentStore: 2 })).toScan.length, 341)
})

t.test('a digest shows a span as covered if ranges tile it, and never if a key is left out', async t => {
  const borders = ['', 'a', 'aa', 'b', 'c', 'd', ''].map(key => utf8(key))
  const range = (from: number, to: number): KeyRange => ({ start: borders[from]!, end: borders[to]! })
  const pair = fc
    .integer({ min: 0, max: 5 })
    .chain(from => fc.tuple(fc.constant(from), fc.integer({ min: from + 1, max: 6 })))
  for (const ends of [[6], [3, 6]]) {
    const spans = ends.map((to, at) => range(ends[at - 1] ?? 0, to))
    const covered = (pairs: readonly (readonly [number, number])[]): boolean[] => {
      const digests = new CoverDigests(spans, maxTs, sha256)
      for (const [from, to] of pairs) digests.add(range(from, to))
      return digests.covered()
    }
    t.notOk(covered([]).includes(true))
    t.notOk(
      covered([
        [2, 5],
        [0, 2],
        [5, 6],
      ]).includes(false),
    )
    await fc.assert(
      fc.property(fc.array(pair, { maxLength: 6 }), pairs =>
        [0, 1, 2, 3, 4, 5].every(
          key =>
            !covered(pairs)[ends.findIndex(end => key < end)] || pairs.some(([from, to]) => from <= key && key < to),
        ),
      ),
    )
  }
})

t.test('a store refuses spans that are out of order, odd or too many', async t => {
  const kindOf = async (keys: readonly string[]): Promise<string> => {
    const result = await surveyOf([], [], { maxTs, spans: keys.map(key => utf8(key)), wantsDigests: true })
    return result.ok ? 'ok' : result.error.kind
  }
  t.equal(await kindOf(['', 'b', 'b', '']), 'ok')
  for (const keys of [['b', 'a'], ['a', 'c', 'b', 'd'], ['a', '', 'b', ''], ['a']])
    t.equal(await kindOf(keys), 'InvalidArgument')
  t.equal(await kindOf(Array.from({ length: 2_050 }, (_, at) => `${1e4 + at}`)), 'LimitExceeded')
})
