import t from 'tap'
import { storeId } from '../../../src/common/ids.js'
import { leaderRefusal, moveRefusal } from '../../../src/pd/core/placement.js'
import { RegionRecord } from '../../../src/pd/core/regions/region-record.js'
import type { StoreView } from '../../../src/pd/core/stores/store-view.js'
import { beat, peer } from '../samples.js'
import { storeAt } from './rules-model.js'

const config = { locationLabels: ['zone', 'host'] }
const view = (id: number, zone: string, host = `h${id}`): StoreView => storeAt(id, { zone, host })
const views = [view(1, 'a'), view(2, 'b'), view(3, 'c'), view(4, 'c'), view(5, 'a')]
const stores = new Map(views.map(one => [one.meta.storeId, one]))
const region = RegionRecord.fromHeartbeat(
  beat({ peers: [peer(11, 1), peer(12, 2), peer(13, 3, 'learner')], leader: peer(11, 1) }),
)
const to = (id: number): StoreView => stores.get(storeId(id))!

t.test('a replica moves for balance only where the region is spread as well as before', async t => {
  t.equal(moveRefusal(region, peer(13, 3), to(4), stores, config), undefined)
  t.equal(moveRefusal(region, peer(13, 3), to(5), stores, config), 'store 5 is less isolated from the other replicas')
  t.equal(moveRefusal(region, peer(13, 3), to(2), stores, config), 'store 2 has a replica already')
})

t.test('a leader is always a voter', async t => {
  t.equal(leaderRefusal(region, peer(12, 2)), undefined)
  t.equal(leaderRefusal(region, peer(13, 3)), 'peer 13 is not a voter')
})
