/** Follower and stale reads of both protocols, on the in-memory engine. */
import t from 'tap'
import { RequestType } from '../../src/coprocessor/tipb/request.js'
import type { Context } from '../../src/kvproto/generated/kvrpcpb.js'
import type { TikvService } from '../../src/kvproto/generated/tikvpb.js'
import type { Sent } from '../../src/kvproto/proto-codec.js'
import { encodeBytes } from '../../src/common/encoding/memcomparable.js'
import { openTable, startCluster } from '../../src/index.js'
import { eventually } from '../client/table/kit.js'
import { GrpcClient } from '../gateway/grpc-client.js'
import { OpenEndpoint } from '../gateway/open-endpoint.js'
import { useSteadyClock } from '../steady-clock.js'
import { keyOf, numbersOf, numbersPlan, spanOf, writeRows } from './number-table.js'

useSteadyClock()

const anyPort = '127.0.0.1:0'
const cluster = await startCluster({
  stores: 2,
  storeConfig: { 'server.grpc-addr': anyPort },
  pdConfig: { 'grpc-addr': anyPort, 'replication.max-replicas': 2 },
})
await cluster.settled()
const endpoint = await OpenEndpoint.at(cluster.pdGrpcAddresses[0]!)
const client = cluster.client({ timeoutMs: 120_000 })
const { region, leader } = await endpoint.pd.call('GetRegion', {
  header: endpoint.members.header,
  regionKey: encodeBytes(keyOf(1, 0)),
})
const peer = region!.peers.find(({ id }) => id !== leader!.id)!
const follower = new GrpcClient<TikvService>(
  cluster.stores.find(({ storeId }) => BigInt(storeId) === peer.storeId)!.grpcAddress,
  'tikvpb.Tikv',
)
t.teardown(async () => {
  follower.close()
  endpoint.close()
  await cluster.close()
})

const send = (startTs: bigint, mode: Sent<Context>) =>
  follower.call('Coprocessor', {
    context: { regionId: region!.id, regionEpoch: region!.regionEpoch, peer, apiVersion: 2, ...mode },
    tp: BigInt(RequestType.dag),
    data: numbersPlan(),
    ranges: [spanOf(1, 0, 9)],
    startTs,
  })

void t.test('a follower serves replica reads, and stale reads once its safe timestamp has passed them', async t => {
  await writeRows(client, 1, [1])
  const old = await endpoint.timestamp()
  await writeRows(client, 1, [2])
  const now = await endpoint.timestamp()
  t.ok((await send(now, {})).regionError?.notLeader)
  t.same(numbersOf(await send(now, { replicaRead: true })), [1, 2])
  t.ok((await send(now + (3_600_000n << 18n), { staleRead: true })).regionError?.dataIsNotReady)
  t.same(
    numbersOf(
      await eventually(() => send(old, { staleRead: true }).then(response => !response.regionError && response)),
    ),
    [1],
  )
})

void t.test("a table query reads from a follower, with a transaction's own rows too", async t => {
  const table = await openTable(client, { name: 'numbers', columns: { id: 'integer' }, primaryKey: ['id'] })
  await client.transact(txn => table.insert(txn, [{ id: 1 }, { id: 2 }]))
  t.equal(await table.query(client.snapshot(undefined, { readFrom: 'follower' })).count(), 2)
  const txn = client.begin({ readFrom: 'follower' })
  await table.insert(txn, { id: 3 })
  t.equal(await table.query(txn).count(), 3)
  await txn.rollback()
})
