/** The API while PD's leader changes, and over many regions. */
import t from 'tap'
import { utf8 } from '../../../src/common/encoding/bytes.js'
import { storeId } from '../../../src/common/ids.js'
import { apiLabel } from '../../../src/gateway/store-labels.js'
import { allKeys, ClientKeys } from '../../../src/http/pd-api/keys.js'
import { play } from '../../pd/cluster-kit.js'
import { beat, peer, store } from '../../pd/samples.js'
import { http } from './kit.js'

t.test('a setting outlives all members; a request outlives the leader', t =>
  play(t, { members: 3, stores: 1 }, async cluster => {
    await cluster.until('the change', async () => (await http(cluster, 'POST config {"max-replicas":5}')).code === 200)
    const names = [...cluster.members.keys()]
    for (const name of names) cluster.kill(name)
    await cluster.startMember('pd-1')
    t.match(await http(cluster, 'GET config'), { code: 503, text: /more than half of the members/ })
    t.match(await http(cluster, 'GET members'), { code: 200, json: { members: { length: 3 }, leader: undefined } })
    for (const name of names.slice(1)) await cluster.startMember(name)
    for (const member of names)
      t.match((await http(cluster, 'GET config/rules', { member })).json, [{ count: 5 }], member)

    const fromMs = cluster.now
    cluster.cut(cluster.leader, cluster.followers)
    const change = http(cluster, 'POST config {"max-replicas":7}')
    t.match(await http(cluster, 'GET cluster'), { code: 200, json: { max_peer_count: 5 } })
    t.ok(cluster.now - fromMs < 5_000, 'a read does not wait for a leader that hangs')
    t.match(await change, { code: 503, text: /may or may not have been made/ }, 'a change is not sent twice')
  }),
)

t.test('a long list comes in small pieces, whole although the leader dies on the way', t =>
  play(t, { members: 3, stores: 0 }, async cluster => {
    const ids = Array.from({ length: 3_000 }, (_, at) => 1_000 + at)
    const border = (id: number): string => (id === 1_000 || id === 4_000 ? '' : String(id))
    const { tree } = cluster.members.get(cluster.leader)!.leadership!
    for (const id of ids) {
      tree.putHeartbeat({
        ...beat({ id, start: border(id), end: border(id + 1), peers: [peer(id + 10_000, 1)] }),
        approximateKeys: (id * 7) % 3_000,
      })
    }
    await cluster.sleep(3_000)
    t.match((await http(cluster, 'GET regions/keys?limit=3')).json, {
      count: 3,
      regions: [2_999, 2_998, 2_997].map(keys => ({ approximate_keys: keys })),
    })
    t.match((await http(cluster, 'GET stats/region')).json, { count: 3_000, storage_keys: 2_999 * 1_500 })
    t.match((await http(cluster, 'GET regions/key?key=2000&limit=1025')).json, {
      count: 1_025,
      regions: { length: 1_025, 1_024: { id: 3_024 } },
    })
    t.same((await http(cluster, 'GET regions/range-holes')).json, [])
    t.match(
      await http(cluster, 'GET regions/check/miss-peer'),
      { code: 503, text: /no store has confirmed/ },
      'ignorance is not health',
    )
    t.match(await http(cluster, 'GET regions/replicated'), { code: 200, json: 'PENDING' }, 'TiDB does not retry this')
    const pieces: number[] = []
    const { json } = await http(cluster, 'GET regions', {
      onPiece: bytes => {
        if (pieces.push(bytes) === 3) cluster.kill(cluster.leader)
      },
    })
    t.equal((json as { regions: { id: number }[] }).regions.map(region => region.id).join(), ids.join())
    t.ok(pieces.length > 3 && Math.max(...pieces) < 100_000)
  }),
)

t.test('with API version 1 keys are those of its clients', async t => {
  const keys = new ClientKeys(new Map([[storeId(1), store(1, { labels: { [apiLabel]: '1' } })]]))
  const range = keys.range(utf8('a'), utf8(''))
  t.same(
    [keys.hex(range), keys.hex(allKeys)],
    [
      ['61', ''],
      ['', ''],
    ],
  )
  t.not(range.end, '', "karst's own keys are beyond it")
})
