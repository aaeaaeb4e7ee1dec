/** A commit is above the newest version of each of its keys, even if that version's calculated timestamp is ahead of PD. */
import t from 'tap'
import { ts, type Ts } from '../../src/common/ids.js'
import { tsNext, tsZero } from '../../src/common/keys/ts-codec.js'
import { runCommitOrderDrill } from '../../src/sim/cluster/commit-order-drill.js'
import type { Requests } from '../../src/wire/messages.js'
import { key, put, TxnStores } from './stores.js'
import { useDrawnKnobs, wholePages } from '../knobs.js'

useDrawnKnobs(t, wholePages)

type More = Partial<Requests['KvPrewrite']>

/** A transaction has begun. Then another one has committed `row` in one phase, `aheadMs` ahead of PD. */
class Race {
  readonly stores = new TxnStores()
  readonly startTs: Ts
  readonly firstTs: Ts

  constructor(aheadMs: number) {
    const { stores } = this
    this.startTs = stores.now()
    this.wait(100)
    const request = stores.prewriteOf(stores.now(), [put('row', 'first')], { tryOnePc: true })
    // PD falls behind the store's estimate, as it does when it runs at half speed or cannot extend its window.
    const minCommitTs = stores.now()
    stores.pdAheadMs -= aheadMs
    this.firstTs = stores.must('KvPrewrite', { ...request, minCommitTs }).onePcCommitTs
  }

  wait(ms: number): void {
    const { world } = this.stores.cluster
    const untilMs = world.nowMs + ms
    world.at(untilMs, () => {})
    world.until(() => world.nowMs >= untilMs)
  }

  second(more: More = {}): Omit<Requests['KvPrewrite'], 'context'> {
    const how = { primary: key('primary'), forUpdateTs: this.startTs, ...more }
    return this.stores.prewriteOf(this.startTs, [put('row', 'second')], how)
  }
}

const unlocked: Readonly<Record<string, More>> = {
  'two phases': {},
  'async commit, which may yet fall back': { secondaries: [] },
  'one phase that falls back': { tryOnePc: true, maxCommitTs: ts(1n) },
  'an optimistic transaction that skips the constraint check': { forUpdateTs: tsZero, skipConstraintCheck: true },
}
for (const [name, more] of Object.entries(unlocked)) {
  for (const protocol of [undefined, 'kvproto'] as const) {
    t.test(`the prewrite of an unlocked key waits for PD: ${name}, ${protocol ?? 'native'}`, t => {
      const race = new Race(50)
      const { stores, firstTs } = race
      stores.protocol = protocol
      t.ok(stores.now() < firstTs)
      t.same(stores.must('KvPrewrite', race.second(more)).errors, [])
      t.ok(stores.now() > firstTs)
      t.end()
    })
  }
}

for (const [name, secondaries] of [
  ['two phases', undefined],
  ['async commit', [key('index')]],
] as const) {
  t.test(`TiDB's contended update, with a fair lock and an unlocked index key, needs no PD: ${name}`, t => {
    const stores = new TxnStores()
    stores.protocol = 'kvproto'
    const startTs = stores.now()
    const rival = stores.prewriteOf(stores.now(), [put('row', 'first'), put('index', 'first')], { tryOnePc: true })
    const firstTs = stores.must('KvPrewrite', { ...rival, minCommitTs: tsNext(stores.now()) }).onePcCommitTs
    const { locked } = stores.must(
      'KvPessimisticLock',
      stores.lockOf(startTs, 'row', 0, { allowLockWithConflict: true }),
    )
    t.equal(locked[0]!.lockedWithConflictTs, firstTs)
    // TiDB repeats the statement at a new timestamp, and keeps the lock.
    const forUpdateTs = stores.now()
    const row = put('row', 'second', { pessimisticAction: 'DoPessimisticCheck', expectedForUpdateTs: firstTs })
    const request = stores.prewriteOf(startTs, [row, put('index', 'second')], { forUpdateTs, secondaries })
    stores.timestampMs = 60_000
    t.same(stores.must('KvPrewrite', request).errors, [])
    t.end()
  })
}

t.test('a one-phase commit does not wait', t => {
  const race = new Race(50)
  const { stores, firstTs } = race
  t.ok(stores.must('KvPrewrite', race.second({ tryOnePc: true })).onePcCommitTs > firstTs)
  t.ok(stores.now() < firstTs)
  t.end()
})

t.test('a prewrite that cannot wait long enough is undetermined, and its repetition waits at a new leader', t => {
  const race = new Race(80)
  const { stores, firstTs } = race
  const hasty = stores.ask('KvPrewrite', race.second(), undefined, 30)
  stores.cluster.world.until(() => hasty.result !== undefined)
  t.match(hasty.result, { ok: false, error: { kind: 'Undetermined', reason: /repeat the prewrite/ } })
  stores.transfer()
  t.ok(stores.now() < firstTs)
  t.same(stores.must('KvPrewrite', race.second({ isRetryRequest: true })).errors, [])
  t.ok(stores.now() > firstTs)
  t.end()
})

t.test("only the primary key refuses a commit at or below the transaction's forUpdateTs", t => {
  const { stores, startTs, firstTs } = new Race(50)
  const mutations = [put('primary', 'second'), put('other', 'second')]
  stores.must('KvPrewrite', stores.prewriteOf(startTs, mutations, { forUpdateTs: firstTs, minCommitTs: tsZero }))
  const commit = (name: string, commitTs: Ts): unknown =>
    stores.must('KvCommit', { keys: [key(name)], startTs, commitTs }).errors
  t.match(commit('primary', firstTs), [{ kind: 'CommitTsExpired', minCommitTs: tsNext(firstTs) }])
  t.same(commit('primary', tsNext(firstTs)), [])
  t.same(commit('other', firstTs), [], 'the primary may have committed there')
  t.end()
})

t.test('with real PD, stores and client, every way to commit keeps both versions', async t => {
  const { failure } = await runCommitOrderDrill({ seed: 5, untilMs: undefined, print: undefined, wallMs: () => 0 })
  t.equal(failure?.message, undefined)
})
