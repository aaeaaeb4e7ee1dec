/** The panels that show tables. */
import { useState } from 'preact/hooks'
import { stageNames } from '../../common/metrics/request-trace.js'
import type { Disk, SlowRow } from '../api.js'
import {
  agoText,
  bytesText,
  countText,
  durationText,
  estimateText,
  isSilent,
  leadersOf,
  movingText,
  nodeRows,
  printable,
  stagesText,
  storesByNode,
  troubledFirst,
  uptimeText,
} from '../format.js'
import { Badge, Bar, colourAt, HostLink, KeyLink, Link, Panel, Table, usePage } from './parts.js'

const storesShownMax = 50

export const DiskUse = ({ capacityBytes, availableBytes }: Disk) =>
  capacityBytes === 0 ? (
    <>–</>
  ) : (
    <>
      <Bar share={1 - availableBytes / capacityBytes} />
      {bytesText(availableBytes)} free of {bytesText(capacityBytes)}
    </>
  )

export function Nodes() {
  const { overview } = usePage()
  return overview.nodes === undefined ? null : (
    <Panel
      id="nodes"
      title="Nodes"
      help={
        'Hosts, with the sums of their stores. Once a cluster has had three nodes, each holds at most one voter of a region. ' +
        'A disk that several stores use is divided among them.'
      }
    >
      <Table
        label="Nodes"
        empty="No node has joined yet."
        head={[
          'Node',
          'Condition',
          '#Stores up',
          '#Leaders',
          '#Regions',
          '#Data',
          '#Successful/s',
          '#Failed/s',
          'Disk',
        ]}
        rows={nodeRows(overview).map(one => [
          <HostLink name={one.name} />,
          <Badge word={one.condition} />,
          `${one.storesUp} of ${one.stores.length}`,
          one.storesUp === 0 ? '–' : one.leaders,
          one.regions,
          estimateText(one.regionBytes),
          countText(one.served?.ok),
          countText(one.served?.failed),
          <DiskUse {...one} />,
        ])}
      />
    </Panel>
  )
}

export function Stores() {
  const { overview } = usePage()
  const stores = storesByNode(overview)
  const ifNodes = (cell: string): string[] => (overview.nodes === undefined ? [] : [cell])
  const [isAll, setAll] = useState(false)
  const shown = isAll || stores.length <= storesShownMax ? stores : troubledFirst(stores).slice(0, storesShownMax)
  return (
    <Panel
      id="stores"
      title="Stores"
      tools={shown !== stores && <button onClick={() => setAll(true)}>Show all {stores.length}</button>}
      help={
        'Stores as of their last heartbeat. The slow score compares disk latency with the other stores; at 100 PD evicts the ' +
        'leaders. A store that is being filled or drained shows its progress. Click a store for its page.'
      }
    >
      <Table
        label="Stores"
        empty="No store has joined yet."
        head={[
          ...ifNodes('Node'),
          'Store',
          'Condition',
          'Address',
          '#Leaders',
          '#Regions',
          '#Data',
          '#Successful/s',
          '#Failed/s',
          '#Slow score',
          'Disk',
          'Progress',
        ]}
        rows={shown.map(one => [
          ...ifNodes(printable(one.node)),
          <Link subject="store" name={one.storeId} />,
          <Badge word={one.condition} />,
          printable(one.address),
          isSilent(one) ? '–' : leadersOf(overview, one),
          one.regions,
          estimateText(one.regionBytes),
          countText(one.served?.ok),
          countText(one.served?.failed),
          (!isSilent(one) && one.slowScore) || '–',
          isSilent(one) ? `last heartbeat ${uptimeText(one.silentMs)} ago` : <DiskUse {...one} />,
          <>
            {one.progress && <Bar share={one.progress.percent / 100} />}
            {movingText(isSilent(one) ? { ...one, snapshots: 0 } : one)}
          </>,
        ])}
      />
    </Panel>
  )
}

export function Operators() {
  const { operators, schedulers } = usePage().overview
  const tools = schedulers.map(one => (
    <span>
      <Link subject="scheduler" name={one.name} /> {one.isPaused && <Badge word="paused" />}
    </span>
  ))
  return (
    <Panel
      id="operators"
      title="Operators"
      tools={tools}
      help="Running and recently finished operators, with their reasons. Click a scheduler to see its decisions and rejections."
    >
      <Table
        label="Operators"
        empty="No operators since this PD leader was elected."
        head={['Region', 'Status', 'By', 'Step', 'Why', '#Began', '#Duration']}
        rows={operators.map(({ regionId, status, by, steps, stepsDone, reason, detail, startedMsAgo, tookMs }) => [
          <Link subject="region" name={regionId} />,
          <Badge word={status} />,
          by,
          <span title={steps.join(', ')}>
            <Bar share={stepsDone / steps.length} />
            {steps[stepsDone] ?? steps.at(-1)}
          </span>,
          <span class="prose">{printable(detail === '' ? reason : `${reason}; ${detail}`)}</span>,
          agoText(startedMsAgo),
          durationText(tookMs),
        ])}
      />
    </Panel>
  )
}

export function Locks() {
  const { lockWaits, transactions, storesAsked, stores } = usePage().overview
  const partial = storesAsked < stores.length && <span class="muted">sampled from {storesAsked} stores</span>
  return (
    <>
      <Panel
        id="locks"
        title="Lock waits"
        width="half"
        tools={partial}
        help="Keys that pessimistic transactions are waiting for, longest queue first. karst ctl lock lists every waiter and every lock."
      >
        <Table
          label="Lock waits"
          head={['Key', 'Locked by', '#Waiting', '#Longest', 'On']}
          empty="No lock waits."
          rows={lockWaits.map(one => [
            <KeyLink of={one.key} />,
            one.holder?.txn ?? '–',
            one.waiting,
            durationText(one.waitedMs),
            <Link subject="store" name={one.storeId} />,
          ])}
        />
      </Panel>
      <Panel
        id="transactions"
        title="Oldest transactions"
        width="half"
        help={
          'Transactions that block others, and the one that held back the resolved timestamp of each store at its last heartbeat, ' +
          'by start timestamp. An old transaction delays watches, stale reads and garbage collection.'
        }
      >
        <Table
          label="Oldest transactions"
          head={['Transaction', 'Holds', 'On', '#Age']}
          empty="No blocking transactions."
          rows={transactions.map(one => [
            one.txn,
            <KeyLink of={one.key} />,
            <Link subject="store" name={one.storeId} />,
            durationText(one.ageMs),
          ])}
        />
      </Panel>
    </>
  )
}

const Waterfall = ({ waterfall: { stages, totalMs } }: SlowRow) => (
  <span class="bar stages">
    {stages.map(({ name, ms }) => (
      <i
        title={`${name} ${durationText(ms)}`}
        style={{ width: `${(100 * ms) / totalMs}%`, background: colourAt(stageNames.indexOf(name)) }}
      />
    ))}
  </span>
)

/** @param ofStore  one store's slowest requests, to show instead of the cluster's */
export const Slowest = ({ ofStore }: { readonly ofStore?: readonly SlowRow[] }) => (
  <Panel
    id="slowest"
    title="Slowest requests"
    isLinked={ofStore === undefined}
    help={
      'The slowest requests of the last five minutes, by stage: append is the local disk, replicate is the other stores, and ' +
      'queue is an overloaded store. karst ctl slow covers the last hour.'
    }
  >
    <Table
      label="Slowest requests"
      empty="No request was slow in the last five minutes."
      head={['Store', 'Request', 'Key', '#Duration', 'Spent in', 'Outcome', '#When']}
      rows={(ofStore ?? usePage().overview.slowest).map(one => [
        <Link subject="store" name={one.storeId} />,
        one.kind,
        one.key && <KeyLink of={one.key} />,
        durationText(one.waterfall.totalMs),
        <>
          <Waterfall {...one} />
          {stagesText(one)}
        </>,
        one.outcome,
        agoText(one.msAgo),
      ])}
    />
  </Panel>
)
