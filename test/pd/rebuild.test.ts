import t from 'tap'
import type { Region } from '../../src/common/cluster/region.js'
import { tsZero } from '../../src/common/keys/ts-codec.js'
import { ClusterState, idsPerCommandMax } from '../../src/pd/core/cluster-state.js'
import { historyBreaksOf, type HistoryBreaks } from '../../src/pd/core/history-breaks.js'
import { rebuildPd, type Rebuild } from '../../src/pd/core/rebuild.js'
import type { StoreSurvey } from '../../src/wire/messages.js'
import { features, floor } from '../../src/wire/features.js'
import { Model } from './model-kit.js'
import { peer, region, store } from './samples.js'

const nowMs = 1_800_000_000_000

/** A feature of a later release. */
const later = 1n << 60n
const survey = (id: number, regions: readonly Region[], more: Partial<StoreSurvey> = {}): StoreSurvey => ({
  clusterId: 9n,
  store: store(id),
  incarnation: id * 100,
  generation: 0,
  pdAnswers: [],
  knownStores: [],
  idMax: 50,
  timestampMs: nowMs,
  regions,
  more: false,
  features: 0n,
  safePoint: tsZero,
  ...more,
})
const rebuild = (...surveys: StoreSurvey[]): Rebuild => rebuildPd(surveys, { wallMs: nowMs, generation: 5 })

const voters = [peer(11, 1), peer(12, 2), peer(13, 3)]
const left = region({ id: 2, end: 'm', version: 2, confVer: 5, peers: voters })
const right = region({ id: 20, start: 'm', version: 2, confVer: 5, peers: [peer(21, 1), peer(22, 2), peer(23, 3)] })

t.test(
  'with all stores present and consistent, there are no warnings, and ids and timestamps continue above theirs',
  async t => {
    const { parts, doubts, regionCount } = rebuild(
      survey(1, [left, right]),
      survey(2, [left, right], { idMax: 77 }),
      survey(3, [right, left], { timestampMs: nowMs + 3_600_000, features: later }),
    )
    t.same(doubts, [])
    t.equal(regionCount, 2)
    t.ok(parts.idBound >= 77 + idsPerCommandMax)
    t.ok(parts.tsoBoundMs > nowMs + 3_600_000)
    t.same(parts.stores, [store(1), store(2), store(3)])
    const member = { name: 'pd-1', memberId: 2 ** 40, clientUrls: [], peerUrls: [] }
    const state = ClusterState.decode(ClusterState.rebuild(parts, new Map([[member, 7]]), [1, 2]).encode())
    t.match(state, {
      clusterId: 9n,
      generation: 5,
      idBound: parts.idBound,
      tsoBoundMs: parts.tsoBoundMs,
      isBootstrapped: true,
      features: floor | later,
    })
    t.ok(state.scheduling.isPaused, 'the rules are lost: nothing moves before people say so')
    t.same(
      [...state.incarnations],
      [
        [1, 100],
        [2, 200],
        [3, 300],
      ],
    )
    t.same(state.apply({ kind: 'allocIds', count: 1 }), { ok: true, value: parts.idBound + 1 })
    t.same(
      state.apply({ kind: 'registerStore', store: store(2, { address: 'new' }), incarnation: 201, previous: [200] }),
      { ok: true, value: 0 },
    )
    t.match(
      state.apply({ kind: 'registerStore', store: store(4), incarnation: 1, previous: [] }),
      {
        ok: false,
        error: { reason: /store 4 had no replica when PD was rebuilt, and may be a tombstone/ },
      },
      'a tombstone store cannot rejoin although PD has forgotten it',
    )
    t.same(state.apply({ kind: 'putStore', store: store(parts.idBound + 1) }), { ok: true, value: 0 })
  },
)

t.test('a replica that lags behind is no contradiction', async t => {
  const whole = region({ id: 2, version: 1, confVer: 5, peers: voters })
  t.same(rebuild(survey(1, [left, right]), survey(2, [whole]), survey(3, [left, right])).doubts, [])
})

t.test('missing and contradictory data is reported', async t => {
  const known = [store(1), store(2), store(3, { state: 'offline' }), store(4)]
  const missing = rebuild(survey(1, [left, right], { knownStores: known }))
  t.same(missing.doubts, [
    'region 2 has 1 of 3 replicas on reachable stores: it is unavailable until more return',
    'region 20 has 1 of 3 replicas on reachable stores: it is unavailable until more return',
    ...[2, 3, 4].map(id => `store ${id} at s${id}:20160 does not respond: regions that only it knows are missing`),
  ])
  t.equal(missing.parts.stores.find(one => one.storeId === 3)?.state, 'offline', 'what an operator decided stays')
  const unheard = rebuild(survey(1, [left, right]), survey(2, [left, right]))
  t.same(unheard.doubts, ['store 3 does not respond: regions that only it knows are missing'])
  t.match(unheard.parts.stores.at(-1), { storeId: 3, address: '', state: 'up' })

  const all = (...regions: Region[]): readonly string[] =>
    rebuild(survey(1, regions), survey(2, regions), survey(3, regions)).doubts
  t.same(all(right), ["no store has a region for the keys from the first to x'6d'"])
  t.same(all(left), ["no store has a region for the keys from x'6d' to the end"])
  t.match(all(), ['no store has a region for the keys from the first to the end'])
  const other = { ...left, endKey: right.endKey }
  t.match(rebuild(survey(1, [left, right]), survey(2, [other, right]), survey(3, [left, right])).doubts, [
    /region 2 is not the same on stores 1 and 2 in one epoch, 5:2/,
  ])
  t.match(all(left, { ...right, startKey: left.startKey }), [/regions 2 and 20 claim the same keys in one version, 2/])
})

t.test('its pause can be ended although stores that were started since remember no features', async t => {
  const model = new Model(0)
  model.pd.state = ClusterState.rebuild(rebuild(survey(1, [left, right])).parts, new Map(), [])
  model.pd.changeLeader()
  t.equal(model.pd.state.features, floor)
  model.steer('resume', 'all')
  t.notOk(model.pd.state.scheduling.isPaused)
})

t.test('a rebuilt PD knows from when ingests were recorded, or trusts nothing before the rebuild', async t => {
  const stateOf = (...more: Partial<StoreSurvey>[]): ClusterState => {
    const { parts } = rebuild(...more.map((one, at) => survey(at + 1, [left, right], one)))
    return ClusterState.decode(ClusterState.rebuild(parts, new Map(), []).encode())
  }
  const recording = { features: features.ingestHistory }
  t.equal(stateOf({}, { ...recording, historySinceMs: 7 }, { historySinceMs: 0 }).historySinceMs, 7)
  t.equal(stateOf({}, { ...recording, historySinceMs: 0 }).historySinceMs, 0, 'a cluster that has always recorded them')
  t.ok(
    stateOf(recording, { historySinceMs: 0 }).historySinceMs >= nowMs,
    'a store from before the upgrade does not count',
  )
  t.ok(stateOf({}, {}).historySinceMs >= nowMs, 'no store has heard from PD since its start')
})

t.test('a rebuilt PD has the defaults of a new one, also under a leader of 0.8.0', async t => {
  const { parts } = rebuild(survey(1, [left, right]))
  const { settings } = ClusterState.decode(ClusterState.rebuild(parts, new Map(), []).encode()).scheduling.tuning
  t.has(settings, { createdWithQuorumRounds: true, createdWithResourceControl: true })
})

t.test('a rebuilt PD keeps the TSO gaps that any store knows, and reports a lost log backup task', async t => {
  const breaksOf = (...more: Partial<StoreSurvey>[]): HistoryBreaks => {
    const { parts } = rebuild(...more.map((one, at) => survey(at + 1, [left, right], one)))
    return historyBreaksOf(ClusterState.decode(ClusterState.rebuild(parts, new Map(), []).encode()).scheduling.tuning)
  }
  t.same(breaksOf({}, {}), { tsoGaps: [], recoveredMs: 0, logTaskLostMs: 0 })
  t.ok(breaksOf({}, { hadLogTask: true }).logTaskLostMs >= nowMs)
  t.same(breaksOf({ tsoGapsMs: [1, 2] }, { tsoGapsMs: [1, 2, 5, 9] }).tsoGaps, [
    { fromMs: 1, toMs: 2 },
    { fromMs: 5, toMs: 9 },
  ])
  const old = { tsoBoundMs: nowMs - 60_000 }
  t.same(breaksOf(old, old).tsoGaps, [{ fromMs: nowMs - 50_000, toMs: nowMs + 10_000 }], 'the folders may be copies')
  t.same(breaksOf(old, { ...old, historySinceMs: 0 }).tsoGaps, [], 'a store has been running since')
})
