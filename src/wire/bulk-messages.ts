import type { Ts } from '../common/ids.js'
import type { KeyError } from '../common/key-error.js'
import type { PackedRows } from '../common/rows.js'
import type { RequestContext } from './context.js'

/** Bulk reads and writes for index builds, backup and restore. Rows have wire keys, and ranges have engine keys. */
export interface BulkRequests {
  /** Writes committed versions without a transaction. Without keys it only checks that the store leads the region. */
  KvIngest: {
    readonly context: RequestContext; readonly commitTs: Ts; readonly rows: PackedRows; readonly deletes: readonly Uint8Array[]
    /** The rows are ascending, and no client uses their range, so the store takes no latches and reads nothing. */
    readonly isRangeUnused?: boolean
  }
  /** Writes rows as RawExport returns them. */
  RawIngest: { readonly context: RequestContext; readonly rows: PackedRows }
  /** One page of the live raw rows in [start, end), of any keyspace. An empty end means the end of the region. */
  RawExport: { readonly context: RequestContext; readonly start: Uint8Array; readonly end: Uint8Array }
  /** A page of the keys of PD's etcd store that a backup keeps. The last page is empty. */
  PdExport: { readonly after: Uint8Array }
  /** Puts etcd keys, and makes the leader move its timestamps above `afterTs`. A new leader may not know of that: check with Tso. */
  PdIngest: { readonly afterTs: Ts; readonly rows: PackedRows }
}

export interface BulkResponses {
  KvIngest: { readonly errors: readonly KeyError[] }
  RawIngest: { readonly kind?: undefined }
  /** Values are in their stored form (rawkv/codec.ts). `resume`: the next page's start, or undefined at the end of the range or region. */
  RawExport: { readonly rows: PackedRows; readonly resume: Uint8Array | undefined }
  PdExport: { readonly rows: PackedRows }
  PdIngest: { readonly kind?: undefined }
}
