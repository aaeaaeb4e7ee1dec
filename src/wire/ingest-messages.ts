import type { LogIndex, PeerId, RegionId, Ts } from '../common/ids.js'
import type { PackedRows } from '../common/encoding/rows.js'
import type { RequestContext } from './context.js'

/** Staged files, and their ingestion into a region. schemas/ingest.fbs describes the fields. */
export interface IngestRequests {
  StageRows: {
    readonly context: RequestContext
    readonly fileId: Uint8Array
    readonly sequence: number
    readonly commitTs: Ts
    readonly rows: PackedRows
    readonly isDelete: Uint8Array
    readonly isLast: boolean
  }
  IngestFiles: { readonly context: RequestContext; readonly fileIds: readonly Uint8Array[] }
  PrepareIngest: {
    readonly regionId: RegionId
    readonly version: number
    readonly afterIndex: LogIndex
    readonly files: readonly Uint8Array[]
    readonly safePoint: Ts
  }
  ReadStagedFile: { readonly file: Uint8Array; readonly position: Uint8Array }
  RequestSnapshot: {
    readonly regionId: RegionId
    readonly peerId: PeerId
    readonly lastIndex: LogIndex
    readonly isPaused: boolean
  }
}

export interface IngestResponses {
  StageRows: { readonly kind?: undefined }
  IngestFiles: { readonly kind?: undefined }
  PrepareIngest: { readonly kind?: undefined }
  ReadStagedFile: { readonly records: Uint8Array; readonly next: Uint8Array | undefined }
  RequestSnapshot: { readonly kind?: undefined }
}
