/** PD's count of the quorums without one store or one member. nodes.test.ts and node-requests.test.ts have whole nodes. */
import t from 'tap'
import type { PeerRole } from '../../../src/common/cluster/region.js'
import { peerId } from '../../../src/common/ids.js'
import { hostNameOf } from '../../../src/meta/host-name.js'
import { nodeLabel } from '../../../src/meta/nodes.js'
import type { PdVoter } from '../../../src/pd/core/member-hosts.js'
import { RegionRecord } from '../../../src/pd/core/regions/region-record.js'
import type { RegionBeat } from '../../../src/wire/messages.js'
import { mib, Model } from '../model-kit.js'

/** The only region is on the first three stores. The fifth shares a node with the first. */
function modelOf(): Model {
  const model = new Model(0, { tickMs: 1_000, regionScheduleLimit: 0, leaderScheduleLimit: 0 })
  const stores = 'abcda'.split('').map(name => model.addStore({ [nodeLabel]: name }))
  model.fill(1, () => stores.slice(0, 3), mib)
  model.run(22_000)
  return model
}
const why = (model: Model, at: number): string =>
  model.explain('store-stop', model.stores[at]!.storeId).obstacles.join()

t.test('pending replicas, learners, joint configurations and a single replica', async t => {
  const model = modelOf()
  const { tree } = model.pd.leadership
  const [id] = tree.byStore.on(model.stores[0]!.storeId)
  const whyWith = (roles: readonly PeerRole[], pending?: number): string => {
    const known = tree.byId(id!)!
    const peers = roles.map((role, at) => ({ role, storeId: model.stores[at]!.storeId, peerId: peerId(900 + at) }))
    const region = { ...known.region(), peers, epoch: { version: known.version, confVer: known.confVer + 1 } }
    const beat = { region, leader: peers[0], term: known.term, downPeers: [], approximateBytes: 0, approximateKeys: 0 }
    const pendingPeers = peers.filter((_peer, at) => at === pending)
    tree.putRecord(RegionRecord.fromHeartbeat({ ...beat, pendingPeers } as unknown as RegionBeat))
    return why(model, 0)
  }
  const behind = /would lose their quorum: their replicas on store \d+ have not caught up$/
  t.equal(whyWith(['voter', 'voter', 'voter'], 0), '')
  t.match(whyWith(['voter', 'voter', 'voter', 'learner'], 2), behind)
  t.equal(whyWith(['voter', 'voter', 'voter', 'learner'], 3), '')
  t.equal(whyWith(['voter', 'voter', 'demotingVoter', 'incomingVoter']), '')
  for (const pending of [2, 3]) t.match(whyWith(['voter', 'voter', 'demotingVoter', 'incomingVoter'], pending), behind)
  t.match(whyWith(['voter', 'learner', 'learner']), /too few of their voters are on other nodes/)
  t.equal(why(model, 4), '', 'another store of the node')
  t.match(model.explain('node-stop', 'a').obstacles, [/too few of their voters/])
})

t.test('a new leader, and a store that was removed while it still reported', async t => {
  const model = modelOf()
  model.pd.changeLeader()
  t.match(why(model, 0), /^PD does not know all regions yet/)
  model.run(22_000)
  t.equal(why(model, 0), '')
  const { storeId } = model.stores[2]!
  for (const state of ['offline', 'tombstone'] as const) model.pd.must({ kind: 'setStoreState', storeId, state })
  t.match(why(model, 0), `store ${storeId} is removed`)
})

t.test('a PD member', async t => {
  const model = modelOf()
  const whyWith = (...others: Partial<PdVoter>[]): string => {
    model.voters = [{}, ...others].map((more, at) => ({
      ...{ name: `p${at + 1}`, urls: [], machineNames: [], isResponding: true },
      ...more,
    }))
    return model.explain('member-stop', 'p1').obstacles.join()
  }
  t.equal(whyWith(), 'PD would lose its quorum, with 0 of 1 voters left: p1 would stop')
  t.match(whyWith({}), /1 of 2 voters left/)
  t.equal(whyWith({}, {}), '')
  t.match(whyWith({}, { isBehind: true }), /p3 has not caught up$/)
  t.equal(whyWith({}, {}, {}, { isResponding: false }), '')
  const onD = { machineNames: [hostNameOf(model.pd.state.nodes.named('d')!.stores[0]!.address)] }
  model.steer('begin-maintenance', 'd')
  t.match(whyWith({}, onD), /p3 counts as stopped because node d is in maintenance$/)
  t.strictSame(model.explain('node-stop', 'd').stoppedMembers, ['p3'])
})
