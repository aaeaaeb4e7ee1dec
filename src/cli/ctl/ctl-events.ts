/** `karst ctl events`: prints the cluster's event history. */
import { Option, type Command } from 'commander'
import { isObject, parseJson } from '../../common/encoding/json.js'
import { storeId } from '../../common/ids.js'
import { printable } from '../../dashboard/format.js'
import type { PdClient } from '../../pd/api.js'
import { eventsMax } from '../../pd/core/event-history.js'
import { Nodes, noNodeText } from '../../pd/core/stores/nodes.js'
import { CommandError, usageError } from '../../runtime/process/command-error.js'
import type { ClusterEvent, EventList } from '../../wire/event-messages.js'
import { parseDurationMs } from '../../config/units.js'
import { integerOption } from '../arguments.js'
import { printFilters, printJson, printLine, printTable } from '../output.js'
import { idOption, mustStore, onCluster } from './ctl-cluster.js'

interface EventOptions {
  readonly limit: number
  readonly since?: string
  readonly kind?: string
  readonly store?: number
  readonly node?: string
  readonly record?: string
}

const help = `
Examples:
  karst ctl events --since 12h              what happened overnight
  karst ctl events --node db-2              restarts, crashes and disks of one host
  karst ctl events --kind config            changes of settings, and who made them

Kinds start with store, node, pd, disk, regions, repair, config or backup.`

export function addEvents(ctl: Command): void {
  ctl
    .command('events')
    .description('list failures, restarts, changes of settings, backups and repairs, newest last')
    .option('--limit <events>', 'maximum number of events', integerOption(1, eventsMax), 50)
    .option('--since <duration>', 'only events of this age or less')
    .option('--kind <prefix>', 'only kinds that start with this')
    .option('--store <id>', 'only those of this store', idOption)
    .addOption(new Option('--node <name>', 'only those of this node and its stores').conflicts('store'))
    .addOption(new Option('--record <json>', 'for karst cluster: add these events').hideHelp())
    .addHelpText('after', help)
    .action(async (given: EventOptions, command: Command) => {
      if (given.record !== undefined) return await record(given.record, command)
      const withinMs = given.since === undefined ? 0 : parseDurationMs(given.since)
      if (withinMs === undefined || (withinMs <= 0 && given.since !== undefined))
        throw usageError(`--since is "${given.since}": expected a duration such as 10m or 48h`)
      await onCluster(command, async ({ pd }, options) => {
        const { count, events, isDurable } = await fetchEvents(pd, given, withinMs)
        const shown = events.toReversed()
        if (options.json) return printJson({ count, events: shown.map(jsonOf), isDurable })
        if (count > shown.length) printLine(`${count - shown.length} earlier events are not shown; raise --limit`)
        if (count === 0) printLine('no events')
        else printTable(['time', 'level', 'kind', 'node', 'event'], shown.map(rowOf))
        if (count === 0) printFilters({ since: given.since, kind: given.kind, store: given.store, node: given.node })
      })
    })
}

async function record(json: string, command: Command): Promise<void> {
  const parsed = parseJson(json)
  const isEvent = (one: unknown): one is ClusterEvent =>
    isObject(one) &&
    ['id', 'atMs', 'storeId'].every(key => Number.isSafeInteger(one[key]) && Number(one[key]) >= 0) &&
    ['level', 'kind', 'node', 'text', 'by'].every(key => typeof one[key] === 'string')
  const events: unknown = parsed.ok ? parsed.value : undefined
  if (!Array.isArray(events) || !events.every(isEvent)) throw usageError('--record takes a JSON list of events')
  await onCluster(command, async ({ pd }) => {
    await pd.reportEvents({ events, sentAtMs: Date.now(), isBySender: false })
    printJson({ ok: true })
  })
}

async function fetchEvents(pd: PdClient, given: EventOptions, withinMs: number): Promise<EventList> {
  const { limit, kind = '', store, node: name } = given
  const query = { eventsMax: limit, withinMs, kind, storeIds: [], node: '' }
  if (store !== undefined) {
    mustStore(await pd.getStores(), store)
    return await pd.getEvents({ ...query, storeIds: [storeId(store)] })
  }
  if (name === undefined) return await pd.getEvents(query)
  const [stores, { hostParents }] = await Promise.all([pd.getStores(), pd.getScheduling()])
  const nodes = new Nodes(stores, { hostParents })
  const node = nodes.named(name)
  if (node !== undefined)
    return await pd.getEvents({ ...query, node: node.name, storeIds: node.stores.map(one => one.storeId) })
  // A node that has been removed is only in the history.
  const isInHistory = name !== '' && (await pd.getEvents({ ...query, withinMs: 0, kind: '', node: name })).count > 0
  if (!isInHistory) throw new CommandError('NotFound', noNodeText(name, nodes))
  return await pd.getEvents({ ...query, node: name })
}

const jsonOf = ({ id, atMs, level, kind, storeId: store, node, text, by }: ClusterEvent): object => ({
  id,
  time: new Date(atMs).toISOString(),
  level,
  kind,
  storeId: store || null,
  node: node || null,
  text,
  by: by || null,
})

/** Control characters are escaped in a pipe too, so that an event cannot pass for two. */
const rowOf = ({ atMs, level, kind, node, text, by }: ClusterEvent): string[] =>
  [`${new Date(atMs).toISOString().slice(0, 19)}Z`, level, kind, node, by === '' ? text : `${text}, by ${by}`].map(
    printable,
  )
