/**
 * A TiDB with a keyspace runs no collector, so PD's own GC stays in charge. TiDB's collector would keep the versions that running
 * statements need, which every TiDB server reports under a leased etcd key. PD does the same while a TiDB with a keyspace is there.
 */
import { fromUtf8, prefixEnd, utf8 } from '../../common/encoding/bytes.js'
import type { Ts } from '../../common/ids.js'
import { spanOf, type KeyHistory, type Span } from './etcd/key-history.js'

export const under = (prefix: string): Span => spanOf({ key: utf8(prefix), rangeEnd: prefixEnd(utf8(prefix)) })
const keyspaceKeys = under('/keyspaces/tidb/')
const startKeys = under('/tidb/server/minstartts/')

/** The start of the oldest transaction that a TiDB server reports. TiDB leaves out those older than `tidb_gc_max_wait_time`. */
export function oldestTidbTs(history: KeyHistory): Ts | undefined {
  if (history.width(keyspaceKeys) === 0) return undefined
  let oldest: bigint | undefined
  for (const { value, lease } of history.range(startKeys)) {
    const text = value.length <= 20 && lease !== 0n ? fromUtf8(value) : ''
    if (/^[1-9]\d*$/.test(text) && (oldest === undefined || BigInt(text) < oldest)) oldest = BigInt(text)
  }
  return oldest as Ts | undefined
}
