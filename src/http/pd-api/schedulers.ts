/** PD has one `evict-leader-scheduler` with a list of stores where karst has `evict-leader-4` and `evict-leader-7`. */
import { listText } from '../../common/error-text.js'
import { keyBytes } from '../../pd/core/key-text.js'
import { schedulerKinds, type SchedulerKind } from '../../pd/core/schedule/scheduler-names.js'
import { everything, type SchedulerEntry, type SchedulingChange } from '../../pd/core/schedule/scheduling-state.js'
import { quoted } from '../../pd/core/schedule/scheduler-requests.js'
import { schedulingStatus } from '../../pd/schedule-requests/schedule-views.js'
import type { Call, Handler } from './call.js'
import { invalid, notFound } from '../../common/http/api-error.js'
import { secondsOf, timeText } from './go-json.js'
import { unescaped } from '../../common/http/input.js'
import { allKeys } from './keys.js'

const delaySecondsMax = 2 ** 31
const kindsByName: Readonly<Record<string, SchedulerKind>> = {
  ...Object.fromEntries(schedulerKinds.map(kind => [`${kind}-scheduler`, kind])),
  'scatter-range': 'scatter-range',
}

const isOfStores = (kind: SchedulerKind): boolean => kind === 'evict-leader' || kind === 'grant-leader'
const fullName = ({ kind, name }: SchedulerEntry): string => `${kind}-scheduler${name.substring(kind.length)}`
const pdName = (entry: SchedulerEntry): string => (isOfStores(entry.kind) ? `${entry.kind}-scheduler` : fullName(entry))
const entriesOf = (call: Call): readonly SchedulerEntry[] =>
  call.node.state.scheduling.schedulers.filter(entry => call.shows(entry))

function named(call: Call, name = call.param('name').text()): readonly [SchedulerEntry, ...SchedulerEntry[]] {
  const [first, ...rest] = entriesOf(call).filter(entry => [pdName(entry), fullName(entry), entry.name].includes(name))
  // Deployment tools match the first three words of this error message.
  if (first === undefined)
    throw notFound(`scheduler not found: ${quoted(name)}; there are ${listText(entriesOf(call).map(fullName))}`)
  return [first, ...rest]
}

export const list: Handler = call => {
  const status = call.query('status').or('all').choice(['all', 'paused', 'disabled'])
  const wanted = entriesOf(call).filter(entry => status === 'all' || (status === 'paused' && entry.isPaused))
  return [...new Map(wanted.map(entry => [pdName(entry), entry]))].map(([name, entry]) => {
    const untilMs = call.node.state.scheduling.tuning.pausedUntilMs.get(entry.name)
    return status === 'paused' && call.flag('timestamp') ? { name, resume_at: untilMs && timeText(untilMs) } : name
  })
}

async function addKind(call: Call, kind: SchedulerKind): Promise<string> {
  const { body } = call
  const isRange = kind === 'scatter-range'
  if (body.field('ranges').isGiven) throw invalid('only scatter-range-scheduler accepts a key range: omit ranges')
  const keyOf = (name: string): Uint8Array => unescaped(body.field(name).text())
  const { start, end } = isRange ? call.keys.range(keyOf('start_key'), keyOf('end_key')) : allKeys
  const suffix = isRange
    ? `-${body.field('range_name').text()}`
    : isOfStores(kind)
      ? `-${body.field('store_id').id()}`
      : ''
  await call.rpc('ChangeScheduling', {
    action: 'add',
    scheduler: kind + suffix,
    start: keyBytes(start),
    end: keyBytes(end),
    storeId: 0,
    limit: 0,
  })
  return 'The scheduler is created.'
}

export const add: Handler = call => addKind(call, call.body.field('name').pick(kindsByName))

export const addStore: Handler = call => {
  const [{ kind }] = named(call)
  if (isOfStores(kind) && call.body.field('store_id').isGiven) return addKind(call, kind)
  throw invalid(
    'only store_id can be set, for evict-leader-scheduler and grant-leader-scheduler; limits are set with POST config',
  )
}

export const remove: Handler = async call => {
  const store = call.param('id').isGiven ? `-${call.param('id').id()}` : ''
  await call.change(
    ...named(call, call.param('name').text() + store).map(({ name }) => ({ kind: 'remove', name }) as const),
  )
  return 'The scheduler is removed.'
}

export const pause: Handler = async call => {
  const delay = call.body.field('delay').integer(0, delaySecondsMax)
  const untilMs = call.leader.coordinator.wallMs + 1_000 * delay
  // As in TiKV's PD, `all` leaves the checkers running here.
  const entries = call.param('name').value === everything ? call.node.state.scheduling.schedulers : named(call)
  const changeOf = ({ name }: SchedulerEntry): SchedulingChange =>
    delay === 0 ? { kind: 'resume', name } : { kind: 'pauseUntil', name, untilMs }
  await call.change(...entries.map(changeOf))
  return delay === 0 ? 'The scheduler is resumed.' : `The scheduler is paused until ${timeText(untilMs)}.`
}

export const config: Handler = call => {
  const entries = named(call)
  const [first] = entries
  const [start, end] = call.keys.hex(first)
  const range = { 'start-key': start, 'end-key': end }
  if (isOfStores(first.kind))
    return { 'store-id-ranges': Object.fromEntries(entries.map(({ storeId = 0 }) => [storeId, [range]])) }
  return first.kind === 'scatter-range'
    ? { 'range-name': first.name.substring(first.kind.length + 1), ...range }
    : { ranges: [range] }
}

export const diagnostic: Handler = call => {
  const entries = named(call)
  const { schedulers, isPaused } = schedulingStatus(call.leader)
  const found = schedulers.filter(one => entries.some(entry => entry.name === one.name))
  const status = found.every(one => one.isPaused)
    ? 'paused'
    : found.some(one => one.operators > 0)
      ? 'scheduling'
      : 'normal'
  return {
    name: pdName(entries[0]),
    status: isPaused ? 'halted' : status,
    summary: found.map(one => one.verdict).join('; '),
    timestamp: secondsOf(call.wallMs),
  }
}

export const explain: Handler = call =>
  call.rpc('Explain', { subject: call.param('subject').text(), name: call.param('name').text() })
