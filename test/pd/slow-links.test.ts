// PD's own timeouts wait while a slow link is still delivering its entries.
import t from 'tap'
import type { EtcdCommand } from '../../src/pd/core/etcd/types.js'
import { Proposals, proposalLimits } from '../../src/pd/etcd/proposals.js'
import { SnapshotSender } from '../../src/pd/group/snapshot-pieces.js'
import { envelopes } from '../wire/samples.js'

void t.test('an etcd proposal times out only once nothing moves', async t => {
  const clock = { nowMs: 0 }
  const results = [] as boolean[]
  const proposals = new Proposals({ monotonicMs: () => clock.nowMs, wallMs: () => 0 }, () => ({ sequence: 1, term: 1 }))
  const command: EtcdCommand = { kind: 'expire', id: 1n, stamp: 1 }
  proposals.add(command, 1 << 20, result => {
    results.push(result.ok)
  })
  clock.nowMs = 2 * proposalLimits.timeoutMs
  proposals.onTick(1, true)
  t.same(results, [])
  proposals.onTick(1, false)
  t.same(results, [false])
})

void t.test('a snapshot counts as lost only once nothing moves', async t => {
  const { message } = envelopes.find(one => one.message.snapshot !== undefined)!
  const lost: number[] = []
  const sender = new SnapshotSender(
    () => true,
    to => {
      lost.push(to)
    },
  )
  sender.start(message)
  for (let tick = 0; tick < 100; tick++) sender.onTick(message.term, true)
  t.same(lost, [])
  for (let tick = 0; tick < 10; tick++) sender.onTick(message.term, false)
  t.same(lost, [message.to])
})
