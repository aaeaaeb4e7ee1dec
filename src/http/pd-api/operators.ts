import { listText } from '../../common/error-text.js'
import { peerId, regionId } from '../../common/ids.js'
import type { PeerRef } from '../../common/cluster/region.js'
import { noteOf, recordOf } from '../../pd/core/operators/operator-history.js'
import type { PendingOperator } from '../../pd/core/operators/operators.js'
import type { RegionRecord } from '../../pd/core/regions/region-record.js'
import { ruleLimits } from '../../pd/core/rules/rule.js'
import { placeOf } from '../../pd/core/schedule/moves.js'
import { operatorRecords } from '../../pd/schedule-requests/schedule-views.js'
import type { Operator } from '../../wire/messages.js'
import type { OperatorRecord } from '../../wire/schedule-messages.js'
import type { Call, Handler } from './call.js'
import { ApiError, invalid, notFound } from '../../common/http/api-error.js'
import { durationText, timeText } from './go-json.js'
import type { Input } from '../../common/http/input.js'
import { splitKeys, splitRegion } from './splits.js'

/** The names of pdpb.OperatorStatus. Every other status is CANCEL. */
const statusNames: Readonly<Record<string, string>> = {
  waiting: 'RUNNING',
  running: 'RUNNING',
  done: 'SUCCESS',
  late: 'TIMEOUT',
  replaced: 'REPLACE',
}
const withdrawn = 'withdrawn by hand'

/** Formats an operator as one line of text, as TiKV's PD does. */
function lineOf(
  { wallMs }: Call,
  { name, by, reason, regionId: id, steps, stepsDone, startedMsAgo }: OperatorRecord,
): string {
  const dashed = name.replace(/[A-Z]/g, letter => `-${letter.toLowerCase()}`)
  return (
    `${by === 'manual' ? `admin-${dashed}` : by} {${dashed}: ${reason}} (region:${id}, createAt:${timeText(wallMs - startedMsAgo)}, ` +
    `currentStep:${stepsDone}, steps:[${steps.map((step, at) => `${at}:{${step}}`).join(', ')}])`
  )
}

const statusLine = (call: Call, record: OperatorRecord): string =>
  `status: ${statusNames[record.status] ?? 'CANCEL'}, operator: ${lineOf(call, record)}${record.detail && ` ${record.detail}`}`

export const list: Handler = call => {
  const {
    operators,
    coordinator: { nowMs, scatterer },
  } = call.leader
  const kinds = call.queries('kind').map(kind => kind.choice(['admin', 'leader', 'region', 'waiting']))
  const isWanted = ({ source, steps }: PendingOperator): boolean =>
    kinds.length === 0 ||
    (source === 'manual' && kinds.includes('admin')) ||
    steps.some(step => kinds.includes(step.kind === 'transferLeader' ? 'leader' : 'region'))
  const running = operators
    .all()
    .filter(isWanted)
    .map(one => noteOf(one, 'running'))
  return [...running, ...(kinds.includes('waiting') ? scatterer.waiting : [])]
    .map(note => recordOf(note, nowMs))
    .filter(record => call.showsRegion(record.regionId))
    .map(record => lineOf(call, record))
}

export const ofRegion: Handler = call => {
  const [record] = operatorRecords(call.leader, [regionId(call.param('id').id())])
  if (record === undefined || !call.showsRegion(record.regionId)) {
    throw notFound(`region ${call.region().regionId} has no operator, running or recent`)
  }
  return statusLine(call, record)
}

export const records: Handler = call => {
  const { history, nowMs } = call.leader.coordinator
  const fromMs = 1_000 * call.query('from').or(0).integer(0)
  return history
    .list(() => true, nowMs)
    .filter(record => call.showsRegion(record.regionId))
    .flatMap(record => {
      const endMs = call.wallMs - record.startedMsAgo + record.tookMs
      return endMs < fromMs
        ? []
        : `${statusLine(call, record)} (finishAt:${timeText(endMs)}, duration:${durationText(record.tookMs)})`
    })
}

export const cancel: Handler = call => {
  const [{ operators }, { regionId: id }] = [call.leader, call.region()]
  if (operators.of(id) === undefined)
    throw notFound(`region ${id} has no operator; GET operators lists the running ones`)
  operators.cancel(id, withdrawn)
  return 'The operator is cancelled.'
}

export const cancelAll: Handler = call => {
  const { operators } = call.leader
  for (const { operator } of operators.all())
    if (call.showsRegion(operator.regionId)) operators.cancel(operator.regionId, withdrawn)
  return 'All operators are cancelled.'
}

function peerOn(region: RegionRecord, store: Input): PeerRef {
  const peer = region.peers().find(one => one.storeId === store.id())
  if (peer !== undefined) return peer
  throw store.wrong(`a store that has region ${region.regionId} (${listText(region.peers().map(one => one.storeId))})`)
}

/** A peer with id 0, to which PD assigns an id. */
const newPeer = (call: Call, store: Input, role: PeerRef['role']): PeerRef => ({
  peerId: peerId(0),
  storeId: call.store(store).storeId,
  role,
})
const leaving = (peer: PeerRef): PeerRef => ({ ...peer, role: 'learner' })

function transferRegion(call: Call, region: RegionRecord): readonly PeerRef[] {
  for (const role of call.body.field('peer_roles').or([]).list(ruleLimits.votersMax)) role.choice(['voter'])
  const wanted = call.body
    .field('to_store_ids')
    .list(ruleLimits.votersMax)
    .map(store => newPeer(call, store, 'voter'))
  const voters = region.peers().filter(peer => peer.role === 'voter')
  const isNotIn =
    (peers: readonly PeerRef[]) =>
    ({ storeId }: PeerRef): boolean =>
      peers.every(peer => peer.storeId !== storeId)
  return [...wanted.filter(isNotIn(voters)), ...voters.filter(isNotIn(wanted)).map(leaving)]
}

async function split(call: Call, region: RegionRecord): Promise<void> {
  const policy = call.body.field('policy').or('scan').choice(['scan', 'approximate', 'usekey'])
  const parts = await splitRegion(call, region, policy === 'usekey' ? splitKeys(call, call.body.field('keys')) : [])
  if (parts instanceof ApiError) throw parts
}

async function scatter(call: Call, region: RegionRecord): Promise<void> {
  const group = call.body.field('group').or('').text()
  const {
    refused: [refusal],
  } = await call.rpc('ScatterRegions', { regionIds: [region.regionId], group })
  if (refusal !== undefined) throw invalid(refusal.reason)
}

export const add: Handler = async call => {
  const field = (name: string): Input => call.body.field(name)
  const start = (operator: Operator): Promise<unknown> => call.rpc('AddOperator', { operator })
  const change = (region: RegionRecord, peers: readonly PeerRef[]): Promise<unknown> =>
    start({ kind: 'changePeers', ...placeOf(region), peers })
  const carryOut = field('name').pick<(region: RegionRecord) => Promise<unknown>>({
    'transfer-leader': region =>
      start({ kind: 'transferLeader', ...placeOf(region), peer: peerOn(region, field('to_store_id')) }),
    'transfer-region': region => change(region, transferRegion(call, region)),
    'transfer-peer': region =>
      change(region, [newPeer(call, field('to_store_id'), 'voter'), leaving(peerOn(region, field('from_store_id')))]),
    'add-peer': region => change(region, [newPeer(call, field('store_id'), 'voter')]),
    'add-learner': region =>
      start({ kind: 'addLearner', ...placeOf(region), peer: newPeer(call, field('store_id'), 'learner') }),
    'remove-peer': region => start({ kind: 'removePeer', ...placeOf(region), peer: peerOn(region, field('store_id')) }),
    'merge-region': region =>
      start({ kind: 'mergeRegion', ...placeOf(region), target: call.region(field('target_region_id')).regionId }),
    'split-region': region => split(call, region),
    'scatter-region': region => scatter(call, region),
  })
  await carryOut(call.region(field(field('name').value === 'merge-region' ? 'source_region_id' : 'region_id')))
  return 'The operator is created.'
}
