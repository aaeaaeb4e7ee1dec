/** The client and the commands at servers whose release is below the floor. */
import t, { type Test } from 'tap'
import { connect } from '../../src/client/connect/connection.js'
import { emptyBytes } from '../../src/common/encoding/bytes.js'
import { peerId, regionId, storeId } from '../../src/common/ids.js'
import { ok } from '../../src/common/result.js'
import type { RpcHandlers } from '../../src/transport/api.js'
import { listenRpc } from '../../src/transport/incoming/rpc-server.js'
import { floor } from '../../src/wire/features.js'
import type { Hello } from '../../src/wire/messages.js'
import { karst } from '../cli/kit.js'
import { store } from '../pd/samples.js'
import { useSteadyClock } from '../steady-clock.js'
import { hello, realNode, secret } from '../transport/real.js'

useSteadyClock()

/** A call that retried until its deadline would outlast the runner's limit for the file. */
const timeoutMs = 3_600_000
const oldFeatures = floor & (floor - 1n)
const clusterId = 7n
const tooOld = (address: string, node: string): { readonly name: string; readonly message: RegExp } => ({
  name: 'UnsupportedError',
  message: new RegExp(`^${address}: ${node} runs a release of karst before 0\\.8\\.0, .* Stop all nodes`),
})

async function serve(t: Test, ours: Hello, handlers: RpcHandlers, address = '127.0.0.1:0') {
  const node = realNode('server')
  t.teardown(() => {
    node.close()
  })
  const server = await listenRpc({ env: node.env, address, secret, hello: () => ({ ...ours, clusterId }), handlers })
  return { address: server.address, close: () => node.close() }
}

const oldPd = (t: Test, id: number, address?: string) =>
  serve(t, { ...hello('pd', id), features: oldFeatures }, {}, address)

/** A PD leader with one region, which has a replica on each store. The first store is said to lead it. */
function usablePd(t: Test, storeAddresses: readonly string[] = []) {
  const stores = storeAddresses.map((address, at) => store(at + 1, { address }))
  const peers = stores.map(one => ({ peerId: peerId(10 + one.storeId), storeId: one.storeId, role: 'voter' as const }))
  const epoch = { confVer: 1, version: 1 }
  const region = { regionId: regionId(1), startKey: emptyBytes, endKey: emptyBytes, epoch, peers }
  const route = { region, leader: peers[0], downPeers: [], pendingPeers: [] }
  const members = [{ memberId: 1, name: 'pd-1', peerUrls: [], clientUrls: [], isLeader: true }]
  return serve(t, hello('pd', 1), {
    GetMembers: (_, respond) => respond(ok({ clusterId, generation: 0, members })),
    GetStores: (_, respond) => respond(ok({ stores })),
    GetRegion: (_, respond) => respond(ok({ route, heardStoreId: 0, heardMsAgo: 0 })),
    ScanRegions: (_, respond) => respond(ok({ routes: [route], heardStoreIds: [], heardMsAgo: [] })),
  })
}

t.test('connect fails at once if PD is too old, even if another member is down', async t => {
  const first = await oldPd(t, 1)
  const second = await oldPd(t, 2)
  const down = await oldPd(t, 3)
  const error = tooOld(first.address, 'pd 1')
  await t.rejects(connect([first.address, second.address], { timeoutMs }), error)
  await t.rejects(connect(first.address, { timeoutMs, keyspace: 'named' }), error)
  down.close()
  await t.rejects(connect([down.address, first.address], { timeoutMs }), error)
})

t.test('an old member does not keep the client from a usable one', async t => {
  const old = await oldPd(t, 2)
  const usable = await usablePd(t)
  await using client = await connect([old.address, usable.address], { timeoutMs })
  t.same(await client.pd.getStores(), [])
})

t.test('PD is only unavailable if one old member is left over, or a usable one has no leader yet', async t => {
  const old = await oldPd(t, 1)
  const second = await oldPd(t, 2)
  const third = await oldPd(t, 3)
  second.close()
  third.close()
  const members = [{ memberId: 2, name: 'pd-2', peerUrls: [], clientUrls: [], isLeader: false }]
  const leaderless = await serve(t, hello('pd', 2), {
    GetMembers: (_, respond) => respond(ok({ clusterId, generation: 0, members })),
  })
  for (const others of [[second, third], [leaderless]]) {
    const addresses = [old, ...others].map(({ address }) => address)
    await t.rejects(connect(addresses, { timeoutMs: 500 }), { code: 'PdUnavailable' })
  }
})

t.test("a client's calls fail at once when an old PD takes the place of its own", async t => {
  const usable = await usablePd(t)
  await using client = await connect(usable.address, { timeoutMs })
  usable.close()
  const error = tooOld((await oldPd(t, 1, usable.address)).address, 'pd 1')
  await t.rejects(client.raw.get('k'), error)
  await t.rejects(
    client.transact(txn => txn.get('k')),
    error,
  )
  await t.rejects(client.pd.tso(1), error)
  await t.rejects(client.watch({ prefix: 'k' })[Symbol.asyncIterator]().next(), error)
  await t.rejects(client.lock('k'), error)
})

t.test('a call fails at once if all stores of its region are too old, and uses one that is not', async t => {
  const oldStore = (id: number) => serve(t, { ...hello('store', id), features: oldFeatures }, {})
  const first = await oldStore(1)
  const second = await oldStore(2)
  await using refused = await connect((await usablePd(t, [first.address, second.address])).address, { timeoutMs })
  await t.rejects(refused.raw.put('k', 'v'), tooOld(first.address, 'store 1'))

  const usable = await serve(t, hello('store', storeId(2)), { RawPut: (_, respond) => respond(ok({})) })
  await using served = await connect((await usablePd(t, [first.address, usable.address])).address, { timeoutMs })
  await t.resolves(served.raw.put('k', 'v'))
})

t.test('karst kv and karst ctl print the refusal', async t => {
  const { address } = await oldPd(t, 1)
  for (const command of ['kv get k', 'ctl store', 'ctl region list', 'ctl status', 'ctl member']) {
    const { code, err } = await karst([...command.split(' '), '--pd', address, '--timeout', '1h'])
    t.match({ code, err }, { code: 1, err: /pd 1 runs a release of karst before 0\.8\.0, .* Stop all nodes/ }, command)
  }
})
