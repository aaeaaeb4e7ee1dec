/** One region falls back from async commit to two phases, while another has calculated a commit timestamp that is ahead of PD. */
import t from 'tap'
import { fromUtf8 } from '../../src/common/encoding/bytes.js'
import { ts, type Ts } from '../../src/common/ids.js'
import { tsZero } from '../../src/common/keys/ts-codec.js'
import type { Requests } from '../../src/wire/messages.js'
import { tsAt } from './action-store.js'
import { key, put, TxnStores } from './stores.js'
import { useDrawnKnobs, wholePages } from '../knobs.js'

useDrawnKnobs(t, wholePages)

type More = Partial<Requests['KvPrewrite']>

/** A read at a timestamp that PD has not issued has pushed max_ts, so the async-commit lock of `secondary` is ahead of PD. */
class Race {
  readonly stores = new TxnStores()
  readonly startTs = this.stores.now()
  readonly minCommitTs: Ts

  constructor(before?: (race: Race) => void) {
    const { world } = this.stores.cluster
    const untilMs = world.nowMs + 100
    world.at(untilMs, () => {})
    world.until(() => world.nowMs >= untilMs)
    before?.(this)
    const unissued = this.stores.now()
    // PD falls behind the store's estimate, as it does when it cannot extend its window.
    this.stores.pdAheadMs -= 50
    this.read('other', unissued)
    this.minCommitTs = this.stores.must('KvPrewrite', this.prewrite(['secondary'])).minCommitTs
  }

  prewrite(names: readonly string[], more: More = {}): Omit<Requests['KvPrewrite'], 'context'> {
    const mutations = names.map(name => put(name, 'new'))
    const how = { primary: key('primary'), forUpdateTs: this.startTs, secondaries: [], ...more }
    return this.stores.prewriteOf(this.startTs, mutations, how)
  }

  /** Falls back as karst's own protocol does, without a wait. @returns a commit timestamp from PD */
  fallBack(): Ts {
    this.stores.must('KvPrewrite', this.prewrite(['primary'], { maxCommitTs: ts(1n) }))
    return this.stores.now()
  }

  commit(names: readonly string[], commitTs: Ts): readonly unknown[] {
    return this.stores.must('KvCommit', { keys: names.map(key), startTs: this.startTs, commitTs }).errors
  }

  read(name: string, at: Ts): string | undefined {
    const how = { resolvedLocks: [], committedLocks: [], isReplicaRead: false, isIssued: true, needCommitTs: false }
    const { errors, rows } = this.stores.must('KvGet', { at: { ts: at, isolation: 'SI', ...how }, keys: [key(name)] })
    return errors[0]?.kind ?? rows.unpack().map(row => fromUtf8(row.value))[0]
  }
}

t.test('a secondary key follows its committed primary key', t => {
  const race = new Race()
  const commitTs = race.fallBack()
  t.ok(commitTs < race.minCommitTs)
  t.match(race.commit(['secondary', 'primary'], commitTs), [{ kind: 'CommitTsExpired' }], 'nothing is decided yet')
  t.same(race.commit(['primary'], commitTs), [])
  t.same(race.commit(['primary', 'secondary'], commitTs), [])
  t.equal(race.read('secondary', commitTs), 'new')
  t.end()
})

for (const isLite of [false, true]) {
  t.test(`lock resolution commits it too, ${isLite ? 'by key' : 'by scan'}`, t => {
    const race = new Race()
    // client-go sends the greatest min_commit_ts that it has received in later prewrites, so an ordinary lock can be ahead too.
    race.stores.must('KvPrewrite', race.prewrite(['plain'], { secondaries: undefined, minCommitTs: race.minCommitTs }))
    const commitTs = race.fallBack()
    t.same(race.commit(['primary'], commitTs), [])
    const keys = isLite ? [key('plain'), key('secondary')] : []
    t.same(race.stores.must('KvResolveLock', { fates: [{ startTs: race.startTs, commitTs }], keys }).errors, [])
    t.same([race.read('plain', commitTs), race.read('secondary', commitTs)], ['new', 'new'])
    t.end()
  })
}

t.test('it replaces no version, although the primary key has committed at one', t => {
  let oldTs = tsZero
  const race = new Race(({ stores }) => {
    const request = stores.prewriteOf(stores.now(), [put('secondary', 'old')], { tryOnePc: true })
    oldTs = stores.must('KvPrewrite', request).onePcCommitTs
  })
  t.same(race.commit(['secondary'], oldTs), [])
  t.same([race.read('secondary', oldTs), race.read('secondary', race.minCommitTs)], ['old', 'new'])
  t.end()
})

t.test("client-go's commit timestamp is above every lock, so no reader passes one after the commit", t => {
  const race = new Race()
  const { stores, minCommitTs } = race
  stores.protocol = 'kvproto'
  // The secondary key was just within the bound. Another read pushes max_ts beyond it.
  race.read('other', minCommitTs)
  const request = race.prewrite(['primary'], { maxCommitTs: minCommitTs })
  const hasty = stores.ask('KvPrewrite', request, undefined, 20)
  stores.cluster.world.until(() => hasty.result !== undefined)
  t.match(hasty.result, { ok: false, error: { kind: 'MaxTimestampNotSynced' } }, 'an ordinary lock decides nothing')
  t.ok(stores.now() < minCommitTs)
  t.equal(stores.must('KvPrewrite', request).minCommitTs, tsZero)
  t.ok(stores.now() > minCommitTs)
  t.end()
})

t.test('a fallback waits for an async-commit lock that its response does not report', t => {
  const race = new Race()
  const request = race.prewrite(['primary', 'secondary'], { maxCommitTs: ts(1n) })
  t.equal(race.stores.must('KvPrewrite', request).minCommitTs, tsZero)
  t.ok(race.stores.now() > race.minCommitTs)
  t.end()
})

t.test('an async commit, and a fallback from one phase, need no PD', t => {
  const race = new Race()
  const { stores, minCommitTs } = race
  stores.protocol = 'kvproto'
  stores.timestampMs = 60_000
  race.read('other', minCommitTs)
  t.ok(
    stores.must('KvPrewrite', race.prewrite(['primary'], { maxCommitTs: tsAt(2_000_000) })).minCommitTs > minCommitTs,
  )
  const alone = race.prewrite(['alone'], { tryOnePc: true, maxCommitTs: minCommitTs })
  t.same(stores.must('KvPrewrite', alone), { errors: [], minCommitTs: tsZero, onePcCommitTs: tsZero })
  t.end()
})
