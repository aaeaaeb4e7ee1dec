import t from 'tap'
import { play } from '../../pd/cluster-kit.js'
import { http, informed } from './kit.js'

t.test('what BR changes in PD for a restore', t =>
  play(t, { members: 1, stores: 1 }, async cluster => {
    await informed(cluster)
    const limits = async (): Promise<unknown> => {
      const schedule = (await http(cluster, 'GET config/schedule')).json as Record<string, number>
      return [schedule['merge-schedule-limit'], schedule['max-pending-peer-count']]
    }
    const paused = '{"schedule.merge-schedule-limit":0,"schedule.max-pending-peer-count":2147483647}'
    const pause = async (ttlSecond: number): Promise<void> => {
      t.match(await http(cluster, `POST config?ttlSecond=${ttlSecond} ${paused}`, { trust: 'tidb' }), { code: 200 })
    }
    await cluster.until(
      'the feature tuning',
      async () =>
        (await http(cluster, 'POST config {"merge-schedule-limit":3,"max-pending-peer-count":5}')).code === 200,
    )
    await pause(5)
    t.same(await limits(), [0, 10_000])
    t.match(await http(cluster, 'POST config {"merge-schedule-limit":0,"max-pending-peer-count":10000}'), { code: 200 })
    await cluster.sleep(5_200)
    t.same(await limits(), [3, 5], 'they expire, also after a script has sent them back')
    await pause(300)
    await http(cluster, 'POST config {"merge-schedule-limit":4}')
    t.same(await limits(), [4, 10_000], 'a permanent value replaces a temporary one')
    await pause(0)
    t.same(await limits(), [4, 5])
    t.match(await http(cluster, `POST config ${paused}`, { trust: 'tidb' }), { code: 403 })
    t.match(await http(cluster, `POST config?ttlSecond=5 ${paused}`, { trust: 'none' }), { code: 403 })

    const resetTs = (tso: bigint | string, more = ',"force-use-larger":true'): ReturnType<typeof http> =>
      http(cluster, `POST admin/reset-ts {"tso":"${tso}"${more}}`, { trust: 'tidb' })
    const ahead = (await cluster.pd.tso(1)) + (60_000n << 18n)
    t.match(await resetTs(ahead), { code: 200 })
    t.ok((await cluster.pd.tso(1)) > ahead)
    t.match(await resetTs(1n), { code: 200 })
    t.match(await resetTs(1n, ''), { code: 400, text: /never go back/ })
    t.match(await resetTs(ahead + ((25n * 3_600_000n) << 18n)), { code: 400, text: /at most 24 h/ })
    t.match(await resetTs('1e9'), { code: 400 })
  }),
)
