/** PD's event history: its own page, and a panel on the pages of hosts and stores. */
import type { ComponentChildren } from 'preact'
import { useState } from 'preact/hooks'
import type { ClusterEvent } from '../../wire/event-messages.js'
import { printable } from '../format.js'
import { useApi } from './data.js'
import { Choice, clockText, HostLink, Panel, Table, usePage } from './parts.js'

const shownMax = { first: 100, all: 2_000 }
const kinds = [
  ['', 'All'],
  ['node', 'Nodes'],
  ['store', 'Stores'],
  ['pd', 'PD'],
  ['disk', 'Disks'],
  ['regions', 'Regions'],
  ['repair', 'Repairs'],
  ['config', 'Settings'],
  ['backup', 'Backups'],
] as const

export const toneOfLevel = (level: string): string => (level === 'error' ? 'bad' : level === 'warn' ? 'warn' : 'plain')
export const eventText = ({ text, by }: ClusterEvent): string => printable(by === '' ? text : `${text}, by ${by}`)

/** The date in the browser's time zone, as 2027-01-05. */
export const dateText = (ms: number): string =>
  new Date(ms - 60_000 * new Date(ms).getTimezoneOffset()).toISOString().substring(0, 10)

interface HistoryProps {
  readonly kind?: string
  /** If either is given, only the events of these stores and of this node are shown. */
  readonly storeIds?: readonly number[]
  readonly node?: string
  readonly tools?: ComponentChildren
}

export function History({ kind = '', storeIds = [], node = '', tools }: HistoryProps) {
  const { overview } = usePage()
  const [limit, setLimit] = useState(shownMax.first)
  const { value, failure } = useApi('events', { kind, stores: storeIds.join(), node, limit }, overview.atMs)
  const events = failure === undefined ? (value?.events ?? []) : []
  const hosts = new Set(overview.nodes?.map(({ name }) => name))
  const ifHosts = <T,>(cell: T): T[] => (overview.nodes === undefined || storeIds.length > 0 ? [] : [cell])
  return (
    <Panel
      id="history"
      title="History"
      isLinked={false}
      help={`PD keeps ${shownMax.all.toLocaleString('en')} events, across restarts. Times are in this browser's zone.`}
      tools={
        <>
          {value && value.count > events.length && limit < shownMax.all && (
            <button onClick={() => setLimit(shownMax.all)}>Show all {value.count}</button>
          )}
          {tools}
        </>
      }
    >
      <Table
        label="History, newest first"
        empty={failure?.text ?? (value === undefined ? 'Loading…' : 'No such events.')}
        head={['Time', 'Kind', ...ifHosts('Host'), 'Event']}
        rows={events.map(event => [
          `${dateText(event.atMs)} ${clockText(event.atMs)}`,
          <span class={`badge ${toneOfLevel(event.level)}`}>{printable(event.kind)}</span>,
          ...ifHosts(hosts.has(event.node) ? <HostLink name={event.node} /> : printable(event.node)),
          <span class="prose">{eventText(event)}</span>,
        ])}
      />
    </Panel>
  )
}

export function HistoryPage() {
  const { route } = usePage()
  const [kind] = kinds.find(([one]) => one === route.query.get('events')) ?? kinds[0]
  const onChange = (next: string): void => {
    route.set({ events: next || undefined })
  }
  return (
    <History kind={kind} tools={<Choice label="Kind of event" options={kinds} value={kind} onChange={onChange} />} />
  )
}
