/** A long outage of PD changes nothing about who leads, and how soon. */
import t from 'tap'
import { play, type Cluster, type Shape } from '../../pd/cluster-kit.js'

const shape: Shape = { members: 1, stores: 3 }
const leaderOf = (c: Cluster, but?: string): string | undefined =>
  [...c.stores].find(([name, store]) => name !== but && store.stats().leaderCount > 0)?.[0]

/** Keeps writing, and stops PD. @returns the store that leads the only region half a minute later */
async function stopPd(c: Cluster): Promise<string> {
  const { raw } = c.client()
  c.load(() => raw.put('a', '1', { retryUndetermined: true, timeoutMs: 20_000 }), 250)
  await c.sleep(8_000)
  c.kill('pd-1')
  await c.sleep(30_000)
  return leaderOf(c)!
}

for (const syncDelayMs of [800, 30_000]) {
  t.test(`a disk that starts to take ${syncDelayMs} ms for a sync loses its leaders as soon as with PD`, t =>
    play(t, shape, async c => {
      const name = await stopPd(c)
      c.machine(name).disk.syncDelayMs = syncDelayMs
      await c.sleep(7_000)
      t.not(leaderOf(c, name), undefined)
    }),
  )
}

t.test('a dead leader is replaced as soon as with PD', t =>
  play(t, shape, async c => {
    const name = await stopPd(c)
    c.kill(name)
    const ms = await c.until('another store leads', () => leaderOf(c, name) !== undefined)
    t.ok(ms < 2_000, `${ms} ms`)
  }),
)

t.test('leaders move to a store that reports PD as reachable', t =>
  play(t, shape, async c => {
    await c.sleep(8_000)
    const name = leaderOf(c)!
    c.cut('pd-1', [name])
    await c.sleep(40_000)
    t.not(leaderOf(c), name)
  }),
)
