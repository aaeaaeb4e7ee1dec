/**
 * npm run upgrade [-- [COMMIT] [--regions N]]: a rolling upgrade of three PD members and three stores from a release (default: the
 * newest) to this tree, under load from that release's client. The stores end up in nodes. Then old clients and command lines run
 * against the result.
 * From 0.5.0 on, all folders are encrypted, and a continuous backup runs throughout. Exits 1 on any error or lost write.
 */
import assert from 'node:assert/strict'
import { mkdtempSync, rmSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { parseArgs } from 'node:util'
import { startCluster } from '../../src/index.js'
import type { KarstClient } from '../../src/index.js'
import { connectTo, engineKeyOfText, splitAt } from '../../src/verify/cluster-access.js'
import { encryptionSettings, Nodes, runCli, setFlags, writeMasterKey } from './nodes.js'
import type { Node } from './nodes.js'
import { buildForUpgrade, currentRoot, isSince, libraryOf, manifestOf, releases } from './releases.js'
import type { ReleaseName } from './releases.js'
import { upgradeGateway } from './upgrade-gateway.js'
import { UpgradeLoad, checkRawRows, keysOfSteps } from './upgrade-load.js'

const timeoutMs = 60_000
const splitKeys = ['load/2', 'load/4', 'load/6']
const regionRange = { min: splitKeys.length + 1, max: 10_000 }
/** The oldest release to which docs/operate/upgrading.md allows a rollback at any time. A new stored or replicated format ends that. */
const sameFormatsSince: ReleaseName = '30611a33'

async function cli(root: string, home: string, nodes: Pick<Nodes, 'pdAddresses'>, ...args: string[]): Promise<void> {
  const { code, out, err } = await runCli(root, home, [...args, '--pd', nodes.pdAddresses.join()])
  assert.equal(code, 0, `karst ${args.join(' ')} of ${root}: ${out}${err}`)
}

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

/**
 * In the order of docs/operate/upgrading.md: PD's followers, PD's leader, the stores. The first store is adopted by a node straight from the old
 * release, and the second after it has run as `karst store`. Before the last store, a member and the adopted folder go back and forth.
 * @param hasSameFormats  they also do so after the last store
 */
async function upgrade(nodes: Nodes, previous: string, load: UpgradeLoad, hasSameFormats: boolean): Promise<void> {
  const { name: leader } = (await (await nodes.pd[0]!.fetch('/pd/api/v1/leader')).json()) as { name: string }
  const members = [...nodes.pd].sort((left, right) => Number(left.name === leader) - Number(right.name === leader))
  const [first, second] = nodes.stores as [Node, Node]
  const before = await storesInPd(nodes)
  for (const node of members) await restart(node, currentRoot, load)
  await restart(first, currentRoot, load, asNode(nodes, first))
  await restart(second, currentRoot, load)
  for (const root of [previous, currentRoot]) await restart(members[0]!, root, load)
  await restart(first, previous, load)
  for (const store of nodes.stores) await restart(store, currentRoot, load, asNode(nodes, store))
  if (hasSameFormats) {
    for (const root of [previous, currentRoot]) await restart(members[0]!, root, load)
    await restart(first, previous, load)
    await restart(first, currentRoot, load, asNode(nodes, first))
  }
  assert.deepEqual(await storesInPd(nodes), before, 'the nodes have the same stores at the same addresses')
  await restart(second, currentRoot, load, [...asNode(nodes, second), '--stores', '2'])
}

/** Many small and large requests at once. e87673d's client sends all those of one event-loop iteration as one WebSocket message. */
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

/** The old release took the base, and both releases wrote the log. */
async function checkContinuousBackup(home: string, nodes: Nodes, load: UpgradeLoad): Promise<void> {
  await cli(currentRoot, home, nodes, 'backup', 'stop')
  const target = await startCluster({ stores: 1, timeoutMs })
  try {
    await cli(currentRoot, home, target, 'backup', 'restore', 'backups', '--to', 'latest')
    await load.checkTransfers(target.client({ timeoutMs }))
  } finally {
    await target.close()
  }
  console.log('the continuous backup that ran during the upgrade has every transaction')
}

/** @returns the keys at which it has split */
async function split(previous: string, home: string, nodes: Nodes, regions: number): Promise<string[]> {
  for (const key of splitKeys) await cli(previous, home, nodes, 'ctl', 'region', 'split', '--key', key)
  // The command splits at one key, and takes a process for it.
  const more = keysOfSteps(regions - regionRange.min)
  const connection = connectTo(nodes.pdAddresses, timeoutMs)
  await splitAt(connection, more.map(engineKeyOfText)).finally(() => connection.close())
  await nodes.untilReplicated(regions)
  return [...splitKeys, ...more]
}

async function run(from: ReleaseName, home: string, regions: number): Promise<void> {
  // No rolling upgrade starts from e87673d, so its client is checked with the release after it.
  const oldestClient = from === '290b2f5' ? 'e87673d' : from
  const [first, previous] = [buildForUpgrade(oldestClient), buildForUpgrade(from)]
  const isLoggedAndEncrypted = isSince(from, '30611a33')
  const flags = isLoggedAndEncrypted ? setFlags(encryptionSettings(writeMasterKey(home))) : []
  const nodes = await Nodes.plan(home, { pd: 3, stores: 3, pdArgs: flags, storeArgs: flags })
  const connect = async (root: string): Promise<KarstClient> =>
    await (await libraryOf(root)).connect({ pd: [...nodes.pdAddresses], timeoutMs })
  try {
    await nodes.start(previous)
    await nodes.untilReplicated()
    const boundaries = await split(previous, home, nodes, regions)
    const client = await connect(previous)
    const load = await UpgradeLoad.start(client, boundaries)
    await load.progress()
    if (isLoggedAndEncrypted) await cli(previous, home, nodes, 'backup', 'create', 'backups', '--continuous')
    await upgrade(nodes, previous, load, isSince(from, sameFormatsSince))
    await cli(currentRoot, home, nodes, 'ctl', 'region', 'split', '--key', 'load/7')
    await load.progress()
    await load.stop()
    await load.check(client)
    await client.close()
    console.log(`${from}'s client: ${load.summary}, no error, nothing lost`)
    if (isLoggedAndEncrypted) await checkContinuousBackup(home, nodes, load)

    const oldest = await connect(first)
    await checkRawRows(oldest, 'load/', load.rows)
    const written = await writeInBursts(oldest)
    await checkRawRows(oldest, 'first/', written)
    await oldest.close()
    for (const root of new Set([first, previous])) {
      for (const args of [
        ['ctl', 'store'],
        ['ctl', 'region'],
        ['kv', 'get', 'load/0/0'],
      ])
        await cli(root, home, nodes, ...args)
    }
    console.log(`${oldestClient}'s client: read ${load.rows.size} rows, wrote and read ${written.size}, no error`)

    await nodes.kill()
    await Promise.all(
      nodes.all.map(node => node.start(currentRoot, nodes.stores.includes(node) ? asNode(nodes, node) : undefined)),
    )
    assert.equal((await storesInPd(nodes)).length, nodes.stores.length + 1)
    const current = await connect(currentRoot)
    await load.check(current)
    await checkRawRows(current, 'first/', written)
    await current.close()
    console.log('after SIGKILL and a restart of all nodes: nothing lost')
  } finally {
    await nodes.kill()
  }
}

const starts = releases.slice(1)
const { positionals, values } = parseArgs({ allowPositionals: true, options: { regions: { type: 'string' } } })
const [wanted = starts.at(-1)] = positionals
const regions = Number(values.regions ?? regionRange.min)
const from = starts.find(name => name === wanted)
if (from === undefined) {
  console.error(`no rolling upgrade starts from "${wanted}". Usage: npm run upgrade [-- ${starts.join('|')}]`)
  process.exit(2)
}
if (!Number.isInteger(regions) || regions < regionRange.min || regions > regionRange.max) {
  console.error(
    `--regions is "${values.regions}", but must be a whole number from ${regionRange.min} to ${regionRange.max}`,
  )
  process.exit(2)
}
const home = mkdtempSync(join(tmpdir(), 'karst-upgrade-'))
try {
  await run(from, home, regions)
  await upgradeGateway(from, join(home, 'gateway'))
  rmSync(home, { recursive: true })
} catch (error) {
  console.error(error, `\nthe upgrade test failed; the data folders are kept in ${home}`)
  // Open clients would keep the process alive.
  process.exit(1)
}
