/** An uninitialized peer of a merged region is destroyed, even if no store that it knows has a record of the merge. */
import t from 'tap'
import { message as raftMessage } from '../../../src/raft/message.js'
import { MessageType } from '../../../src/raft/types.js'
import { Stores } from '../situation-kit.js'
import { useDrawnKnobs } from '../../knobs.js'

useDrawnKnobs(t)

const peerStaleMs = 5_000

/** Store 4 holds only an uninitialized learner of `source`, because every snapshot chunk is lost. */
function withUninitializedLearner(): { stores: Stores; source: number } {
  const stores = new Stores(5, { peerStaleMs })
  stores.mustPut('a', 'value')
  const source = stores.splitOff('m')
  stores.onChunk = () => 'lost'
  stores.addLearner(source, 4)
  stores.must('an uninitialized peer', () => stores.infoOn(4, source) !== undefined)
  stores.world.runFor(1_000)
  return { stores, source }
}

for (const hasStaleSender of [false, true]) {
  const known = hasStaleSender ? 'only a store without a record of the merge' : 'no other store'
  t.test(`an uninitialized peer of a merged region is destroyed when it knows ${known}`, t => {
    const { stores, source } = withUninitializedLearner()
    stores.addLearner(source, 5)
    const { peers, ...region } = stores.region(source)
    const [to, from] = [4, 5].map(store => peers.find(peer => peer.storeId === store)!)
    for (const store of [4, 5]) stores.kill(stores.on(store))
    for (const store of [4, 5]) stores.remove(source, store)
    stores.merge(source, 1)
    stores.start(stores.on(4))
    if (hasStaleSender) {
      const message = raftMessage({
        type: MessageType.PreVoteResponse,
        from: from!.peerId,
        to: to!.peerId,
        term: 1,
        reject: true,
      })
      stores.on(4).store!.onRaft({ ...region, from: from!, to: to!, isTombstone: false, message })
    }
    t.same(stores.infoOn(4, source)?.region.peers, [])
    stores.world.runFor(peerStaleMs + 1_500)
    t.same([stores.infoOn(4, source), stores.fatal], [undefined, []])
    t.equal(stores.mustGet('a'), 'value')
    t.end()
  })
}

t.test('an uninitialized peer of a live region survives when PD does not know the region', t => {
  const { stores, source } = withUninitializedLearner()
  const { term } = stores.infoOn(1, source)!
  let queries = 0
  stores.onSend = ({ from, message }) => {
    if (from.storeId === 4 && message.type === MessageType.PreVoteResponse) queries++
  }
  stores.keeps = ({ to, isTombstone }) => to.storeId === 4 && !isTombstone
  stores.restart(4)
  stores.shapes.get = () => undefined
  stores.world.runFor(2 * peerStaleMs)
  t.ok(queries > 0, 'it queried other stores')
  t.same([stores.infoOn(4, source)?.region.peers, stores.infoOn(1, source)?.term, stores.fatal], [[], term, []])
  t.end()
})

for (const role of ['learner', 'voter'] as const) {
  t.test(`a ${role} that missed its removal soon makes way for a part of its region`, t => {
    const stores = new Stores(5)
    stores.mustPut('a', 'value')
    const store = role === 'learner' ? 4 : 3
    if (role === 'learner') stores.addLearner(1, store)
    stores.must('it has the rows', () => stores.row(stores.on(store), 'a') === 'value')
    stores.keeps = ({ regionId, to, from }) => regionId === 1 && (to.storeId === store || from.storeId === store)
    stores.remove(1, store)
    const part = stores.splitOff('m')
    stores.addLearner(part, store)
    stores.must('the new replica has its rows', () => (stores.infoOn(store, part)?.applied ?? 0) > 0, 15_000)
    t.same([stores.infoOn(store, 1), stores.row(stores.on(store), 'a'), stores.fatal], [undefined, 'value', []])
    t.end()
  })
}

t.test('a member that is only cut off from its leader stays, although it is in the way', t => {
  const stores = new Stores(3)
  stores.mustPut('z', 'value')
  stores.keeps = ({ regionId, to, from }) => regionId === 1 && (to.storeId === 3 || from.storeId === 3)
  const part = stores.splitOff('m')
  stores.world.runFor(35_000)
  t.same([stores.infoOn(3, part), stores.row(stores.on(3), 'z'), stores.fatal], [undefined, 'value', []])
  t.end()
})
