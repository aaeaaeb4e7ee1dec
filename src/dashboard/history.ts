/** What the dashboard takes from PD's event history. */
import { Input, parameter } from '../common/http/input.js'
import { storeId } from '../common/ids.js'
import { eventsMax } from '../pd/core/event-history.js'
import type { ClusterEvent, EventQuery } from '../wire/event-messages.js'

const usualEventsMax = 100

export const allEvents: EventQuery = { eventsMax, withinMs: 0, kind: '', storeIds: [], node: '' }

/** @throws ApiError */
export function eventQueryOf(query: URLSearchParams): EventQuery {
  const stores = (query.get('stores') ?? '').split(',').filter(Boolean)
  return {
    ...allEvents,
    eventsMax: parameter(query, 'limit').or(usualEventsMax).integer(1, eventsMax),
    kind: query.get('kind') ?? '',
    storeIds: stores.map(id => storeId(new Input('stores', id).id())),
    node: query.get('node') ?? '',
  }
}

/** The number of events of one kind, by store id. */
export function countsByStore(events: readonly ClusterEvent[], kind: string): ReadonlyMap<number, number> {
  const counts = new Map<number, number>()
  for (const event of events) if (event.kind === kind) counts.set(event.storeId, (counts.get(event.storeId) ?? 0) + 1)
  return counts
}
