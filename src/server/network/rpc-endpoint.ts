import type { ServerError } from '../../common/errors.js'
import { err } from '../../common/result.js'
import type { RpcHandler, RpcHandlers } from '../../transport/api.js'
import type { RpcName } from '../../wire/messages.js'

const starting = err<ServerError>({ kind: 'ServerIsBusy', reason: 'the server is starting', backoffMs: 50 })

/** The requests that a store serves. */
export const storeRequests = [
  'RawGet',
  'RawPut',
  'RawDelete',
  'RawBatchGet',
  'RawBatchPut',
  'RawBatchDelete',
  'RawScan',
  'RawDeleteRange',
  'RawCas',
  'RawGetTtl',
  'KvGet',
  'KvScan',
  'KvPrewrite',
  'KvPessimisticLock',
  'KvPessimisticRollback',
  'KvTxnHeartBeat',
  'KvCheckTxnStatus',
  'KvCheckSecondaryLocks',
  'KvCommit',
  'KvCleanup',
  'KvBatchRollback',
  'KvScanLock',
  'KvResolveLock',
  'KvFlush',
  'KvBufferGet',
  'KvInspect',
  'KvDeleteRange',
  'ReportWaits',
  'ListLockWaits',
  'SurveyLocks',
  'KvReadIndex',
  'TellSafeTs',
  'GetSafeTs',
  'KvWatch',
  'SplitRegion',
  'TransferLeader',
  'ListPeers',
  'SnapshotBegin',
  'SnapshotChunk',
  'SnapshotEnd',
  'WarmLog',
  'Ping',
  'DelegateSnapshot',
  'StageRows',
  'IngestFiles',
  'PrepareIngest',
  'ReadStagedFile',
  'RequestSnapshot',
  'CheckRegion',
  'GetDigest',
  'SurveyReplicas',
  'Salvage',
  'CompactRange',
  'StoreVitals',
  'ListSubscriptions',
  'KvIngest',
  'KvReplay',
  'RawIngest',
  'RawExport',
  'GetRegion',
  'GetPreviousRegion',
] as const satisfies readonly RpcName[]
/** The requests between PD members. */
export const memberRequests = [
  'GreetMember',
  'SyncRegions',
  'SyncHeat',
  'ForwardHttp',
  'ReportEvents',
] as const satisfies readonly RpcName[]
export const pdRequests = [
  'PollOperators',
  'GetScheduling',
  'ChangeScheduling',
  'GetOperators',
  'Explain',
  'ScatterRegions',
  'GetHotRegions',
  'GetMembers',
  'IsBootstrapped',
  'Bootstrap',
  'AllocId',
  'PutStore',
  'GetStores',
  'StoreHeartbeat',
  'RegionHeartbeat',
  'AskSplit',
  'ReportSplit',
  'GetRegion',
  'GetPreviousRegion',
  'GetRegionById',
  'ScanRegions',
  'Tso',
  'AddOperator',
  'GetHealth',
  'GetEvents',
  'JoinMember',
  'ReplaceMember',
  'GetGcStatus',
  'SetGcBarrier',
  'RaiseSafePoint',
  'Ping',
  'AddMember',
  'RemoveMember',
  'TransferPdLeader',
  'SetLeaderPriority',
  ...memberRequests,
  'GetPlacement',
  'SetPlacement',
  'CheckPlacement',
  'SetStoreLabels',
  'PdExport',
  'PdIngest',
  'SyncLogBackup',
  'ControlLogBackup',
  'Configure',
] as const satisfies readonly RpcName[]

/**
 * Lets a server listen before it can serve, so that an address in use is detected, and port 0 is resolved, before the node is
 * announced. Until `open`, requests get ServerIsBusy.
 */
export class RpcEndpoint {
  #inner: RpcHandlers | undefined
  readonly handlers: RpcHandlers

  /** @param timed  wraps each handler */
  constructor(names: readonly RpcName[], timed = (_name: RpcName, handler: RpcHandler<RpcName>) => handler) {
    this.handlers = Object.fromEntries(names.map(name => [name, timed(name, this.#guarded(name))]))
  }

  /** @param inner  the handlers for the names passed to the constructor */
  open(inner: RpcHandlers): void {
    this.#inner = inner
  }

  #guarded<N extends RpcName>(name: N): RpcHandler<N> {
    return (request, respond, context) => {
      const inner = this.#inner
      if (inner === undefined) return respond(starting)
      const handler = inner[name] as RpcHandler<N> | undefined
      if (handler === undefined) respond(err({ kind: 'Unimplemented', what: name }))
      else handler(request, respond, context)
    }
  }
}
