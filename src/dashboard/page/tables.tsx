/** The panels that are lists. */
import { useState } from 'preact/hooks'
import { stageNames } from '../../common/request-trace.js'
import type { SlowRow } from '../api.js'
import { agoText, bytesText, countText, durationText, movingText, printable, stagesText, troubledFirst } from '../format.js'
import { Badge, Bar, colourAt, Keys, Link, Panel, Table, usePage } from './parts.js'

const storesShownMax = 50

export function Stores() {
  const { stores } = usePage().overview
  const [isAll, setAll] = useState(false)
  const shown = isAll || stores.length <= storesShownMax ? stores : troubledFirst(stores).slice(0, storesShownMax)
  return (
    <Panel id="stores" title="Stores" tools={shown !== stores && <button onClick={() => setAll(true)}>Show all {stores.length}</button>}
      help={'As of their last heartbeats. The slow score compares a disk with those of the others; at 100 the store is slow and loses its '
        + 'leaders. A store that is being filled or emptied shows its progress. Click one to learn why it gets more regions, or none.'}>
      <Table label="Stores" empty="No store has joined yet."
        head={['Store', 'Condition', 'Address', '#Leaders', '#Regions', '#Data', '#Requests/s', '#Slow score', 'Disk', 'Moving']}
        rows={shown.map(one => [
          <Link subject="store" name={one.storeId} />, <Badge word={one.condition} />, printable(one.address), one.leaders, one.regions,
          bytesText(one.regionBytes), countText(one.requests), one.slowScore || '–',
          one.capacityBytes === 0 ? '–' : <>
            <Bar share={1 - one.availableBytes / one.capacityBytes} />{bytesText(one.availableBytes)} free of {bytesText(one.capacityBytes)}
          </>,
          <>{one.progress && <Bar share={one.progress.percent / 100} />}{movingText(one)}</>,
        ])} />
    </Panel>
  )
}

export function Operators() {
  const { operators, schedulers } = usePage().overview
  const tools = schedulers.map(one => <span><Link subject="scheduler" name={one.name} /> {one.isPaused && <Badge word="paused" />}</span>)
  return (
    <Panel id="operators" title="Operators" tools={tools}
      help="What PD moves, and why: those that run, then those that ended last. Click a scheduler for what it decided and rejected.">
      <Table label="Operators" empty="This leader of PD has had nothing to move."
        head={['Region', 'Status', 'By', 'Step', 'Why', '#Began', '#Took']}
        rows={operators.map(({ regionId, status, by, steps, stepsDone, reason, detail, startedMsAgo, tookMs }) => [
          <Link subject="region" name={regionId} />, <Badge word={status} />, by,
          <span title={steps.join(', ')}><Bar share={stepsDone / steps.length} />{steps[stepsDone] ?? steps.at(-1)}</span>,
          <span class="prose">{printable(detail === '' ? reason : `${reason}; ${detail}`)}</span>, agoText(startedMsAgo),
          durationText(tookMs),
        ])} />
    </Panel>
  )
}

export function Locks() {
  const { lockWaits, transactions, storesAsked, stores } = usePage().overview
  const partial = storesAsked < stores.length && <span class="muted">of {storesAsked} stores, in turns</span>
  return <>
    <Panel id="locks" title="Lock waits" width="half" tools={partial}
      help="Keys that pessimistic transactions queue for, the longest queue first. karst ctl lock lists every waiter and every lock.">
      <Table label="Lock waits" head={['Key', 'Locked by', '#Waiting', '#Longest']} empty="Nobody waits for a lock."
        rows={lockWaits.map(one => [<Keys of={one.key} />, one.holder?.txn ?? '–', one.waiting, durationText(one.waitedMs)])} />
    </Panel>
    <Panel id="transactions" title="Oldest transactions" width="half"
      help={'By start timestamp: those that others wait for, and of each store the one that held back its resolved timestamp at the last '
        + 'heartbeat. An old one delays watchers, stale reads and garbage collection.'}>
      <Table label="Oldest transactions" head={['Transaction', 'Holds', 'On', '#Age']} empty="No transaction holds anybody up."
        rows={transactions.map(one =>
          [one.txn, <Keys of={one.key} />, <Link subject="store" name={one.storeId} />, durationText(one.ageMs)])} />
    </Panel>
  </>
}

const Waterfall = ({ waterfall: { stages, totalMs } }: SlowRow) => (
  <span class="bar stages">
    {stages.map(({ name, ms }) =>
      <i title={`${name} ${durationText(ms)}`}
        style={{ width: `${100 * ms / totalMs}%`, background: colourAt(stageNames.indexOf(name)) }} />)}
  </span>
)

export const Slowest = () => (
  <Panel id="slowest" title="Slowest requests"
    help={'The worst of the last five minutes, and where their time went: append is the own disk, replicate the other stores, queue a '
      + 'busy processor. karst ctl slow has the last hour.'}>
    <Table label="Slowest requests" empty="No request was slow in the last five minutes."
      head={['Store', 'Request', 'Key', '#Took', 'Spent in', 'Outcome', '#When']}
      rows={usePage().overview.slowest.map(one => [
        <Link subject="store" name={one.storeId} />, one.kind, one.key && <Keys of={one.key} />, durationText(one.waterfall.totalMs),
        <><Waterfall {...one} />{stagesText(one)}</>, one.outcome, agoText(one.msAgo),
      ])} />
  </Panel>
)
