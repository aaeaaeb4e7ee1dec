// The memory that the Raft queues to all peers share.
import t from 'tap'
import { transportLimits } from '../../../src/transport/limits.js'
import { QueueBudget } from '../../../src/transport/peers/queue-budget.js'
import { append, heartbeat } from './kit.js'
import { Mesh } from './mesh.js'

const mib = 1 << 20
const budgetBytes = transportLimits.raftQueuesBytesMax

void t.test('16 slow peers share one budget, and each still takes small entries and heartbeats', async t => {
  const mesh = await Mesh.start(17, { rttMs: 60, mbitPerSecond: 8 })
  const [healthy, ...slow] = mesh.pairs.filter(([from]) => from === 0)
  mesh.connect([healthy!, ...slow])
  const data = new Uint8Array(mib)
  for (const pair of slow) for (let index = 0; mesh.send(pair, append(1, index, data));) index++
  const queuedBytes = (): number => mesh.metric('transport_raft_queued_bytes')
  t.ok(queuedBytes() > budgetBytes / 2 && queuedBytes() <= 0.75 * budgetBytes, `${queuedBytes()} bytes wait`)
  t.ok(slow.every(pair => mesh.send(pair, append(2, 1, data.subarray(0, 1_000)))))
  for (const pair of slow) for (let index = 0; mesh.send(pair, append(3, index, data.subarray(0, 16e3)));) index++
  t.ok(queuedBytes() <= budgetBytes, `${queuedBytes()} bytes wait`)
  t.ok(slow.every(pair => mesh.send(pair, heartbeat(1))))
  t.ok(mesh.send(healthy!, append(1, 1, new Uint8Array(8 * mib))), 'another peer takes an entry of the largest size')
})

void t.test('dead peers that fill the budget leave the others their reserved parts', async t => {
  const budget = new QueueBudget(budgetBytes)
  const queues = Array.from({ length: 40 }, () => {
    const queue = { bytes: 0, queuedBytes: (): number => queue.bytes }
    return queue
  })
  for (const queue of queues) budget.add(queue)
  const [healthy, ...dead] = queues
  for (const kind of ['large', 'small', 'control'] as const)
    for (const queue of dead) while (budget.allows(queue, queue.bytes, 100e3, kind)) queue.bytes += 100e3
  while (budget.allows(healthy!, healthy!.bytes, 100e3, 'large')) healthy!.bytes += 100e3
  t.equal(healthy!.bytes, 800e3)
  t.ok(queues.reduce((sum, { bytes }) => sum + bytes, 0) <= budgetBytes)
})

void t.test('entries of the largest size, one for each slow peer, do not crowd out heartbeats', async t => {
  const mesh = await Mesh.start(17, { rttMs: 60, mbitPerSecond: 8 })
  const slow = mesh.pairs.filter(([from]) => from === 0)
  mesh.connect(slow)
  const data = new Uint8Array(8 * mib)
  t.ok(slow.every(pair => mesh.send(pair, append(1, 1, data))))
  t.ok(
    slow.every(pair => mesh.send(pair, heartbeat(2))),
    'heartbeats',
  )
  t.ok(
    slow.every(pair => mesh.send(pair, append(2, 1, data.subarray(0, 100)))),
    'small entries',
  )
  t.notOk(slow.some(pair => mesh.send(pair, append(1, 2, data))))
})
