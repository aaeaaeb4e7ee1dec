// A write is proposed, committed, visible. Most wait for the last; who need not is told of each.
import t from 'tap'
import { emptyBytes, utf8 } from '../../../src/common/encoding/bytes.js'
import { BatchOp, Cf } from '../../../src/engine/api.js'
import { BatchWriter } from '../../../src/engine/batch-writer.js'
import type { EntryPlace } from '../../../src/store/api.js'
import { StoreCluster, type Machine } from '../kit.js'

interface Story {
  readonly reported: string[]
  readonly places: EntryPlace[]
}

function write(cluster: StoreCluster, machine: Machine, key: string): Story {
  const story: Story = { reported: [], places: [] }
  const at =
    (stage: string) =>
    (place: EntryPlace): void => {
      story.reported.push(stage)
      story.places.push(place)
    }
  const records = new BatchWriter().add(BatchOp.Put, Cf.Default, utf8(key), utf8('new')).finish()
  machine.store!.write(
    cluster.context(cluster.region()),
    { start: utf8(key), end: emptyBytes, single: true },
    records,
    result => {
      story.reported.push(result.ok ? 'visible' : result.error.kind)
    },
    { onProposed: at('proposed'), onCommitted: at('committed') },
  )
  return story
}

function oneLeader(): { readonly cluster: StoreCluster; readonly leader: Machine } {
  const cluster = new StoreCluster(3)
  cluster.bootstrap(3)
  cluster.mustPut('k', 'old')
  return { cluster, leader: cluster.elect() }
}

t.test('the log of the leader has it, a majority has it, readers see it', t => {
  const { cluster, leader } = oneLeader()
  cluster.isolate(leader.id)
  const { reported, places } = write(cluster, leader, 'k')
  cluster.world.runFor(50)
  t.same(reported, ['proposed'], 'nobody else has heard of it')

  leader.isStalled = true
  cluster.cut.clear()
  t.ok(cluster.world.until(() => reported.length > 1, 5_000))
  cluster.world.runFor(100)
  t.same(reported, ['proposed', 'committed'])
  t.equal(cluster.row(leader, 'k'), 'old', 'it is certain, and not there to read yet')
  t.same(places[0], places[1], 'of one entry')

  cluster.release(leader)
  t.ok(cluster.world.until(() => reported.length > 2, 5_000))
  t.same(reported, ['proposed', 'committed', 'visible'])
  t.equal(cluster.row(leader, 'k'), 'new')
  t.end()
})

t.test('an entry that the next leader never received reaches only the proposed stage', t => {
  const { cluster, leader } = oneLeader()
  cluster.isolate(leader.id)
  const { reported } = write(cluster, leader, 'k')
  t.ok(cluster.world.until(() => cluster.leader() !== leader, 5_000))
  cluster.mustPut('k', 'other')
  cluster.cut.clear()
  t.ok(cluster.world.until(() => reported.length > 1, 8_000))
  t.same(reported, ['proposed', 'StaleCommand'])
  t.end()
})

t.test('an entry that a split voids is not reported as committed, although a majority has it', t => {
  const { cluster, leader } = oneLeader()
  cluster.isolate(leader.id)
  const split: string[] = []
  leader.store!.splitRegion(cluster.context(cluster.region()), [utf8('m')], result => {
    split.push(result.ok ? 'ok' : result.error.kind)
  })
  cluster.world.runFor(50)
  const { reported } = write(cluster, leader, 'k')
  cluster.world.runFor(50)
  t.same(reported, ['proposed'])
  cluster.cut.clear()
  t.ok(cluster.world.until(() => reported.length > 1, 5_000))
  t.same([split, reported], [['ok'], ['proposed', 'EpochNotMatch']])
  t.end()
})
