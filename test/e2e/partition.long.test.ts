/** A leader that no other store hears, and that clients still reach. */
import t from 'tap'
import { fromUtf8 } from '../../src/common/encoding/bytes.js'
import {
  connectTo,
  leaderNode,
  peersOn,
  storeIdOf,
  waitCaughtUp,
  waitReplicated,
  waitServing,
} from '../../src/verify/cluster-access.js'
import { ProcessCluster } from '../../src/verify/process-cluster.js'
import { patienceMs, waitFor } from '../../src/verify/waiting.js'
import { folder, patientElections } from '../cli/kit.js'

t.test('a leader that is cut off steps down, the others go on, and it catches up when the cut is healed', async t => {
  const cluster = await ProcessCluster.start({ folder: folder(t), stores: 3, hasRelays: true, flags: patientElections })
  const connection = connectTo(cluster.pdAddresses, patienceMs)
  t.teardown(async () => {
    connection.close()
    await cluster.close()
  })
  await waitReplicated(connection, 3, patienceMs)
  await waitCaughtUp(cluster, connection, patienceMs)
  await waitServing(connection, patienceMs, 'before')
  const old = await waitFor('a leader', patienceMs, () => leaderNode(cluster, connection, 'key'))
  cluster.relays.isolate({ address: old.address, nodeId: (await storeIdOf(connection, old))! })
  await waitServing(connection, patienceMs, 'during')
  const [behind] = await waitFor('that it steps down', patienceMs, async () => {
    const peers = await peersOn(connection, old, 0)
    return peers.some(peer => peer.role !== 'leader') ? peers : undefined
  })
  const others = (
    await Promise.all(cluster.stores.filter(node => node !== old).map(node => peersOn(connection, node, 0)))
  ).flat()
  t.ok(
    others.some(peer => peer.term > behind!.term && peer.committed > behind!.committed),
    'it has heard nothing of the others',
  )
  t.ok(cluster.relays.heal(), 'bytes were held up')
  await waitCaughtUp(cluster, connection, patienceMs)
  t.equal(fromUtf8((await connection.client.raw.get('during'))!), 'yes')
  t.same(cluster.crashes, [])
})
