/** The upgrade of a release before the previous one, with all nodes stopped. Before and after it, the two releases refuse each other. */
import assert from 'node:assert/strict'
import { floorRelease } from '../../src/wire/features.js'
import { patienceMs, waitFor } from '../../src/verify/waiting.js'
import type { KarstClient } from '../../src/index.js'
import { runCli, type Node } from './nodes.js'
import { confirmsByQuorum } from './pd-defaults.js'
import { currentRoot } from './releases.js'
import { timeoutMs, type UpgradeCluster } from './upgrade-cluster.js'
import type { UpgradeLoad } from './upgrade-load.js'

const refusal = new RegExp(`before ${floorRelease.replaceAll('.', '\\.')}.*Stop all nodes`)

async function checkNewClientRefuses(cluster: UpgradeCluster): Promise<void> {
  const startMs = performance.now()
  const read = async (): Promise<void> => {
    const client = await cluster.connect(currentRoot)
    await client.raw.get('load/0/0').finally(() => client.close())
  }
  await assert.rejects(read(), { message: refusal }, "this tree's client refuses the old cluster")
  const tookMs = Math.round(performance.now() - startMs)
  assert.ok(tookMs < timeoutMs / 10, `the client's refusal took ${tookMs} ms`)
  console.log(`this tree's client refuses the old cluster after ${tookMs} ms`)
}

/** An operator tries a rolling upgrade, and goes back. */
async function checkNewNodeExits({ home, previous }: UpgradeCluster, node: Node, load: UpgradeLoad): Promise<void> {
  assert.equal(await node.stop(), 0, `exit code of ${node.name}`)
  const { code, out, err } = await runCli(currentRoot, home, [...node.commandLine, '--json'])
  assert.equal(code, 1, `exit code of this tree's ${node.name} in the old cluster: ${out}${err}`)
  const { error } = JSON.parse(out) as { error: { code: string; message: string } }
  assert.equal(error.code, 'clusterTooOld', error.message)
  assert.match(error.message, refusal)
  await node.start(previous)
  await node.untilReady()
  await load.progress()
  console.log(`this tree's ${node.name} exits in the old cluster, and the old release starts on its folder again`)
}

/** An operator has forgotten to install the new release on a host. */
async function checkOldNodeIsRefused(cluster: UpgradeCluster, node: Node, client: KarstClient): Promise<void> {
  // It may exit, or go on trying.
  node.start(cluster.previous).catch(() => undefined)
  const serve = async (): Promise<void> => {
    await client.raw.put('served', node.name)
    await client.transact(txn => txn.put('served', node.name))
  }
  await waitFor(
    `the old ${node.name} to print the refusal`,
    patienceMs,
    () => refusal.test(node.output) || undefined,
  ).catch((error: unknown) => {
    throw new Error(`the old ${node.name} printed:\n${node.output.slice(-4_000)}`, { cause: error })
  })
  for (const endMs = performance.now() + 3_000; performance.now() < endMs;) await serve()
  await node.stop('SIGKILL')
  await node.start(currentRoot)
  await node.untilReady()
  console.log(`the old ${node.name} is refused while the cluster serves, and joins with this tree`)
}

export async function upgradeWithFullStop(cluster: UpgradeCluster): Promise<void> {
  const { nodes } = cluster
  const { client: old, load } = await cluster.start()
  await checkNewClientRefuses(cluster)
  const [follower] = (await cluster.members()) as [Node]
  for (const node of [nodes.stores[0]!, follower]) await checkNewNodeExits(cluster, node, load)
  await load.stop()
  await old.close()
  for (const group of [nodes.stores, nodes.pd])
    for (const code of await Promise.all(group.map(node => node.stop()))) assert.equal(code, 0, 'exit code of a node')

  const forgotten = [nodes.pd.at(-1)!, nodes.stores.at(-1)!]
  const upgraded = nodes.all.filter(node => !forgotten.includes(node))
  await Promise.all(upgraded.map(node => node.start(currentRoot)))
  const client = await cluster.connect(currentRoot)
  await load.check(client)
  for (const node of forgotten) await checkOldNodeIsRefused(cluster, node, client)
  const isHealthy = async (): Promise<true> => {
    await cluster.cli(currentRoot, ['ctl', 'status'])
    return true
  }
  await waitFor('karst ctl status to exit with 0', timeoutMs, isHealthy, 1_000)
  assert.ok(await confirmsByQuorum(nodes.pd.map(member => member.statusAddress)), 'leadership.confirm-by is quorum')
  await load.check(client)
  await client.close()
  await cluster.cli(currentRoot, ['ctl', 'region', 'check'])
  console.log(`after the full stop: ${load.summary}, nothing lost, and all replicas are equal`)
  if (cluster.isLogged) await cluster.checkContinuousBackup(load)
}
