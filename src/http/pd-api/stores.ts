import { listText } from '../../common/error-text.js'
import { labelOf } from '../../meta/labels.js'
import { addressOn } from '../../gateway/keys/key-view.js'
import { storeLimitMax } from '../../pd/core/schedule/config.js'
import { isOwnLabel } from '../../pd/core/stores/store-labels.js'
import { schedulingStatus } from '../../pd/schedule-requests/schedule-views.js'
import type { StoreMeta } from '../../wire/messages.js'
import type { Call, Handler } from './call.js'
import { invalid, notFound } from '../../common/http/api-error.js'
import { durationText, mibOf, secondsOf, sizeText, timeText } from './go-json.js'

/** The store states, in the order of metapb's StoreState and NodeState. */
const states: readonly StoreMeta['state'][] = ['up', 'offline', 'tombstone']
const nodeStates = ['preparing', 'serving', 'removing', 'removed']
const weightRange = [0.01, 100] as const

export const liveStores = ({ node }: Call): readonly StoreMeta[] => node.server.liveStores()

export const byStore = <T>(stores: readonly StoreMeta[], of: (store: StoreMeta) => T): Record<string, T> =>
  Object.fromEntries(stores.map(store => [store.storeId, of(store)]))

const labelsOf = (store: StoreMeta): { key: string; value: string }[] =>
  Object.entries(store.labels)
    .filter(([key]) => !isOwnLabel(key))
    .map(([key, value]) => ({ key, value }))

export function stateName(
  {
    leader: {
      liveness,
      coordinator: { nowMs },
      config,
    },
  }: Call,
  { storeId, state }: StoreMeta,
): string {
  if (state !== 'up') return state === 'offline' ? 'Offline' : 'Tombstone'
  if (liveness.of(storeId, nowMs) === 'down') return 'Down'
  return liveness.silentMs(storeId, nowMs) < config.storeDisconnectMs ? 'Up' : 'Disconnected'
}

export function timesOf(
  { leader: { liveness, coordinator }, wallMs }: Call,
  { storeId, startedAtWallMs }: StoreMeta,
): object {
  const contactAtMs = wallMs - liveness.silentMs(storeId, coordinator.nowMs)
  return {
    start_ts: timeText(startedAtWallMs),
    ...(liveness.statsOf(storeId) && {
      last_heartbeat_ts: timeText(contactAtMs),
      uptime: durationText(contactAtMs - startedAtWallMs),
    }),
  }
}

function storeJson(call: Call, store: StoreMeta): object {
  const {
    leader: {
      liveness,
      coordinator: { progress, cluster },
    },
    tree,
  } = call
  const { storeId: id } = store
  const [stats, { leaders, regions }, weights] = [
    liveness.statsOf(id),
    tree.countsOf(id),
    cluster.settings().tuning.weightsOf(id),
  ]
  return {
    store: {
      id,
      address: addressOn(call.port, store),
      peer_address: store.address,
      status_address: store.statusAddress,
      version: call.version(store.version),
      ...(call.port === 'standard' && { karst_version: store.version }),
      labels: labelsOf(store),
      start_timestamp: secondsOf(store.startedAtWallMs),
      state: states.indexOf(store.state),
      node_state: nodeStates.indexOf(progress.stateOf(store)),
      state_name: stateName(call, store),
    },
    status: {
      capacity: sizeText(stats?.capacityBytes ?? 0),
      available: sizeText(stats?.availableBytes ?? 0),
      used_size: sizeText(stats?.usedBytes ?? 0),
      leader_count: leaders,
      leader_weight: weights.leader,
      leader_score: leaders / weights.leader,
      leader_size: mibOf(tree.byStore.ledBytesOn(id)),
      region_count: regions,
      region_weight: weights.region,
      region_score: mibOf(tree.byStore.weightOn(id)) / weights.region,
      region_size: mibOf(tree.byStore.bytesOn(id)),
      slow_score: cluster.conditions.of(id).slowScore,
      sending_snap_count: stats?.snapshotsSending,
      receiving_snap_count: stats?.snapshotsReceiving,
      is_busy: stats?.isBusy ?? false,
      silent_ms: Math.round(liveness.silentMs(id, call.leader.coordinator.nowMs)),
      ...timesOf(call, store),
    },
  }
}

function storesJson(call: Call, isWanted: (store: StoreMeta) => boolean): object {
  const stores = [...call.node.state.stores.values()].filter(isWanted)
  return { count: stores.length, stores: stores.map(store => storeJson(call, store)) }
}

export const one: Handler = call => storeJson(call, call.store())

export const list: Handler = call => {
  const wanted = call.queries('state').map(state => states[state.integer(0, states.length - 1)])
  return storesJson(call, ({ state }) => (wanted.length === 0 ? state !== 'tombstone' : wanted.includes(state)))
}

export const check: Handler = call => {
  const names = ['up', 'disconnected', 'down', 'offline', 'tombstone']
  const wanted = call.queries('state').map(state => {
    if (!names.includes(state.text().toLowerCase())) throw state.wrong(`one of ${names.join(', ')}`)
    return state.text().toLowerCase()
  })
  return storesJson(call, store => wanted.length === 0 || wanted.includes(stateName(call, store).toLowerCase()))
}

export const labels: Handler = call => [
  ...new Map(
    liveStores(call)
      .flatMap(labelsOf)
      .map(label => [`${label.key}=${label.value}`, label]),
  ).values(),
]

/** TiKV's PD accepts regular expressions here. karst does not, because an untrusted one could block the event loop indefinitely. */
export const withLabel: Handler = call => {
  const [name = '', value = ''] = ['name', 'value'].map(part => call.query(part).or('').text().toLowerCase())
  if (!/^[\w./$-]*$/.test(name + value))
    throw invalid('name and value match substrings of a label: use no regular expressions')
  return storesJson(
    call,
    store =>
      store.state !== 'tombstone' &&
      labelsOf(store).some(
        label => label.key.toLowerCase().includes(name) && label.value.toLowerCase().includes(value),
      ),
  )
}

export const remove: Handler = async call => {
  const store = call.store()
  if (store.state === 'up' && !call.flag('force')) {
    call.informedLeader()
    await call.changeNode(
      { action: 'remove-store', storeId: store.storeId },
      reason => `the store cannot be drained: ${reason}. With ?force=true PD moves what it can`,
    )
  } else {
    await call.rpc('PutStore', { store: { ...store, state: 'offline' }, force: false, incarnation: 0, previous: [] })
  }
  return 'The store is offline and is being drained.'
}

export const setState: Handler = async call => {
  if (call.query('state').choice(['Up', 'Offline']) === 'Offline') return await remove(call)
  await call.rpc('PutStore', { store: { ...call.store(), state: 'up' }, force: true, incarnation: 0, previous: [] })
  return 'The store is up.'
}

export const setLabels: Handler = async call => {
  const store = call.store()
  const dropped = call.flag('force') ? labelsOf(store).map(({ key }) => [key, ''] as const) : []
  const given = call.body.fields().map(field => [field.name, field.text()] as const)
  await call.rpc('SetStoreLabels', { storeId: store.storeId, labels: Object.fromEntries([...dropped, ...given]) })
  return 'The labels are set.'
}

export const removeLabel: Handler = async call => {
  const store = call.store()
  const name = call.body.text()
  const names = labelsOf(store).map(({ key }) => key)
  if (!names.includes(name)) throw call.body.wrong(`the name of one of its labels (${listText(names)})`)
  await call.rpc('SetStoreLabels', { storeId: store.storeId, labels: { [name]: '' } })
  return 'The label is removed.'
}

export const setWeights: Handler = async call => {
  const weightOf = (name: string): number => call.body.field(name).number(...weightRange)
  await call.change({
    kind: 'weigh',
    storeId: call.store().storeId,
    weights: { leader: weightOf('leader'), region: weightOf('region') },
  })
  return 'The weights are set.'
}

export const limits: Handler = call =>
  byStore(liveStores(call), ({ storeId }) => {
    const limit = call.leader.scheduler.limits.limitOf(storeId)
    return { 'add-peer': limit, 'remove-peer': limit }
  })

function rateOf({ body }: Call): number {
  if (body.field('type').isGiven) throw invalid('a store has one limit for add-peer and remove-peer: omit type')
  return body.field('rate').integer(1, storeLimitMax)
}

export const setLimit: Handler = async call => {
  await call.change({ kind: 'limit', storeId: call.store().storeId, limit: rateOf(call) })
  return 'The limit is set.'
}

export const setLimits: Handler = async call => {
  const rate = rateOf(call)
  const wanted = call.body.field('labels').or({}).fields()
  const stores = liveStores(call).filter(store =>
    wanted.every(label => labelOf(store.labels, label.name) === label.text()),
  )
  const isForAll = wanted.length === 0
  if (isForAll) await call.change({ kind: 'configure', settings: { storeLimit: rate } })
  else if (stores.length === 0) throw notFound('no store has these labels; GET labels lists those in use')
  const changed = stores.filter(({ storeId }) => !isForAll || call.node.state.scheduling.limitOf(storeId) !== undefined)
  await call.change(...changed.map(({ storeId }) => ({ kind: 'limit', storeId, limit: isForAll ? 0 : rate }) as const))
  return 'The limits are set.'
}

export const progress: Handler = call => {
  const id = call.query('id').isGiven ? call.store(call.query('id')).storeId : undefined
  const action = id === undefined ? call.query('action').choice(['preparing', 'removing']) : undefined
  const moving = schedulingStatus(call.leader).stores.flatMap(({ storeId, state, progress }) =>
    progress && (state === 'preparing' || state === 'removing') && (storeId === id || state === action)
      ? { state, ...progress }
      : [],
  )
  if (moving[0] === undefined) throw notFound('no matching store is being filled or drained')
  return {
    action: moving[0].state,
    store_id: id,
    progress: moving.reduce((sum, { percent }) => sum + percent, 0) / moving.length / 100,
    // TiKV's PD uses this value for "unknown".
    left_seconds: Math.max(...moving.map(({ secondsLeft }) => (secondsLeft < 0 ? Number.MAX_VALUE : secondsLeft))),
  }
}
