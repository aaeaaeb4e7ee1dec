// Who reads a state of the engine for longer than a turn of the loop: it stays as it was, and when it cannot, the reader hears so.
import t from 'tap'
import { emptyBytes, utf8 } from '../../../src/common/encoding/bytes.js'
import type { ServerError, StorageError } from '../../../src/common/errors.js'
import { logIndex, ts } from '../../../src/common/ids.js'
import { wholeRegion } from '../../../src/common/keys/request-range.js'
import type { Result } from '../../../src/common/result.js'
import { Cf, wholeValue } from '../../../src/engine/api.js'
import { MemEngine } from '../../../src/engine/mem-engine.js'
import { readFailure, type Pin, type PinRequest, type RegionView } from '../../../src/store/api.js'
import { storeLimits } from '../../../src/store/config.js'
import { Pins } from '../../../src/store/context/pins.js'
import { StoreCluster, type Machine } from '../kit.js'
import { TestEnv } from '../../world.js'

function viewOf(cluster: StoreCluster, machine: Machine, timeoutMs = 0): RegionView {
  let view: RegionView | undefined
  machine.store!.read({ ...cluster.context(cluster.region()), timeoutMs }, wholeRegion, result => {
    if (result.ok) view = result.value
  })
  if (!cluster.world.until(() => view !== undefined, 5_000)) throw new Error('nothing to read')
  return view!
}

function pinned(view: RegionView, pinRequest: PinRequest = {}): Pin {
  const pin = view.pin(pinRequest)
  if (!pin.ok) throw new Error(pin.error.kind)
  return pin.value
}

const valueOf = (pin: Pin, key: string): string | undefined => {
  const bytes = pin.tryGet(Cf.Default, utf8(key))
  return bytes === 'cold' ? bytes : bytes && Buffer.from(bytes).toString()
}

/** What the reader's own caller is told. */
function refusalOf(view: RegionView, read: () => unknown): ServerError | undefined {
  try {
    read()
  } catch (thrown) {
    return readFailure(view, thrown)
  }
  return undefined
}

const figure = (machine: Machine, name: string): number => machine.store!.metrics()[name]!

function oneLeader(): { readonly cluster: StoreCluster; readonly leader: Machine } {
  const cluster = new StoreCluster(3)
  cluster.bootstrap(3)
  cluster.mustPut('k', 'old')
  return { cluster, leader: cluster.elect() }
}

const gone = { message: /was released: StaleCommand/ }
const region = {
  regionId: 1,
  startKey: emptyBytes,
  endKey: emptyBytes,
  epoch: { version: 1, confVer: 1 },
  peers: [],
} as unknown as RegionView['region']

function bare(): { readonly env: TestEnv; readonly pins: Pins; readonly take: (pinRequest: PinRequest) => Pin } {
  const env = new TestEnv()
  const pins = new Pins({
    env,
    engine: new MemEngine({
      defer: run => {
        env.defer(run)
      },
    }),
  })
  return {
    env,
    pins,
    take: pinRequest => {
      const pin = pins.take(region, logIndex(7), pinRequest)
      if (!pin.ok) throw new Error(pin.error.kind)
      return pin.value
    },
  }
}

t.test('a pinned state stays as it was while others write, until its reader lets it go', t => {
  const { cluster, leader } = oneLeader()
  const pin = pinned(viewOf(cluster, leader))
  t.equal(pin.visibleIndex, leader.store!.peers(0)[0]!.applied, 'it says up to which entry')
  cluster.mustPut('k', 'new')
  t.equal(valueOf(pin, 'k'), 'old')
  t.equal(cluster.mustGet('k'), 'new')
  t.equal(figure(leader, 'store_pins'), 1)
  t.ok(figure(leader, 'store_pin_oldest_seconds') > 0)
  pin.release()
  pin.release()
  t.equal(figure(leader, 'store_pins'), 0)
  t.end()
})

t.test(
  "a pin expires with its request's timeout, and its reader gets an error; a reader that makes progress keeps it",
  t => {
    const { cluster, leader } = oneLeader()
    const view = viewOf(cluster, leader, 3_000)
    const forgotten = pinned(view)
    const busy = pinned(view)
    cluster.world.runFor(2_500)
    busy.renew(3_000)
    cluster.world.runFor(2_000)
    t.equal(figure(leader, 'store_pins'), 1, 'also when nobody asks any more')
    t.equal(figure(leader, 'store_pins_expired_total'), 1)
    t.same(
      refusalOf(view, () => valueOf(forgotten, 'k')),
      { kind: 'DeadlineExceeded' },
    )
    t.equal(valueOf(busy, 'k'), 'old')
    cluster.world.runFor(3_000)
    t.same(
      refusalOf(view, () => valueOf(busy, 'k')),
      { kind: 'DeadlineExceeded' },
    )
    t.same(cluster.fatal, [])
    t.end()
  },
)

t.test('readers of a destroyed replica get an error, never a partial result', t => {
  const { cluster, leader } = oneLeader()
  const view = viewOf(cluster, leader)
  const pin = pinned(view)
  const heir = cluster.machines.find(machine => machine !== leader)!
  leader.store!.transferLeader(cluster.context(cluster.region()), heir.id, () => {})
  t.ok(cluster.world.until(() => cluster.leader() === heir, 5_000))
  t.equal(valueOf(pin, 'k'), 'old', 'a leadership that is over takes nothing from a state that was its own')
  t.equal(view.ended(), undefined)

  const { regionId, epoch, peers } = cluster.region()
  cluster.operators.push({ kind: 'removePeer', regionId, epoch, peer: peers.find(peer => peer.storeId === leader.id)! })
  t.ok(cluster.world.until(() => figure(leader, 'store_pins_ended_total') > 0, 20_000))
  t.same(
    refusalOf(view, () => valueOf(pin, 'k')),
    { kind: 'RegionNotFound', regionId: 1 },
  )
  t.same(view.ended(), { kind: 'RegionNotFound', regionId: 1 }, 'a read without a pin asks when it has its answer')
  t.equal(figure(leader, 'store_pins'), 0)
  t.same(cluster.fatal, [])
  t.end()
})

t.test('a response is discarded if its rows were deleted while it was read', async t => {
  const { env, pins, take } = bare()
  const pin = take({})
  const answers: Result<unknown, StorageError>[] = []
  pin.getLater(Cf.Default, utf8('k'), wholeValue, answer => {
    answers.push(answer)
  })
  pin.scanLater({ cf: Cf.Default, start: emptyBytes, end: emptyBytes, rowsMax: 9, bytesMax: 99 }, answer => {
    answers.push(answer)
  })
  pins.end({ start: emptyBytes, end: utf8('z') }, { kind: 'StaleCommand' })
  pin.getLater(Cf.Default, utf8('k'), wholeValue, answer => {
    answers.push(answer)
  })
  t.equal(answers.length, 0)
  await env.advance(1)
  t.equal(answers.length, 3, 'who asks on, too')
  for (const answer of answers) t.match(answer, { ok: false, error: { refusal: { kind: 'StaleCommand' } } })
})

t.test('deleting a range cancels only the readers of that range, or waits for them', t => {
  const { pins, take } = bare()
  const between = (start: string, end: string) => ({ start: utf8(start), end: end === '' ? emptyBytes : utf8(end) })
  const left = take({ range: between('a', 'm') })
  const right = take({ range: between('m', '') })
  t.ok(pins.isHeld(between('l', 'n')))
  const era = pins.era
  pins.end(between('f', 'm'), { kind: 'StaleCommand' })
  t.throws(() => left.tryGet(Cf.Default, utf8('a')), gone)
  t.equal(right.tryGet(Cf.Default, utf8('x')), undefined)
  t.notOk(pins.isHeld(between('a', 'm')))
  t.same(pins.endedSince(era, { ...region, endKey: utf8('g') }), { kind: 'StaleCommand' })
  t.equal(pins.endedSince(era, { ...region, startKey: utf8('m') }), undefined)
  t.equal(pins.endedSince(pins.era, region), undefined, 'who came afterwards saw what was left')
  for (let i = 0; i < 1_000; i++) pins.end(between('b', 'c'), { kind: 'RegionNotFound', regionId: region.regionId })
  t.same(
    pins.endedSince(era, { ...region, startKey: utf8('m') }),
    { kind: 'StaleCommand' },
    'who slept too long reads again',
  )
  t.end()
})

t.test('versions below the oldest pinned timestamp may be collected, and a read below it gets an error', t => {
  const { pins, take } = bare()
  t.equal(pins.oldestReadTs, undefined)
  const old = take({ readTs: ts(50n) })
  const young = take({ readTs: ts(70n) })
  const raw = take({})
  t.equal(pins.oldestReadTs, 50n)
  const era = pins.era
  pins.end({ start: emptyBytes, end: emptyBytes, belowTs: ts(60n) }, { kind: 'StaleCommand' })
  t.throws(() => old.tryGet(Cf.Write, utf8('k')), gone)
  for (const pin of [young, raw]) t.equal(pin.tryGet(Cf.Write, utf8('k')), undefined)
  t.equal(pins.oldestReadTs, 70n)
  t.same(
    [ts(59n), ts(60n), undefined].map(readTs => pins.endedSince(era, region, readTs)?.kind),
    ['StaleCommand', undefined, undefined],
  )
  t.end()
})

t.test('the number of pins is bounded', t => {
  const { pins, take } = bare()
  const held = Array.from({ length: storeLimits.pinsMax }, () => take({}))
  t.match(pins.take(region, logIndex(7), {}), { ok: false, error: { kind: 'ServerIsBusy', reason: /too many/ } })
  held[0]!.release()
  t.ok(pins.take(region, logIndex(7), {}).ok)
  t.equal(pins.metrics()['store_pins_refused_total'], 1)
  t.end()
})
