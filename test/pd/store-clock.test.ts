/** The health report compares the clocks of stores with PD's. */
import t from 'tap'
import { play } from './cluster-kit.js'

t.test('equal clocks are never reported, in a new cluster or after a PD restart, and a late clock is', t =>
  play(t, { members: 1, stores: 3 }, async c => {
    const clockProblems = async (): Promise<string[]> =>
      (await c.pd.getHealth()).problems.filter(({ kind }) => kind === 'store-clock').map(({ text }) => text)
    let largestMs = 0
    const stop = c.load(async () => {
      for (const { clockAheadMs } of (await c.pd.getHealth()).stores)
        largestMs = Math.max(largestMs, Math.abs(clockAheadMs))
    }, 200)
    await c.split('a', 'b', 'c')
    await c.sleep(8_000)
    c.kill('pd-1')
    await c.startMember('pd-1')
    await c.sleep(6_000)
    await stop()
    t.ok(largestMs < 100, `the largest difference was ${largestMs} ms`)
    c.machine('store-2').node.clock.jumpWall(-3_000)
    await c.until('the warning', async () => (await clockProblems()).length > 0, 20_000)
    t.match(await clockProblems(), [`store ${c.storeIds.get('store-2')} has a clock that is 3.0 s behind PD's`])
  }),
)
