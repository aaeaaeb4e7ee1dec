/** What a starting node does when it meets a running node below the floor. */
import { mkdtempSync, rmSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import t, { type Test } from 'tap'
import { logIndex, peerId, storeId } from '../../src/common/ids.js'
import { mustLoadConfig } from '../../src/config/load.js'
import { pdSchema, pdSettings } from '../../src/config/pd-schema.js'
import { storeSchema, storeSettings } from '../../src/config/store-schema.js'
import { MemoryLogDisk, MemoryStoreDisk } from '../../src/datadir/storage.js'
import { LogStateKind } from '../../src/engine/api.js'
import { ClusterState } from '../../src/pd/core/cluster-state.js'
import { encodeStateRecord, pdRegionId } from '../../src/pd/group/raft-storage.js'
import { createClusterSecretFile, openClusterSecret } from '../../src/security/cluster-secret.js'
import { PdProcess } from '../../src/server/pd/pd-member.js'
import { StoreNode } from '../../src/server/store/store-node.js'
import { listenRpc } from '../../src/transport/incoming/rpc-server.js'
import { freePorts } from '../../src/verify/free-ports.js'
import { floor, hasFloor } from '../../src/wire/features.js'
import { store } from '../pd/samples.js'
import { useSteadyClock } from '../steady-clock.js'
import { hello, realNode, waitMs } from '../transport/real.js'

useSteadyClock()

const folder = mkdtempSync(join(tmpdir(), 'karst-old-nodes-'))
t.teardown(() => {
  rmSync(folder, { recursive: true, force: true })
})
createClusterSecretFile(join(folder, 'secret'))
const secret = openClusterSecret(join(folder, 'secret'))
const of070 = floor & ((1n << 46n) - 1n)

const refusal = (node: string, address: string) => ({
  code: 'clusterTooOld',
  message: new RegExp(`${address}.* ${node} runs a release of karst before 0\\.8\\.0.*Stop all nodes`),
})

/** A server that announces the features of 0.7.0. */
async function listenAsOld(t: Test, role: 'pd' | 'store', address = '127.0.0.1:0') {
  const { env, close } = realNode('test')
  const server = await listenRpc({
    env,
    address,
    secret,
    hello: () => ({ ...hello(role, 1), features: of070 }),
    handlers: {},
  })
  t.teardown(() => {
    server.close()
    close()
  })
  return server
}

function pdMember(t: Test, keys: Record<string, string>, disk = new MemoryLogDisk()): PdProcess {
  const anyPort = 'http://127.0.0.1:0'
  const all = { name: 'new', 'client-urls': anyPort, 'peer-urls': anyPort, ...keys }
  const member = new PdProcess({
    settings: pdSettings(mustLoadConfig(pdSchema, { flags: {}, keys: all })),
    secret,
    log: () => {},
    onFatal: error => t.error(error),
    openStorage: async env => disk.open(env),
  })
  t.teardown(() => member.stop(0))
  return member
}

async function serve(member: PdProcess): Promise<void> {
  await member.start()
  while (!member.node.isLeader) await waitMs(10)
}

t.test('a store exits if PD is too old', async t => {
  const { address } = await listenAsOld(t, 'pd')
  const keys = { 'server.addr': '127.0.0.1:0', 'server.status-addr': '', 'pd.endpoints': [address] }
  const node = new StoreNode({
    name: 'store',
    settings: storeSettings(mustLoadConfig(storeSchema, { flags: {}, keys })),
    secret,
    log: () => {},
    onFatal: error => t.error(error),
    openStorage: async env => new MemoryStoreDisk().open(env),
  })
  t.teardown(() => node.stop(0))
  await t.rejects(node.start(), refusal('pd 1', address))
})

t.test('a new PD member exits if the members that it joins or founds PD with are too old', async t => {
  const { address } = await listenAsOld(t, 'pd')
  for (const keys of [{ join: address }, { 'initial-cluster': `new=http://127.0.0.1:1,old=http://${address}` }])
    await t.rejects(pdMember(t, keys).start(), refusal('pd 1', address))
})

t.test('a new PD member joins through a usable member, although another address leads to an old one', async t => {
  const old = await listenAsOld(t, 'pd')
  const founder = pdMember(t, { name: 'founder' })
  await serve(founder)
  const [port] = await freePorts(1)
  const join = `${old.address},${founder.clientAddresses[0]}`
  await t.resolves(pdMember(t, { join, 'peer-urls': `http://127.0.0.1:${port}` }).start())
})

t.test('a PD member exits while an old store runs, unless its state has the floor', async t => {
  const old = await listenAsOld(t, 'store')
  const { address } = old
  const disk = new MemoryLogDisk()
  const founder = pdMember(t, {}, disk)
  await serve(founder)
  await founder.stop(0)

  // Replaces the member's state with one that 0.7.0 could have left.
  const state = new ClusterState()
  state.apply({ kind: 'initCluster', clusterId: 7n })
  state.apply({ kind: 'allocIds', count: 10 })
  state.apply({ kind: 'putStore', store: store(1, { address, version: '0.7.0' }) })
  state.apply({ kind: 'enableFeatures', features: of070 })
  const { env, close } = realNode('test')
  t.teardown(close)
  const storage = disk.open(env)
  const { raftLog } = storage
  const { lastIndex, hardState } = raftLog.region(pdRegionId)!
  const voters = [peerId(founder.memberId)]
  const record = {
    index: logIndex(lastIndex),
    term: hardState!.term,
    confState: { voters, learners: [], votersOutgoing: [], learnersNext: [], autoLeave: false },
    data: state.encode(),
  }
  const batch = raftLog.batch()
  batch.hardState(pdRegionId, { ...hardState!, commit: lastIndex })
  batch.state(pdRegionId, LogStateKind.Region, encodeStateRecord(record))
  await new Promise<void>(resolve => raftLog.append(batch, true, resolve))
  await storage.close()

  await t.rejects(pdMember(t, {}, disk).start(), refusal('store 1', address))
  old.close()
  const upgraded = pdMember(t, {}, disk)
  await serve(upgraded)
  t.ok(hasFloor(upgraded.node.state.features), 'it starts once the store has stopped')
  await upgraded.stop(0)

  await listenAsOld(t, 'store', address)
  const restarted = pdMember(t, {}, disk)
  await serve(restarted)
  t.ok(restarted.node.state.stores.has(storeId(1)), 'and then also beside the old store')
})
