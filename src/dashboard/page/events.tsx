import { useEffect, useRef, useState } from 'preact/hooks'
import type { Note, Overview } from '../api.js'
import { printable } from '../format.js'
import { clockText, Panel, usePage } from './parts.js'

const notesMax = 60
/** The most stores that one event line names. */
const storesMax = 5

function changesOf(before: Overview, now: Overview): string[] {
  const known = new Map(before.stores.map(store => [store.storeId, store]))
  const [ledBy, leader] = [before, now].map(({ members }) => members.find(one => one.role === 'leader')?.name)
  const texts = leader === undefined || leader === ledBy ? [] : [`${printable(leader)} is the PD leader`]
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
  const { overview, playground } = usePage()
  const before = useRef(overview)
  const [seen, setSeen] = useState<readonly Note[]>([])
  useEffect(() => {
    const changes = changesOf(before.current, overview).map(text => ({ atMs: overview.atMs, text }))
    before.current = overview
    if (changes.length > 0) setSeen(all => [...all, ...changes].slice(-notesMax))
  }, [overview])
  const done = playground?.notes ?? []
  const notes = [...done, ...seen].sort((left, right) => left.atMs - right.atMs).reverse()
  return (
    <Panel
      id="events"
      title="Events"
      width="third"
      help="Changes since this page was opened. Playground actions are in bold."
    >
      {notes.length === 0 ? (
        <p class="empty">No events yet.</p>
      ) : (
        <ol class="notes" tabIndex={0} aria-label="Events">
          {notes.map(note => (
            <li>
              <time>{clockText(note.atMs)}</time>
              {done.includes(note) ? <b>{note.text}</b> : note.text}
            </li>
          ))}
        </ol>
      )}
    </Panel>
  )
}
