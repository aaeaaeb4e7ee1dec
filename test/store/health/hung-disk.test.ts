import t from 'tap'
import { play } from '../../pd/cluster-kit.js'

t.test('a store whose disk hangs transfers its leaders without PD, reports it and exits', t =>
  play(t, { members: 1, stores: 3 }, async c => {
    await c.split('h', 'p')
    const client = c.client()
    const end = c.load(round => client.raw.put('a', `${round}`, { retryUndetermined: true, timeoutMs: 20_000 }), 500)
    await c.sleep(10_000)
    const name = c.nameOf((await c.routes())[0]!.leader!.storeId)
    const from = c.now
    c.kill('pd-1')
    c.machine(name).disk.stuckUntil = from + 600_000
    const led = (): number =>
      [...c.stores].reduce((sum, [other, store]) => sum + (other === name ? 0 : store.stats().leaderCount), 0)
    t.ok((await c.until('others lead, also what slept', () => led() === 3)) <= 10_000)
    t.ok(c.logged.has(`${name} store.disk-hangs`))
    await c.until('it ends', () => c.ended.length > 0)
    t.ok(c.now - from <= 60_000)
    t.match(c.ended.splice(0, 1), [/has not returned for 45 s/])
    t.same((await end()).errors, [])
  }),
)

t.test('a store that was paused amid a sync goes on', t =>
  play(t, { members: 1, stores: 1 }, async c => {
    const { node, disk } = c.machine('store-1')
    disk.stuckUntil = c.now + 3_000
    const end = c.load(() => c.client().raw.put('a', '1'), 200_000)
    await c.sleep(1_500)
    node.pause()
    await c.sleep(120_000)
    node.resume()
    await end()
    t.notOk(c.logged.has('store-1 store.disk-hangs'))
  }),
)
