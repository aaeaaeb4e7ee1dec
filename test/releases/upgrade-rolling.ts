/**
 * A rolling upgrade from the previous release to this tree, a rollback and a second upgrade, under load from that release's client. The
 * stores end up in nodes. Then the old client and command line run against the result.
 */
import assert from 'node:assert/strict'
import type { KarstClient } from '../../src/index.js'
import type { Node, Nodes } from './nodes.js'
import { currentRoot, manifestOf } from './releases.js'
import type { UpgradeCluster } from './upgrade-cluster.js'
import { checkRawRows, type UpgradeLoad } from './upgrade-load.js'

async function restart(node: Node, root: string, load: UpgradeLoad, commandLine?: readonly string[]): Promise<void> {
  assert.equal(await node.stop(), 0, `exit code of ${node.name}`)
  await load.progress()
  await node.start(root, commandLine)
  await node.untilReady()
  await load.progress()
  await load.readAllRegions()
  const { version, role } = (await (await node.fetch('/status')).json()) as { version: string; role: string }
  assert.equal(version, manifestOf(root).version)
  console.log(`${node.name} runs ${version} as ${role}; ${load.summary}`)
}

/** Without addresses, so the node must find those of the store that it adopts. */
const asNode = (nodes: Nodes, store: Node): string[] => [
  'node',
  '--pd',
  nodes.pdAddresses.join(),
  '--data-dir',
  store.dataDir,
  ...store.args.flatMap((arg, at) => (arg === '--set' ? [arg, store.args[at + 1]!] : [])),
]

async function storesInPd(nodes: Nodes): Promise<string[]> {
  interface Listed {
    store: { id: number; address: string; state_name: string }
  }
  const { stores } = (await (await nodes.pd[0]!.fetch('/pd/api/v1/stores')).json()) as { stores: Listed[] }
  return stores.map(({ store }) => `${store.id} ${store.address} ${store.state_name}`).sort()
}

/** A release's commands work with every mixture of the two releases. */
async function runCommands(cluster: UpgradeCluster, root: string): Promise<void> {
  for (const line of ['ctl store', 'ctl region', 'kv get load/0/0']) await cluster.cli(root, line.split(' '))
}

/**
 * In the order of docs/operate/upgrading.md: PD's followers, PD's leader, the stores. A node adopts the first store straight from the old
 * release, and the others in the second upgrade. The rollback begins before the last store, whose upgrade enables the new formats.
 */
async function upgradeAndBack(cluster: UpgradeCluster, load: UpgradeLoad): Promise<void> {
  const { nodes, previous } = cluster
  const [first, second] = nodes.stores as [Node, Node]
  const before = await storesInPd(nodes)
  for (const member of await cluster.members()) await restart(member, currentRoot, load)
  for (const root of [previous, currentRoot]) await runCommands(cluster, root)
  await restart(first, currentRoot, load, asNode(nodes, first))
  await restart(second, currentRoot, load)

  for (const node of [...(await cluster.members()), first, second]) await restart(node, previous, load)
  await runCommands(cluster, currentRoot)

  for (const member of await cluster.members()) await restart(member, currentRoot, load)
  for (const store of nodes.stores) await restart(store, currentRoot, load, asNode(nodes, store))
  assert.deepEqual(await storesInPd(nodes), before, 'the nodes have the same stores at the same addresses')
  await restart(second, currentRoot, load, [...asNode(nodes, second), '--stores', '2'])
}

/** Many small and large requests at once. */
async function writeInBursts({ raw }: KarstClient): Promise<Map<string, string>> {
  const written = new Map<string, string>()
  for (const [count, bytes] of [
    [1, 17_000],
    [64, 256],
    [1, 4 << 20],
    [48, 1 << 20],
    [2_000, 100],
  ] as const) {
    const rows = Array.from({ length: count }, (_, at) => [`first/${bytes}/${at}`, `${at}`.padEnd(bytes, '.')] as const)
    await Promise.all(rows.map(([key, value]) => raw.put(key, value)))
    for (const [key, value] of rows) written.set(key, value)
  }
  const batch = Array.from({ length: 500 }, (_, at): [string, string] => [
    `first/batch/${at}`,
    `${at}`.padEnd(1_000, '.'),
  ])
  await raw.batchPut(batch)
  assert.equal((await raw.batchGet(batch.map(([key]) => key))).length, batch.length)
  for (const [key, value] of batch.slice(1)) written.set(key, value)
  await raw.delete(batch[0]![0])
  return written
}

export async function upgradeRolling(cluster: UpgradeCluster, regions: number): Promise<void> {
  const { nodes, previous } = cluster
  const { client, load } = await cluster.start(regions)
  await upgradeAndBack(cluster, load)
  await cluster.cli(currentRoot, ['ctl', 'region', 'split', '--key', 'load/7'])
  await load.progress()
  await load.stop()
  await load.check(client)
  console.log(`the old client: ${load.summary}, no error, nothing lost`)
  await cluster.checkContinuousBackup(load)

  const written = await writeInBursts(client)
  await checkRawRows(client, 'first/', written)
  await client.close()
  await runCommands(cluster, previous)
  console.log(`the old client wrote and read ${written.size} more rows, no error`)

  await nodes.kill()
  await Promise.all(
    nodes.all.map(node => node.start(currentRoot, nodes.stores.includes(node) ? asNode(nodes, node) : undefined)),
  )
  assert.equal((await storesInPd(nodes)).length, nodes.stores.length + 1)
  const current = await cluster.connect(currentRoot)
  await load.check(current)
  await checkRawRows(current, 'first/', written)
  await current.close()
  console.log('after SIGKILL and a restart of all nodes: nothing lost')
}
