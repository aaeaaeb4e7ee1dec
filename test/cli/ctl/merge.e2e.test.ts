/** Regions that were cut become one again by word of an operator, on real disks, and no row is lost. */
import t from 'tap'
import { startCluster } from '../../../src/server/cluster.js'
import { useSteadyClock } from '../../steady-clock.js'
import { folder, karst, type Run } from '../kit.js'

useSteadyClock()

interface Route {
  readonly id: number
  readonly leaderStore: number | null
}

t.test('karst ctl region merge', async t => {
  const cluster = await startCluster({ dataDir: folder(t) })
  t.teardown(() => cluster.close())
  const pd = ['--pd', cluster.pdAddresses.join(), '--timeout', '60s']
  const ctl = (...args: string[]): Promise<Run> => karst(['ctl', ...args, ...pd])
  const routes = async (): Promise<readonly Route[]> =>
    (JSON.parse((await ctl('region', '--json')).out) as { regions: Route[] }).regions
  const until = async (what: string, isSo: () => Promise<boolean>): Promise<void> => {
    for (let tries = 0; tries < 240; tries++) {
      if (await isSo()) return
      await new Promise(resolve => setTimeout(resolve, 500))
    }
    throw new Error(`${what}: not within two minutes`)
  }

  await until('all is well', async () => (await ctl('status')).code === 0)
  for (const key of ['a', 'm', 'z']) t.equal((await karst(['kv', 'put', key, `value of ${key}`, ...pd])).code, 0)
  t.equal((await ctl('region', 'split', '--key', 'g')).code, 0)
  t.equal((await ctl('region', 'split', '--key', 't')).code, 0)
  const [first, second, third] = (await routes()) as [Route, Route, Route]
  const merge = (source: Route, target: Route): Promise<Run> =>
    ctl('region', 'merge', String(source.id), String(target.id))
  t.match(await merge(first, { ...first, id: 99_999 }), { code: 1, err: /does not know the region/ })
  t.match(await merge({ ...first, id: 99_999 }, first), { code: 1, err: /no region 99999/ })
  t.match(await merge(first, third), { code: 1, err: /is not adjacent to/ })
  for (const [source, target] of [
    [first, second],
    [second, third],
  ] as const) {
    await until('PD accepts the operator', async () => (await merge(source, target)).code === 0)
    await until('one region less', async () => (await routes()).every(({ id }) => id !== source.id))
  }
  t.same(
    (await routes()).map(({ id }) => id),
    [third.id],
  )
  for (const key of ['a', 'm', 'z'])
    t.match(await karst(['kv', 'get', key, ...pd]), { code: 0, out: new RegExp(`value of ${key}`) })
  t.equal((await karst(['kv', 'put', 'b', 'later', ...pd])).code, 0)
  await until('all is well again', async () => (await ctl('status')).code === 0)
})
