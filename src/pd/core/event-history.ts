/** The cluster's event history: a part of PD's replicated state that nothing else in it depends on. */
import type { ByteReader, ByteWriter } from '../../common/encoding/byte-codec.js'
import { fromUtf8, utf8 } from '../../common/encoding/bytes.js'
import { storeId } from '../../common/ids.js'
import type { ClusterEvent, EventQuery } from '../../wire/event-messages.js'

/** All members must keep the same events, so another limit needs a new feature. */
export const eventsMax = 2_000
export const eventTextBytesMax = 512
const nameBytesMax = 96
/** The last millisecond of the year 9999. */
const timeMsMax = 253_402_300_799_999

/** An update of the history. It is safe to repeat. */
export interface EventBatch {
  readonly events: readonly ClusterEvent[]
  /** New values of conditions, by name. An empty value deletes its condition. */
  readonly conditions: ReadonlyMap<string, string>
}

function cut(text: string, bytesMax: number): string {
  const bytes = utf8(text.slice(0, bytesMax + 1))
  if (bytes.length <= bytesMax) return fromUtf8(bytes)
  let end = bytesMax - 3
  while ((bytes[end]! & 0xc0) === 0x80) end--
  return `${fromUtf8(bytes.subarray(0, end))}…`
}

/** Fits an event to the history's limits. */
export const boundedEvent = (event: ClusterEvent): ClusterEvent => ({
  id: event.id,
  atMs: Math.min(timeMsMax, Math.max(0, Math.round(event.atMs) || 0)),
  level: cut(event.level, nameBytesMax),
  kind: cut(event.kind, nameBytesMax),
  storeId: event.storeId,
  node: cut(event.node, nameBytesMax),
  text: cut(event.text, eventTextBytesMax),
  by: cut(event.by, nameBytesMax),
})

/**
 * Appends the events that a list lacks. A full list drops the oldest event of its most frequent kind, so that a crash loop
 * does not displace last month's change of a setting.
 */
export function withEvents(
  list: readonly ClusterEvent[],
  added: readonly ClusterEvent[],
  lengthMax = eventsMax,
): readonly ClusterEvent[] {
  const all = new Map(list.map(event => [event.id, event]))
  for (const event of added) if (!all.has(event.id)) all.set(event.id, event)
  if (all.size <= lengthMax) return [...all.values()]
  const kinds = new Map<string, number[]>()
  for (const { id, kind } of all.values()) if (kinds.get(kind)?.push(id) === undefined) kinds.set(kind, [id])
  while (all.size > lengthMax) {
    const mostFrequent = [...kinds.values()].reduce((most, ids) => (ids.length > most.length ? ids : most))
    all.delete(mostFrequent.shift()!)
  }
  return [...all.values()]
}

/** @returns all events that match the query, newest first */
export function matchingEvents(
  events: readonly ClusterEvent[],
  { withinMs, kind, storeIds, node }: EventQuery,
  nowMs: number,
): ClusterEvent[] {
  const stores = new Set<number>(storeIds)
  const isOfSubject = (event: ClusterEvent): boolean =>
    (stores.size === 0 && node === '') || stores.has(event.storeId) || (node !== '' && event.node === node)
  return events
    .filter(event => event.kind.startsWith(kind) && (withinMs === 0 || nowMs - event.atMs <= withinMs))
    .filter(isOfSubject)
    .sort((left, right) => left.atMs - right.atMs)
    .reverse()
}

export class EventHistory {
  #events: readonly ClusterEvent[] = []
  readonly #conditions = new Map<string, string>()

  /** The events, in the order in which they were recorded. */
  get events(): readonly ClusterEvent[] {
    return this.#events
  }
  /**
   * The state of the cluster that the events lead to, such as whether store 4 is up. A new leader compares the cluster
   * with it, and so neither repeats an event nor misses a change that happened during the election.
   */
  get conditions(): ReadonlyMap<string, string> {
    return this.#conditions
  }
  get isEmpty(): boolean {
    return this.#events.length + this.#conditions.size === 0
  }

  apply({ events, conditions }: EventBatch): void {
    this.#events = withEvents(this.#events, events)
    for (const [name, value] of conditions) {
      if (value === '') this.#conditions.delete(name)
      else this.#conditions.set(name, value)
    }
  }
}

export function writeEventBatch(writer: ByteWriter, { events, conditions }: EventBatch): void {
  writer.uint(events.length)
  for (const { id, atMs, level, kind, storeId: store, node, text, by } of events)
    writer.uint(id).uint(atMs).text(level).text(kind).uint(store).text(node).text(text).text(by)
  writer.uint(conditions.size)
  for (const [name, value] of conditions) writer.text(name).text(value)
}

export function readEventBatch(reader: ByteReader): EventBatch {
  const events = Array.from({ length: reader.uint() }, () => ({
    id: reader.uint(),
    atMs: reader.uint(),
    level: reader.text(),
    kind: reader.text(),
    storeId: storeId(reader.uint()),
    node: reader.text(),
    text: reader.text(),
    by: reader.text(),
  }))
  return { events, conditions: new Map(Array.from({ length: reader.uint() }, () => [reader.text(), reader.text()])) }
}
