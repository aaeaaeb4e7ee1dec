// Where writes follow each other closely, followers learn of a commit with the next one, and apply in batches.
import t from 'tap'
import { emptyBytes } from '../../../src/common/encoding/bytes.js'
import { logIndex } from '../../../src/common/ids.js'
import { MessageType } from '../../../src/raft/types.js'
import { storeLimits } from '../../../src/store/config.js'
import { Stores } from '../situation-kit.js'

class Streaming extends Stores {
  /** @returns how many appends without entries were sent */
  puts(count: number): number {
    let empty = 0
    this.onSend = ({ message }) => {
      if (message.type === MessageType.Append && message.entries.length === 0) empty++
    }
    for (let at = 0; at < count; at++) {
      this.mustPut('k', 'v')
      this.world.runFor(10)
    }
    return empty
  }

  get followerLag(): number {
    return this.infoOn(1, 1)!.applied - this.infoOn(2, 1)!.applied
  }
}

/** A leader sends Raft heartbeats only if it has no promises. */
const withHeartbeats = { storeLeases: false }

function streaming(config = {}): Streaming {
  const stores = new Streaming(3, config)
  stores.puts(300)
  return stores
}

t.test(
  'the commit of a single write is sent at once; in a stream only the last commit waits, for a heartbeat',
  async t => {
    t.ok(new Streaming(3).puts(10) >= 20)
    const stores = streaming()
    t.ok(stores.puts(100) < 20)
    stores.world.runFor(210)
    t.equal(stores.followerLag, 0)
  },
)

t.test('a leader sends heartbeats every five ticks while a stream commits, and every two when it does not', async t => {
  const stores = streaming(withHeartbeats)
  let heartbeats = 0
  const count = ({ message }: { message: { type: number; context: Uint8Array } }): void => {
    if (message.type === MessageType.Heartbeat && message.context.length === 0) heartbeats++
  }
  stores.onSend = count
  const startMs = stores.world.nowMs
  while (stores.world.nowMs < startMs + 5_000) {
    stores.mustPut('k', 'v')
    stores.world.runFor(10)
  }
  t.ok(heartbeats >= 18 && heartbeats <= 22, `${heartbeats} to two followers in five seconds`)
  heartbeats = 0
  stores.world.runFor(900)
  t.ok(heartbeats >= 8, `${heartbeats} in the 900 ms after it`)
})

t.test('on a busy store, the lease renewals of a region that is only read replace its heartbeats', async t => {
  const stores = new Streaming(3, { ...withHeartbeats, readsByLease: true })
  stores.mustPut('k', 'v')
  const leader = stores.leader()!
  const term = stores.term(leader)
  const region = stores.region()
  const heartbeatsIn = (ms: number): number => {
    let heartbeats = 0
    stores.onSend = ({ message }) => {
      if (message.type === MessageType.Heartbeat) heartbeats++
    }
    for (const endMs = stores.world.nowMs + ms; stores.world.nowMs < endMs; stores.world.runFor(50))
      stores.get(leader, 'k', region)
    return heartbeats
  }
  heartbeatsIn(2_000)
  const usual = heartbeatsIn(6_000)
  const { clock } = leader.env
  Object.assign(clock, { busyMs: () => clock.monotonicMs() })
  heartbeatsIn(7_000)
  const waited = leader.store!.metrics().store_index_reads_total!
  const busy = heartbeatsIn(6_000)
  t.ok(usual >= 80 && busy >= 24 && busy <= 42, `${usual} and then ${busy} to two followers in six seconds`)
  t.equal(leader.store!.metrics().store_index_reads_total! - waited, 0, 'every read had the lease')
  t.same([stores.term(leader), stores.get(leader, 'k', region).value], [term, 'v'])
  stores.isolate(leader.id)
  heartbeatsIn(600)
  t.equal(stores.get(leader, 'k', region).value, undefined, 'the lease still ends without a quorum')
})

t.test('a stream is known by twenty writes in a second, before that is over', async t => {
  const stores = new Streaming(3)
  // The end of a second may fall among them.
  stores.puts(40)
  t.ok(stores.puts(20) < 5)
})

t.test('not while followers serve reads', async t => {
  const stores = streaming()
  stores
    .on(1)
    .store!.read(stores.context(stores.region()), { start: emptyBytes, end: emptyBytes, single: false }, view => {
      if (view.ok) view.value.indexForReplica()
    })
  t.ok(stores.puts(200) >= 390)
})

t.test('nor a split, whose new region needs its voters', async t => {
  const stores = streaming()
  stores.mustSplit('c')
  stores.world.runFor(5)
  t.equal(stores.followerLag, 0)
})

t.test('a follower applies a stream in batches', async t => {
  const stores = streaming()
  const applied = new Set<number>()
  for (let at = 0; at < 100; at++) {
    stores.puts(1)
    applied.add(stores.infoOn(2, 1)!.applied)
  }
  t.ok(applied.size <= 12, `${applied.size} batches for 100 entries`)
})

t.test('it defers a limited number of entries and bytes', async t => {
  for (const [value, lagMax] of [
    ['v', storeLimits.deferredApplyEntriesMax + 2],
    ['v'.repeat(20 << 10), 5],
  ] as const) {
    const stores = streaming()
    stores.world.runFor(210)
    let lag = 0
    for (let at = 0; at < 200; at++) {
      stores.mustPut('k', value)
      lag = Math.max(lag, stores.followerLag)
    }
    t.ok(lag > 2 && lag <= lagMax, `${lag} entries of ${value.length} bytes`)
  }
})

function deferring(): Streaming {
  const stores = streaming()
  for (let at = 0; at < 100 && stores.followerLag < 5; at++) stores.puts(1)
  t.ok(stores.followerLag >= 5)
  return stores
}

t.test('a follower read gets the deferred entries without a message from the leader', async t => {
  const stores = deferring()
  const context = stores.context(stores.region())
  const index = logIndex(stores.infoOn(2, 1)!.committed)
  stores.isolate(1)
  let visible = 0
  stores.on(2).store!.readReplica(context, { start: emptyBytes, end: emptyBytes, single: false }, index, view => {
    if (view.ok) visible = view.value.visibleIndex
  })
  stores.world.runFor(1)
  t.equal(visible, index)
})

t.test('a follower with deferred entries takes over from a lost leader', async t => {
  const stores = deferring()
  stores.mustPut('k', 'last')
  stores.kill(stores.on(1))
  stores.elect()
  t.equal(stores.mustGet('k'), 'last')
})
