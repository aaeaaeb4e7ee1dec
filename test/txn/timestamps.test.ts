/** What a store takes for a timestamp of PD, and when it may calculate one itself. */
import t from 'tap'
import type { Env } from '../../src/common/env.js'
import { regionId, term, type Ts } from '../../src/common/ids.js'
import type { Region } from '../../src/common/cluster/region.js'
import { tsMax, tsZero } from '../../src/common/keys/ts-codec.js'
import { Identity } from '../../src/common/roles.js'
import { ConcurrencyManager } from '../../src/mvcc/concurrency-manager.js'
import { Timestamps } from '../../src/txn/timestamps.js'
import type { RpcHandlerContext } from '../../src/transport/api.js'
import { tsAt } from './action-store.js'

const hour = 3_600_000

/** PD's clock runs with ours; what is asked is answered when the test says so. */
class Setup {
  nowMs = 0
  readonly concurrency = new ConcurrencyManager()
  readonly asked: ((ts: Ts | undefined) => void)[] = []
  readonly timestamps = new Timestamps(
    { clock: { monotonicMs: () => this.nowMs } } as unknown as Env,
    done => {
      this.asked.push(done)
    },
    this.concurrency,
  )

  pdAheadMs = 0

  get pdNow(): Ts {
    return tsAt(hour + this.nowMs + this.pdAheadMs)
  }
  answer(): void {
    for (const done of this.asked.splice(0)) done(this.pdNow)
  }
  isAway(): void {
    for (const done of this.asked.splice(0)) done(undefined)
  }
}

t.test("after an idle hour, PD's current timestamp is accepted, and one of next year is not", t => {
  const setup = new Setup()
  setup.timestamps.confirm(tsZero, () => {})
  setup.answer()
  setup.nowMs += hour
  setup.timestamps.confirm(tsZero, () => {})
  t.equal(setup.concurrency.raiseMaxTs(setup.pdNow), true)
  t.equal(setup.concurrency.raiseMaxTs(tsAt(365 * 24 * hour)), false)
  setup.isAway()
  setup.nowMs += hour
  setup.timestamps.confirm(tsZero, () => {})
  t.equal(setup.concurrency.raiseMaxTs(setup.pdNow), true, 'PD may be away meanwhile')
  t.end()
})

t.test("neither a tenant, a reader nor one of TiKV's clients can vouch for a timestamp", t => {
  const setup = new Setup()
  const { timestamps } = setup
  timestamps.confirm(tsZero, () => {})
  setup.answer()
  setup.nowMs += 10
  timestamps.confirm(setup.pdNow, () => {})
  const counts = (rpc: object): boolean => {
    timestamps.vouch(setup.pdNow, rpc as RpcHandlerContext)
    return timestamps.isReached(setup.pdNow)
  }
  const from = (standing: Identity['standing']): object => ({ identity: new Identity('app', standing, () => {}) })
  t.same([from('tenant'), from('read-only'), { protocol: 'kvproto' }, {}].map(counts), [false, false, false, true])
  t.end()
})

t.test('a new leader calculates no commit timestamp before it knows one of PD of its own time', t => {
  const setup = new Setup()
  const isInStep = (inTerm: number): boolean => setup.timestamps.isInStep(regionId(7), term(inTerm))
  t.equal(isInStep(5), false)
  t.equal(isInStep(5), false)
  t.equal(setup.asked.length, 1)
  setup.answer()
  t.equal(isInStep(5), true)
  t.ok(setup.concurrency.maxTs >= setup.pdNow)
  t.equal(isInStep(6), false, 'others have led in between, and have read')
  setup.isAway()
  t.equal(isInStep(6), false)
  setup.answer()
  t.equal(isInStep(6), true)
  t.end()
})

t.test('regions that a store begins to lead share one timestamp, and are forgotten when it does not lead them', t => {
  const setup = new Setup()
  const { timestamps } = setup
  const leads = (id: number): void => {
    timestamps.onLeading({ regionId: regionId(id) } as Region, term(6))
  }
  for (let id = 1; id <= 1_000; id++) leads(id)
  t.equal(setup.asked.length, 1)
  setup.answer()
  t.equal(setup.asked.length, 1, 'those that began after the first question have one of their own')
  t.equal(timestamps.isInStep(regionId(2), term(6)), false)
  setup.answer()
  t.equal(timestamps.isInStep(regionId(2), term(6)), true)
  for (let id = 1; id <= 1_000; id++) timestamps.onFollowing(regionId(id))
  t.equal(timestamps.size, 0)
  t.end()
})

t.test('a timestamp that seems too far ahead is checked against PD, whose new leader may have a faster clock', t => {
  const setup = new Setup()
  const { timestamps, concurrency } = setup
  timestamps.confirm(tsZero, () => {})
  setup.answer()
  const reported: boolean[] = []
  const confirm = (ts: Ts): void => {
    timestamps.confirm(ts, isKnown => {
      reported.push(isKnown)
    })
  }
  confirm(setup.pdNow)
  confirm(tsMax)
  t.same([reported, setup.asked.length], [[true, true], 0], 'nothing to ask')
  setup.nowMs += 1
  setup.pdAheadMs = 39 * 60_000
  for (let reader = 0; reader < 100; reader++) confirm(setup.pdNow)
  t.same([reported.length, setup.asked.length], [2, 1], 'they wait, and one question is under way')
  setup.answer()
  setup.answer()
  t.equal(reported.length, 102)
  t.equal(concurrency.raiseMaxTs(setup.pdNow), true)
  confirm(tsAt(365 * 24 * hour))
  setup.isAway()
  t.equal(reported.at(-1), false, 'nobody can say')
  t.end()
})

t.test('only a timestamp from PD shows that PD has reached a commit timestamp', t => {
  const setup = new Setup()
  const reported: boolean[] = []
  const wait = (): void => {
    setup.timestamps.whenReached(tsAt(hour), Infinity, isReached => {
      reported.push(isReached)
    })
  }
  setup.timestamps.observe(tsAt(hour + 1))
  wait()
  setup.isAway()
  t.same(reported, [false])
  wait()
  setup.answer()
  wait()
  t.same([reported, setup.asked.length], [[false, true, true], 0], 'the last needs no request')
  t.end()
})
