/** The first region's description is in the log only until its replica is removed. Regions split from it must not depend on that. */
import t from 'tap'
import { utf8 } from '../../../src/common/encoding/bytes.js'
import type { Region } from '../../../src/common/cluster/region.js'
import { play } from '../../pd/cluster-kit.js'
import { StoreCluster } from '../kit.js'

t.test('a store restarts after a crash that follows the merge of the first region into its child', async t => {
  await play(t, { members: 1, stores: 1, pd: { maxReplicas: 1 } }, async c => {
    const client = c.client()
    const [first] = await c.routes()
    await client.raw.put('a', 'kept')
    await c.split('m')
    await c.until(
      'two regions',
      async () => (await c.routes()).filter(route => route.leader !== undefined).length === 2,
    )
    const [target, source] = (await c.routes()).map(route => route.region)
    t.equal(source!.regionId, first!.region.regionId)

    // The tombstone reaches the log, and the flush that follows it never ends.
    const { engine } = c.machine('store-1').disk
    const flush = engine.flush.bind(engine)
    engine.flush = () => {}
    await c.pd.addOperator({
      kind: 'mergeRegion',
      regionId: source!.regionId,
      epoch: source!.epoch,
      target: target!.regionId,
    })
    await c.until('the merge', () => c.logged.has('store-1 merge.grown'))
    await c.sleep(100)
    c.kill('store-1')
    engine.flush = flush

    await c.startStore('store-1')
    t.same(await client.raw.get('a'), utf8('kept'))
  })
})

t.test('a first region that was merged away is not created again when the crash lost its tombstone', t => {
  const cluster = new StoreCluster(3, 1, { logGcCountLimit: 4 })
  cluster.bootstrap(3)
  const founder = cluster.machines[0]!
  const [child, first] = cluster.mustSplit('m') as [Region, Region]
  cluster.elect(child.regionId)
  for (let round = 0; round < 100; round++) cluster.mustPut('x', `${round}`)
  founder.engine!.persist()
  cluster.world.runFor(3_000)
  cluster.operators.push({
    kind: 'mergeRegion',
    regionId: first.regionId,
    epoch: cluster.region(first.regionId).epoch,
    target: child.regionId,
  })
  t.ok(cluster.world.until(() => founder.store!.peers(first.regionId).length === 0, 20_000))
  cluster.operators.length = 0
  founder.engine!.persist()
  cluster.kill(founder)

  cluster.start(founder)
  cluster.world.runFor(1_000)
  t.same(
    founder.store!.peers(0).map(({ region }) => region.regionId),
    [child.regionId],
  )
  t.equal(cluster.row(founder, 'x'), '99')
  t.same(cluster.fatal, [])
  t.end()
})
