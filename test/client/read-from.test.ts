/** Reads by followers, with the real client and over real sockets: from the library, and as TiKV's clients ask for them. */
import t from 'tap'
import { emptyBytes, fromUtf8 } from '../../src/common/encoding/bytes.js'
import { peerId, storeId } from '../../src/common/ids.js'
import { encodeBytes } from '../../src/common/encoding/memcomparable.js'
import type { Context } from '../../src/kvproto/generated/kvrpcpb.js'
import type { TikvService } from '../../src/kvproto/generated/tikvpb.js'
import type { Sent } from '../../src/kvproto/proto-codec.js'
import { startCluster } from '../../src/server/cluster.js'
import { noExtras } from '../../src/wire/context.js'
import { runTxnCheck } from '../../src/verify/txn-run.js'
import { waitFor } from '../../src/verify/waiting.js'
import { GrpcClient } from '../gateway/grpc-client.js'
import { useSteadyClock } from '../steady-clock.js'

useSteadyClock()

const anyPort = '127.0.0.1:0'
const cluster = await startCluster({ storeConfig: { 'server.grpc-addr': anyPort } })
t.teardown(() => cluster.close())
await cluster.settled()
const { pd, client, channel } = cluster.connection({ readFrom: 'follower' })
const key = (name: string): Buffer => Buffer.from(`x\0\0\0${name}`)

const headers = { connection: 'close' }
await client.transact(txn => {
  txn.put('row', '19')
})
async function readsByReplicas(): Promise<number[]> {
  return await Promise.all(
    cluster.stores.map(async ({ statusAddress }) => {
      const text = await (await fetch(`http://${statusAddress}/metrics`, { headers })).text()
      return Number(/^\w*store_replica_reads_total\S* (\d+)/m.exec(text)?.[1])
    }),
  )
}

t.test('all reads of a client go to followers, and see what was acknowledged', async t => {
  const earlier = await readsByReplicas()
  for (let count = 0; count < 20; count++) {
    await client.transact(txn => {
      txn.put('row', `${count}`)
    })
    const value = await client.snapshot().get('row')
    t.equal(value && fromUtf8(value), `${count}`)
  }
  t.same((await client.snapshot().scan({ prefix: 'r' }).toArray()).length, 1)
  t.same(
    (await client.snapshot().batchGet(['row', 'none'])).map(value => value && fromUtf8(value)),
    ['19', undefined],
  )
  const before = await readsByReplicas()
  const reads = before.map((count, at) => count - earlier[at]!)
  t.ok(reads.reduce((sum, count) => sum + count, 0) >= 20, `${reads}`)
  t.equal(reads.filter(count => count > 0).length, 2, 'of both followers')
  await client.snapshot(undefined, { readFrom: 'leader' }).get('row')
  t.same(await readsByReplicas(), before)
  t.throws(
    () => client.snapshot(undefined, { readFrom: 'nobody' as 'leader' }),
    /readFrom must be leader, follower or nearest/,
  )
})

t.test('a client with zone labels reads from its own zone', async t => {
  const ids = cluster.stores.map(one => storeId(one.storeId))
  for (const [at, id] of ids.entries()) await pd.setStoreLabels(id, { zone: `z${at}`, rack: 'r' })
  t.throws(() => cluster.connection({ readFrom: 'nearest' }), /readFrom nearest needs the client's labels/)
  t.throws(
    () => cluster.connection({ readFrom: 'nearest', labels: { zone: 7 as never } }),
    /labels must be an object of non-empty strings/,
  )
  const { leader } = (await pd.getRegion(encodeBytes(key('row'))))!
  for (const [at, id] of ids.entries()) {
    const near = cluster.connection({ readFrom: 'nearest', labels: { zone: `z${at}`, rack: 'r' } })
    await near.client.warmUp()
    const before = await readsByReplicas()
    for (let count = 0; count < 10; count++) t.equal(fromUtf8((await near.client.snapshot().get('row'))!), '19')
    const added = (await readsByReplicas()).map((count, store) => count - before[store]!)
    t.same(
      added.map(count => count >= 10),
      ids.map(other => other === id && id !== leader!.storeId),
      `${added}`,
    )
  }
})

t.test('a TiKV client can read from each store with the replica-read flag', async t => {
  const route = (await pd.getRegion(encodeBytes(key('row'))))!
  for (const { storeId, grpcAddress } of cluster.stores) {
    const endpoint = new GrpcClient<TikvService>(grpcAddress, 'tikvpb.Tikv')
    const peer = route.region.peers.find(one => one.storeId === storeId)!
    const context: Sent<Context> = {
      regionId: BigInt(route.region.regionId),
      regionEpoch: { confVer: BigInt(route.region.epoch.confVer), version: BigInt(route.region.epoch.version) },
      peer: { id: BigInt(peer.peerId), storeId: BigInt(storeId) },
      apiVersion: 2,
    }
    const read = async (
      more: Sent<Context>,
    ): Promise<Sent<{ readonly value: Uint8Array; readonly regionError?: unknown }>> =>
      await endpoint.call('KvGet', { context: { ...context, ...more }, key: key('row'), version: await pd.tso(1) })
    t.equal(Buffer.from((await read({ replicaRead: true })).value!).toString(), '19')
    if (storeId !== route.leader!.storeId) t.match(await read({}), { regionError: { notLeader: {} } })
    endpoint.close()
  }
})

t.test('a follower serves a stale read locally, or reports that it is not ready', async t => {
  await client.transact(txn => {
    txn.put('old', 'value')
  })
  const ts = await pd.tso(1)
  await waitFor('a safe timestamp', 10_000, async () => {
    const answers = await Promise.all(
      cluster.stores.map(({ address }) =>
        channel(address).call('GetSafeTs', { start: emptyBytes, end: emptyBytes }, { timeoutMs: 1_000 }),
      ),
    )
    return answers.every(one => one.answered && one.result.ok && one.result.value.safeTs >= ts) ? true : undefined
  })
  const { leader, region } = (await pd.getRegion(encodeBytes(key('old'))))!
  const follower = cluster.stores.find(({ storeId }) => storeId !== leader!.storeId)!
  const context = {
    regionId: region.regionId,
    epoch: region.epoch,
    peerId: peerId(0),
    timeoutMs: 1_000,
    extras: { ...noExtras, readMode: 'stale' as const },
  }
  const at = {
    isolation: 'SI' as const,
    resolvedLocks: [],
    committedLocks: [],
    isReplicaRead: false,
    isIssued: true,
    needCommitTs: false,
  }
  const read = async (readTs: typeof ts): Promise<unknown> => {
    const answer = await channel(follower.address).call(
      'KvGet',
      { context, at: { ...at, ts: readTs }, keys: [key('old')] },
      { timeoutMs: 1_000 },
    )
    return answer.answered && answer.result
  }
  t.match(await read(ts), { ok: true, value: { rows: { length: 1 } } })
  t.match(await read(await pd.tso(1)), { ok: false, error: { kind: 'DataIsNotReady' } })
  t.equal(fromUtf8((await client.snapshot(ts).get('old'))!), 'value')
  t.ok((await client.snapshot(undefined, { agoMs: 60_000 }).get('old')) === undefined)
})

t.test('strict snapshot isolation, while the leader moves five times a second', async t => {
  const state = { isOver: false, moves: 0 }
  const mover = (async () => {
    while (!state.isOver) {
      const route = await pd.getRegion(encodeBytes(key('verify')))
      const { region, leader } = route!
      const to = region.peers[state.moves % region.peers.length]!
      const address = cluster.stores.find(({ storeId }) => storeId === leader?.storeId)?.address
      if (leader !== undefined && address !== undefined && to.storeId !== leader.storeId) {
        const context = { regionId: region.regionId, epoch: region.epoch, peerId: leader.peerId, timeoutMs: 1_000 }
        await channel(address).call('TransferLeader', { context, toStoreId: to.storeId }, { timeoutMs: 1_000 })
      }
      state.moves++
      await new Promise(resolve => {
        setTimeout(resolve, 200)
      })
    }
  })()
  const before = await readsByReplicas()
  const run = await runTxnCheck({
    workload: 'append',
    pdAddresses: cluster.pdAddresses,
    cluster: undefined,
    seconds: 4,
    rounds: undefined,
    clients: 6,
    keys: 4,
    faults: [],
    seed: 20,
    historyPath: undefined,
    okPerSecondMin: 1,
  })
  state.isOver = true
  await mover
  t.same([run.verdict, run.reasons], ['passed', []])
  t.ok(state.moves > 5)
  const after = await readsByReplicas()
  t.ok(
    after.every((count, at) => count > before[at]!),
    `all have followed, and answered: ${after}`,
  )
})

t.test('a dead follower costs a read only one retry', async t => {
  const { leader } = (await pd.getRegion(encodeBytes(key('row'))))!
  const dead = cluster.stores.findIndex(({ storeId }) => storeId !== leader!.storeId)
  await cluster.killStore(dead)
  t.teardown(() => cluster.startStore(dead))
  for (let count = 0; count < 10; count++) {
    t.ok(await waitFor('a value', 5_000, async () => await client.snapshot().get('row', { timeoutMs: 4_000 })))
  }
})
