import { useEffect, useRef, useState } from 'preact/hooks'
import type { Note, Overview } from '../api.js'
import { useApi } from './data.js'
import { dateText, eventText, toneOfLevel } from './history.js'
import { clockText, Panel, usePage } from './parts.js'

const notesMax = 60
/** The most stores that one event line names. */
const storesMax = 5

/** The changes that are too brief or too frequent for PD's history. */
function changesOf(before: Overview, now: Overview): string[] {
  const known = new Map(before.stores.map(store => [store.storeId, store]))
  const texts: string[] = []
  const moves: string[] = []
  for (const { storeId, condition, leaders } of now.stores) {
    const old = known.get(storeId) ?? { condition: 'new', leaders }
    if (old.condition !== condition) texts.push(`store ${storeId}: ${old.condition} → ${condition}`)
    if (old.leaders !== leaders)
      moves.push(`store ${storeId} ${leaders > old.leaders ? '+' : '−'}${Math.abs(leaders - old.leaders)}`)
  }
  if (before.regions !== now.regions) texts.push(`regions: ${before.regions} → ${now.regions}`)
  if (moves.length > 0)
    texts.push(`leaders: ${moves.length > storesMax ? `changes on ${moves.length} stores` : moves.join(', ')}`)
  if (before.problemCount > 0 && now.problemCount === 0) texts.push('the cluster is healthy again')
  return texts
}

export function Events() {
  const { overview, playground, route } = usePage()
  const { value: history } = useApi('events', { limit: notesMax }, overview.atMs)
  const before = useRef(overview)
  const [seen, setSeen] = useState<readonly Note[]>([])
  useEffect(() => {
    const changes = changesOf(before.current, overview).map(text => ({ atMs: overview.atMs, text }))
    before.current = overview
    if (changes.length > 0) setSeen(all => [...all, ...changes].slice(-notesMax))
  }, [overview])
  const notes = [
    ...(playground?.notes ?? []).map(({ atMs, text }) => ({ atMs, line: <b>{text}</b> })),
    ...seen.map(({ atMs, text }) => ({ atMs, line: <span class="muted">{text}</span> })),
    ...(history?.events.toReversed() ?? []).map(event => ({
      atMs: event.atMs,
      line: <span class={toneOfLevel(event.level)}>{eventText(event)}</span>,
    })),
  ]
    .sort((left, right) => left.atMs - right.atMs)
    .reverse()
  const timeText = (ms: number): string => (dateText(ms) === dateText(overview.atMs) ? clockText(ms) : dateText(ms))
  return (
    <Panel
      id="events"
      title="Events"
      width="third"
      help="The latest events of PD's history. Smaller changes since this page was opened are in grey, and playground actions in bold."
      tools={<a href={route.href('history')}>All events</a>}
    >
      {notes.length === 0 ? (
        <p class="empty">No events yet.</p>
      ) : (
        <ol class="notes" tabIndex={0} aria-label="Events">
          {notes.map(note => (
            <li>
              <time>{timeText(note.atMs)}</time>
              {note.line}
            </li>
          ))}
        </ol>
      )}
    </Panel>
  )
}
