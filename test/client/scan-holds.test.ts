/** How long a scan holds back GC, on both sides of each limit. */
import t from 'tap'
import { composeTs, type Ts } from '../../src/common/ids.js'
import type { TxnCalls } from '../../src/client/txn/calls.js'
import { toScanSettings, TxnScan } from '../../src/client/txn/scan.js'
import { ScanHold, ScanHolds } from '../../src/client/txn/scan-holds.js'
import { WatchBarrier } from '../../src/client/txn/watch-barrier.js'
import { Warnings } from '../../src/client/warnings.js'
import type { PdClient } from '../../src/pd/api.js'
import { TestEnv } from '../world.js'

const minuteMs = 60_000
const epochMs = 1_700_000_000_000

/** A client's holds and barrier, with a stub for PD. */
class Holder {
  readonly env = new TestEnv()
  heldTs: Ts | undefined
  readonly barrier = new WatchBarrier(this.env, {
    setGcBarrier: ({ ts }: { ts: Ts }) => Promise.resolve((this.heldTs = ts)),
    dropGcBarrier: () => Promise.resolve((this.heldTs = undefined)),
  } as unknown as PdClient)
  readonly calls = this as unknown as TxnCalls
  readonly scanHolds = new ScanHolds(this.calls)

  get nowMs(): number {
    return this.env.clock.monotonicMs()
  }
  get about(): Ts {
    return composeTs(epochMs + Math.floor(this.nowMs), 0)
  }

  async pass(minutes: number): Promise<void> {
    for (let step = 0; step < minutes * 6; step++) {
      await this.env.advance(10_000)
    }
  }

  /** A scan whose first page has all the rows that the tests take. */
  rows(ts: Ts): AsyncIterator<unknown> {
    const [{ calls }, warnings] = [this, new Warnings(() => undefined)]
    async function* open(hold: ScanHold) {
      hold.begin({ calls, ts })
      yield await Promise.resolve(
        Array.from({ length: 100 }, () => ({ key: Uint8Array.of(1), value: Uint8Array.of(1) })),
      )
    }
    return new TxnScan(open, warnings, toScanSettings({}, warnings), undefined)[Symbol.asyncIterator]()
  }
}

t.test('an abandoned scan is held for an hour, and again when it continues', async t => {
  const holder = new Holder()
  const ts = holder.about
  const rows = holder.rows(ts)
  for (const round of ['first', 'second']) {
    await rows.next()
    await holder.pass(59)
    t.equal(holder.heldTs, ts, round)
    await holder.pass(2)
    t.equal(holder.heldTs, undefined, round)
  }
})

t.test('a scan that is read row by row is held until its snapshot is a day old', async t => {
  const holder = new Holder()
  const ts = holder.about
  await holder.pass(10)
  const rows = holder.rows(ts)
  for (let minutes = 10; minutes < 23 * 60; minutes += 50) {
    await rows.next()
    await holder.pass(50)
    if (holder.heldTs !== ts) t.fail(`not held after ${minutes} minutes`)
  }
  await rows.next()
  await holder.pass(24 * 60 - 1 - holder.nowMs / minuteMs)
  t.equal(holder.heldTs, ts)
  await holder.pass(2)
  await rows.next()
  await holder.pass(1)
  t.equal(holder.heldTs, undefined)
})

t.test('a scan beyond the limit of snapshots is held once there is space', async t => {
  const holder = new Holder()
  const holds = Array.from({ length: 65_537 }, (_, at) => {
    const hold = new ScanHold()
    hold.begin({ calls: holder.calls, ts: composeTs(epochMs, at) })
    return hold
  })
  const last = holds.pop()!
  for (const hold of holds) hold.end()
  await holder.pass(1)
  t.equal(holder.heldTs, undefined)
  last.touch()
  await holder.pass(1)
  t.equal(holder.heldTs, composeTs(epochMs, 65_536))
})

t.test('an abandoned scan leaves no timer', async t => {
  const holder = new Holder()
  await holder.rows(holder.about).next()
  await holder.pass(61)
  const timers = t.capture(holder.env, 'setTimer', holder.env.setTimer.bind(holder.env))
  await holder.pass(10)
  t.equal(timers().length, 0)
})
