/** The first region's description is in the log only until its replica is removed. Regions split from it must not depend on that. */
import t from 'tap'
import { utf8 } from '../../../src/common/bytes.js'
import { play } from '../../pd/cluster-kit.js'

t.test('a store restarts after a crash that follows the merge of the first region into its child', async t => {
  await play(t, { members: 1, stores: 1, pd: { maxReplicas: 1 } }, async c => {
    const client = c.client()
    const [first] = await c.routes()
    await client.raw.put('a', 'kept')
    await c.until('merges are enabled', () => c.logged.has('pd-1 pd.features-on'))
    await c.split('m')
    await c.until('two regions', async () => (await c.routes()).filter(route => route.leader !== undefined).length === 2)
    const [target, source] = (await c.routes()).map(route => route.region)
    t.equal(source!.regionId, first!.region.regionId)

    // The tombstone reaches the log, and the flush that follows it never ends.
    const { engine } = c.machine('store-1').disk
    const flush = engine.flush.bind(engine)
    engine.flush = () => {}
    await c.pd.addOperator({ kind: 'mergeRegion', regionId: source!.regionId, epoch: source!.epoch, target: target!.regionId })
    await c.until('the merge', () => c.logged.has('store-1 merge.grown'))
    await c.sleep(100)
    c.kill('store-1')
    engine.flush = flush

    await c.startStore('store-1')
    t.same(await client.raw.get('a'), utf8('kept'))
  })
})
