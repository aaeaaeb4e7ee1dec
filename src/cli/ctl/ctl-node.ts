/** `karst ctl node`: the stores of a host, shown and managed together. */
import type { Command } from 'commander'
import { obstacleLists, obstaclesOf, type Obstacle } from '../../common/obstacles.js'
import { plural } from '../../common/plural.js'
import { bytesText } from '../../dashboard/format.js'
import type { PdClient } from '../../pd/api.js'
import { nodeStatuses, type NodeStatus } from '../../pd/core/stores/node-status.js'
import { Nodes, noNodeText, type NodeView } from '../../pd/core/stores/nodes.js'
import { evictionOf } from '../../pd/core/schedule/scheduler-names.js'
import type { Connection } from '../../client/connect/connection.js'
import { CommandError, exitCodes } from '../../runtime/process/command-error.js'
import { printAdvice, printJson, printLine, printTable } from '../output.js'
import { pause } from '../time-limit.js'
import { onCluster } from './ctl-cluster.js'
import { checkedChange, untilKnown, untilRemoved } from './ctl-store-lifecycle.js'
import { obstaclesIn, obstaclesToMaintenance } from '../../health/can-stop.js'
import { quorumObstacles } from '../../health/pd-quorum.js'

const pollMs = 250
/** `maintenance` gives up after this many consecutive polls in which no leader has left the node. */
const stuckPollsMax = 120
/** A replica may lag for a moment, especially after a leader transfer, so `maintenance` checks this often before and after it. */
const checksMax = { before: 6, after: 40 }

export function addNodes(ctl: Command): void {
  const nameHelp = "the node's name, id, host label, host name or IP address"
  const node = ctl
    .command('node')
    .description('list the nodes, which are hosts with one or more stores, or show one')
    .argument('[name]', nameHelp)
    .action((name: string | undefined, given: unknown, command: Command) =>
      name === undefined ? list(given, command) : show(name, given, command),
    )
  node.command('list').description('list the nodes with their stores, load and disk space').action(list)
  node
    .command('show')
    .description("show a node's stores, and whether it is safe to stop")
    .argument('<name>', nameHelp)
    .action(show)
  node
    .command('maintenance')
    .description('move all leaders off a node, and wait until it is safe to stop')
    .argument('<name>', nameHelp)
    .option('--end', 'let the node lead regions again')
    .option('--force', 'move the leaders even if stopping the node would cost regions or PD their quorum')
    .action(maintenance)
  node
    .command('remove')
    .description('drain all stores of a node, unless the other nodes cannot take their replicas')
    .argument('<name>', nameHelp)
    .option('--wait', 'wait until the node is empty and safe to stop')
    .action(remove)
  node.command('up').description('cancel the removal of a node').argument('<name>', nameHelp).action(up)
}

export async function mustNode(pd: PdClient, name: string): Promise<NodeView> {
  const [stores, { hostParents }] = await Promise.all([pd.getStores(), pd.getScheduling()])
  const nodes = new Nodes(stores, { hostParents })
  const node = nodes.named(name)
  if (node === undefined) throw new CommandError('NotFound', noNodeText(name, nodes))
  return node
}

function infeasible({ name }: NodeView, what: string, obstacles: readonly Obstacle[], advice: string): CommandError {
  const lists = obstacleLists(obstacles)
  const summary = `node ${name} ${what}: ${lists.obstacles.join('; ')}`
  return new CommandError('Infeasible', `${summary}. ${advice}`, exitCodes.failed, { ...lists, summary })
}

const spaceText = ({ capacityBytes, availableBytes }: Pick<NodeStatus, 'capacityBytes' | 'availableBytes'>): string =>
  capacityBytes === 0 ? '' : `${bytesText(availableBytes)} of ${bytesText(capacityBytes)}`

function printNodes(nodes: readonly NodeStatus[]): void {
  printTable(
    ['node', 'state', 'liveness', 'stores', 'leaders', 'regions', 'data', 'requests/s', 'free'],
    nodes.map(one => [
      one.name,
      one.state,
      one.liveness,
      one.storeIds.join(','),
      one.leaders,
      one.regions,
      bytesText(one.regionBytes),
      one.requests,
      spaceText(one),
    ]),
  )
}

async function list(_given: unknown, command: Command): Promise<void> {
  await onCluster(command, async ({ pd }, options) => {
    const [stores, scheduling, health] = await Promise.all([pd.getStores(), pd.getScheduling(), pd.getHealth()])
    const nodes = new Nodes(stores, { hostParents: scheduling.hostParents })
    const statuses = nodeStatuses(nodes.all, scheduling, health.stores)
    if (options.json)
      return printJson({ nodes: statuses, warning: nodes.warning ?? null, unknown: scheduling.unknown || null })
    printNodes(statuses)
    if (scheduling.unknown !== '') printAdvice(`! the figures are not complete: ${scheduling.unknown}`)
    if (nodes.warning !== undefined) printAdvice(`! ${nodes.warning}`)
  })
}

const stopObstacles = (connection: Connection, { name }: NodeView): Promise<readonly Obstacle[]> =>
  obstaclesToMaintenance(connection, { node: name })

async function show(name: string, _given: unknown, command: Command): Promise<void> {
  await onCluster(command, async (connection, options) => {
    const { pd } = connection
    const node = await mustNode(pd, name)
    const [scheduling, health, obstacles] = await Promise.all([
      pd.getScheduling(),
      pd.getHealth(),
      stopObstacles(connection, node),
    ])
    const status = nodeStatuses([node], scheduling, health.stores)[0]!
    const stores = node.stores.flatMap(({ storeId, address }) => {
      const { capacityBytes = 0, availableBytes = 0 } = health.stores.find(one => one.storeId === storeId)?.stats ?? {}
      return scheduling.stores
        .filter(one => one.storeId === storeId)
        .map(one => ({ ...one, address, capacityBytes, availableBytes }))
    })
    if (options.json)
      return printJson({ ...status, stores, isSafeToStop: obstacles.length === 0, ...obstacleLists(obstacles) })
    printNodes([status])
    printLine('')
    printTable(
      ['store', 'address', 'state', 'liveness', 'leaders', 'regions', 'requests/s', 'slow score', 'free'],
      stores.map(one => [
        one.storeId,
        one.address,
        one.state,
        one.liveness,
        one.leaders,
        one.regions,
        one.requests,
        one.slowScore || '',
        spaceText(one),
      ]),
    )
    printLine(obstacles.length === 0 ? '\nit is safe to stop' : '')
    for (const { text } of obstacles) printAdvice(`! not safe to stop: ${text}`)
  })
}

/** @returns why PD has refused; nothing if the maintenance has begun */
export async function beginMaintenance(
  connection: Connection,
  node: NodeView,
  isForced: boolean,
): Promise<readonly Obstacle[]> {
  const action = isForced ? 'force-maintenance' : 'begin-maintenance'
  const refusals = await checkedChange(connection.pd, { action, scheduler: node.name })
  // A refusal is only text, so ask again for the kinds of the obstacles.
  const known = isForced || refusals.length === 0 ? [] : await stopObstacles(connection, node).catch(() => [])
  return known.length > 0 ? known : obstaclesOf('other', refusals)
}

async function maintenance(
  name: string,
  { end, force }: { readonly end?: true; readonly force?: true },
  command: Command,
): Promise<void> {
  await onCluster(command, async (connection, options) => {
    const { pd } = connection
    const node = await mustNode(pd, name)
    if (end) return await endMaintenance(pd, node, options.json)
    await untilKnown(pd)
    let before = force ? [] : await lastingObstacles(connection, node, checksMax.before)
    if (before.length === 0) before = await beginMaintenance(connection, node, force === true)
    if (before.length > 0) {
      throw force
        ? infeasible(node, 'cannot enter maintenance', before, 'Nothing was changed')
        : infeasible(node, 'is not safe to stop', before, 'Nothing was changed; --force moves its leaders anyway')
    }
    const leaders = await leadersLeft(pd, node)
    // Check again, because another node may have failed or entered maintenance meanwhile.
    const after = await lastingObstacles(connection, node, force ? 1 : checksMax.after)
    const obstacles = [
      ...obstaclesOf('leaders-left', leaders === 0 ? [] : [`it still leads ${plural(leaders, 'region')}`]),
      ...after,
    ]
    if (obstacles.length > 0 && !force)
      throw infeasible(node, 'is not safe to stop', obstacles, 'It stays in maintenance; --end ends that')
    if (options.json)
      return printJson({
        ok: true,
        name: node.name,
        leaders,
        isSafeToStop: obstacles.length === 0,
        ...obstacleLists(obstacles),
      })
    printLine(
      `node ${node.name} is in maintenance${obstacles.length === 0 ? ', leads no region, and is safe to stop' : ''}`,
    )
    for (const { text } of obstacles) printAdvice(`! not safe to stop: ${text}`)
  })
}

async function endMaintenance(pd: PdClient, node: NodeView, isJson: boolean | undefined): Promise<void> {
  const obstacles = await checkedChange(pd, { action: 'end-maintenance', scheduler: node.name })
  if (obstacles.length > 0)
    throw infeasible(node, 'stays in maintenance', obstaclesOf('other', obstacles), 'Nothing was changed')
  const evictions = node.stores.map(store => evictionOf(store.storeId))
  const left = (await pd.getScheduling()).schedulers.map(one => one.name).filter(name => evictions.includes(name))
  if (isJson) return printJson({ ok: true, name: node.name, ...(left.length > 0 && { evictions: left }) })
  printLine(`node ${node.name} can lead regions again`)
  for (const name of left) printAdvice(`! ${name} was added separately and stays: karst ctl scheduler remove ${name}`)
}

async function lastingObstacles(connection: Connection, node: NodeView, checks: number): Promise<readonly Obstacle[]> {
  for (let left = checks; ; await pause(pollMs, `node ${node.name} is not safe to stop yet`)) {
    const obstacles = await stopObstacles(connection, node)
    if (obstacles.length === 0 || --left === 0) return obstacles
  }
}

/** Waits while leaders are leaving the node. @returns the number that stay */
async function leadersLeft(pd: PdClient, node: NodeView): Promise<number> {
  for (let [stuckPolls, least] = [0, Infinity]; ; await pause(pollMs, `node ${node.name} still leads regions`)) {
    const { leaders } = nodeStatuses([node], await pd.getScheduling(), [])[0]!
    stuckPolls = leaders < least ? 0 : stuckPolls + 1
    least = Math.min(least, leaders)
    if (leaders === 0 || stuckPolls === stuckPollsMax) return leaders
  }
}

async function remove(name: string, { wait }: { readonly wait?: true }, command: Command): Promise<void> {
  await onCluster(command, async (connection, options) => {
    const { pd } = connection
    const node = await mustNode(pd, name)
    await untilKnown(pd)
    let obstacles = obstaclesIn(await pd.explain('node', node.name))
    // PD forgets a node that is removed, so ask now what stopping its host would mean for PD.
    const ofPd = await quorumObstacles(connection, node, obstaclesIn(await pd.explain('node-stop', node.name)))
    if (obstacles.length === 0)
      obstacles = obstaclesOf('other', await checkedChange(pd, { action: 'remove-node', scheduler: node.name }))
    if (obstacles.length > 0) throw infeasible(node, 'cannot be emptied', obstacles, 'Nothing was changed')
    const storeIds = node.stores.map(store => store.storeId)
    for (const id of wait ? storeIds : [])
      await untilRemoved(pd, id, line => {
        if (!options.json) printLine(`store ${id}: ${line}`)
      })
    const isRemoved = (await pd.getStores()).every(
      store => store.state === 'tombstone' || !storeIds.includes(store.storeId),
    )
    const state = isRemoved ? 'removed' : 'removing'
    const isSafeToStop = isRemoved && ofPd.length === 0
    if (options.json) return printJson({ ok: true, name: node.name, storeIds, state, isSafeToStop })
    const removed = isSafeToStop ? 'removed, and safe to stop' : 'removed'
    printLine(`node ${node.name} is ${isRemoved ? removed : 'being emptied; keep it running meanwhile'}`)
    for (const { text } of ofPd) printAdvice(`! keep its host running: ${text}`)
  })
}

async function up(name: string, _given: unknown, command: Command): Promise<void> {
  await onCluster(command, async ({ pd }, options) => {
    const node = await mustNode(pd, name)
    await Promise.all(
      node.stores.filter(store => store.state === 'offline').map(store => pd.putStore({ ...store, state: 'up' }, true)),
    )
    const storeIds = node.stores.map(store => store.storeId)
    if (options.json) printJson({ ok: true, name: node.name, storeIds })
    else printLine(`node ${node.name} is in service with stores ${storeIds.join(', ')}`)
  })
}
