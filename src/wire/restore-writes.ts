/** The requests with which a restore changes a cluster. Servers check their `restoreRun` (docs/design/ingest.md#late-requests). */
import type { RpcName } from './messages.js'

export const restoreStoreWrites = [
  'IngestFiles',
  'KvIngest',
  'RawIngest',
  'KvReplay',
  'KvDeleteRange',
  'RawDeleteRange',
  'RawBatchDelete',
] as const satisfies readonly RpcName[]
export type RestoreStoreWrite = (typeof restoreStoreWrites)[number]

export const restorePdWrites = [
  'PdIngest',
  'RestoreRegistry',
  'SetPlacement',
  'SetGcBarrier',
  'RaiseSafePoint',
  'ControlLogBackup',
] as const satisfies readonly RpcName[]
export type RestorePdWrite = (typeof restorePdWrites)[number]
