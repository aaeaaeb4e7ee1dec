/** The requests that pd-ctl v8.5 and PD's Go client send, to a member that follows, with the fields that they read and what they bring about. */
import t, { type Test } from 'tap'
import { storeId } from '../../../src/common/ids.js'
import { routeFor } from '../../../src/http/pd-api/api.js'
import { pdRoutes } from '../../../src/http/routes.js'
import { engineKey, play, type Cluster } from '../../pd/cluster-kit.js'
import { escaped, hex, http, informed, requestOf } from './kit.js'

const unasked = new Set(pdRoutes)
const size = /^[\d.]+([KMGT]i)?B$/
const time = /^\d{4}-.*Z$/
const duration = /^(\d+h)?(\d+m)?[\d.]+m?s$/
/** The prefix of the raw keys of these tests, in hex or percent-encoded. */
const keyPattern = /72%?00%?00%?00/
const none = { length: 0 }

/** @param command  of pd-ctl; in brackets: of another client */
type Ctl = (command: string, request: string, expected?: unknown) => Promise<string>

function session(name: string, stores: number, script: (ctl: Ctl, cluster: Cluster, t: Test) => Promise<void>): void {
  t.test(name, t =>
    play(t, { members: 3, stores }, async cluster => {
      await cluster.split('g', 'm')
      await cluster.sleep(6_000)
      await informed(cluster)
      await script(
        async (command, request, expected = String) => {
          const sent = requestOf(request)
          const { route } = routeFor(sent)
          unasked.delete(route)
          const answer = await http(cluster, request)
          const parts = { path: sent.path, query: sent.search, body: sent.body, response: answer.text }
          const withKeys = Object.entries(parts).flatMap(([part, text]) => (keyPattern.test(text) ? [part] : []))
          t.same(
            withKeys.filter(part => !route.keys.some(listed => listed === part)),
            [],
            `the row of ${route.name} says where its keys are`,
          )
          t.match(answer, { code: 200, json: expected }, command, { text: answer.text })
          return answer.text
        },
        cluster,
        t,
      )
    }),
  )
}

async function regionAt(
  cluster: Cluster,
  key: string,
): Promise<{ id: number; leader: number; followers: number[]; others: number[]; voters: number[] }> {
  const {
    region: { regionId: id, peers },
    leader,
  } = (await cluster.pd.getRegion(engineKey(key)))!
  const voters = peers
    .filter(peer => peer.role === 'voter')
    .map(peer => peer.storeId)
    .sort()
  const others = [...cluster.storeIds.values()].filter(store => peers.every(peer => peer.storeId !== store))
  return {
    id,
    leader: leader?.storeId ?? 0,
    voters,
    others,
    followers: voters.filter(store => store !== leader?.storeId),
  }
}

const shows = (cluster: Cluster, request: string, pattern: RegExp): Promise<number> =>
  cluster.until(`${request}: ${pattern}`, async () => pattern.test((await http(cluster, request)).text))

session('cluster and members', 3, async (ctl, cluster, t) => {
  const {
    leader,
    followers: [, heir = ''],
    pd,
  } = cluster
  const member = { name: leader, member_id: cluster.memberId(leader), client_urls: [`http://${leader}:2379`] }
  const { leader: store } = await regionAt(cluster, 'a')
  await ctl('ping', 'GET ping', null)
  await ctl('(version)', 'GET version', { version: /^\d/ })
  await ctl('(status)', 'GET status', { version: /^\d/, start_timestamp: Number })
  t.match(await ctl('cluster', 'GET cluster', { max_peer_count: 3 }), `"id":${pd.clusterId},`, 'with all 64 bits')
  await ctl('cluster status', 'GET cluster/status', { is_initialized: true })
  await ctl('member', 'GET members', {
    header: { cluster_id: Number },
    members: { length: 3 },
    leader: member,
    etcd_leader: member,
  })
  await ctl('member leader show', 'GET leader', member)
  await ctl('health', 'GET health', [{ health: true }, { health: true }, { health: true }])
  await shows(cluster, 'GET min-resolved-ts', /true/)
  await ctl('min-resolved-ts', 'GET min-resolved-ts?scope=cluster', {
    min_resolved_ts: Number,
    stores_min_resolved_ts: { [store]: Number },
  })
  await ctl('(of a store)', `GET min-resolved-ts/${store}`, { is_real_time: true, persist_interval: duration })
  const ts = await pd.tso(1)
  await cluster
    .channel(`${leader}:2379`)
    .call('SetGcBarrier', { owner: 'br', ts, reason: '', ttlMs: 60_000 }, { timeoutMs: 1_000 })
  t.match(
    await ctl('service-gc-safepoint', 'GET gc/safepoint', { service_gc_safe_points: [{ service_id: 'br' }] }),
    `"safe_point":${ts}`,
  )
  await ctl('service-gc-safepoint delete', 'DELETE gc/safepoint/br')
  await ctl('service-gc-safepoint', 'GET gc/safepoint', { service_gc_safe_points: none, gc_safe_point: Number })
  await ctl('log debug', 'POST admin/log "debug"')
  t.ok(cluster.logged.has(`${cluster.followers[0]} level debug`))
  await ctl('member leader transfer', `POST leader/transfer/${heir}`)
  t.equal(cluster.leader, heir)
  const termOf = (): number => cluster.members.get(heir)!.describe().term
  const term = termOf()
  await ctl('member leader resign', 'POST leader/resign')
  await cluster.sleep(3_000)
  t.same([cluster.leader === heir, termOf()], [false, term + 1], 'once')
  await ctl('member leader_priority', `POST members/name/${heir} {"leader-priority":5}`, 'success')
  await shows(cluster, 'GET leader', new RegExp(`"name":"${heir}".*"leader_priority":5`))
  await ctl('member leader_priority', `POST members/name/${heir} {"leader-priority":0}`)
  const dead = cluster.followers[1]!
  cluster.kill(dead)
  await shows(cluster, 'GET health', new RegExp(`${dead}:2379"],"health":false`))
  await ctl('member delete name', `DELETE members/name/${dead}`)
  await ctl('member delete id', `DELETE members/id/${cluster.memberId(cluster.leader)}`)
  t.equal(cluster.members.get(cluster.leader)!.members().length, 1)
})

session('stores', 4, async (ctl, cluster) => {
  const {
    leader: id,
    others: [spare = 0],
  } = await regionAt(cluster, 'a')
  await ctl('store', 'GET stores', { count: 4, stores: { length: 4 } })
  await ctl('store label', `POST store/${id}/label {"zone":"east","rack":"r1"}`)
  await ctl('store label --rewrite', `POST store/${id}/label?force=true {"zone":"west","host":"h"}`)
  await ctl('store label --delete', `DELETE store/${id}/label "host"`)
  await ctl('label', 'GET labels', { length: 1, 0: { key: 'zone', value: 'west' } })
  await ctl('label store', 'GET labels/stores?name=zone&value=west', { count: 1, stores: [{ store: { id } }] })
  await ctl('store weight', `POST store/${id}/weight {"leader":2,"region":1.5}`)
  await ctl('store ID', `GET store/${id}`, {
    store: {
      id,
      address: /:20160$/,
      state: 0,
      node_state: 1,
      state_name: 'Up',
      version: 'test',
      labels: [{ key: 'zone' }],
    },
    status: {
      capacity: size,
      available: size,
      used_size: size,
      leader_count: 3,
      leader_weight: 2,
      leader_score: 1.5,
      leader_size: Number,
      region_count: 3,
      region_weight: 1.5,
      region_score: 2,
      region_size: Number,
      start_ts: time,
      last_heartbeat_ts: time,
      uptime: duration,
    },
  })
  await ctl('store limit ID', `POST store/${spare}/limit {"rate":7}`)
  await ctl('store limit', 'GET stores/limit', {
    [spare]: { 'add-peer': 7, 'remove-peer': 7 },
    [id]: { 'add-peer': 15 },
  })
  await ctl('store limit all', 'POST stores/limit {"rate":100}')
  await ctl('store limit all zone west', 'POST stores/limit {"rate":50,"labels":{"zone":"west"}}')
  await ctl('store limit add-peer', 'GET stores/limit?type=add-peer', {
    [spare]: { 'add-peer': 100 },
    [id]: { 'add-peer': 50 },
  })
  await ctl('config set', 'POST config {"replica-schedule-limit":0}')
  await ctl('store delete', `DELETE store/${id}`)
  await cluster.sleep(3_000)
  await ctl('store --state Offline', 'GET stores?state=1', {
    count: 1,
    stores: [{ store: { id, state: 1, node_state: 2 } }],
  })
  await ctl('region check offline-peer', 'GET regions/check/offline-peer', { count: 3 })
  await ctl('(progress)', `GET stores/progress?id=${id}`, {
    action: 'removing',
    store_id: id,
    progress: 0,
    left_seconds: Number,
  })
  await ctl('store cancel-delete', `POST store/${id}/state?state=Up`)
  await ctl('store check up', 'GET stores/check?state=Up', { count: 4 })
  await ctl('config set', 'POST config {"replica-schedule-limit":8}')
  await ctl('(offline)', `POST store/${id}/state?state=Offline`)
  await shows(cluster, `GET store/${id}`, /Tombstone/)
  cluster.kill(cluster.nameOf(storeId(id)))
  await ctl('store', 'GET stores', { count: 3 })
  await shows(cluster, 'GET trend', new RegExp(`"kind":"region","from":${id},"to":${spare},"count":3`))
  cluster.kill(cluster.nameOf(storeId(spare)))
  await cluster.sleep(25_000)
  await ctl('store check disconnected', 'GET stores/check?state=Disconnected', {
    count: 1,
    stores: [{ store: { id: spare } }],
  })
  await ctl('region check down-peer', 'GET regions/check/down-peer', { count: 3 })
})

session('regions and their load', 3, async (ctl, cluster) => {
  const [
    left,
    {
      id,
      leader,
      followers: [follower = 0],
    },
    right,
  ] = [await regionAt(cluster, 'a'), await regionAt(cluster, 'h'), await regionAt(cluster, 'z')]
  const region = {
    id,
    start_key: hex('g'),
    end_key: hex('m'),
    epoch: { conf_ver: Number, version: 3 },
    leader: { id: Number, store_id: leader, role_name: 'Voter' },
    peers: { length: 3 },
    written_bytes: Number,
    read_bytes: Number,
    approximate_size: Number,
    approximate_keys: Number,
  }
  const only = (one: number): object => ({ count: 1, regions: [{ id: one }] })
  await ctl('region', 'GET regions', { count: 3, regions: [{ id: left.id }, region, { id: right.id }] })
  await ctl('(count)', 'GET regions/count', { count: 3 })
  await ctl('(a page)', `GET regions?key=${hex('h')}&limit=1`, { count: 3, regions: { length: 1, 0: { id } } })
  await ctl('(pages without a limit)', `GET regions?key=${hex('h')}`, {
    count: 3,
    regions: { length: 2, 1: { id: right.id } },
  })
  await ctl('(explain a region)', `GET region/explain/${id}`, {
    region: { ...region, term: Number, down_peers: none },
    replicas: String,
  })
  await ctl('region ID', `GET region/id/${id}`, region)
  await ctl('region key', `GET region/key/${escaped('g')}`, region)
  await ctl('(hex key)', `GET region/key/${hex('h')}?format=hex`, region)
  await ctl('region scan', 'GET regions/key?key=&limit=1024', { count: 3 })
  await ctl('region keys', `GET regions/key?key=${escaped('g')}&end_key=${escaped('m')}`, only(id))
  await ctl('region keys, limit', `GET regions/key?key=${escaped('g')}&end_key=&limit=1`, only(id))
  await ctl('region sibling', `GET regions/sibling/${id}`, { count: 2, regions: [{ id: left.id }, { id: right.id }] })
  await ctl('region store', `GET regions/store/${follower}?type=all`, { count: 3 })
  await ctl('region store --type', `GET regions/store/${follower}?type=leader`, { count: 0 })
  for (const kind of [
    'miss-peer',
    'extra-peer',
    'pending-peer',
    'down-peer',
    'learner-peer',
    'oversized-region',
    'empty-region',
    'undersized-region',
  ]) {
    await ctl(`region check ${kind}`, `GET regions/check/${kind}`, { count: /^(empty|under)/.test(kind) ? 3 : 0 })
  }
  await ctl('region check hist-size', 'GET regions/check/hist-size?bound=10', [{ start: 0, end: 9, count: 3 }])
  await ctl('region check hist-keys', 'GET regions/check/hist-keys?bound=10000', [{ start: 0, end: 9_999, count: 3 }])
  await ctl('(stats)', `GET stats/region?start_key=${escaped('g')}&end_key=`, {
    count: 2,
    store_leader_count: { [leader]: 2 },
    store_peer_count: { [follower]: 2 },
  })
  await ctl('(forget)', `DELETE admin/cache/region/${id}`)
  await ctl('region range-holes', 'GET regions/range-holes', { length: 1, 0: [hex('g'), hex('m')] })
  await ctl('(replicated)', 'GET regions/replicated?startKey=&endKey=', 'PENDING')
  await shows(cluster, 'GET regions/replicated', /REPLICATED/)
  const { raw } = cluster.client()
  await raw.put('z', 'value')
  const stop = cluster.load(round => Promise.all([raw.put(`h${round}`, 'v'.repeat(10_000)), raw.get('z')]), 100)
  await cluster.sleep(25_000)
  for (const path of ['writeflow', 'writequery', 'size', 'keys', 'version'])
    await ctl(`region top ${path}`, `GET regions/${path}?limit=1`, only(id))
  for (const path of ['readflow', 'readquery'])
    await ctl(`region top ${path}`, `GET regions/${path}?limit=1`, only(right.id))
  await ctl('region topconfver', 'GET regions/confver', { count: 3 })
  const about10 = /^(8|9|10|11)$/
  const about100k = /^(8|9|10)\d{4}$/
  const hot = (isLeader: boolean): object => ({
    regions_count: 1,
    statistics: [{ region_id: id, is_leader: isLeader, flow_bytes: about100k, flow_query: about10 }],
  })
  await ctl('hot write', 'GET hotspot/regions/write', {
    as_leader: { [leader]: hot(true), [follower]: { regions_count: 0 } },
    as_peer: { [follower]: hot(false) },
  })
  await ctl('hot read ID', `GET hotspot/regions/read?store_id=${leader}`, {
    as_leader: { [leader]: { statistics: [{ region_id: right.id }] } },
  })
  await ctl('hot store', 'GET hotspot/stores', {
    'bytes-write-rate': { [leader]: about100k },
    'query-read-rate': { [leader]: about10 },
  })
  await ctl('(trend)', 'GET trend?from=1', {
    stores: { length: 3, 0: { id: leader, hot_write_flow: about100k } },
    history: { start: 1, entries: Array },
  })
  await stop()
  await ctl(
    'operator add split-region',
    `POST operators {"name":"split-region","region_id":${id},"policy":"approximate"}`,
  )
  await ctl('(split)', `POST regions/split {"split_keys":["${hex('x')}","${hex('b')}","${hex('m')}"]}`, {
    'processed-percentage': 100,
    'regions-id': { length: 3 },
  })
  await ctl('(count)', 'GET regions/count', { count: 6 })
  await ctl('(scatter)', 'POST regions/scatter {"start_key":"","end_key":""}', { 'processed-percentage': 100 })
  await shows(cluster, `GET regions/store/${follower}?type=leader`, /"count":2/)
})

session('operators', 5, async (ctl, cluster, t) => {
  const {
    id,
    leader,
    followers: [a, b],
    others: [c, d],
  } = await regionAt(cluster, 'h')
  const start = (name: string, fields: object): Promise<string> =>
    ctl(`operator add ${name}`, `POST operators ${JSON.stringify({ name, region_id: id, ...fields })}`)
  const run = async (name: string, fields: object, voters: readonly unknown[]): Promise<void> => {
    await start(name, fields)
    await shows(cluster, `GET operators/${id}`, /status: SUCCESS/)
    t.same((await regionAt(cluster, 'h')).voters, [...voters].sort())
  }
  await ctl('config set halt-scheduling', 'POST config {"halt-scheduling":"true","enable-region-merge":"true"}')
  for (const path of [`operators/${id}`, 'operators']) {
    await start('transfer-leader', { to_store_id: b })
    await ctl('operator show', 'GET operators', [new RegExp(`^admin-transfer-leader .*region:${id},.*store ${b}`)])
    await ctl('operator show region', 'GET operators?kind=region', none)
    await ctl('operator remove', `DELETE ${path}`)
    await ctl('operator check', `GET operators/${id}`, /^status: CANCEL/)
  }
  await run('transfer-leader', { to_store_id: a }, [leader, a, b])
  t.equal((await regionAt(cluster, 'h')).leader, a)
  await run('add-peer', { store_id: c }, [leader, a, b, c])
  await ctl('region check extra-peer', 'GET regions/check/extra-peer', { count: 1, regions: [{ id }] })
  await run('remove-peer', { store_id: b }, [leader, a, c])
  await run('transfer-peer', { from_store_id: c, to_store_id: d }, [leader, a, d])
  await run('transfer-region', { to_store_ids: [b, c, d] }, [b, c, d])
  await run('add-learner', { store_id: a }, [b, c, d])
  await ctl('region check learner-peer', 'GET regions/check/learner-peer', {
    count: 1,
    regions: [{ peers: { 3: { is_learner: true, role: 1 } } }],
  })
  await ctl('operator history', 'GET operators/records?from=1', { 0: /admin-add-learner.*finishAt:/ })
  await ctl('config set halt-scheduling', 'POST config {"halt-scheduling":"false"}')
  await start('split-region', { region_id: (await regionAt(cluster, 'z')).id, policy: 'usekey', keys: [hex('t')] })
  await cluster.sleep(15_000)
  await ctl('(count)', 'GET regions/count', { count: 4 })
  await start('merge-region', {
    source_region_id: (await regionAt(cluster, 'n')).id,
    target_region_id: (await regionAt(cluster, 'z')).id,
  })
  await shows(cluster, 'GET regions/count', /3/)
  await start('scatter-region', {})
  await shows(cluster, `GET operators/${id}`, /SUCCESS.*scatter-region/)
})

session('schedulers', 3, async (ctl, cluster, t) => {
  const {
    id,
    leader,
    followers: [a = 0, b],
  } = await regionAt(cluster, 'h')
  const evict = 'evict-leader-scheduler'
  await ctl('scheduler add evict-leader', `POST schedulers {"name":"${evict}","store_id":${leader}}`)
  await ctl(
    'scheduler add evict-leader, again',
    `POST scheduler-config/${evict}/config {"name":"${evict}","store_id":${a}}`,
  )
  await ctl('scheduler config', `GET scheduler-config/${evict}/list`, {
    'store-id-ranges': { [leader]: [{ 'start-key': /^$/ }], [a]: Array },
  })
  await shows(cluster, `GET store/${b}`, /"leader_count":3/)
  await ctl('scheduler remove evict-leader-ID', `DELETE scheduler-config/${evict}/delete/${a}`)
  t.match(await ctl('scheduler show', 'GET schedulers', { length: 6 }), `"${evict}"`)
  await ctl('scheduler remove', `DELETE schedulers/${evict}`)
  await ctl('scheduler show', 'GET schedulers', { length: 5 })
  await ctl(
    'scheduler add scatter-range',
    `POST schedulers {"name":"scatter-range-scheduler","range_name":"t","start_key":"${escaped('g')}","end_key":""}`,
  )
  await ctl('scheduler config', 'GET scheduler-config/scatter-range-scheduler-t/list', {
    'range-name': 't',
    'start-key': hex('g'),
  })
  await ctl('scheduler pause all', 'POST schedulers/all {"delay":5}')
  await ctl('scheduler resume', 'POST schedulers/balance-region-scheduler {"delay":0}')
  await ctl('scheduler show --status paused', 'GET schedulers?status=paused&timestamp=true', {
    length: 5,
    0: { name: String, resume_at: time },
  })
  await ctl('scheduler describe', 'GET schedulers/diagnostic/balance-leader-scheduler', {
    status: 'paused',
    summary: String,
    timestamp: Number,
  })
  await cluster.sleep(7_000)
  await ctl('scheduler show --status paused', 'GET schedulers?status=paused', none)
  await ctl('(explain)', `GET explain/region/${id}`, { facts: { 0: /leader on store/ } })
})

session('configuration and rules', 4, async (ctl, cluster, t) => {
  await ctl(
    'config set',
    'POST config {"max-merge-region-size":20,"schedule.split-merge-interval":"1h30m","location-labels":"zone,host"}',
  )
  t.equal(cluster.members.get(cluster.leader)!.leadership!.config.maxMergeRegionBytes, 20 << 20)
  const schedule = {
    'max-merge-region-size': 20,
    'split-merge-interval': '1h30m0s',
    'low-space-ratio': 0.8,
    'store-limit': Object,
  }
  const replication = {
    'max-replicas': 3,
    'location-labels': 'zone,host',
    'strictly-match-label': /^false$/,
    'enable-placement-rules': String,
  }
  await ctl('(send back)', `POST config/schedule ${await ctl('config show schedule', 'GET config/schedule', schedule)}`)
  await ctl(
    '(send back)',
    `POST config/replicate ${await ctl('config show replication', 'GET config/replicate', replication)}`,
  )
  await ctl('config show', 'GET config', { schedule, replication })
  await ctl('(defaults)', 'GET config/default', { replication: { 'location-labels': 'zone,rack,host' } })
  await ctl('config show cluster-version', 'GET config/cluster-version', 'test')
  await ctl('config show replication-mode', 'GET config/replication-mode', { 'replication-mode': 'majority' })
  const bundles = await ctl('rule-bundle load', 'GET config/placement-rule', [
    { group_id: 'pd', group_index: 0, rules: [{ location_labels: ['zone', 'host'] }] },
  ])
  const rule = (id: string, more = {}): string =>
    JSON.stringify({
      group_id: 'g',
      id,
      start_key: hex('m'),
      end_key: '',
      role: 'learner',
      is_witness: false,
      count: 1,
      ...more,
    })
  await ctl('(set)', `POST config/rule ${rule('a1')}`)
  await shows(cluster, 'GET regions/check/learner-peer', /"count":1/)
  await ctl('(set many)', `POST config/rules [${rule('a2')},${rule('b')}]`)
  await ctl('placement-rules show', 'GET config/rules', { length: 4 })
  await ctl(
    'placement-rules save',
    `POST config/rules/batch [${rule('a', { action: 'del', delete_by_id_prefix: true })},${rule('c', { action: 'add', delete_by_id_prefix: false })}]`,
  )
  await ctl('(delete)', 'DELETE config/rule/g/b')
  await ctl('rule-group set', 'POST config/rule_group {"id":"g","index":7,"override":false}')
  await ctl('rule-group show', 'GET config/rule_groups', [{ id: 'pd' }, { id: 'g', index: 7 }])
  await ctl('(reset)', 'DELETE config/rule_group/g')
  await ctl('rule-group show ID', 'GET config/rule_group/g', { id: 'g', index: 0 })
  await ctl('placement-rules show --group', 'GET config/rules/group/g', { length: 1, 0: { id: 'c' } })
  await ctl('placement-rules show --group --id', 'GET config/rule/g/c', JSON.parse(rule('c')))
  await ctl('placement-rules show --region', `GET config/rules/region/${(await regionAt(cluster, 'z')).id}`, {
    length: 2,
  })
  await ctl('(of a key)', `GET config/rules/key/${hex('a')}`, { length: 1 })
  await ctl('rule-bundle set', `POST config/placement-rule/g {"group_id":"g","group_index":2,"rules":[${rule('d')}]}`)
  await ctl(
    'rule-bundle save --partial',
    'POST config/placement-rule?partial=true [{"group_id":"h","group_index":3,"rules":null}]',
  )
  await ctl('rule-bundle get', 'GET config/placement-rule/g', { group_index: 2, rules: { length: 1, 0: { id: 'd' } } })
  await ctl('rule-bundle delete', 'DELETE config/placement-rule/h')
  await ctl('rule-group show', 'GET config/rule_groups', { length: 2 })
  await ctl('rule-bundle save', `POST config/placement-rule ${bundles}`)
  t.equal(await ctl('rule-bundle load', 'GET config/placement-rule', Array), bundles)
  await ctl('config set max-replicas', 'POST config {"max-replicas":4}')
  await ctl('region check miss-peer', 'GET regions/check/miss-peer', { count: 3 })
  await shows(cluster, 'GET regions/check/miss-peer', /"count":0/)
})

session('region label rules', 3, async (ctl, cluster) => {
  const rule = (id: string, value: string, index: number, start: string) => ({
    id,
    index,
    labels: [{ key: 'merge_option', value }],
    rule_type: 'key-range',
    data: [{ start_key: hex(start).toLowerCase(), end_key: '' }],
  })
  const table = rule('schema/test/t', 'deny', 2, 'g')
  const partition = rule('schema/test/t/p0', 'allow', 3, 'm')
  await ctl('(ALTER TABLE ATTRIBUTES)', `POST config/region-label/rule ${JSON.stringify(table)}`)
  await ctl('(one)', 'GET config/region-label/rule/schema%2Ftest%2Ft', table)
  await ctl(
    '(TRUNCATE)',
    `PATCH config/region-label/rules ${JSON.stringify({ sets: [partition], deletes: ['unknown'] })}`,
  )
  await ctl('(by ids)', `GET config/region-label/rules/ids ["unknown","${partition.id}"]`, { length: 1, 0: partition })
  for (const [key, labels] of [
    ['a', none],
    ['h', [{ value: 'deny' }]],
    ['z', { length: 1, 0: { value: 'allow' } }],
  ] as const) {
    await ctl('(of a region)', `GET region/id/${(await regionAt(cluster, key)).id}/labels`, labels)
  }
  await ctl('(DROP)', `PATCH config/region-label/rules {"sets":null,"deletes":["${partition.id}"]}`)
  await ctl('(all)', 'GET config/region-label/rules', { length: 1, 0: table })
  await ctl('(delete)', 'DELETE config/region-label/rule/schema%2Ftest%2Ft')
  await ctl('(all)', 'GET config/region-label/rules', none)
})

session('nodes, each of which is one store here', 4, async (ctl, cluster, t) => {
  const { leader: store } = await regionAt(cluster, 'a')
  const node = `node/store-${store}`
  await ctl('(all)', 'GET nodes', { count: 4, one_voter_per_node: false })
  await shows(cluster, `GET ${node}`, /"is_safe_to_stop":true/)
  await ctl('(one)', `GET ${node}`, { store_ids: [store], stores_up: 1 })
  await ctl('(maintenance)', `POST ${node}/maintenance`)
  await shows(cluster, `GET ${node}`, /"leader_count":0/)
  await ctl('(its end)', `DELETE ${node}/maintenance`)
  t.notMatch(await ctl('scheduler show', 'GET schedulers', Array), /evict-leader/)
  await ctl('(remove)', `DELETE ${node}`)
  await shows(cluster, 'GET nodes', /"count":3/)
  t.notOk((await regionAt(cluster, 'a')).voters.includes(store))
})

session('keyspaces', 1, async ctl => {
  const shop = { id: 1, name: 'shop', state: 'ENABLED' }
  await ctl('keyspace create', 'POST ../v2/keyspaces {"name":"shop"}', shop)
  await ctl('keyspace list', 'GET ../v2/keyspaces', { keyspaces: [{ name: 'DEFAULT' }, shop], next_page_token: /^$/ })
  await ctl('keyspace show name', 'GET ../v2/keyspaces/shop', shop)
  await ctl('keyspace show id', 'GET ../v2/keyspaces/id/1', shop)
  await ctl('keyspace update-config', 'PATCH ../v2/keyspaces/shop/config {"config":{"a":"b"}}', { config: { a: 'b' } })
  await ctl('keyspace update-state', 'PUT ../v2/keyspaces/shop/state {"state":"disabled"}', { state: 'DISABLED' })
})

session('timestamps', 3, async (ctl, cluster, t) => {
  const ahead = (await cluster.pd.tso(1)) + (1_000n << 18n)
  await ctl('(BR)', `POST admin/reset-ts {"tso":"${ahead}"}`)
  t.ok((await cluster.pd.tso(1)) > ahead)
})

t.test('every route was requested', async t => {
  t.same(
    [...unasked].map(({ method, path }) => `${method} ${path}`),
    [],
  )
})
