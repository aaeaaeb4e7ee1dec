/** The horizon of a lease, in the Raft library. test/txn/pauses.test.ts has the stores' cases. */
import t from 'tap'
import type { HorizonSource } from '../../src/raft/horizon.js'
import { message } from '../../src/raft/message.js'
import { asNode } from '../../src/raft/numbers.js'
import { promise } from '../../src/raft/raft-promise.js'
import { step } from '../../src/raft/raft-step.js'
import { TestNode, type } from './node.js'

const restarted: HorizonSource = { passedMs: 0, earlier: { ms: 500 }, upperBound: () => ({ ms: 0 }), offerMs: () => 0 }
const follower = () => new TestNode(3, { voters: [1, 2, 3], hard: { term: 1 }, horizons: restarted }).raft

t.test('only a Raft message, which has the floor, replaces a promise to an earlier leader', async t => {
  const raft = follower()
  t.ok(promise(raft, { leader: asNode(1), term: 1, commit: 0 }))
  raft.becomeFollower(2, asNode(0))
  const later = { leader: asNode(2), term: 2, commit: 0 }
  t.notOk(promise(raft, later))
  step(raft, { ...message({ type: type.Heartbeat, from: 2, to: 3, term: 2 }), horizonMs: 900 })
  t.strictSame([promise(raft, later), raft.horizon.ms], [true, 900])
})

t.test('the target of a transfer forgets other horizons only if it wins', async t => {
  const raft = follower()
  step(raft, { ...message({ type: type.TimeoutNow, from: 1, to: 3, term: 1 }), horizonMs: 200 })
  t.strictSame([raft.role, raft.horizon.ms], ['candidate', 500])
  for (const from of [3, 2]) step(raft, message({ type: type.VoteResponse, from, to: 3, term: 2 }))
  t.strictSame([raft.role, raft.horizon.ms], ['leader', 200])
})
