import t from 'tap'
import { pdRoutes as all } from '../../../src/http/routes.js'
import { bytesPage } from '../../../src/http/status-http.js'
import { play } from '../../pd/cluster-kit.js'
import { hex, http, informed, requestOf } from './kit.js'

t.test('a wrong path or value gets the allowed values, and changes nothing', t =>
  play(t, { members: 1, stores: 3 }, async cluster => {
    await cluster.split('m')
    await cluster.sleep(6_000)
    await informed(cluster)
    const [store] = cluster.storeIds.values()
    const region = (await cluster.routes())[0]!.region.regionId
    const state = (): Promise<unknown> =>
      Promise.all(
        ['config', 'config/rules', 'schedulers', 'operators', 'labels'].map(path => http(cluster, `GET ${path}`)),
      )
    const before = await state()
    const cases: readonly (readonly [string, number, RegExp])[] = [
      ['GET nothing', 404, /there are ping, .*stores/],
      ['GET store/1/x', 404, /store\/{id}\/weight/],
      ['PUT config', 405, /takes GET, POST/],
      ['DELETE stores/remove-tombstone', 404, /tombstones are kept/],
      ['GET store/x', 400, /whole number from 1 on, not "x"/],
      ['GET store/999', 404, /there are \d+, \d+, \d+/],
      ['GET region/id/999', 404, /no region 999/],
      ['GET stores?state=9', 400, /from 0 to 2/],
      ['GET regions/check/constructor', 400, /one of miss-peer, /],
      ['GET regions/size?limit=99999', 400, /1 to 1024/],
      ['GET region/key/zz?format=hex', 400, /must be hex/],
      ['GET labels/stores?name=(a*)*b', 400, /no regular expressions/],
      [`DELETE store/${store}`, 400, /needs 3 stores.*add 1/],
      [`POST store/${store}/state?state=Tombstone`, 400, /Up, Offline/],
      [`POST store/${store}/label {"a b":"c"}`, 400, /letters, digits/],
      [`POST store/${store}/weight {"leader":0,"region":1}`, 400, /0.01 to 100/],
      [`POST store/${store}/limit {"rate":5,"type":"add-peer"}`, 400, /one limit/],
      ['POST stores/limit {"rate":-1}', 400, /from 1 to/],
      ['POST config {', 400, /must be JSON/],
      ['POST config {"max-replicas":5,"x":1}', 400, /"x" is not a karst setting.*max-replicas/],
      ['POST config {"lease":"1s"}', 400, /file of each member/],
      ['POST config {"isolation-level":"dc"}', 400, /zone, rack, host/],
      ['POST config {"location-labels":"a b"}', 400, /letters, digits/],
      ['POST config {"max-store-down-time":"2s"}', 400, /at least 20s/],
      ['POST config {"enable-placement-rules":"false"}', 400, /one of true/],
      ['POST config?ttlSecond=5 {"max-replicas":1}', 400, /cannot expire/],
      ['POST config/schedule?ttlSecond=5 {"merge-schedule-limit":1}', 400, /omit ttlSecond/],
      ['POST config?ttlSecond=-1 {}', 400, /from 0 to 86400/],
      [`POST config {"max-replicas":${'['.repeat(100_000)}${']'.repeat(100_000)}}`, 400, /nested/],
      ['POST schedulers {"name":"x"}', 400, /balance-leader-scheduler/],
      ['DELETE schedulers/x', 404, /there are evict-/],
      ['POST schedulers {"name":"evict-leader-scheduler","store_id":999}', 400, /there are \d/],
      ['POST operators {"name":"x"}', 400, /transfer-leader, /],
      [
        `POST operators {"name":"transfer-leader","region_id":${region},"to_store_id":999}`,
        400,
        /a store that has region \d+ \(\d/,
      ],
      [`POST operators {"name":"split-region","region_id":${region}}`, 400, /too little data/],
      [
        `POST operators {"name":"split-region","region_id":${region},"policy":"usekey","keys":["${hex('z')}"]}`,
        400,
        /is not in region/,
      ],
      ['POST regions/split {"split_keys":["61"]}', 400, /memcomparable/],
      ['POST config/rule {"group_id":"g","id":"r","role":"x"}', 400, /voter, leader/],
      ['DELETE config/rule/pd/default', 400, /with these rules/],
      ['POST config/placement-rule []', 400, /with these rules/],
      ['DELETE members/name/x', 404, /it has pd-1/],
      ['DELETE members/name/pd-1', 400, /last voter/],
      ['POST leader/resign', 400, /no other voter/],
      ['POST members/name/x {"leader-priority":1}', 404, /it has pd-1/],
      ['POST members/name/pd-1 {}', 400, /must have a leader-priority/],
      ['POST members/name/pd-1 {"leader-priority":"high"}', 400, /leader-priority must/],
      ['POST members/name/pd-1 {"leader-priority":3e9}', 400, /2147483647/],
    ]
    for (const [line, code, error] of cases)
      t.match(await http(cluster, line), { code, json: { code: String, error } }, line.substring(0, 80))
    t.same(await state(), before)

    await http(cluster, 'POST config/rule {"group_id":"pd","id":"default","role":"voter","count":2}')
    t.match(await http(cluster, 'POST config {"max-replicas":5}'), { code: 400, text: /would have no effect/ })

    const odd = ['null', '[]', '[null]', '{}', '-1', '1e999', '"__proto__"', '{"__proto__":{"toString":1}}']
    const fields = [
      'name',
      'rate',
      'labels',
      'id',
      'group_id',
      'rules',
      'delay',
      'split_keys',
      'start_key',
      'schedule',
      'leader',
    ]
    const bodies = [...odd, ...odd.map(value => `{${fields.map(field => `"${field}":${value}`).join()}}`)]
    const lines = all.flatMap(({ method, path }) =>
      [store, 'all', '%FF%'].flatMap(part =>
        (method === 'POST' || method === 'PATCH' ? bodies : ['']).map(
          body => `${method} ${path.replace(/{\w+}/g, String(part))} ${body}`,
        ),
      ),
    )
    const broken: string[] = []
    for (const line of new Set(lines)) if ((await http(cluster, line)).code >= 500) broken.push(line)
    t.same(broken, [], 'no nonsense breaks a handler')
  }),
)

t.test('only loopback changes anything, at the leader and by way of another member', t =>
  play(t, { members: 3, stores: 0 }, async cluster => {
    const codes = new Set<number>()
    for (const { method, path } of all.filter(route => route.method !== 'GET')) {
      for (const member of cluster.members.keys()) {
        for (const trust of ['none', 'token'] as const)
          codes.add((await http(cluster, `${method} ${path} {}`, { member, trust })).code)
      }
    }
    t.same([...codes], [403])
    t.equal((await http(cluster, 'GET stores', { trust: 'none' })).code, 200)
  }),
)

t.test('on the client port, an unknown id gets an empty result, also from a route that responds in pieces', t =>
  play(t, { members: 1, stores: 1 }, async cluster => {
    const pages = cluster.pages.get(cluster.leader)!
    for (const [path, empty] of [
      ['region/id', {}],
      ['regions/store', { count: 0, regions: [] }],
    ] as const) {
      for (const id of [0, 999]) {
        const page = await pages.page({ ...requestOf(`GET ${path}/${id}`), port: 'standard' })
        t.strictSame(JSON.parse(Buffer.from(bytesPage(page!).body).toString()), empty, `${path}/${id}`)
      }
    }
  }),
)
