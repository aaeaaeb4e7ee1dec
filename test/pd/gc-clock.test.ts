/** How PD's leader counts the life time across jumps of the TSO clock and changes of the leader. The clocks are set by hand. */
import t from 'tap'
import { composeTs, physicalOf, type Ts } from '../../src/common/ids.js'
import { defaultPdConfig } from '../../src/pd/config.js'
import { ClusterState } from '../../src/pd/core/cluster-state.js'
import { foreignCollector } from '../../src/pd/core/gc-state.js'
import { GcKeeper } from '../../src/pd/gc-keeper.js'

const minute = 60_000
const hour = 3_600_000
const lifeTimeMs = 48 * hour

class Pd {
  readonly state = new ClusterState()
  realMs = 0
  tsoMs = 1_000 * hour
  gc = this.#lead()

  get now(): Ts {
    return composeTs(this.tsoMs, 0)
  }

  #lead(): GcKeeper {
    return new GcKeeper({
      config: { ...defaultPdConfig, gcLifeTimeMs: lifeTimeMs, isGcLifeTimeSet: true },
      state: () => this.state,
      tsoMs: () => this.tsoMs,
      monotonicMs: () => this.realMs,
      notLeader: () => t.fail('the leader stays') as never,
      propose: (command, done) => done(this.state.apply(command)),
    })
  }

  changeLeader(): void {
    this.gc = this.#lead()
  }

  /** Lets time pass, and calls `each` every ten minutes. By default a collector then requests all versions. */
  run(ms: number, each = (): void => this.gc.raise(this.now, 'external', () => {})): void {
    for (let leftMs = ms; leftMs > 0; leftMs -= 10 * minute) {
      this.realMs += 10 * minute
      this.tsoMs += 10 * minute
      each()
    }
  }
}

for (const jumpMs of [hour, 200 * hour]) {
  for (const leaderChange of ['none', 'with the jump', 'after the jump'] as const) {
    void t.test(`a jump of ${jumpMs / hour} h shortens no life time (leader change: ${leaderChange})`, async t => {
      const pd = new Pd()
      pd.run(2 * lifeTimeMs)
      const written = pd.now
      pd.tsoMs += jumpMs
      if (leaderChange === 'with the jump') pd.changeLeader()
      pd.run(lifeTimeMs / 2)
      if (leaderChange === 'after the jump') pd.changeLeader()
      pd.run(lifeTimeMs / 2 - 10 * minute)
      t.equal(physicalOf(written) - physicalOf(pd.state.gc.safePoint), 10 * minute, 'the rest of its life time')
      pd.run(lifeTimeMs / 2 + 10 * minute)
      t.equal(pd.tsoMs - physicalOf(pd.state.gc.safePoint), lifeTimeMs, 'and GC catches up')
    })
  }
}

void t.test('a second jump gets a life time of its own', async t => {
  const pd = new Pd()
  pd.run(lifeTimeMs)
  pd.tsoMs += hour
  pd.run(lifeTimeMs / 2)
  const written = pd.now
  pd.tsoMs += hour
  pd.run(lifeTimeMs)
  t.equal(pd.state.gc.safePoint, written)
})

void t.test('a jump shortens no barrier that ends within the life time, and is reported', async t => {
  const pd = new Pd()
  pd.gc.setBarrier({ owner: 'backup', ts: pd.now, ttlMs: 24 * hour, reason: '' }, () => {})
  pd.tsoMs += 20 * hour
  pd.run(23 * hour, () => pd.gc.status())
  t.match(pd.gc.status(), { barriers: [{ owner: 'backup', leftMs: hour }], heldBy: /clock is 72000 s ahead/ })
})

void t.test('changes of the leader add no lag while nothing moves the safe point', async t => {
  const pd = new Pd()
  pd.run(10 * minute)
  for (let change = 0; change < 5; change++) {
    pd.run(hour, () => pd.gc.saveClock())
    pd.changeLeader()
  }
  t.equal(pd.tsoMs - physicalOf(pd.gc.allowed(pd.now, 'external')), lifeTimeMs)
})

void t.test('a collector that waits for the life time is not reported as gone, until it stops', async t => {
  const pd = new Pd()
  // The safe point from before the life time was raised.
  pd.gc.raise(pd.now, 'restore', () => {})
  const barrier = { owner: foreignCollector, ttlMs: Number.MAX_SAFE_INTEGER, reason: '' }
  pd.run(30 * hour, () => pd.gc.setBarrier({ ...barrier, ts: pd.now }, () => {}))
  t.same(pd.gc.problems(), [])
  pd.run(25 * hour, () => {})
  t.match(pd.gc.problems(), [{ kind: 'gc-hold-stale' }])
})
