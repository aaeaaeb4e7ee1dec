/**
 * Changes of PD's replicated state. They are found by comparing states, so the text of a request, which may hold anything,
 * never enters the history.
 */
import { unfinishedOf } from '../../meta/keyspace-restores.js'
import { keyspacesOf } from '../../meta/keyspaces.js'
import type { StoreId } from '../../common/ids.js'
import { bundlesJson, placementDigest } from '../../pd/core/rules/placement-json.js'
import { defaultGroup, defaultRuleId } from '../../pd/core/rules/rule.js'
import { isInMaintenance } from '../../pd/core/schedule/stopping.js'
import type { Member, StoreMeta } from '../../wire/messages.js'
import { runtimeValues } from '../../config/runtime-keys.js'
import { info, warn } from './draft.js'
import { ofStore } from './health-monitors.js'
import type { ClusterView, EventMonitor } from './event-monitor.js'

const eachStore =
  (valueOf: (store: StoreMeta, view: ClusterView) => string): EventMonitor['read'] =>
  view =>
    [...view.node.state.stores.values()]
      .filter(({ state }) => state !== 'tombstone')
      .map(store => [String(store.storeId), valueOf(store, view)])

/** Stores register by themselves, so these events name nobody. */
export const storeStarts: EventMonitor = {
  name: 'store-start',
  read: eachStore(({ storeId, version }, { node }) => `${node.state.incarnations.get(storeId) ?? 0} ${version}`),
  describe({ subject, before, after }, { node }) {
    if (after === '') return undefined
    const { address, version } = node.state.stores.get(Number(subject) as StoreId)!
    if (before === '') return ofStore(subject, info('store-joined', `joined at ${address}, with version ${version}`))
    const previous = before.slice(before.indexOf(' ') + 1)
    // The first store is recorded by the bootstrap, and registers a moment later.
    if (before.startsWith('0 ') && previous === version) return undefined
    const upgrade = previous === version ? '' : ` with version ${version}, after ${previous}`
    return ofStore(subject, info('store-restarted', `restarted${upgrade}`))
  },
}

const storeStates: EventMonitor = {
  name: 'store-state',
  read: eachStore(({ state }) => state),
  describe({ subject, before, after }) {
    if (after === '') return ofStore(subject, info('store-removed', 'was removed: it is a tombstone'))
    if (after === 'offline') return ofStore(subject, warn('store-offline', 'is offline: its replicas are being moved'))
    return before === '' ? undefined : ofStore(subject, info('store-in-service', 'is in service again'))
  },
}

const storeSettings: EventMonitor = {
  name: 'store-settings',
  read: eachStore(({ storeId, labels }, { node: { state } }) => {
    const { leader, region } = state.scheduling.tuning.weightsOf(storeId)
    const limit = state.scheduling.limitOf(storeId)
    const pairs = Object.entries(labels).flatMap(pair => (pair[0].startsWith('karst') ? [] : pair.join('=')))
    return [
      pairs.length === 0 ? 'no labels' : `the labels ${pairs.sort().join(',')}`,
      ...(limit === undefined ? [] : [`a limit of ${limit} regions a minute`]),
      ...(leader === 1 && region === 1 ? [] : [`the weights ${leader} for leaders and ${region} for regions`]),
    ].join(', and ')
  }),
  describe: ({ subject, before, after }) =>
    before === '' || after === '' ? undefined : ofStore(subject, info('config-store', `now has ${after}`)),
}

const maintenance: EventMonitor = {
  name: 'maintenance',
  read: ({ node: { state } }) =>
    state.nodes.all.map(node => [node.name, isInMaintenance(name => state.scheduling.isOn(name), node) ? 'on' : 'off']),
  describe({ subject: node, before, after }) {
    if (after === 'on') return { ...warn('node-maintenance', `node ${node} is in maintenance`), node }
    const hasEnded = before === 'on' && after === 'off'
    return hasEnded ? { ...info('node-maintenance', `the maintenance of node ${node} has ended`), node } : undefined
  },
}

/** A removed member stays in the Raft group for a moment after the command that removes it. */
const membersOf = ({ node }: ClusterView): readonly Member[] => node.members().filter(({ role }) => role !== 'leaving')

const members: EventMonitor = {
  name: 'member',
  read: view => membersOf(view).map(({ memberId, name }) => [String(memberId), name || undefined]),
  describe({ before, after }) {
    if (before === '') return info('pd-members', `PD member ${after} was added`)
    return after === '' ? info('pd-members', `PD member ${before} was removed`) : undefined
  },
}

const priorities: EventMonitor = {
  name: 'priority',
  read: view => membersOf(view).map(({ memberId, leaderPriority = 0 }) => [String(memberId), `${leaderPriority}`]),
  describe({ subject, before, after }, { node }) {
    if (before === '' || after === '') return undefined
    return info('config-pd', `PD member ${node.directory.describe(Number(subject)).name} has leader priority ${after}`)
  },
}

/** None of the settings that PD replicates can hold a secret: the only texts are the names of labels. */
const settings: EventMonitor = {
  name: 'setting',
  read: ({ node }) =>
    Object.entries(runtimeValues(node.state.scheduling.tuning.settings)).map(([key, value]) => [
      key,
      JSON.stringify(value),
    ]),
  describe({ subject, before, after }) {
    const text = after === '' ? `${subject} was reset` : `${subject} = ${after}`
    return info('config-pd', `PD: ${text}${before === '' ? '' : ` (was ${before})`}`)
  },
}

const schedulers: EventMonitor = {
  name: 'scheduler',
  read: ({ node: { state } }) => [
    ['', state.scheduling.isPaused ? 'paused' : 'on'],
    ...state.scheduling.schedulers.map(({ name, isPaused }) => [name, isPaused ? 'paused' : 'on'] as const),
  ],
  describe({ subject, before, after }) {
    const verb = before === '' ? 'added' : after === '' ? 'removed' : after === 'on' ? 'resumed' : 'paused'
    return info('config-scheduler', `${subject === '' ? 'all scheduling' : `the scheduler ${subject}`} was ${verb}`)
  },
}

const placement: EventMonitor = {
  name: 'placement',
  read({ node: { state } }) {
    const { rules, groups, isDefaultRemoved } = state.placement
    return [
      ['', isDefaultRemoved ? 'removed' : ''],
      ...bundlesJson([...rules.values()], groups).map(
        bundle => [bundle.group_id, String(placementDigest(JSON.stringify(bundle)))] as const,
      ),
    ]
  },
  describe({ subject, after }) {
    const what = subject === '' ? `rule ${defaultGroup}/${defaultRuleId} was` : `rules of group ${subject} were`
    const isRemoved = after === (subject === '' ? 'removed' : '')
    return info('config-placement', `the placement ${what} ${isRemoved ? 'removed' : 'set'}`)
  },
}

/** Only those that are out of service and not removed are recorded, because a cluster can have 10,000 keyspaces. */
const keyspaces: EventMonitor = {
  name: 'keyspace',
  read: ({ node }) =>
    [...keyspacesOf(node.state.registry).closed.values()]
      .filter(({ state }) => state !== 'removed')
      .map(({ id, state }) => [String(id), state]),
  describe({ subject }, { node }) {
    const keyspace = keyspacesOf(node.state.registry).byId(Number(subject))
    if (keyspace === undefined) return undefined
    const { name, state } = keyspace
    if (unfinishedOf(node.state.registry, keyspace.id) !== undefined)
      return info('config-keyspace', `keyspace ${name} (${subject}) is being restored`)
    const text = `keyspace ${name} (${subject}) ${state === 'tombstone' ? 'is a tombstone' : `was ${state}`}`
    return (state === 'enabled' ? info : warn)('config-keyspace', text)
  },
}

/** What administrators change. */
export const adminMonitors: readonly EventMonitor[] = [
  storeStates,
  storeSettings,
  maintenance,
  members,
  priorities,
  settings,
  schedulers,
  placement,
  keyspaces,
]
