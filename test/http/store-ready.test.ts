import t from 'tap'
import { storePages, type StorePageSource } from '../../src/http/store-pages.js'
import type { ReadyCheck } from '../../src/http/status-http.js'
import { TestEnv } from '../world.js'

/** @param role  of the store's one replica, which knows no leader; undefined if it has not received its Raft snapshot */
function isReady(role: string | undefined): boolean | undefined {
  const peer = {
    peerId: 7,
    leaderId: 0,
    region: { regionId: 3, peers: role === undefined ? [] : [{ peerId: 7, role }] },
  }
  const source = {
    env: new TestEnv(),
    settings: { raft: { storeHeartbeatMs: 1_000 } },
    state: 'serving',
    pdContactAtMs: 0,
    store: { peers: () => [peer] },
  }
  const { ready } = storePages(source as unknown as StorePageSource, undefined as never)
  return (ready() as readonly ReadyCheck[]).find(({ name }) => name === 'regions')?.ok
}

void t.test('only a replica that votes needs a leader for the store to be ready', t => {
  t.equal(isReady(undefined), true, 'an empty replica, whose addition may have been cancelled while the store was down')
  t.equal(isReady('learner'), true)
  for (const role of ['voter', 'incomingVoter', 'demotingVoter']) t.equal(isReady(role), false, role)
  t.end()
})
