/** What happens to a cluster by itself: failures, restarts, elections and backups. */
import type { StoreId } from '../../common/ids.js'
import { plural } from '../../common/plural.js'
import type { StoreHealth } from '../../wire/messages.js'
import { conditionMonitors } from './condition-monitors.js'
import { error, info, warn, type Draft } from './draft.js'
import type { ClusterView, EventMonitor } from './event-monitor.js'

/** Elections and splits cause brief trouble all the time. */
const briefMs = 5_000

export const ofStore = (subject: string, draft: Draft | undefined): Draft | undefined =>
  draft && { ...draft, storeId: Number(subject), text: `store ${subject} ${draft.text}` }

const isSilent = (liveness: string | undefined): boolean => liveness === 'disconnected' || liveness === 'down'

/** A store is `unheard` until it counts as down, whether it stopped before this leader's election or is only just joining. */
function livenessOf({ leadership }: ClusterView, { liveness, silentMs, stats }: StoreHealth): string | undefined {
  if (liveness === 'unheard') return silentMs >= leadership.config.storeDisconnectMs ? 'disconnected' : undefined
  return liveness === 'up' && stats.load?.isStopping === true ? 'stopping' : liveness
}

const pdLeader: EventMonitor = {
  name: 'leader',
  read: ({ node, leadership }) => [['', `${leadership.term} ${node.directory.describe(node.memberId).name}`]],
  describe({ before, after }) {
    const [previous, name] = [before, after].map(value => value.slice(value.indexOf(' ') + 1))
    const succession = previous === '' ? '' : previous === name ? ' again' : `, after ${previous}`
    return info('pd-leader', `${name} is the PD leader${succession}`)
  },
}

const memberLiveness: EventMonitor = {
  name: 'member-liveness',
  holdMs: briefMs,
  read: ({ node }) =>
    node
      .members()
      .filter(({ role }) => role === 'voter')
      .map(({ memberId }) => [String(memberId), node.group.isAlive(memberId) ? 'up' : 'down']),
  describe({ subject, before, after }, { node }) {
    if (after === '') return undefined
    const { name } = node.directory.describe(Number(subject))
    if (after === 'down') return error('pd-down', `PD member ${name} does not respond`)
    return before === 'down' ? info('pd-up', `PD member ${name} responds again`) : undefined
  },
}

const storeLiveness: EventMonitor = {
  name: 'store-liveness',
  read: (view, recorded) =>
    view.leadership.health.stores().map(store => {
      const subject = String(store.storeId)
      const liveness = livenessOf(view, store)
      return [subject, liveness === 'disconnected' && recorded(subject) === 'down' ? 'down' : liveness]
    }),
  describe({ subject, before, after }, { leadership }) {
    const id = Number(subject) as StoreId
    const { storeDisconnectMs, maxStoreDownMs } = leadership.config
    const replicas = plural(leadership.tree.countsOf(id).regions, 'replica')
    const drafts: Partial<Record<string, Draft | undefined>> = {
      stopping: info('store-stopping', 'is stopping'),
      disconnected: warn('store-disconnected', `is disconnected: no heartbeat for ${storeDisconnectMs / 1_000} s`),
      down: error('store-down', `is down: no heartbeat for ${maxStoreDownMs / 1_000} s. ${replicas} must be rebuilt`),
      up: isSilent(before) ? info('store-up', 'is up again') : undefined,
    }
    return ofStore(subject, drafts[after])
  },
}

const nodeLiveness: EventMonitor = {
  name: 'node-liveness',
  read(view) {
    const { nodes, health } = view.leadership
    if (!nodes.hasIds) return []
    const stores = new Map(health.stores().map(store => [store.storeId, livenessOf(view, store)]))
    return nodes.all.map(node => {
      const all = node.stores.map(({ storeId }) => stores.get(storeId))
      const isUp = all.some(liveness => liveness !== undefined && !isSilent(liveness))
      return [node.name, isUp ? 'up' : all.every(isSilent) ? 'down' : undefined]
    })
  },
  describe({ subject: node, before, after }) {
    if (after === 'down') return { ...error('node-down', `node ${node} is down: none of its stores responds`), node }
    return after === 'up' && before === 'down' ? { ...info('node-up', `node ${node} is up again`), node } : undefined
  },
}

const availability: EventMonitor = {
  name: 'availability',
  holdMs: briefMs,
  read({ leadership, isSettled }) {
    const { withoutLeader, holes } = leadership.health.counts
    return [['', isSettled ? (withoutLeader + holes > 0 ? 'lacking' : '') : undefined]]
  },
  describe({ after }, { leadership }) {
    if (after === '') return info('regions-available', 'every region has a leader again')
    const { withoutLeader } = leadership.health.counts
    const what = withoutLeader > 0 ? plural(withoutLeader, 'region') : 'a range of keys'
    return error('regions-unavailable', `PD knows no leader for ${what}`)
  },
}

const replication: EventMonitor = {
  name: 'replication',
  holdMs: briefMs,
  read({ leadership, isSettled }) {
    const { withMissingReplicas, withDownReplicas, holes } = leadership.health.counts
    const isLacking = withMissingReplicas + withDownReplicas > 0
    return [['', !isSettled ? undefined : isLacking ? 'lacking' : holes > 0 ? undefined : '']]
  },
  describe({ after }, { leadership }) {
    if (after === '') return info('regions-replicated', 'every region has all its replicas again')
    const { withMissingReplicas, withDownReplicas } = leadership.health.counts
    const count = Math.max(withMissingReplicas, withDownReplicas)
    return warn('regions-under-replicated', `a replica is missing or down in ${plural(count, 'region')}`)
  },
}

/** Any client may set a GC barrier, so only names of BR's form count, and only a few. */
const brOwner = /^br-[0-9a-f]{8}(-[0-9a-f]{4}){3}-[0-9a-f]{12}$/
const brJobsMax = 16

/** BR holds GC while it backs up or restores. It tells PD neither which of the two it does, nor the result. */
const brJobs: EventMonitor = {
  name: 'br',
  read: ({ leadership }) =>
    leadership.gc.owners
      .filter(owner => brOwner.test(owner))
      .slice(0, brJobsMax)
      .map(owner => [owner, 'runs']),
  describe: ({ subject, after }) => info('backup-br', `the BR job ${subject} has ${after === '' ? 'ended' : 'begun'}`),
}

const logBackup: EventMonitor = {
  name: 'log-backup',
  read({ logBackup: status }) {
    const task = status()
    return [['', task === undefined ? '' : task.isPaused ? 'paused' : 'running']]
  },
  describe({ before, after }) {
    if (after === 'paused') return warn('backup-log', 'the log backup is paused or has failed: see karst backup status')
    return info('backup-log', `the log backup has ${after === '' ? 'stopped' : before === '' ? 'started' : 'resumed'}`)
  },
}

export const healthMonitors: readonly EventMonitor[] = [
  pdLeader,
  memberLiveness,
  storeLiveness,
  nodeLiveness,
  ...conditionMonitors,
  availability,
  replication,
  brJobs,
  logBackup,
]
