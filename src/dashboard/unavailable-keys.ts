/** Describes the keys that cannot be served: their ranges, and the keyspaces and TiDB tables in them. */
import { keyspaceRanges, type Keyspace } from '../meta/keyspaces.js'
import { keyText } from '../pd/core/key-text.js'
import type { KeyLabel, KeyOwner, Unavailable } from './api.js'
import type { Span, Spans } from './availability.js'
import { borderLabel } from './key-label.js'

/** The most ranges, and the most owners, that an overview lists. */
const listedMax = 32

/** @param keyspaces  the cluster's keyspaces, in the order of their numbers */
export function unavailableOf({ spans, isComplete }: Spans, keyspaces: readonly Keyspace[]): Unavailable | undefined {
  if (spans.length === 0) return undefined
  // The default keyspace is worth naming only beside others.
  const owners = [...(keyspaces.length > 1 ? keyspacesIn(spans, keyspaces) : []), ...tablesIn(spans)]
  return {
    ranges: spans
      .slice(0, listedMax)
      .map(span => ({ ...span, start: borderLabel(span.start), end: borderLabel(span.end) })),
    owners: owners.slice(0, listedMax),
    isComplete: isComplete && Math.max(spans.length, owners.length) <= listedMax,
  }
}

type Bounds = Pick<Span, 'start' | 'end'>
const knownBounds = new WeakMap<Keyspace, readonly Bounds[]>()

function boundsOf(keyspace: Keyspace): readonly Bounds[] {
  const bounds =
    knownBounds.get(keyspace) ??
    keyspaceRanges(keyspace.id).map(({ start, end }) => ({ start: keyText(start), end: keyText(end) }))
  knownBounds.set(keyspace, bounds)
  return bounds
}

function firstOverlapping(spans: readonly Span[], { start, end }: Bounds): Span | undefined {
  let low = 0
  let high = spans.length
  while (low < high) {
    const middle = (low + high) >> 1
    if (spans[middle]!.end <= start) low = middle + 1
    else high = middle
  }
  return low < spans.length && spans[low]!.start < end ? spans[low] : undefined
}

function keyspacesIn(spans: readonly Span[], keyspaces: readonly Keyspace[]): KeyOwner[] {
  const owners: KeyOwner[] = []
  for (const keyspace of keyspaces) {
    const [span] = boundsOf(keyspace).flatMap(bounds => firstOverlapping(spans, bounds) ?? [])
    if (span !== undefined && owners.push({ name: `keyspace ${keyspace.name}`, regionId: span.regionId }) > listedMax)
      break
  }
  return owners
}

function tablesIn(spans: readonly Span[]): KeyOwner[] {
  const owners = new Map<string, KeyOwner>()
  for (const { start, end, regionId } of spans) {
    const name = tablesText(borderLabel(start), borderLabel(end))
    if (name !== undefined && !owners.has(name)) owners.set(name, { name, regionId })
    if (owners.size > listedMax) break
  }
  return [...owners.values()]
}

/** @param isEnd  a range that ends at the first key of a table does not include that table */
function tableOf({ space, text }: KeyLabel, isEnd = false): bigint | undefined {
  const [, id, rest] = (space.startsWith('TiDB') && /^table (\d+)( )?/.exec(text)) || []
  return id === undefined ? undefined : BigInt(id) - (isEnd && rest === undefined ? 1n : 0n)
}

function tablesText(start: KeyLabel, end: KeyLabel): string | undefined {
  const first = tableOf(start)
  const last = tableOf(end, true)
  if (first === undefined) return last === undefined ? undefined : `${end.space} tables up to ${last}`
  if (last === undefined || end.space !== start.space) return `${start.space} tables from ${first}`
  return first === last ? `${start.space} table ${first}` : `${start.space} tables ${first} to ${last}`
}
