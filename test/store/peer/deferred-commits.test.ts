// Where writes follow each other closely, followers hear of a commit with the next one.
import t from 'tap'
import { emptyBytes } from '../../../src/common/bytes.js'
import { MessageType } from '../../../src/raft/types.js'
import { Stores } from '../situation-kit.js'

class Streaming extends Stores {
  /** @returns how many appends without entries were sent */
  puts(count: number): number {
    let empty = 0
    this.onSend = ({ message }) => { if (message.type === MessageType.Append && message.entries.length === 0) empty++ }
    for (let at = 0; at < count; at++) {
      this.mustPut('k', 'v')
      this.world.runFor(10)
    }
    return empty
  }

  get followerLag(): number { return this.infoOn(1, 1)!.applied - this.infoOn(2, 1)!.applied }
}

function streaming(): Streaming {
  const stores = new Streaming(3)
  stores.puts(300)
  return stores
}

t.test('single writes are told at once; of a stream only the last waits, for a heartbeat', async t => {
  t.ok(new Streaming(3).puts(10) >= 20)
  const stores = streaming()
  t.ok(stores.puts(100) < 20)
  stores.world.runFor(210)
  t.equal(stores.followerLag, 0)
})

t.test('a stream is known by twenty writes in a second, before that is over', async t => {
  const stores = new Streaming(3)
  // The end of a second may fall among them.
  stores.puts(40)
  t.ok(stores.puts(20) < 5)
})

t.test('not while followers serve reads', async t => {
  const stores = streaming()
  stores.on(1).store!.read(stores.context(stores.region()), { start: emptyBytes, end: emptyBytes, single: false }, view => {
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
