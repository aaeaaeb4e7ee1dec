import t from 'tap'
import { toHex, utf8 } from '../../../src/common/encoding/bytes.js'
import { putKey } from '../../../src/pd/api.js'
import { play, type Cluster } from '../../pd/cluster-kit.js'
import { hex, http, informed, requestOf } from './kit.js'

const rule = (id: string, label: object, start = '', end = '', more = {}): object => ({
  id,
  labels: [label],
  rule_type: 'key-range',
  data: [{ start_key: start, end_key: end }],
  ...more,
})
const set = (cluster: Cluster, one: object) => http(cluster, `POST config/region-label/rule ${JSON.stringify(one)}`)
const patch = (cluster: Cluster, change: object) =>
  http(cluster, `PATCH config/region-label/rules ${JSON.stringify(change)}`)
const ids = async (cluster: Cluster): Promise<string[]> =>
  ((await http(cluster, 'GET config/region-label/rules')).json as { id: string }[]).map(({ id }) => id)
const noMerge = { key: 'merge_option', value: 'deny' }
const noSchedule = { key: 'schedule', value: 'deny' }

t.test('rules survive a leader change, expire, and are checked', t =>
  play(t, { members: 3, stores: 1 }, async cluster => {
    await set(cluster, rule('kept', noMerge))
    await set(cluster, rule('brief', { ...noSchedule, ttl: '0m20s' }))
    t.match((await http(cluster, 'GET config/region-label/rule/brief')).json, {
      labels: [{ ttl: '0m20s', start_at: /^\w{3} \w{3} [ \d]\d \d\d:\d\d:\d\d UTC \d{4}$/ }],
    })
    cluster.kill(cluster.leader)
    await cluster.sleep(12_000)
    t.same(await ids(cluster), ['brief', 'kept'])
    await cluster.sleep(10_000)
    const { etcd } = cluster.members.get(cluster.leader)!
    await putKey(etcd, {
      key: utf8('/karst/region-label/junk'),
      value: utf8('{"id":"junk","index":0,"labels":[null],"ranges":[]}'),
    })
    t.same(await ids(cluster), ['kept'], 'an expired rule and a value that is no rule are not listed')

    const refused: readonly (readonly [object, RegExp])[] = [
      [rule('', noMerge), /id must be a text/],
      [rule('r', { key: 'k', value: '' }), /value must be a text/],
      [rule('r', { ...noMerge, ttl: '5' }), /a duration/],
      [rule('r', { ...noMerge, ttl: '0s' }), /has not expired/],
      [rule('r', { ...noMerge, ttl: '1h', start_at: 'Mon Jan  2 15:04:05 UTC 2006' }), /has not expired/],
      [rule('r', noMerge, 'zz'), /must be hex/],
      [rule('r', noMerge, '02', '01'), /above start_key/],
      [rule('r', noMerge, '', '', { data: [] }), /needs a key range/],
      [rule('r', noMerge, '', '', { rule_type: 'x' }), /key-range/],
    ]
    for (const [one, error] of refused)
      t.match(await patch(cluster, { sets: [rule('valid', noMerge), one] }), { code: 400, json: { error } })
    t.same(await ids(cluster), ['kept'])
    t.equal((await http(cluster, 'DELETE config/region-label/rule/brief')).code, 404)
    t.equal((await http(cluster, 'GET config/region-label/rules/ids ["kept"]', { trust: 'none' })).code, 403)

    const many = Array.from({ length: 300 }, (_, at) => `p${at}`)
    await patch(cluster, { sets: many.map(id => rule(id, noMerge)), deletes: ['p0'] })
    t.equal((await ids(cluster)).length, 301, 'a patch can be larger than a transaction, and a set wins over a delete')
    await patch(cluster, { deletes: many })
    t.same(await ids(cluster), ['kept'])
    t.equal(etcd.state.history.get('/karst/region-label/brief'), undefined, 'a change deletes expired rules')

    const key = toHex(utf8('t\0\0\0\0\0\0\0\xff'))
    const standard = async (line: string): Promise<unknown> =>
      JSON.parse(
        Buffer.from(
          (
            (await cluster.pages
              .get(cluster.followers[0]!)!
              .page({ ...requestOf(line, 'tidb'), port: 'standard' })) as { body: Uint8Array }
          ).body,
        ).toString(),
      )
    await standard(`POST config/region-label/rule ${JSON.stringify(rule('v1', noMerge, key))}`)
    t.match(await standard('GET config/region-label/rule/v1'), { data: [{ start_key: key, end_key: /^$/ }] })
    t.match((await http(cluster, 'GET config/region-label/rule/v1')).json, {
      data: [{ start_key: /^78fffffe74/, end_key: /^78ffffff/ }],
    })
  }),
)

t.test('merge_option=deny keeps regions apart', t =>
  play(t, { members: 1, stores: 1, pd: { splitMergeIntervalMs: 20_000 } }, async cluster => {
    await cluster.split('b', 'c', 'd', 'e', 'f')
    await set(cluster, rule('table', noMerge, hex('b'), hex('f'), { index: 2 }))
    await set(cluster, rule('partition', { ...noMerge, value: 'allow' }, hex('d'), hex('f'), { index: 3 }))
    await cluster.sleep(120_000)
    const routes = await cluster.routes()
    t.same(
      routes.map(({ region }) => toHex(region.startKey).toUpperCase()),
      ['', hex('b'), hex('c'), hex('d')],
    )
    t.match(JSON.stringify(await cluster.pd.explain('region', String(routes[1]!.region.regionId))), /merge_option=deny/)
    await patch(cluster, { deletes: ['table'] })
    await cluster.until('one region', async () => (await cluster.routes()).length === 1)
  }),
)

t.test('schedule=deny stops balancing until it expires', t =>
  play(t, { members: 1, stores: 3 }, async cluster => {
    await informed(cluster)
    await set(cluster, rule('import', { ...noSchedule, ttl: '3m0s' }))
    await cluster.split(...'abcdefghijk')
    await cluster.sleep(10_000)
    const placement = async (): Promise<string> =>
      (await cluster.routes()).map(({ region, leader }) => `${leader?.storeId}:${region.epoch.confVer}`).join()
    await cluster.startStore('store-4')
    const before = await placement()
    await cluster.sleep(120_000)
    t.equal(await placement(), before)
    await cluster.until('balancing', async () => (await placement()) !== before, 70_000)
  }),
)
