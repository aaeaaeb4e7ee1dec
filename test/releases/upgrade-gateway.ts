/** An upgrade as gRPC clients of `--grpc-addr` see it: etcd keys under load, and a transactional key. */
import assert from 'node:assert/strict'
import { mkdirSync, rmSync } from 'node:fs'
import { join } from 'node:path'
import { loopbackPorts } from '../../src/runtime/network/loopback-ports.js'
import { patienceMs, waitFor } from '../../src/verify/waiting.js'
import { bytes, EtcdClient, prefixed, text } from '../gateway/etcd/etcd-client.js'
import { OpenEndpoint } from '../gateway/open-endpoint.js'
import { Node, Nodes, runCli } from './nodes.js'
import { buildForUpgrade, currentRoot, floorCommit, type ReleaseName } from './releases.js'

const retried = <T>(what: string, run: () => Promise<T>): Promise<T> =>
  waitFor(what, patienceMs, () => run().catch(() => undefined), 100)

/** Each member has a client that adds keys, and overwrites one key that it then reads from the next member. */
function startLoad(clients: readonly EtcdClient[]) {
  const acknowledged = new Map<string, string>()
  const stale = [] as string[]
  let isStopped = false
  const running = Promise.all(
    clients.map(async (client, at) => {
      for (let round = 0; !isStopped; round++) {
        for (const key of [`load/${at}/${round}`, `load/${at}`]) {
          await retried(`a put of ${key}`, () => client.put(key, String(round)))
          acknowledged.set(key, String(round))
        }
        const read = await clients[(at + 1) % clients.length]!.get(`load/${at}`).catch(() => String(round))
        if (read !== String(round)) stale.push(`load/${at} is ${read} after round ${round}`)
        await new Promise(resolve => {
          setTimeout(resolve, 20)
        })
      }
    }),
  )
  return {
    acknowledged,
    stale,
    progress: (goal = acknowledged.size + 20) =>
      waitFor('more puts', patienceMs, () => acknowledged.size >= goal || undefined),
    stop: () => {
      isStopped = true
      return running
    },
  }
}

async function readKept(pdAddress: string, key: Buffer, isNew: boolean): Promise<string> {
  const endpoint = await OpenEndpoint.at(pdAddress)
  try {
    const context = await endpoint.contextOf(key)
    if (isNew) {
      const mutations = [{ key, value: bytes('kept') }]
      await endpoint.tikv.call('KvPrewrite', {
        context,
        mutations,
        primaryLock: key,
        startVersion: await endpoint.timestamp(),
        tryOnePc: true,
      })
    }
    const version = await endpoint.timestamp()
    const { value, error, regionError } = await endpoint.tikv.call('KvGet', { context, key, version })
    const { pairs } = await endpoint.tikv.call('KvScan', { context, startKey: key.subarray(0, 4), limit: 9, version })
    if (regionError !== undefined) throw new Error(regionError.message)
    return error?.abort ?? `${text(value)} ${pairs.map(pair => text(pair.value)).join()}`
  } finally {
    endpoint.close()
  }
}

/** The etcd keys may take nearly their whole quota, and survive the loss of PD. @param nodes  three members and a store */
async function fillAndRecover(
  nodes: readonly Node[],
  clients: readonly EtcdClient[],
  keys: Map<string, string>,
  home: string,
): Promise<void> {
  const [members, [first, , behind, store]] = [nodes.slice(0, 3), nodes as readonly [Node, Node, Node, Node]]
  const checkKeys = async (client: EtcdClient): Promise<void> => {
    for (const [key, value] of keys)
      assert.ok((await retried(`a read of ${key}`, () => client.get(key))) === value, key)
  }
  await behind.stop()
  for (let at = 0; at < 1_000; at++) {
    const key = `large/${at}`
    const value = `${at}`.padEnd(64 << 10, '.')
    await retried(`a put of ${key}`, () => clients[0]!.put(key, value))
    keys.set(key, value)
  }
  await behind.start(currentRoot)
  await checkKeys(clients[2]!)
  console.log('gRPC: a member that was down caught up with 62 MiB of etcd keys')

  await Promise.all(members.map(member => member.stop('SIGKILL')))
  for (const { name } of members) rmSync(join(home, name), { recursive: true })
  const stores = store.args[store.args.indexOf('--addr') + 1]!
  const recovered = await runCli(currentRoot, home, [
    'ctl',
    'recover-pd',
    '--yes',
    '--stores',
    stores,
    ...first.args.slice(1),
    '--data-dir',
    join(home, first.name),
  ])
  assert.equal(recovered.code, 0, recovered.err)
  await Promise.all(members.map(member => member.start(currentRoot)))
  await checkKeys(clients[1]!)
  console.log(`gRPC: all ${keys.size} etcd keys survived the loss of PD`)
}

export async function upgradeGateway(from: ReleaseName, home: string): Promise<void> {
  const previous = buildForUpgrade(from)
  // 290b2f5 could use the keyspace that later releases reserve for the V1 view.
  const keptKey = bytes(from === '290b2f5' ? 'x\xff\xff\xfeold' : 'x\0\0\0old')
  mkdirSync(home)
  const planned = await Nodes.plan(home, { pd: 3, stores: 1 })
  const addresses = (await loopbackPorts(planned.all.map(() => 0))).map(port => `127.0.0.1:${port}`)
  const nodes = planned.all.map(
    ({ name, statusAddress, args }, at) =>
      new Node(name, statusAddress, home, [...args, '--grpc-addr', addresses[at]!]),
  )
  const clients = planned.pd.map((_, at) => new EtcdClient(addresses[at]!))
  try {
    await Promise.all(nodes.map(node => node.start(previous)))
    assert.equal(await retried('the store', () => readKept(addresses[0]!, keptKey, true)), 'kept kept')
    const load = startLoad(clients)
    await load.progress()
    for (const node of from === floorCommit ? nodes : []) {
      await node.stop()
      await node.start(currentRoot)
      await node.untilReady()
      await load.progress()
    }
    await load.stop()
    assert.deepEqual(load.stale, [])
    // For an older release, this is the upgrade.
    await Promise.all(nodes.map(node => node.stop('SIGKILL')))
    await Promise.all(nodes.map(node => node.start(currentRoot)))
    for (const client of clients) {
      const { kvs } = await retried('all keys', () => client.kv.call('Range', prefixed('load/')))
      assert.deepEqual(new Map(kvs.map(({ key, value }) => [text(key), text(value)])), load.acknowledged)
    }
    console.log(`gRPC: all ${load.acknowledged.size} etcd keys are there, and no read was stale`)
    assert.equal(await retried('the store', () => readKept(addresses[0]!, keptKey, false)), 'kept kept')
    console.log(`gRPC: keyspace ${keptKey.readUIntBE(1, 3)} still has its data`)
    if (from === floorCommit) await fillAndRecover(nodes, clients, load.acknowledged, home)
  } finally {
    for (const client of clients) client.close()
    await Promise.all(nodes.map(node => node.stop('SIGKILL')))
  }
}
