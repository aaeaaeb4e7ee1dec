// Written by scripts/generate-protos.mjs.
import type * as coprocessor from './coprocessor.js'
import type * as errorpb from './errorpb.js'
import type * as kvrpcpb from './kvrpcpb.js'

export interface TikvService {
  KvGet: { readonly request: kvrpcpb.GetRequest; readonly response: kvrpcpb.GetResponse; readonly kind: 'unary' }
  KvBatchGet: { readonly request: kvrpcpb.BatchGetRequest; readonly response: kvrpcpb.BatchGetResponse; readonly kind: 'unary' }
  KvScan: { readonly request: kvrpcpb.ScanRequest; readonly response: kvrpcpb.ScanResponse; readonly kind: 'unary' }
  KvBufferBatchGet: { readonly request: kvrpcpb.BufferBatchGetRequest; readonly response: kvrpcpb.BufferBatchGetResponse; readonly kind: 'unary' }
  KvPrewrite: { readonly request: kvrpcpb.PrewriteRequest; readonly response: kvrpcpb.PrewriteResponse; readonly kind: 'unary' }
  KvFlush: { readonly request: kvrpcpb.FlushRequest; readonly response: kvrpcpb.FlushResponse; readonly kind: 'unary' }
  KvCommit: { readonly request: kvrpcpb.CommitRequest; readonly response: kvrpcpb.CommitResponse; readonly kind: 'unary' }
  KvBatchRollback: { readonly request: kvrpcpb.BatchRollbackRequest; readonly response: kvrpcpb.BatchRollbackResponse; readonly kind: 'unary' }
  KvCleanup: { readonly request: kvrpcpb.CleanupRequest; readonly response: kvrpcpb.CleanupResponse; readonly kind: 'unary' }
  KvPessimisticLock: { readonly request: kvrpcpb.PessimisticLockRequest; readonly response: kvrpcpb.PessimisticLockResponse; readonly kind: 'unary' }
  KVPessimisticRollback: { readonly request: kvrpcpb.PessimisticRollbackRequest; readonly response: kvrpcpb.PessimisticRollbackResponse; readonly kind: 'unary' }
  KvTxnHeartBeat: { readonly request: kvrpcpb.TxnHeartBeatRequest; readonly response: kvrpcpb.TxnHeartBeatResponse; readonly kind: 'unary' }
  KvCheckTxnStatus: { readonly request: kvrpcpb.CheckTxnStatusRequest; readonly response: kvrpcpb.CheckTxnStatusResponse; readonly kind: 'unary' }
  KvCheckSecondaryLocks: { readonly request: kvrpcpb.CheckSecondaryLocksRequest; readonly response: kvrpcpb.CheckSecondaryLocksResponse; readonly kind: 'unary' }
  KvScanLock: { readonly request: kvrpcpb.ScanLockRequest; readonly response: kvrpcpb.ScanLockResponse; readonly kind: 'unary' }
  KvDeleteRange: { readonly request: kvrpcpb.DeleteRangeRequest; readonly response: kvrpcpb.DeleteRangeResponse; readonly kind: 'unary' }
  UnsafeDestroyRange: { readonly request: kvrpcpb.UnsafeDestroyRangeRequest; readonly response: kvrpcpb.UnsafeDestroyRangeResponse; readonly kind: 'unary' }
  KvResolveLock: { readonly request: kvrpcpb.ResolveLockRequest; readonly response: kvrpcpb.ResolveLockResponse; readonly kind: 'unary' }
  BroadcastTxnStatus: { readonly request: kvrpcpb.BroadcastTxnStatusRequest; readonly response: kvrpcpb.BroadcastTxnStatusResponse; readonly kind: 'unary' }
  MvccGetByKey: { readonly request: kvrpcpb.MvccGetByKeyRequest; readonly response: kvrpcpb.MvccGetByKeyResponse; readonly kind: 'unary' }
  MvccGetByStartTs: { readonly request: kvrpcpb.MvccGetByStartTsRequest; readonly response: kvrpcpb.MvccGetByStartTsResponse; readonly kind: 'unary' }
  RawGet: { readonly request: kvrpcpb.RawGetRequest; readonly response: kvrpcpb.RawGetResponse; readonly kind: 'unary' }
  RawBatchGet: { readonly request: kvrpcpb.RawBatchGetRequest; readonly response: kvrpcpb.RawBatchGetResponse; readonly kind: 'unary' }
  RawPut: { readonly request: kvrpcpb.RawPutRequest; readonly response: kvrpcpb.RawPutResponse; readonly kind: 'unary' }
  RawBatchPut: { readonly request: kvrpcpb.RawBatchPutRequest; readonly response: kvrpcpb.RawBatchPutResponse; readonly kind: 'unary' }
  RawDelete: { readonly request: kvrpcpb.RawDeleteRequest; readonly response: kvrpcpb.RawDeleteResponse; readonly kind: 'unary' }
  RawBatchDelete: { readonly request: kvrpcpb.RawBatchDeleteRequest; readonly response: kvrpcpb.RawBatchDeleteResponse; readonly kind: 'unary' }
  RawScan: { readonly request: kvrpcpb.RawScanRequest; readonly response: kvrpcpb.RawScanResponse; readonly kind: 'unary' }
  RawBatchScan: { readonly request: kvrpcpb.RawBatchScanRequest; readonly response: kvrpcpb.RawBatchScanResponse; readonly kind: 'unary' }
  RawDeleteRange: { readonly request: kvrpcpb.RawDeleteRangeRequest; readonly response: kvrpcpb.RawDeleteRangeResponse; readonly kind: 'unary' }
  RawGetKeyTTL: { readonly request: kvrpcpb.RawGetKeyTTLRequest; readonly response: kvrpcpb.RawGetKeyTTLResponse; readonly kind: 'unary' }
  RawChecksum: { readonly request: kvrpcpb.RawChecksumRequest; readonly response: kvrpcpb.RawChecksumResponse; readonly kind: 'unary' }
  RawCompareAndSwap: { readonly request: kvrpcpb.RawCASRequest; readonly response: kvrpcpb.RawCASResponse; readonly kind: 'unary' }
  Coprocessor: { readonly request: coprocessor.Request; readonly response: coprocessor.Response; readonly kind: 'unary' }
  SplitRegion: { readonly request: kvrpcpb.SplitRegionRequest; readonly response: kvrpcpb.SplitRegionResponse; readonly kind: 'unary' }
  ReadIndex: { readonly request: kvrpcpb.ReadIndexRequest; readonly response: kvrpcpb.ReadIndexResponse; readonly kind: 'unary' }
  GetHealthFeedback: { readonly request: kvrpcpb.GetHealthFeedbackRequest; readonly response: kvrpcpb.GetHealthFeedbackResponse; readonly kind: 'unary' }
  GetStoreSafeTS: { readonly request: kvrpcpb.StoreSafeTSRequest; readonly response: kvrpcpb.StoreSafeTSResponse; readonly kind: 'unary' }
  GetLockWaitInfo: { readonly request: kvrpcpb.GetLockWaitInfoRequest; readonly response: kvrpcpb.GetLockWaitInfoResponse; readonly kind: 'unary' }
  BatchCommands: { readonly request: BatchCommandsRequest; readonly response: BatchCommandsResponse; readonly kind: 'bidiStream' }
  KvImport: { readonly request: UnsupportedRequest; readonly response: UnsupportedResponse; readonly kind: 'unary' }
  KvGC: { readonly request: UnsupportedRequest; readonly response: UnsupportedResponse; readonly kind: 'unary' }
  KvFlashbackToVersion: { readonly request: UnsupportedRequest; readonly response: UnsupportedResponse; readonly kind: 'unary' }
  RawCoprocessor: { readonly request: UnsupportedRequest; readonly response: UnsupportedResponse; readonly kind: 'unary' }
  KvPrepareFlashbackToVersion: { readonly request: UnsupportedRequest; readonly response: UnsupportedResponse; readonly kind: 'unary' }
}

export interface BatchCommandsRequest {
  readonly requests: readonly BatchedRequest[]
  readonly requestIds: readonly bigint[]
  readonly clientSendTimeNs: bigint
}

export interface BatchCommandsResponse {
  readonly responses: readonly BatchedResponse[]
  readonly requestIds: readonly bigint[]
  readonly healthFeedback: kvrpcpb.HealthFeedback | undefined
}

export interface BatchedRequest {
  readonly cmd: 'Get' | 'Scan' | 'Prewrite' | 'Commit' | 'Cleanup' | 'BatchGet' | 'BatchRollback' | 'ScanLock' | 'ResolveLock' | 'DeleteRange' | 'RawGet' | 'RawBatchGet' | 'RawPut' | 'RawBatchPut' | 'RawDelete' | 'RawBatchDelete' | 'RawScan' | 'RawDeleteRange' | 'RawBatchScan' | 'Coprocessor' | 'PessimisticLock' | 'PessimisticRollback' | 'CheckTxnStatus' | 'TxnHeartBeat' | 'CheckSecondaryLocks' | 'Flush' | 'BufferBatchGet' | 'GetHealthFeedback' | 'BroadcastTxnStatus' | 'Import' | 'GC' | 'RawCoprocessor' | 'FlashbackToVersion' | 'PrepareFlashbackToVersion' | 'Empty' | undefined
  readonly Get: kvrpcpb.GetRequest | undefined
  readonly Scan: kvrpcpb.ScanRequest | undefined
  readonly Prewrite: kvrpcpb.PrewriteRequest | undefined
  readonly Commit: kvrpcpb.CommitRequest | undefined
  readonly Cleanup: kvrpcpb.CleanupRequest | undefined
  readonly BatchGet: kvrpcpb.BatchGetRequest | undefined
  readonly BatchRollback: kvrpcpb.BatchRollbackRequest | undefined
  readonly ScanLock: kvrpcpb.ScanLockRequest | undefined
  readonly ResolveLock: kvrpcpb.ResolveLockRequest | undefined
  readonly DeleteRange: kvrpcpb.DeleteRangeRequest | undefined
  readonly RawGet: kvrpcpb.RawGetRequest | undefined
  readonly RawBatchGet: kvrpcpb.RawBatchGetRequest | undefined
  readonly RawPut: kvrpcpb.RawPutRequest | undefined
  readonly RawBatchPut: kvrpcpb.RawBatchPutRequest | undefined
  readonly RawDelete: kvrpcpb.RawDeleteRequest | undefined
  readonly RawBatchDelete: kvrpcpb.RawBatchDeleteRequest | undefined
  readonly RawScan: kvrpcpb.RawScanRequest | undefined
  readonly RawDeleteRange: kvrpcpb.RawDeleteRangeRequest | undefined
  readonly RawBatchScan: kvrpcpb.RawBatchScanRequest | undefined
  readonly Coprocessor: coprocessor.Request | undefined
  readonly PessimisticLock: kvrpcpb.PessimisticLockRequest | undefined
  readonly PessimisticRollback: kvrpcpb.PessimisticRollbackRequest | undefined
  readonly CheckTxnStatus: kvrpcpb.CheckTxnStatusRequest | undefined
  readonly TxnHeartBeat: kvrpcpb.TxnHeartBeatRequest | undefined
  readonly CheckSecondaryLocks: kvrpcpb.CheckSecondaryLocksRequest | undefined
  readonly Flush: kvrpcpb.FlushRequest | undefined
  readonly BufferBatchGet: kvrpcpb.BufferBatchGetRequest | undefined
  readonly GetHealthFeedback: kvrpcpb.GetHealthFeedbackRequest | undefined
  readonly BroadcastTxnStatus: kvrpcpb.BroadcastTxnStatusRequest | undefined
  readonly Import: UnsupportedRequest | undefined
  readonly GC: UnsupportedRequest | undefined
  readonly RawCoprocessor: UnsupportedRequest | undefined
  readonly FlashbackToVersion: UnsupportedRequest | undefined
  readonly PrepareFlashbackToVersion: UnsupportedRequest | undefined
  readonly Empty: EmptyRequest | undefined
}

export interface BatchedResponse {
  readonly cmd: 'Get' | 'Scan' | 'Prewrite' | 'Commit' | 'Cleanup' | 'BatchGet' | 'BatchRollback' | 'ScanLock' | 'ResolveLock' | 'DeleteRange' | 'RawGet' | 'RawBatchGet' | 'RawPut' | 'RawBatchPut' | 'RawDelete' | 'RawBatchDelete' | 'RawScan' | 'RawDeleteRange' | 'RawBatchScan' | 'Coprocessor' | 'PessimisticLock' | 'PessimisticRollback' | 'CheckTxnStatus' | 'TxnHeartBeat' | 'CheckSecondaryLocks' | 'Flush' | 'BufferBatchGet' | 'GetHealthFeedback' | 'BroadcastTxnStatus' | 'Import' | 'GC' | 'RawCoprocessor' | 'FlashbackToVersion' | 'PrepareFlashbackToVersion' | 'Empty' | undefined
  readonly Get: kvrpcpb.GetResponse | undefined
  readonly Scan: kvrpcpb.ScanResponse | undefined
  readonly Prewrite: kvrpcpb.PrewriteResponse | undefined
  readonly Commit: kvrpcpb.CommitResponse | undefined
  readonly Cleanup: kvrpcpb.CleanupResponse | undefined
  readonly BatchGet: kvrpcpb.BatchGetResponse | undefined
  readonly BatchRollback: kvrpcpb.BatchRollbackResponse | undefined
  readonly ScanLock: kvrpcpb.ScanLockResponse | undefined
  readonly ResolveLock: kvrpcpb.ResolveLockResponse | undefined
  readonly DeleteRange: kvrpcpb.DeleteRangeResponse | undefined
  readonly RawGet: kvrpcpb.RawGetResponse | undefined
  readonly RawBatchGet: kvrpcpb.RawBatchGetResponse | undefined
  readonly RawPut: kvrpcpb.RawPutResponse | undefined
  readonly RawBatchPut: kvrpcpb.RawBatchPutResponse | undefined
  readonly RawDelete: kvrpcpb.RawDeleteResponse | undefined
  readonly RawBatchDelete: kvrpcpb.RawBatchDeleteResponse | undefined
  readonly RawScan: kvrpcpb.RawScanResponse | undefined
  readonly RawDeleteRange: kvrpcpb.RawDeleteRangeResponse | undefined
  readonly RawBatchScan: kvrpcpb.RawBatchScanResponse | undefined
  readonly Coprocessor: coprocessor.Response | undefined
  readonly PessimisticLock: kvrpcpb.PessimisticLockResponse | undefined
  readonly PessimisticRollback: kvrpcpb.PessimisticRollbackResponse | undefined
  readonly CheckTxnStatus: kvrpcpb.CheckTxnStatusResponse | undefined
  readonly TxnHeartBeat: kvrpcpb.TxnHeartBeatResponse | undefined
  readonly CheckSecondaryLocks: kvrpcpb.CheckSecondaryLocksResponse | undefined
  readonly Flush: kvrpcpb.FlushResponse | undefined
  readonly BufferBatchGet: kvrpcpb.BufferBatchGetResponse | undefined
  readonly GetHealthFeedback: kvrpcpb.GetHealthFeedbackResponse | undefined
  readonly BroadcastTxnStatus: kvrpcpb.BroadcastTxnStatusResponse | undefined
  readonly Import: UnsupportedResponse | undefined
  readonly GC: UnsupportedResponse | undefined
  readonly RawCoprocessor: UnsupportedResponse | undefined
  readonly FlashbackToVersion: UnsupportedResponse | undefined
  readonly PrepareFlashbackToVersion: UnsupportedResponse | undefined
  readonly Empty: EmptyResponse | undefined
}

export interface UnsupportedRequest {

}

export interface UnsupportedResponse {
  readonly regionError: errorpb.Error | undefined
}

export interface EmptyRequest {
  readonly testId: bigint
  readonly delayTime: bigint
}

export interface EmptyResponse {
  readonly testId: bigint
}
