/** Refuses a topology with which the cluster could never be healthy. */
import { labelOf, placeOf } from '../meta/labels.js'
import { nodeLabel } from '../meta/nodes.js'
import { safeNodesMin } from '../pd/core/stores/nodes.js'
import { validateStrictLabels } from '../pd/core/stores/store-labels.js'
import { loadConfig } from '../config/load.js'
import { nodeSchema, storesKey } from '../config/node-schema.js'
import { pdSchema } from '../config/pd-schema.js'
import { memoryLimitKey } from '../config/tuning-fields.js'
import { automaticCount } from '../supervisor/resources.js'
import { configuredValue, type Findings } from './checks.js'
import { configPathOf } from './layout.js'
import { storesOn } from './live-cluster.js'
import { isActive } from './probe.js'
import { dataDirsOf } from './render.js'
import type { Survey } from './steps.js'
import type { Host, Topology } from './topology.js'

const pdValue = ({ settings }: Host, key: string): unknown =>
  settings.pd[key] ?? pdSchema.fields.find(field => field.key === key)?.default
const isTrue = (value: unknown): boolean => value === true || value === 'true'
const distinct = (hosts: readonly Host[], keyOf: (host: Host) => unknown): number =>
  new Set(hosts.map(host => JSON.stringify(keyOf(host)))).size

/** The part of a host's memory that its node may use. */
function nodeMemoryOf({ settings }: Host, memoryBytes: number): number {
  const keys = { [memoryLimitKey]: settings.node[memoryLimitKey] ?? 0 }
  const loaded = loadConfig(nodeSchema, { flags: {}, keys, machine: { memoryBytes, memoryLimitBytes: Infinity } })
  return Math.min((loaded.ok && loaded.values.number(memoryLimitKey)) || Infinity, memoryBytes)
}

/** The most stores that the host's node will have; Infinity if that is not known. */
function storesMaxOf(host: Host, { hosts, live }: Survey): number {
  const wanted = Number(host.settings.node[storesKey] ?? 0)
  if (wanted > 0) return wanted
  const facts = hosts.find(one => one.host.address === host.address)?.facts
  if (facts === undefined) return Infinity
  if ([...facts.disks.values()].some(disk => disk.content === 'node'))
    return storesOn(live?.nodes ?? [], host.address).length || Infinity
  const [cores = 0, memoryKib = 0] = ['cores', 'memory'].map(word => Number(facts.lines(word)[0]?.[0] ?? 0))
  if (cores === 0 || memoryKib === 0) return Infinity
  return automaticCount({ cores, memoryBytes: nodeMemoryOf(host, memoryKib * 1_024) }, dataDirsOf(host).length)
}

/** Any member may lead, so the settings of each must be possible. */
function placementProblems(member: Host, nodes: readonly Host[], survey: Survey): string[] {
  const replicas = Number(pdValue(member, 'replication.max-replicas'))
  const level = String(pdValue(member, 'replication.isolation-level'))
  const labels = String(pdValue(member, 'replication.location-labels'))
    .split(',')
    .flatMap(label => label.trim() || [])
  const problems = [] as string[]
  const wanted = `replication.max-replicas is ${replicas}`
  const count = distinct(nodes, host => host.labels)
  const stores = nodes.reduce((sum, host) => sum + storesMaxOf(host, survey), 0)
  if (count >= safeNodesMin && count < replicas)
    problems.push(
      `${wanted}, but there are ${count} nodes, and each takes one replica of a region: add hosts, or lower it`,
    )
  else if (stores < replicas)
    problems.push(
      `${wanted}, but the nodes have only ${stores} ${stores === 1 ? 'store' : 'stores'}: add hosts, raise node.stores, or lower it`,
    )
  const depth = labels.indexOf(level) + 1
  const places = distinct(nodes, host => labels.slice(0, depth).map(label => placeOf(host.labels, label)))
  if (depth > 0 && nodes.every(host => labelOf(host.labels, level) === ''))
    problems.push(`replication.isolation-level is ${level}, but no node has that label: label the hosts, or remove it`)
  else if (depth > 0 && places < replicas)
    problems.push(
      `${wanted} and each replica needs its own ${level} (replication.isolation-level), but the nodes are in ${places}: ` +
        'label or add hosts, or change a setting',
    )
  for (const host of isTrue(pdValue(member, 'replication.strictly-match-label')) ? nodes : []) {
    const refusal = validateStrictLabels({ ...host.labels, [nodeLabel]: host.address }, labels)
    if (refusal !== undefined) problems.push(`${host.address}: PD would refuse its stores. ${refusal}`)
  }
  return problems
}

const apiOf = (valueOf: (key: string) => unknown): string =>
  Number(valueOf('storage.api-version') ?? 2) === 2
    ? 'storage.api-version = 2'
    : `storage.api-version = 1 and storage.enable-ttl = ${isTrue(valueOf('storage.enable-ttl'))}`

/** A store with another key format than the cluster's does not start. */
function apiProblems(nodes: readonly Host[], { hosts }: Survey): string[] {
  const wanted = [...new Set(nodes.map(host => apiOf(key => host.settings.node[key])))]
  if (wanted.length > 1) return [`all nodes need the same key format, but they have ${wanted.join(', or ')}`]
  const running = hosts
    .filter(({ host, facts }) => isActive(facts, host.address, 'node'))
    .map(({ host, facts }) => apiOf(key => configuredValue(facts.texts.get(configPathOf(host.address, 'node')), key)))
  return running.length === 0 || running.some(api => wanted.includes(api))
    ? []
    : [`the cluster was created with ${running[0]!}, which cannot change: undo the edit`]
}

export function checkFeasible(found: Findings, { hosts }: Topology, survey: Survey): void {
  const [members = [], nodes = []] = (['pd', 'node'] as const).map(service =>
    hosts.filter(host => host.services.includes(service)),
  )
  const problems = [
    ...members.flatMap(member => placementProblems(member, nodes, survey)),
    ...apiProblems(nodes, survey),
  ]
  found.problems.push(...new Set(problems))
}
