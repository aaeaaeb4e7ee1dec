/** `karst ctl region check` checks one region after another, so a small region must not cost a long poll. In virtual time. */
import t from 'tap'
import { tsZero } from '../../src/common/keys/ts-codec.js'
import { play } from '../pd/cluster-kit.js'

t.test('the check of a small region takes about as long as a few writes', t =>
  play(t, { members: 1, stores: 3 }, async c => {
    // A simulated read otherwise takes milliseconds, which would hide the wait for the digests.
    for (const name of c.stores.keys()) {
      const { disk } = c.machine(name)
      disk.quality = { ...disk.quality, flushMeanMs: 0.1 }
    }
    const { raw } = c.client()
    await raw.put('k', 'v')
    await c.sleep(60_000)
    const {
      region: { regionId, epoch },
      leader,
    } = (await c.routes())[0]!
    const context = { regionId, epoch, peerId: leader!.peerId, timeoutMs: 10_000 }
    for (let round = 0; round < 3; round++) {
      const startMs = c.now
      const call = await c.channel('store-1:20160').call('CheckRegion', { context, safePoint: tsZero }, context)
      const checkMs = c.now - startMs
      await raw.put('k', 'v')
      t.match(call, { result: { value: { replicas: Array(3).fill({ verdict: 'equal' }) } } })
      const putMs = c.now - startMs - checkMs
      t.ok(checkMs < 5 * putMs, `the check took ${checkMs} ms, and a put ${putMs} ms`)
    }
  }),
)
