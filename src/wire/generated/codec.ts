// Generated from schemas/*.fbs by scripts/generate-schemas.mjs. Do not edit.

import type { ServerError } from '../../common/errors.js'
import type { KeyError, LockInfo, WaitForEntry } from '../../common/keys/key-error.js'
import type { Epoch, PeerRef, Region } from '../../common/cluster/region.js'
import type { Waterfall } from '../../common/metrics/request-trace.js'
import type { ReadAt, ReadStatistics } from '../../mvcc/read.js'
import type { BodyReader } from '../body-reader.js'
import * as blocks from '../blocks.js'
import * as raftBlock from '../raft-block.js'
import type { Layout } from '../layout.js'
import type { Empty, Hello, Member, ReceivedOperator, PeerInfo, RaftEnvelope, RegionBeat, RequestContext, RequestExtras, Requests, Responses, RpcName, SplitIds, StoreMeta, StoreStats, StoreHealth, HealthProblem, LedRegions, GcBarrier, HoldingLock } from '../messages.js'
import type { PlanColumn, PlanExpression, PlanNode, PlanStep, QueryPlan, QueryResult, ResultChunk, ResultColumn } from '../query-messages.js'
import type { DecisionRecord, HotRegion, OperatorRecord, RegionFlow, Rejection, SchedulerStatus, StoreLoad, StoreProgress, StoreStatus } from '../schedule-messages.js'
import * as txnBlocks from '../txn-blocks.js'
import type { LockedKeyAnswer, LockQueue, ReplicaRead, SafeTsChange, TxnFate } from '../txn-messages.js'
import { flattenKeyError, restoreKeyError } from '../txn-variants.js'
import { flattenOperator, flattenServerError, restoreOperator, restoreServerError } from '../variants.js'
import type { FrameWriter } from '../frame-writer.js'
import * as layouts from './layouts.js'
import type * as plain from './messages.js'

function writeEpoch(w: FrameWriter, at: number, v: Epoch): void {
  w.setU64(at + 0, v.confVer)
  w.setU64(at + 8, v.version)
}
function readEpoch(r: BodyReader, at: number): Epoch {
  return {
    confVer: r.u64(at + 0) as never,
    version: r.u64(at + 8) as never,
  }
}

function writePeerRef(w: FrameWriter, at: number, v: PeerRef): void {
  w.setU64(at + 0, v.peerId)
  w.setU64(at + 8, v.storeId)
  w.setU8(at + 16, layouts.peerRoleNumbers[v.role])
}
function readPeerRef(r: BodyReader, at: number): PeerRef {
  return {
    peerId: r.u64(at + 0) as never,
    storeId: r.u64(at + 8) as never,
    role: layouts.peerRoleNames[r.u8(at + 16)]!,
  }
}

export function writeKvIngestRequest(w: FrameWriter, v: Requests['KvIngest']): number {
  const t = w.table(layouts.kvIngestRequestLayout)
  w.link(t + 12, writeRequestContext(w, v.context))
  w.setBig(t + 4, v.commitTs)
  blocks.writeRows(w, t + 16, v.rows)
  blocks.writeKeys(w, t + 20, v.deletes)
  w.setU8(t + 24, v.isRangeUnused ? 1 : 0)
  return t
}

export function readKvIngestRequest(r: BodyReader, t: number): Requests['KvIngest'] {
  const vt = r.vtable(t)
  return {
    context: readRequestContext(r, r.target(t, vt, 4)),
    commitTs: r.fieldBig(t, vt, 6) as never,
    rows: blocks.readRows(r, r.target(t, vt, 8))!,
    deletes: blocks.readKeys(r, r.target(t, vt, 10))!,
    isRangeUnused: r.fieldU8(t, vt, 12) !== 0,
  }
}

export function writeKvReplayRequest(w: FrameWriter, v: Requests['KvReplay']): number {
  const t = w.table(layouts.kvReplayRequestLayout)
  w.link(t + 4, writeRequestContext(w, v.context))
  blocks.writeRows(w, t + 8, v.rows)
  w.setU8(t + 12, v.isRangeUnused ? 1 : 0)
  w.setU8(t + 13, v.isResumable ? 1 : 0)
  return t
}

export function readKvReplayRequest(r: BodyReader, t: number): Requests['KvReplay'] {
  const vt = r.vtable(t)
  return {
    context: readRequestContext(r, r.target(t, vt, 4)),
    rows: blocks.readRows(r, r.target(t, vt, 6))!,
    isRangeUnused: r.fieldU8(t, vt, 8) !== 0,
    isResumable: r.fieldU8(t, vt, 10) !== 0,
  }
}

export function writeRawIngestRequest(w: FrameWriter, v: Requests['RawIngest']): number {
  const t = w.table(layouts.rawIngestRequestLayout)
  w.link(t + 4, writeRequestContext(w, v.context))
  blocks.writeRows(w, t + 8, v.rows)
  return t
}

export function readRawIngestRequest(r: BodyReader, t: number): Requests['RawIngest'] {
  const vt = r.vtable(t)
  return {
    context: readRequestContext(r, r.target(t, vt, 4)),
    rows: blocks.readRows(r, r.target(t, vt, 6))!,
  }
}

export function writeRawExportRequest(w: FrameWriter, v: Requests['RawExport']): number {
  const t = w.table(layouts.rawExportRequestLayout)
  w.link(t + 4, writeRequestContext(w, v.context))
  w.bytes(t + 8, v.start)
  w.bytes(t + 12, v.end)
  return t
}

export function readRawExportRequest(r: BodyReader, t: number): Requests['RawExport'] {
  const vt = r.vtable(t)
  return {
    context: readRequestContext(r, r.target(t, vt, 4)),
    start: r.bytes(t, vt, 6),
    end: r.bytes(t, vt, 8),
  }
}

export function writeRawExportResponse(w: FrameWriter, v: Responses['RawExport']): number {
  const t = w.table(layouts.rawExportResponseLayout)
  w.absent(t, 4)
  blocks.writeRows(w, t + 8, v.rows)
  if (v.resume === undefined) w.absent(t, 8)
  else w.bytes(t + 12, v.resume)
  return t
}

export function readRawExportResponse(r: BodyReader, t: number): Responses['RawExport'] {
  const vt = r.vtable(t)
  return {
    rows: blocks.readRows(r, r.target(t, vt, 6))!,
    resume: r.bytesOrNone(t, vt, 8),
  }
}

export function writeExportBucket(w: FrameWriter, v: NonNullable<NonNullable<Requests['Export']['target']>['s3']>): number {
  const t = w.table(layouts.exportBucketLayout)
  w.string(t + 4, v.bucket)
  w.string(t + 8, v.prefix)
  w.string(t + 12, v.endpoint)
  w.string(t + 16, v.region)
  w.string(t + 20, v.accessKey)
  w.string(t + 24, v.secretAccessKey)
  w.string(t + 28, v.sessionToken)
  return t
}

export function readExportBucket(r: BodyReader, t: number): NonNullable<NonNullable<Requests['Export']['target']>['s3']> {
  const vt = r.vtable(t)
  return {
    bucket: r.string(t, vt, 4),
    prefix: r.string(t, vt, 6),
    endpoint: r.string(t, vt, 8),
    region: r.string(t, vt, 10),
    accessKey: r.string(t, vt, 12),
    secretAccessKey: r.string(t, vt, 14),
    sessionToken: r.string(t, vt, 16),
  }
}

export function writeExportTarget(w: FrameWriter, v: NonNullable<Requests['Export']['target']>): number {
  const t = w.table(layouts.exportTargetLayout)
  w.string(t + 12, v.directory)
  if (v.s3 === undefined) w.absent(t, 6)
  else w.link(t + 16, writeExportBucket(w, v.s3))
  w.string(t + 20, v.folder)
  w.string(t + 24, v.tokenPath)
  w.string(t + 28, v.token)
  if (v.waitMs === undefined) w.absent(t, 14)
  else w.setU64(t + 4, v.waitMs)
  return t
}

export function readExportTarget(r: BodyReader, t: number): NonNullable<Requests['Export']['target']> {
  const vt = r.vtable(t)
  return {
    directory: r.string(t, vt, 4),
    s3: r.tableOrNone(t, vt, 6, readExportBucket),
    folder: r.string(t, vt, 8),
    tokenPath: r.string(t, vt, 10),
    token: r.string(t, vt, 12),
    waitMs: r.fieldU64OrNone(t, vt, 14) as never,
  }
}

export function writeExportRange(w: FrameWriter, v: NonNullable<Requests['Export']['range']>): number {
  const t = w.table(layouts.exportRangeLayout)
  w.link(t + 28, writeRequestContext(w, v.context))
  w.setU8(t + 52, v.isRaw ? 1 : 0)
  w.bytes(t + 32, v.start)
  w.bytes(t + 36, v.end)
  w.setBig(t + 4, v.ts)
  w.setBig(t + 12, v.sinceTs)
  txnBlocks.writeTimestamps(w, t + 40, v.resolvedLocks)
  w.setU32(t + 44, v.fileBytes)
  w.setBig(t + 20, v.commitTs)
  if (v.asKeyspace === undefined) w.absent(t, 22)
  else w.setU32(t + 48, v.asKeyspace)
  return t
}

export function readExportRange(r: BodyReader, t: number): NonNullable<Requests['Export']['range']> {
  const vt = r.vtable(t)
  return {
    context: readRequestContext(r, r.target(t, vt, 4)),
    isRaw: r.fieldU8(t, vt, 6) !== 0,
    start: r.bytes(t, vt, 8),
    end: r.bytes(t, vt, 10),
    ts: r.fieldBig(t, vt, 12) as never,
    sinceTs: r.fieldBig(t, vt, 14) as never,
    resolvedLocks: txnBlocks.readTimestamps(r, r.target(t, vt, 16))!,
    fileBytes: r.fieldU32(t, vt, 18),
    commitTs: r.fieldBig(t, vt, 20) as never,
    asKeyspace: r.fieldU32OrNone(t, vt, 22),
  }
}

export function writeExportRequest(w: FrameWriter, v: Requests['Export']): number {
  const t = w.table(layouts.exportRequestLayout)
  if (v.target === undefined) w.absent(t, 4)
  else w.link(t + 4, writeExportTarget(w, v.target))
  if (v.range === undefined) w.absent(t, 6)
  else w.link(t + 8, writeExportRange(w, v.range))
  return t
}

export function readExportRequest(r: BodyReader, t: number): Requests['Export'] {
  const vt = r.vtable(t)
  return {
    target: r.tableOrNone(t, vt, 4, readExportTarget),
    range: r.tableOrNone(t, vt, 6, readExportRange),
  }
}

export function writeExportedFile(w: FrameWriter, v: Responses['Export']['files'][number]): number {
  const t = w.table(layouts.exportedFileLayout)
  w.string(t + 4, v.part)
  w.bytes(t + 8, v.sha256)
  w.setU32(t + 12, v.storedBytes)
  w.setU32(t + 16, v.rows)
  w.setU32(t + 20, v.rowBytes)
  w.bytes(t + 24, v.firstKey)
  return t
}

export function readExportedFile(r: BodyReader, t: number): Responses['Export']['files'][number] {
  const vt = r.vtable(t)
  return {
    part: r.string(t, vt, 4),
    sha256: r.bytes(t, vt, 6),
    storedBytes: r.fieldU32(t, vt, 8),
    rows: r.fieldU32(t, vt, 10),
    rowBytes: r.fieldU32(t, vt, 12),
    firstKey: r.bytes(t, vt, 14),
  }
}

export function writeKeyDigest(w: FrameWriter, v: Responses['Export']['digests'][number]): number {
  const t = w.table(layouts.keyDigestLayout)
  w.setU64(t + 4, v.keys)
  w.setU32(t + 12, v.sum)
  return t
}

export function readKeyDigest(r: BodyReader, t: number): Responses['Export']['digests'][number] {
  const vt = r.vtable(t)
  return {
    keys: r.fieldU64(t, vt, 4) as never,
    sum: r.fieldU32(t, vt, 6),
  }
}

export function writeExportResponse(w: FrameWriter, v: Responses['Export']): number {
  const t = w.table(layouts.exportResponseLayout)
  w.absent(t, 4)
  {
    const list = w.offsetVector(t + 8, v.errors.length)
    for (let i = 0; i < v.errors.length; i++) w.link(list + i * 4, writeKeyError(w, v.errors[i]!))
  }
  {
    const list = w.offsetVector(t + 12, v.files.length)
    for (let i = 0; i < v.files.length; i++) w.link(list + i * 4, writeExportedFile(w, v.files[i]!))
  }
  {
    const list = w.offsetVector(t + 16, v.digests.length)
    for (let i = 0; i < v.digests.length; i++) w.link(list + i * 4, writeKeyDigest(w, v.digests[i]!))
  }
  if (v.resume === undefined) w.absent(t, 12)
  else w.bytes(t + 20, v.resume)
  w.string(t + 24, v.failure)
  return t
}

export function readExportResponse(r: BodyReader, t: number): Responses['Export'] {
  const vt = r.vtable(t)
  return {
    errors: r.tables(t, vt, 6, readKeyError),
    files: r.tables(t, vt, 8, readExportedFile),
    digests: r.tables(t, vt, 10, readKeyDigest),
    resume: r.bytesOrNone(t, vt, 12),
    failure: r.string(t, vt, 14),
  }
}

export function writeStoredFile(w: FrameWriter, v: NonNullable<Requests['StageBackup']['range']>['files'][number]): number {
  const t = w.table(layouts.storedFileLayout)
  w.bytes(t + 4, v.sha256)
  w.setU32(t + 8, v.storedBytes)
  return t
}

export function readStoredFile(r: BodyReader, t: number): NonNullable<Requests['StageBackup']['range']>['files'][number] {
  const vt = r.vtable(t)
  return {
    sha256: r.bytes(t, vt, 4),
    storedBytes: r.fieldU32(t, vt, 6),
  }
}

export function writeBackupRange(w: FrameWriter, v: NonNullable<Requests['StageBackup']['range']>): number {
  const t = w.table(layouts.backupRangeLayout)
  w.link(t + 12, writeRequestContext(w, v.context))
  w.bytes(t + 16, v.fileId)
  {
    const list = w.offsetVector(t + 20, v.files.length)
    for (let i = 0; i < v.files.length; i++) w.link(list + i * 4, writeStoredFile(w, v.files[i]!))
  }
  w.setBig(t + 4, v.commitTs)
  w.bytes(t + 24, v.start)
  w.bytes(t + 28, v.end)
  if (v.toKeyspace === undefined) w.absent(t, 16)
  else w.setU32(t + 32, v.toKeyspace)
  return t
}

export function readBackupRange(r: BodyReader, t: number): NonNullable<Requests['StageBackup']['range']> {
  const vt = r.vtable(t)
  return {
    context: readRequestContext(r, r.target(t, vt, 4)),
    fileId: r.bytes(t, vt, 6),
    files: r.tables(t, vt, 8, readStoredFile),
    commitTs: r.fieldBig(t, vt, 10) as never,
    start: r.bytes(t, vt, 12),
    end: r.bytes(t, vt, 14),
    toKeyspace: r.fieldU32OrNone(t, vt, 16),
  }
}

export function writeStageBackupRequest(w: FrameWriter, v: Requests['StageBackup']): number {
  const t = w.table(layouts.stageBackupRequestLayout)
  if (v.target === undefined) w.absent(t, 4)
  else w.link(t + 4, writeExportTarget(w, v.target))
  if (v.range === undefined) w.absent(t, 6)
  else w.link(t + 8, writeBackupRange(w, v.range))
  return t
}

export function readStageBackupRequest(r: BodyReader, t: number): Requests['StageBackup'] {
  const vt = r.vtable(t)
  return {
    target: r.tableOrNone(t, vt, 4, readExportTarget),
    range: r.tableOrNone(t, vt, 6, readBackupRange),
  }
}

export function writeStageBackupResponse(w: FrameWriter, v: Responses['StageBackup']): number {
  const t = w.table(layouts.stageBackupResponseLayout)
  w.absent(t, 4)
  w.setU8(t + 16, v.isEmpty ? 1 : 0)
  if (v.resume === undefined) w.absent(t, 8)
  else w.bytes(t + 8, v.resume)
  w.string(t + 12, v.failure)
  return t
}

export function readStageBackupResponse(r: BodyReader, t: number): Responses['StageBackup'] {
  const vt = r.vtable(t)
  return {
    isEmpty: r.fieldU8(t, vt, 6) !== 0,
    resume: r.bytesOrNone(t, vt, 8),
    failure: r.string(t, vt, 10),
  }
}

export function writePdExportRequest(w: FrameWriter, v: Requests['PdExport']): number {
  const t = w.table(layouts.pdExportRequestLayout)
  w.bytes(t + 4, v.after)
  return t
}

export function readPdExportRequest(r: BodyReader, t: number): Requests['PdExport'] {
  const vt = r.vtable(t)
  return {
    after: r.bytes(t, vt, 4),
  }
}

export function writePdExportResponse(w: FrameWriter, v: Responses['PdExport']): number {
  const t = w.table(layouts.pdExportResponseLayout)
  w.absent(t, 4)
  blocks.writeRows(w, t + 8, v.rows)
  return t
}

export function readPdExportResponse(r: BodyReader, t: number): Responses['PdExport'] {
  const vt = r.vtable(t)
  return {
    rows: blocks.readRows(r, r.target(t, vt, 6))!,
  }
}

export function writePdIngestRequest(w: FrameWriter, v: Requests['PdIngest']): number {
  const t = w.table(layouts.pdIngestRequestLayout)
  w.setBig(t + 4, v.afterTs)
  blocks.writeRows(w, t + 20, v.rows)
  if (v.restoreRun === undefined) w.absent(t, 8)
  else w.setU64(t + 12, v.restoreRun)
  return t
}

export function readPdIngestRequest(r: BodyReader, t: number): Requests['PdIngest'] {
  const vt = r.vtable(t)
  return {
    afterTs: r.fieldBig(t, vt, 4) as never,
    rows: blocks.readRows(r, r.target(t, vt, 6))!,
    restoreRun: r.fieldU64OrNone(t, vt, 8) as never,
  }
}

export function writeStageTime(w: FrameWriter, v: Waterfall['stages'][number]): number {
  const t = w.table(layouts.stageTimeLayout)
  w.string(t + 12, v.name)
  w.setF64(t + 4, v.ms)
  return t
}

export function readStageTime(r: BodyReader, t: number): Waterfall['stages'][number] {
  const vt = r.vtable(t)
  return {
    name: r.string(t, vt, 4),
    ms: r.fieldF64(t, vt, 6),
  }
}

export function writeWaterfall(w: FrameWriter, v: Waterfall): number {
  const t = w.table(layouts.waterfallLayout)
  w.setF64(t + 4, v.totalMs)
  {
    const list = w.offsetVector(t + 28, v.stages.length)
    for (let i = 0; i < v.stages.length; i++) w.link(list + i * 4, writeStageTime(w, v.stages[i]!))
  }
  w.setU64(t + 12, v.blocksRead)
  w.setU64(t + 20, v.versionsSkipped)
  return t
}

export function readWaterfall(r: BodyReader, t: number): Waterfall {
  const vt = r.vtable(t)
  return {
    totalMs: r.fieldF64(t, vt, 4),
    stages: r.tables(t, vt, 6, readStageTime),
    blocksRead: r.fieldU64(t, vt, 8) as never,
    versionsSkipped: r.fieldU64(t, vt, 10) as never,
  }
}

export function writeRequestContext(w: FrameWriter, v: RequestContext): number {
  const t = w.table(layouts.requestContextLayout)
  w.setU64(t + 4, v.regionId)
  writeEpoch(w, t + 12, v.epoch)
  w.setU64(t + 28, v.peerId)
  w.setU32(t + 36, v.timeoutMs)
  if (v.extras === undefined) w.absent(t, 12)
  else w.link(t + 40, writeRequestExtras(w, v.extras))
  if (v.limitMs === undefined) w.absent(t, 14)
  else w.setU32(t + 44, v.limitMs)
  return t
}

export function readRequestContext(r: BodyReader, t: number): RequestContext {
  const vt = r.vtable(t)
  return {
    regionId: r.fieldU64(t, vt, 4) as never,
    epoch: readEpoch(r, r.struct(t, vt, 6)),
    peerId: r.fieldU64(t, vt, 8) as never,
    timeoutMs: r.fieldU32(t, vt, 10),
    extras: r.tableOrNone(t, vt, 12, readRequestExtras),
    limitMs: r.fieldU32OrNone(t, vt, 14),
  }
}

export function writeRequestExtras(w: FrameWriter, v: RequestExtras): number {
  const t = w.table(layouts.requestExtrasLayout)
  w.setU64(t + 4, v.storeId)
  w.setU64(t + 12, v.term)
  w.setU32(t + 28, v.apiVersion)
  w.setU8(t + 32, layouts.priorityNumbers[v.priority])
  w.setU8(t + 33, layouts.readModeNumbers[v.readMode])
  w.setU8(t + 34, v.explain ? 1 : 0)
  w.setU8(t + 35, v.continues ? 1 : 0)
  if (v.isMaintenance === undefined) w.absent(t, 18)
  else w.setU8(t + 36, v.isMaintenance ? 1 : 0)
  if (v.restoreRun === undefined) w.absent(t, 20)
  else w.setU64(t + 20, v.restoreRun)
  return t
}

export function readRequestExtras(r: BodyReader, t: number): RequestExtras {
  const vt = r.vtable(t)
  return {
    storeId: r.fieldU64(t, vt, 4) as never,
    term: r.fieldU64(t, vt, 6) as never,
    apiVersion: r.fieldU32(t, vt, 8),
    priority: layouts.priorityNames[r.fieldU8(t, vt, 10)]!,
    readMode: layouts.readModeNames[r.fieldU8(t, vt, 12)]!,
    explain: r.fieldU8(t, vt, 14) !== 0,
    continues: r.fieldU8(t, vt, 16) !== 0,
    isMaintenance: r.fieldU8(t, vt, 18) !== 0,
    restoreRun: r.fieldU64OrNone(t, vt, 20) as never,
  }
}

export interface FlatServerError {
  readonly kind: layouts.ErrorKindName
  readonly regionId: number | undefined
  readonly leader: PeerRef | undefined
  readonly key: Uint8Array | undefined
  readonly startKey: Uint8Array | undefined
  readonly endKey: Uint8Array | undefined
  readonly currentRegions: readonly Region[] | undefined
  readonly reason: string | undefined
  readonly backoffMs: number | undefined
  readonly requestStoreId: number | undefined
  readonly actualStoreId: number | undefined
  readonly entryBytes: number | undefined
  readonly limitBytes: number | undefined
  readonly requestPeerId: number | undefined
  readonly storePeerId: number | undefined
  readonly storeIds: readonly number[] | undefined
  readonly limit: string | undefined
  readonly actual: string | undefined
  readonly max: number | undefined
  readonly requested: string | undefined
  readonly what: string | undefined
  readonly actualValue: number | undefined
  readonly peerId: number | undefined
  readonly safeTs: bigint | undefined
  readonly flashbackStartTs: bigint | undefined
  readonly version: number | undefined
  readonly keys: readonly Uint8Array[] | undefined
  readonly code: string | undefined
  readonly estimatedWaitMs: number | undefined
}

export function writeServerError(w: FrameWriter, union: ServerError): number {
  const v: FlatServerError = flattenServerError(union)
  const t = w.table(layouts.serverErrorLayout)
  w.setU8(t + 196, layouts.errorKindNumbers[v.kind])
  if (v.regionId === undefined) w.absent(t, 6)
  else w.setU64(t + 4, v.regionId)
  if (v.leader === undefined) w.absent(t, 8)
  else writePeerRef(w, t + 12, v.leader)
  if (v.key === undefined) w.absent(t, 10)
  else w.bytes(t + 148, v.key)
  if (v.startKey === undefined) w.absent(t, 12)
  else w.bytes(t + 152, v.startKey)
  if (v.endKey === undefined) w.absent(t, 14)
  else w.bytes(t + 156, v.endKey)
  if (v.currentRegions === undefined) w.absent(t, 16)
  else blocks.writeRegions(w, t + 160, v.currentRegions)
  if (v.reason === undefined) w.absent(t, 18)
  else w.string(t + 164, v.reason)
  if (v.backoffMs === undefined) w.absent(t, 20)
  else w.setU64(t + 36, v.backoffMs)
  if (v.requestStoreId === undefined) w.absent(t, 22)
  else w.setU64(t + 44, v.requestStoreId)
  if (v.actualStoreId === undefined) w.absent(t, 24)
  else w.setU64(t + 52, v.actualStoreId)
  if (v.entryBytes === undefined) w.absent(t, 26)
  else w.setU64(t + 60, v.entryBytes)
  if (v.limitBytes === undefined) w.absent(t, 28)
  else w.setU64(t + 68, v.limitBytes)
  if (v.requestPeerId === undefined) w.absent(t, 30)
  else w.setU64(t + 76, v.requestPeerId)
  if (v.storePeerId === undefined) w.absent(t, 32)
  else w.setU64(t + 84, v.storePeerId)
  if (v.storeIds === undefined) w.absent(t, 34)
  else w.u64s(t + 168, v.storeIds)
  if (v.limit === undefined) w.absent(t, 36)
  else w.string(t + 172, v.limit)
  if (v.actual === undefined) w.absent(t, 38)
  else w.string(t + 176, v.actual)
  if (v.max === undefined) w.absent(t, 40)
  else w.setU64(t + 92, v.max)
  if (v.requested === undefined) w.absent(t, 42)
  else w.string(t + 180, v.requested)
  if (v.what === undefined) w.absent(t, 44)
  else w.string(t + 184, v.what)
  if (v.actualValue === undefined) w.absent(t, 46)
  else w.setU64(t + 100, v.actualValue)
  if (v.peerId === undefined) w.absent(t, 48)
  else w.setU64(t + 108, v.peerId)
  if (v.safeTs === undefined) w.absent(t, 50)
  else w.setBig(t + 116, v.safeTs)
  if (v.flashbackStartTs === undefined) w.absent(t, 52)
  else w.setBig(t + 124, v.flashbackStartTs)
  if (v.version === undefined) w.absent(t, 54)
  else w.setU64(t + 132, v.version)
  if (v.keys === undefined) w.absent(t, 56)
  else blocks.writeKeys(w, t + 188, v.keys)
  if (v.code === undefined) w.absent(t, 58)
  else w.string(t + 192, v.code)
  if (v.estimatedWaitMs === undefined) w.absent(t, 60)
  else w.setU64(t + 140, v.estimatedWaitMs)
  return t
}

export function readServerError(r: BodyReader, t: number): ServerError {
  const vt = r.vtable(t)
  const flat: FlatServerError = {
    kind: layouts.errorKindNames[r.fieldU8(t, vt, 4)]!,
    regionId: r.fieldU64OrNone(t, vt, 6) as never,
    leader: r.structOrNone(t, vt, 8, readPeerRef),
    key: r.bytesOrNone(t, vt, 10),
    startKey: r.bytesOrNone(t, vt, 12),
    endKey: r.bytesOrNone(t, vt, 14),
    currentRegions: blocks.readRegions(r, r.target(t, vt, 16)),
    reason: r.stringOrNone(t, vt, 18),
    backoffMs: r.fieldU64OrNone(t, vt, 20) as never,
    requestStoreId: r.fieldU64OrNone(t, vt, 22) as never,
    actualStoreId: r.fieldU64OrNone(t, vt, 24) as never,
    entryBytes: r.fieldU64OrNone(t, vt, 26) as never,
    limitBytes: r.fieldU64OrNone(t, vt, 28) as never,
    requestPeerId: r.fieldU64OrNone(t, vt, 30) as never,
    storePeerId: r.fieldU64OrNone(t, vt, 32) as never,
    storeIds: r.u64sOrNone(t, vt, 34) as never,
    limit: r.stringOrNone(t, vt, 36),
    actual: r.stringOrNone(t, vt, 38),
    max: r.fieldU64OrNone(t, vt, 40) as never,
    requested: r.stringOrNone(t, vt, 42),
    what: r.stringOrNone(t, vt, 44),
    actualValue: r.fieldU64OrNone(t, vt, 46) as never,
    peerId: r.fieldU64OrNone(t, vt, 48) as never,
    safeTs: r.fieldBigOrNone(t, vt, 50) as never,
    flashbackStartTs: r.fieldBigOrNone(t, vt, 52) as never,
    version: r.fieldU64OrNone(t, vt, 54) as never,
    keys: blocks.readKeys(r, r.target(t, vt, 56)),
    code: r.stringOrNone(t, vt, 58),
    estimatedWaitMs: r.fieldU64OrNone(t, vt, 60) as never,
  }
  return restoreServerError(flat)
}

export function writeEmpty(w: FrameWriter, _v: Empty): number {
  const t = w.table(layouts.emptyLayout)
  return t
}

export function readEmpty(_r: BodyReader, _t: number): Empty {
  return {}
}

export function writeEmptyResponse(w: FrameWriter, _v: Empty): number {
  const t = w.table(layouts.emptyResponseLayout)
  w.absent(t, 4)
  return t
}

export function readEmptyResponse(_r: BodyReader, _t: number): Empty {
  return {}
}

export function writeHello(w: FrameWriter, v: Hello): number {
  const t = w.table(layouts.helloLayout)
  w.setU32(t + 52, v.protocolVersion)
  w.setBig(t + 4, v.clusterId)
  w.setU8(t + 80, layouts.nodeRoleNumbers[v.role])
  w.setU64(t + 12, v.nodeId)
  if (v.protocolVersionMax === undefined) w.absent(t, 12)
  else w.setU32(t + 56, v.protocolVersionMax)
  if (v.features === undefined) w.absent(t, 14)
  else w.setBig(t + 20, v.features)
  if (v.nonce === undefined) w.absent(t, 16)
  else w.bytes(t + 60, v.nonce)
  if (v.proof === undefined) w.absent(t, 18)
  else w.bytes(t + 64, v.proof)
  if (v.incarnation === undefined) w.absent(t, 20)
  else w.setU64(t + 28, v.incarnation)
  if (v.newerIncarnation === undefined) w.absent(t, 22)
  else w.setU64(t + 36, v.newerIncarnation)
  if (v.pdGeneration === undefined) w.absent(t, 24)
  else w.setU64(t + 44, v.pdGeneration)
  if (v.forwardTo === undefined) w.absent(t, 26)
  else w.string(t + 68, v.forwardTo)
  if (v.forwardedFor === undefined) w.absent(t, 28)
  else w.string(t + 72, v.forwardedFor)
  if (v.framing === undefined) w.absent(t, 30)
  else w.setU32(t + 76, v.framing)
  return t
}

export function readHello(r: BodyReader, t: number): Hello {
  const vt = r.vtable(t)
  return {
    protocolVersion: r.fieldU32(t, vt, 4),
    clusterId: r.fieldBig(t, vt, 6) as never,
    role: layouts.nodeRoleNames[r.fieldU8(t, vt, 8)]!,
    nodeId: r.fieldU64(t, vt, 10) as never,
    protocolVersionMax: r.fieldU32OrNone(t, vt, 12),
    features: r.fieldBigOrNone(t, vt, 14) as never,
    nonce: r.bytesOrNone(t, vt, 16),
    proof: r.bytesOrNone(t, vt, 18),
    incarnation: r.fieldU64OrNone(t, vt, 20) as never,
    newerIncarnation: r.fieldU64OrNone(t, vt, 22) as never,
    pdGeneration: r.fieldU64OrNone(t, vt, 24) as never,
    forwardTo: r.stringOrNone(t, vt, 26),
    forwardedFor: r.stringOrNone(t, vt, 28),
    framing: r.fieldU32OrNone(t, vt, 30),
  }
}

export function writeProof(w: FrameWriter, v: { readonly proof: Uint8Array }): number {
  const t = w.table(layouts.proofLayout)
  w.bytes(t + 4, v.proof)
  return t
}

export function readProof(r: BodyReader, t: number): { readonly proof: Uint8Array } {
  const vt = r.vtable(t)
  return {
    proof: r.bytes(t, vt, 4),
  }
}

export function writeProtocolError(w: FrameWriter, v: { readonly reason: string }): number {
  const t = w.table(layouts.protocolErrorLayout)
  w.string(t + 4, v.reason)
  return t
}

export function readProtocolError(r: BodyReader, t: number): { readonly reason: string } {
  const vt = r.vtable(t)
  return {
    reason: r.string(t, vt, 4),
  }
}

export function writeCancel(w: FrameWriter, _v: Empty): number {
  const t = w.table(layouts.cancelLayout)
  return t
}

export function readCancel(_r: BodyReader, _t: number): Empty {
  return {}
}

export function writePingRequest(w: FrameWriter, v: Requests['Ping']): number {
  const t = w.table(layouts.pingRequestLayout)
  w.setF64(t + 4, v.sentAtMs)
  return t
}

export function readPingRequest(r: BodyReader, t: number): Requests['Ping'] {
  const vt = r.vtable(t)
  return {
    sentAtMs: r.fieldF64(t, vt, 4),
  }
}

export function writePingResponse(w: FrameWriter, v: Responses['Ping']): number {
  const t = w.table(layouts.pingResponseLayout)
  w.absent(t, 4)
  w.setF64(t + 4, v.sentAtMs)
  if (v.wallMs === undefined) w.absent(t, 8)
  else w.setU64(t + 12, v.wallMs)
  if (v.pdTime === undefined) w.absent(t, 10)
  else w.setBig(t + 20, v.pdTime)
  if (v.pdRoundTripMs === undefined) w.absent(t, 12)
  else w.setU32(t + 32, v.pdRoundTripMs)
  return t
}

export function readPingResponse(r: BodyReader, t: number): Responses['Ping'] {
  const vt = r.vtable(t)
  return {
    sentAtMs: r.fieldF64(t, vt, 6),
    wallMs: r.fieldU64OrNone(t, vt, 8) as never,
    pdTime: r.fieldBigOrNone(t, vt, 10) as never,
    pdRoundTripMs: r.fieldU32OrNone(t, vt, 12),
  }
}

export function writeConfigureRequest(w: FrameWriter, v: Requests['Configure']): number {
  const t = w.table(layouts.configureRequestLayout)
  w.string(t + 4, v.changes)
  if (v.encryption === undefined) w.absent(t, 6)
  else w.string(t + 8, v.encryption)
  return t
}

export function readConfigureRequest(r: BodyReader, t: number): Requests['Configure'] {
  const vt = r.vtable(t)
  return {
    changes: r.string(t, vt, 4),
    encryption: r.stringOrNone(t, vt, 6),
  }
}

export function writeConfigureResponse(w: FrameWriter, v: Responses['Configure']): number {
  const t = w.table(layouts.configureResponseLayout)
  w.absent(t, 4)
  w.string(t + 8, v.values)
  w.string(t + 12, v.online)
  if (v.encryption === undefined) w.absent(t, 10)
  else w.string(t + 16, v.encryption)
  return t
}

export function readConfigureResponse(r: BodyReader, t: number): Responses['Configure'] {
  const vt = r.vtable(t)
  return {
    values: r.string(t, vt, 6),
    online: r.string(t, vt, 8),
    encryption: r.stringOrNone(t, vt, 10),
  }
}

export function writeClusterEvent(w: FrameWriter, v: Responses['GetEvents']['events'][number]): number {
  const t = w.table(layouts.clusterEventLayout)
  w.setU64(t + 4, v.id)
  w.setF64(t + 12, v.atMs)
  w.string(t + 28, v.level)
  w.string(t + 32, v.kind)
  w.setU64(t + 20, v.storeId)
  w.string(t + 36, v.node)
  w.string(t + 40, v.text)
  w.string(t + 44, v.by)
  return t
}

export function readClusterEvent(r: BodyReader, t: number): Responses['GetEvents']['events'][number] {
  const vt = r.vtable(t)
  return {
    id: r.fieldU64(t, vt, 4) as never,
    atMs: r.fieldF64(t, vt, 6),
    level: r.string(t, vt, 8),
    kind: r.string(t, vt, 10),
    storeId: r.fieldU64(t, vt, 12) as never,
    node: r.string(t, vt, 14),
    text: r.string(t, vt, 16),
    by: r.string(t, vt, 18),
  }
}

export function writeGetEventsRequest(w: FrameWriter, v: Requests['GetEvents']): number {
  const t = w.table(layouts.getEventsRequestLayout)
  w.setU32(t + 12, v.eventsMax)
  w.setF64(t + 4, v.withinMs)
  w.string(t + 16, v.kind)
  w.u64s(t + 20, v.storeIds)
  w.string(t + 24, v.node)
  return t
}

export function readGetEventsRequest(r: BodyReader, t: number): Requests['GetEvents'] {
  const vt = r.vtable(t)
  return {
    eventsMax: r.fieldU32(t, vt, 4),
    withinMs: r.fieldF64(t, vt, 6),
    kind: r.string(t, vt, 8),
    storeIds: r.u64s(t, vt, 10) as never,
    node: r.string(t, vt, 12),
  }
}

export function writeGetEventsResponse(w: FrameWriter, v: Responses['GetEvents']): number {
  const t = w.table(layouts.getEventsResponseLayout)
  w.absent(t, 4)
  w.setU32(t + 8, v.count)
  {
    const list = w.offsetVector(t + 12, v.events.length)
    for (let i = 0; i < v.events.length; i++) w.link(list + i * 4, writeClusterEvent(w, v.events[i]!))
  }
  w.setU8(t + 16, v.isDurable ? 1 : 0)
  return t
}

export function readGetEventsResponse(r: BodyReader, t: number): Responses['GetEvents'] {
  const vt = r.vtable(t)
  return {
    count: r.fieldU32(t, vt, 6),
    events: r.tables(t, vt, 8, readClusterEvent),
    isDurable: r.fieldU8(t, vt, 10) !== 0,
  }
}

export function writeReportEventsRequest(w: FrameWriter, v: Requests['ReportEvents']): number {
  const t = w.table(layouts.reportEventsRequestLayout)
  {
    const list = w.offsetVector(t + 12, v.events.length)
    for (let i = 0; i < v.events.length; i++) w.link(list + i * 4, writeClusterEvent(w, v.events[i]!))
  }
  w.setF64(t + 4, v.sentAtMs)
  w.setU8(t + 16, v.isBySender ? 1 : 0)
  return t
}

export function readReportEventsRequest(r: BodyReader, t: number): Requests['ReportEvents'] {
  const vt = r.vtable(t)
  return {
    events: r.tables(t, vt, 4, readClusterEvent),
    sentAtMs: r.fieldF64(t, vt, 6),
    isBySender: r.fieldU8(t, vt, 8) !== 0,
  }
}

export function writeListSubscriptionsRequest(w: FrameWriter, v: Requests['ListSubscriptions']): number {
  const t = w.table(layouts.listSubscriptionsRequestLayout)
  w.setU32(t + 4, v.subscriptionsMax)
  return t
}

export function readListSubscriptionsRequest(r: BodyReader, t: number): Requests['ListSubscriptions'] {
  const vt = r.vtable(t)
  return {
    subscriptionsMax: r.fieldU32(t, vt, 4),
  }
}

export function writeFeedSubscription(w: FrameWriter, v: Responses['ListSubscriptions']['subscriptions'][number]): number {
  const t = w.table(layouts.feedSubscriptionLayout)
  w.string(t + 36, v.consumer)
  w.string(t + 40, v.kind)
  w.setU64(t + 4, v.regionId)
  w.bytes(t + 44, v.start)
  w.bytes(t + 48, v.end)
  w.string(t + 52, v.state)
  w.setU8(t + 56, v.isPaused ? 1 : 0)
  w.setBig(t + 12, v.resolvedTs)
  w.setF64(t + 20, v.delayMs)
  w.setU64(t + 28, v.queuedBytes)
  return t
}

export function readFeedSubscription(r: BodyReader, t: number): Responses['ListSubscriptions']['subscriptions'][number] {
  const vt = r.vtable(t)
  return {
    consumer: r.string(t, vt, 4),
    kind: r.string(t, vt, 6),
    regionId: r.fieldU64(t, vt, 8) as never,
    start: r.bytes(t, vt, 10),
    end: r.bytes(t, vt, 12),
    state: r.string(t, vt, 14),
    isPaused: r.fieldU8(t, vt, 16) !== 0,
    resolvedTs: r.fieldBig(t, vt, 18) as never,
    delayMs: r.fieldF64(t, vt, 20),
    queuedBytes: r.fieldU64(t, vt, 22) as never,
  }
}

export function writeListSubscriptionsResponse(w: FrameWriter, v: Responses['ListSubscriptions']): number {
  const t = w.table(layouts.listSubscriptionsResponseLayout)
  w.absent(t, 4)
  w.setU32(t + 8, v.count)
  {
    const list = w.offsetVector(t + 12, v.subscriptions.length)
    for (let i = 0; i < v.subscriptions.length; i++) w.link(list + i * 4, writeFeedSubscription(w, v.subscriptions[i]!))
  }
  return t
}

export function readListSubscriptionsResponse(r: BodyReader, t: number): Responses['ListSubscriptions'] {
  const vt = r.vtable(t)
  return {
    count: r.fieldU32(t, vt, 6),
    subscriptions: r.tables(t, vt, 8, readFeedSubscription),
  }
}

export function writeGrantChange(w: FrameWriter, v: plain.GrantChange): number {
  const t = w.table(layouts.grantChangeLayout)
  w.string(t + 4, v.name)
  w.setU32(t + 8, v.keyspace)
  w.string(t + 12, v.access)
  return t
}

export function readGrantChange(r: BodyReader, t: number): plain.GrantChange {
  const vt = r.vtable(t)
  return {
    name: r.string(t, vt, 4),
    keyspace: r.fieldU32(t, vt, 6),
    access: r.string(t, vt, 8),
  }
}

export function writeSetGrantsRequest(w: FrameWriter, v: Requests['SetGrants']): number {
  const t = w.table(layouts.setGrantsRequestLayout)
  {
    const list = w.offsetVector(t + 4, v.changes.length)
    for (let i = 0; i < v.changes.length; i++) w.link(list + i * 4, writeGrantChange(w, v.changes[i]!))
  }
  if (v.despiteRoles === undefined) w.absent(t, 6)
  else w.setU8(t + 8, v.despiteRoles ? 1 : 0)
  return t
}

export function readSetGrantsRequest(r: BodyReader, t: number): Requests['SetGrants'] {
  const vt = r.vtable(t)
  return {
    changes: r.tables(t, vt, 4, readGrantChange),
    despiteRoles: r.fieldU8(t, vt, 6) !== 0,
  }
}

export function writeSetGrantsResponse(w: FrameWriter, v: Responses['SetGrants']): number {
  const t = w.table(layouts.setGrantsResponseLayout)
  w.absent(t, 4)
  w.u64s(t + 8, v.unconfirmed)
  return t
}

export function readSetGrantsResponse(r: BodyReader, t: number): Responses['SetGrants'] {
  const vt = r.vtable(t)
  return {
    unconfirmed: r.u64s(t, vt, 6) as never,
  }
}

export function writeCheckGrantsRequest(w: FrameWriter, v: Requests['CheckGrants']): number {
  const t = w.table(layouts.checkGrantsRequestLayout)
  w.strings(t + 4, v.names)
  if (v.despiteRoles === undefined) w.absent(t, 6)
  else w.setU8(t + 8, v.despiteRoles ? 1 : 0)
  return t
}

export function readCheckGrantsRequest(r: BodyReader, t: number): Requests['CheckGrants'] {
  const vt = r.vtable(t)
  return {
    names: r.strings(t, vt, 4),
    despiteRoles: r.fieldU8(t, vt, 6) !== 0,
  }
}

export function writeStageRowsRequest(w: FrameWriter, v: Requests['StageRows']): number {
  const t = w.table(layouts.stageRowsRequestLayout)
  w.link(t + 12, writeRequestContext(w, v.context))
  w.bytes(t + 16, v.fileId)
  w.setU32(t + 20, v.sequence)
  w.setBig(t + 4, v.commitTs)
  blocks.writeRows(w, t + 24, v.rows)
  w.bytes(t + 28, v.isDelete)
  w.setU8(t + 32, v.isLast ? 1 : 0)
  return t
}

export function readStageRowsRequest(r: BodyReader, t: number): Requests['StageRows'] {
  const vt = r.vtable(t)
  return {
    context: readRequestContext(r, r.target(t, vt, 4)),
    fileId: r.bytes(t, vt, 6),
    sequence: r.fieldU32(t, vt, 8),
    commitTs: r.fieldBig(t, vt, 10) as never,
    rows: blocks.readRows(r, r.target(t, vt, 12))!,
    isDelete: r.bytes(t, vt, 14),
    isLast: r.fieldU8(t, vt, 16) !== 0,
  }
}

export function writeIngestFilesRequest(w: FrameWriter, v: Requests['IngestFiles']): number {
  const t = w.table(layouts.ingestFilesRequestLayout)
  w.link(t + 4, writeRequestContext(w, v.context))
  blocks.writeKeys(w, t + 8, v.fileIds)
  return t
}

export function readIngestFilesRequest(r: BodyReader, t: number): Requests['IngestFiles'] {
  const vt = r.vtable(t)
  return {
    context: readRequestContext(r, r.target(t, vt, 4)),
    fileIds: blocks.readKeys(r, r.target(t, vt, 6))!,
  }
}

export function writePrepareIngestRequest(w: FrameWriter, v: Requests['PrepareIngest']): number {
  const t = w.table(layouts.prepareIngestRequestLayout)
  w.setU64(t + 4, v.regionId)
  w.setU32(t + 28, v.version)
  w.setU64(t + 12, v.afterIndex)
  blocks.writeKeys(w, t + 32, v.files)
  w.setBig(t + 20, v.safePoint)
  return t
}

export function readPrepareIngestRequest(r: BodyReader, t: number): Requests['PrepareIngest'] {
  const vt = r.vtable(t)
  return {
    regionId: r.fieldU64(t, vt, 4) as never,
    version: r.fieldU32(t, vt, 6),
    afterIndex: r.fieldU64(t, vt, 8) as never,
    files: blocks.readKeys(r, r.target(t, vt, 10))!,
    safePoint: r.fieldBig(t, vt, 12) as never,
  }
}

export function writeReadStagedFileRequest(w: FrameWriter, v: Requests['ReadStagedFile']): number {
  const t = w.table(layouts.readStagedFileRequestLayout)
  w.bytes(t + 4, v.file)
  w.bytes(t + 8, v.position)
  return t
}

export function readReadStagedFileRequest(r: BodyReader, t: number): Requests['ReadStagedFile'] {
  const vt = r.vtable(t)
  return {
    file: r.bytes(t, vt, 4),
    position: r.bytes(t, vt, 6),
  }
}

export function writeReadStagedFileResponse(w: FrameWriter, v: Responses['ReadStagedFile']): number {
  const t = w.table(layouts.readStagedFileResponseLayout)
  w.absent(t, 4)
  w.bytes(t + 8, v.records)
  if (v.next === undefined) w.absent(t, 8)
  else w.bytes(t + 12, v.next)
  return t
}

export function readReadStagedFileResponse(r: BodyReader, t: number): Responses['ReadStagedFile'] {
  const vt = r.vtable(t)
  return {
    records: r.bytes(t, vt, 6),
    next: r.bytesOrNone(t, vt, 8),
  }
}

export function writeRequestSnapshotRequest(w: FrameWriter, v: Requests['RequestSnapshot']): number {
  const t = w.table(layouts.requestSnapshotRequestLayout)
  w.setU64(t + 4, v.regionId)
  w.setU64(t + 12, v.peerId)
  w.setU64(t + 20, v.lastIndex)
  w.setU8(t + 28, v.isPaused ? 1 : 0)
  return t
}

export function readRequestSnapshotRequest(r: BodyReader, t: number): Requests['RequestSnapshot'] {
  const vt = r.vtable(t)
  return {
    regionId: r.fieldU64(t, vt, 4) as never,
    peerId: r.fieldU64(t, vt, 6) as never,
    lastIndex: r.fieldU64(t, vt, 8) as never,
    isPaused: r.fieldU8(t, vt, 10) !== 0,
  }
}

export function writeKeyspaceInfo(w: FrameWriter, v: plain.KeyspaceInfo): number {
  const t = w.table(layouts.keyspaceInfoLayout)
  w.setU32(t + 20, v.id)
  w.string(t + 24, v.name)
  w.string(t + 28, v.state)
  w.setU64(t + 4, v.createdAt)
  w.setU64(t + 12, v.stateChangedAt)
  {
    const names = Object.keys(v.config)
    const list = w.offsetVector(t + 32, names.length)
    for (let i = 0; i < names.length; i++) w.link(list + i * 4, writeLabel(w, { name: names[i]!, value: v.config[names[i]!]! }))
  }
  return t
}

export function readKeyspaceInfo(r: BodyReader, t: number): plain.KeyspaceInfo {
  const vt = r.vtable(t)
  return {
    id: r.fieldU32(t, vt, 4),
    name: r.string(t, vt, 6),
    state: r.string(t, vt, 8),
    createdAt: r.fieldU64(t, vt, 10) as never,
    stateChangedAt: r.fieldU64(t, vt, 12) as never,
    config: r.record(t, vt, 14, readLabel),
  }
}

export function writeListKeyspacesRequest(w: FrameWriter, v: Requests['ListKeyspaces']): number {
  const t = w.table(layouts.listKeyspacesRequestLayout)
  if (v.name === undefined) w.absent(t, 4)
  else w.string(t + 4, v.name)
  w.setU32(t + 8, v.startId)
  w.setU32(t + 12, v.limit)
  return t
}

export function readListKeyspacesRequest(r: BodyReader, t: number): Requests['ListKeyspaces'] {
  const vt = r.vtable(t)
  return {
    name: r.stringOrNone(t, vt, 4),
    startId: r.fieldU32(t, vt, 6),
    limit: r.fieldU32(t, vt, 8),
  }
}

export function writeListKeyspacesResponse(w: FrameWriter, v: Responses['ListKeyspaces']): number {
  const t = w.table(layouts.listKeyspacesResponseLayout)
  w.absent(t, 4)
  {
    const list = w.offsetVector(t + 8, v.keyspaces.length)
    for (let i = 0; i < v.keyspaces.length; i++) w.link(list + i * 4, writeKeyspaceInfo(w, v.keyspaces[i]!))
  }
  if (v.nextId === undefined) w.absent(t, 8)
  else w.setU32(t + 12, v.nextId)
  return t
}

export function readListKeyspacesResponse(r: BodyReader, t: number): Responses['ListKeyspaces'] {
  const vt = r.vtable(t)
  return {
    keyspaces: r.tables(t, vt, 6, readKeyspaceInfo),
    nextId: r.fieldU32OrNone(t, vt, 8),
  }
}

export function writeChangeKeyspaceRequest(w: FrameWriter, v: Requests['ChangeKeyspace']): number {
  const t = w.table(layouts.changeKeyspaceRequestLayout)
  w.string(t + 4, v.action)
  w.string(t + 8, v.name)
  if (v.id === undefined) w.absent(t, 8)
  else w.setU32(t + 12, v.id)
  {
    const names = Object.keys(v.config)
    const list = w.offsetVector(t + 16, names.length)
    for (let i = 0; i < names.length; i++) w.link(list + i * 4, writeLabel(w, { name: names[i]!, value: v.config[names[i]!]! }))
  }
  w.strings(t + 20, v.deletedSettings)
  if (v.incarnation === undefined) w.absent(t, 14)
  else w.string(t + 24, v.incarnation)
  return t
}

export function readChangeKeyspaceRequest(r: BodyReader, t: number): Requests['ChangeKeyspace'] {
  const vt = r.vtable(t)
  return {
    action: r.string(t, vt, 4),
    name: r.string(t, vt, 6),
    id: r.fieldU32OrNone(t, vt, 8),
    config: r.record(t, vt, 10, readLabel),
    deletedSettings: r.strings(t, vt, 12),
    incarnation: r.stringOrNone(t, vt, 14),
  }
}

export function writeChangeKeyspaceResponse(w: FrameWriter, v: Responses['ChangeKeyspace']): number {
  const t = w.table(layouts.changeKeyspaceResponseLayout)
  w.absent(t, 4)
  w.link(t + 8, writeKeyspaceInfo(w, v.keyspace))
  w.u64s(t + 12, v.unconfirmedStoreIds)
  return t
}

export function readChangeKeyspaceResponse(r: BodyReader, t: number): Responses['ChangeKeyspace'] {
  const vt = r.vtable(t)
  return {
    keyspace: readKeyspaceInfo(r, r.target(t, vt, 6)),
    unconfirmedStoreIds: r.u64s(t, vt, 8) as never,
  }
}

export function writeSurveyKeyspacesRequest(w: FrameWriter, v: Requests['SurveyKeyspaces']): number {
  const t = w.table(layouts.surveyKeyspacesRequestLayout)
  w.u64s(t + 4, v.ids)
  w.string(t + 8, v.subject)
  return t
}

export function readSurveyKeyspacesRequest(r: BodyReader, t: number): Requests['SurveyKeyspaces'] {
  const vt = r.vtable(t)
  return {
    ids: r.u64s(t, vt, 4) as never,
    subject: r.string(t, vt, 6),
  }
}

export function writeSurveyKeyspacesResponse(w: FrameWriter, v: Responses['SurveyKeyspaces']): number {
  const t = w.table(layouts.surveyKeyspacesResponseLayout)
  w.absent(t, 4)
  w.u64s(t + 16, v.sizes)
  w.u64s(t + 20, v.usedIds)
  w.strings(t + 24, v.feeds)
  if (v.nextId === undefined) w.absent(t, 12)
  else w.setU64(t + 4, v.nextId)
  return t
}

export function readSurveyKeyspacesResponse(r: BodyReader, t: number): Responses['SurveyKeyspaces'] {
  const vt = r.vtable(t)
  return {
    sizes: r.u64s(t, vt, 6) as never,
    usedIds: r.u64s(t, vt, 8) as never,
    feeds: r.strings(t, vt, 10),
    nextId: r.fieldU64OrNone(t, vt, 12) as never,
  }
}

export function writeRestoreKeyspaceRequest(w: FrameWriter, v: Requests['RestoreKeyspace']): number {
  const t = w.table(layouts.restoreKeyspaceRequestLayout)
  w.string(t + 4, v.action)
  w.setU32(t + 8, v.id)
  w.string(t + 12, v.restore)
  {
    const names = Object.keys(v.config)
    const list = w.offsetVector(t + 16, names.length)
    for (let i = 0; i < names.length; i++) w.link(list + i * 4, writeLabel(w, { name: names[i]!, value: v.config[names[i]!]! }))
  }
  return t
}

export function readRestoreKeyspaceRequest(r: BodyReader, t: number): Requests['RestoreKeyspace'] {
  const vt = r.vtable(t)
  return {
    action: r.string(t, vt, 4),
    id: r.fieldU32(t, vt, 6),
    restore: r.string(t, vt, 8),
    config: r.record(t, vt, 10, readLabel),
  }
}

export function writeRestoreKeyspaceResponse(w: FrameWriter, v: Responses['RestoreKeyspace']): number {
  const t = w.table(layouts.restoreKeyspaceResponseLayout)
  w.absent(t, 4)
  w.setU32(t + 16, v.id)
  w.setBig(t + 4, v.ts)
  return t
}

export function readRestoreKeyspaceResponse(r: BodyReader, t: number): Responses['RestoreKeyspace'] {
  const vt = r.vtable(t)
  return {
    id: r.fieldU32(t, vt, 6),
    ts: r.fieldBig(t, vt, 8) as never,
  }
}

export function writeMarkRestoreRequest(w: FrameWriter, v: Requests['MarkRestore']): number {
  const t = w.table(layouts.markRestoreRequestLayout)
  w.string(t + 12, v.record)
  w.setBig(t + 4, v.revision)
  return t
}

export function readMarkRestoreRequest(r: BodyReader, t: number): Requests['MarkRestore'] {
  const vt = r.vtable(t)
  return {
    record: r.string(t, vt, 4),
    revision: r.fieldBig(t, vt, 6) as never,
  }
}

export function writeMarkRestoreResponse(w: FrameWriter, v: Responses['MarkRestore']): number {
  const t = w.table(layouts.markRestoreResponseLayout)
  w.absent(t, 4)
  w.setU8(t + 16, v.isStored ? 1 : 0)
  w.setBig(t + 4, v.revision)
  w.setU8(t + 17, v.isFenced ? 1 : 0)
  return t
}

export function readMarkRestoreResponse(r: BodyReader, t: number): Responses['MarkRestore'] {
  const vt = r.vtable(t)
  return {
    isStored: r.fieldU8(t, vt, 6) !== 0,
    revision: r.fieldBig(t, vt, 8) as never,
    isFenced: r.fieldU8(t, vt, 10) !== 0,
  }
}

export function writeCheckRestoreRequest(w: FrameWriter, v: Requests['CheckRestore']): number {
  const t = w.table(layouts.checkRestoreRequestLayout)
  w.setU64(t + 4, v.restoreRun)
  return t
}

export function readCheckRestoreRequest(r: BodyReader, t: number): Requests['CheckRestore'] {
  const vt = r.vtable(t)
  return {
    restoreRun: r.fieldU64(t, vt, 4) as never,
  }
}

export function writeDrainRestoresRequest(w: FrameWriter, v: Requests['DrainRestores']): number {
  const t = w.table(layouts.drainRestoresRequestLayout)
  w.link(t + 4, writeRequestContext(w, v.context))
  return t
}

export function readDrainRestoresRequest(r: BodyReader, t: number): Requests['DrainRestores'] {
  const vt = r.vtable(t)
  return {
    context: readRequestContext(r, r.target(t, vt, 4)),
  }
}

export function writeRawGetRequest(w: FrameWriter, v: Requests['RawGet']): number {
  const t = w.table(layouts.rawGetRequestLayout)
  w.link(t + 4, writeRequestContext(w, v.context))
  w.bytes(t + 8, v.key)
  return t
}

export function readRawGetRequest(r: BodyReader, t: number): Requests['RawGet'] {
  const vt = r.vtable(t)
  return {
    context: readRequestContext(r, r.target(t, vt, 4)),
    key: r.bytes(t, vt, 6),
  }
}

export function writeRawGetResponse(w: FrameWriter, v: Responses['RawGet']): number {
  const t = w.table(layouts.rawGetResponseLayout)
  w.absent(t, 4)
  if (v.value === undefined) w.absent(t, 6)
  else w.bytes(t + 8, v.value)
  if (v.waterfall === undefined) w.absent(t, 8)
  else w.link(t + 12, writeWaterfall(w, v.waterfall))
  return t
}

export function readRawGetResponse(r: BodyReader, t: number): Responses['RawGet'] {
  const vt = r.vtable(t)
  return {
    value: r.bytesOrNone(t, vt, 6),
    waterfall: r.tableOrNone(t, vt, 8, readWaterfall),
  }
}

export function writeRawPutRequest(w: FrameWriter, v: Requests['RawPut']): number {
  const t = w.table(layouts.rawPutRequestLayout)
  w.link(t + 12, writeRequestContext(w, v.context))
  w.bytes(t + 16, v.key)
  w.bytes(t + 20, v.value)
  w.setU64(t + 4, v.ttlSeconds)
  return t
}

export function readRawPutRequest(r: BodyReader, t: number): Requests['RawPut'] {
  const vt = r.vtable(t)
  return {
    context: readRequestContext(r, r.target(t, vt, 4)),
    key: r.bytes(t, vt, 6),
    value: r.bytes(t, vt, 8),
    ttlSeconds: r.fieldU64(t, vt, 10) as never,
  }
}

export function writeRawPutResponse(w: FrameWriter, v: Responses['RawPut']): number {
  const t = w.table(layouts.rawPutResponseLayout)
  w.absent(t, 4)
  if (v.waterfall === undefined) w.absent(t, 6)
  else w.link(t + 8, writeWaterfall(w, v.waterfall))
  return t
}

export function readRawPutResponse(r: BodyReader, t: number): Responses['RawPut'] {
  const vt = r.vtable(t)
  return {
    waterfall: r.tableOrNone(t, vt, 6, readWaterfall),
  }
}

export function writeRawDeleteRequest(w: FrameWriter, v: Requests['RawDelete']): number {
  const t = w.table(layouts.rawDeleteRequestLayout)
  w.link(t + 4, writeRequestContext(w, v.context))
  w.bytes(t + 8, v.key)
  return t
}

export function readRawDeleteRequest(r: BodyReader, t: number): Requests['RawDelete'] {
  const vt = r.vtable(t)
  return {
    context: readRequestContext(r, r.target(t, vt, 4)),
    key: r.bytes(t, vt, 6),
  }
}

export function writeRawBatchGetRequest(w: FrameWriter, v: Requests['RawBatchGet']): number {
  const t = w.table(layouts.rawBatchGetRequestLayout)
  w.link(t + 4, writeRequestContext(w, v.context))
  blocks.writePackedKeys(w, t + 8, v.keys)
  w.setU8(t + 12, v.prefixWelcome ? 1 : 0)
  return t
}

export function readRawBatchGetRequest(r: BodyReader, t: number): Requests['RawBatchGet'] {
  const vt = r.vtable(t)
  return {
    context: readRequestContext(r, r.target(t, vt, 4)),
    keys: blocks.readPackedKeys(r, r.target(t, vt, 6))!,
    prefixWelcome: r.fieldU8(t, vt, 8) !== 0,
  }
}

export function writeRawBatchGetResponse(w: FrameWriter, v: Responses['RawBatchGet']): number {
  const t = w.table(layouts.rawBatchGetResponseLayout)
  w.absent(t, 4)
  blocks.writeValues(w, t + 8, v.values)
  w.setU8(t + 12, v.more ? 1 : 0)
  return t
}

export function readRawBatchGetResponse(r: BodyReader, t: number): Responses['RawBatchGet'] {
  const vt = r.vtable(t)
  return {
    values: blocks.readValues(r, r.target(t, vt, 6))!,
    more: r.fieldU8(t, vt, 8) !== 0,
  }
}

export function writeRawBatchPutRequest(w: FrameWriter, v: Requests['RawBatchPut']): number {
  const t = w.table(layouts.rawBatchPutRequestLayout)
  w.link(t + 4, writeRequestContext(w, v.context))
  blocks.writePairs(w, t + 8, v.pairs)
  return t
}

export function readRawBatchPutRequest(r: BodyReader, t: number): Requests['RawBatchPut'] {
  const vt = r.vtable(t)
  return {
    context: readRequestContext(r, r.target(t, vt, 4)),
    pairs: blocks.readPairs(r, r.target(t, vt, 6))!,
  }
}

export function writeRawBatchDeleteRequest(w: FrameWriter, v: Requests['RawBatchDelete']): number {
  const t = w.table(layouts.rawBatchDeleteRequestLayout)
  w.link(t + 4, writeRequestContext(w, v.context))
  blocks.writeKeys(w, t + 8, v.keys)
  return t
}

export function readRawBatchDeleteRequest(r: BodyReader, t: number): Requests['RawBatchDelete'] {
  const vt = r.vtable(t)
  return {
    context: readRequestContext(r, r.target(t, vt, 4)),
    keys: blocks.readKeys(r, r.target(t, vt, 6))!,
  }
}

export function writeRawScanRequest(w: FrameWriter, v: Requests['RawScan']): number {
  const t = w.table(layouts.rawScanRequestLayout)
  w.link(t + 4, writeRequestContext(w, v.context))
  w.bytes(t + 8, v.start)
  w.bytes(t + 12, v.end)
  w.setU32(t + 16, v.rowsMax)
  w.setU8(t + 20, v.keysOnly ? 1 : 0)
  w.setU8(t + 21, v.reverse ? 1 : 0)
  return t
}

export function readRawScanRequest(r: BodyReader, t: number): Requests['RawScan'] {
  const vt = r.vtable(t)
  return {
    context: readRequestContext(r, r.target(t, vt, 4)),
    start: r.bytes(t, vt, 6),
    end: r.bytes(t, vt, 8),
    rowsMax: r.fieldU32(t, vt, 10),
    keysOnly: r.fieldU8(t, vt, 12) !== 0,
    reverse: r.fieldU8(t, vt, 14) !== 0,
  }
}

export function writeRawScanResponse(w: FrameWriter, v: Responses['RawScan']): number {
  const t = w.table(layouts.rawScanResponseLayout)
  w.absent(t, 4)
  blocks.writeRows(w, t + 8, v.rows)
  w.setU8(t + 12, v.more ? 1 : 0)
  return t
}

export function readRawScanResponse(r: BodyReader, t: number): Responses['RawScan'] {
  const vt = r.vtable(t)
  return {
    rows: blocks.readRows(r, r.target(t, vt, 6))!,
    more: r.fieldU8(t, vt, 8) !== 0,
  }
}

export function writeRawDeleteRangeRequest(w: FrameWriter, v: Requests['RawDeleteRange']): number {
  const t = w.table(layouts.rawDeleteRangeRequestLayout)
  w.link(t + 4, writeRequestContext(w, v.context))
  w.bytes(t + 8, v.start)
  w.bytes(t + 12, v.end)
  return t
}

export function readRawDeleteRangeRequest(r: BodyReader, t: number): Requests['RawDeleteRange'] {
  const vt = r.vtable(t)
  return {
    context: readRequestContext(r, r.target(t, vt, 4)),
    start: r.bytes(t, vt, 6),
    end: r.bytes(t, vt, 8),
  }
}

export function writeRawCasRequest(w: FrameWriter, v: Requests['RawCas']): number {
  const t = w.table(layouts.rawCasRequestLayout)
  w.link(t + 12, writeRequestContext(w, v.context))
  w.bytes(t + 16, v.key)
  if (v.expected === undefined) w.absent(t, 8)
  else w.bytes(t + 20, v.expected)
  if (v.value === undefined) w.absent(t, 10)
  else w.bytes(t + 24, v.value)
  w.setU64(t + 4, v.ttlSeconds)
  return t
}

export function readRawCasRequest(r: BodyReader, t: number): Requests['RawCas'] {
  const vt = r.vtable(t)
  return {
    context: readRequestContext(r, r.target(t, vt, 4)),
    key: r.bytes(t, vt, 6),
    expected: r.bytesOrNone(t, vt, 8),
    value: r.bytesOrNone(t, vt, 10),
    ttlSeconds: r.fieldU64(t, vt, 12) as never,
  }
}

export function writeRawCasResponse(w: FrameWriter, v: Responses['RawCas']): number {
  const t = w.table(layouts.rawCasResponseLayout)
  w.absent(t, 4)
  w.setU8(t + 12, v.swapped ? 1 : 0)
  if (v.previous === undefined) w.absent(t, 8)
  else w.bytes(t + 8, v.previous)
  return t
}

export function readRawCasResponse(r: BodyReader, t: number): Responses['RawCas'] {
  const vt = r.vtable(t)
  return {
    swapped: r.fieldU8(t, vt, 6) !== 0,
    previous: r.bytesOrNone(t, vt, 8),
  }
}

export function writeRawGetTtlRequest(w: FrameWriter, v: Requests['RawGetTtl']): number {
  const t = w.table(layouts.rawGetTtlRequestLayout)
  w.link(t + 4, writeRequestContext(w, v.context))
  w.bytes(t + 8, v.key)
  return t
}

export function readRawGetTtlRequest(r: BodyReader, t: number): Requests['RawGetTtl'] {
  const vt = r.vtable(t)
  return {
    context: readRequestContext(r, r.target(t, vt, 4)),
    key: r.bytes(t, vt, 6),
  }
}

export function writeRawGetTtlResponse(w: FrameWriter, v: Responses['RawGetTtl']): number {
  const t = w.table(layouts.rawGetTtlResponseLayout)
  w.absent(t, 4)
  if (v.ttlSeconds === undefined) w.absent(t, 6)
  else w.setU64(t + 4, v.ttlSeconds)
  return t
}

export function readRawGetTtlResponse(r: BodyReader, t: number): Responses['RawGetTtl'] {
  const vt = r.vtable(t)
  return {
    ttlSeconds: r.fieldU64OrNone(t, vt, 6) as never,
  }
}

export function writeSplitRegionRequest(w: FrameWriter, v: Requests['SplitRegion']): number {
  const t = w.table(layouts.splitRegionRequestLayout)
  w.link(t + 4, writeRequestContext(w, v.context))
  blocks.writeKeys(w, t + 8, v.keys)
  return t
}

export function readSplitRegionRequest(r: BodyReader, t: number): Requests['SplitRegion'] {
  const vt = r.vtable(t)
  return {
    context: readRequestContext(r, r.target(t, vt, 4)),
    keys: blocks.readKeys(r, r.target(t, vt, 6))!,
  }
}

export function writeSplitRegionResponse(w: FrameWriter, v: Responses['SplitRegion']): number {
  const t = w.table(layouts.splitRegionResponseLayout)
  w.absent(t, 4)
  blocks.writeRegions(w, t + 8, v.regions)
  return t
}

export function readSplitRegionResponse(r: BodyReader, t: number): Responses['SplitRegion'] {
  const vt = r.vtable(t)
  return {
    regions: blocks.readRegions(r, r.target(t, vt, 6))!,
  }
}

export function writeTransferLeaderRequest(w: FrameWriter, v: Requests['TransferLeader']): number {
  const t = w.table(layouts.transferLeaderRequestLayout)
  w.link(t + 12, writeRequestContext(w, v.context))
  w.setU64(t + 4, v.toStoreId)
  return t
}

export function readTransferLeaderRequest(r: BodyReader, t: number): Requests['TransferLeader'] {
  const vt = r.vtable(t)
  return {
    context: readRequestContext(r, r.target(t, vt, 4)),
    toStoreId: r.fieldU64(t, vt, 6) as never,
  }
}

export function writeListPeersRequest(w: FrameWriter, v: Requests['ListPeers']): number {
  const t = w.table(layouts.listPeersRequestLayout)
  w.setU64(t + 4, v.regionId)
  if (v.regionIds === undefined) w.absent(t, 6)
  else w.u64s(t + 12, v.regionIds)
  if (v.suspectsMax === undefined) w.absent(t, 8)
  else w.setU32(t + 16, v.suspectsMax)
  return t
}

export function readListPeersRequest(r: BodyReader, t: number): Requests['ListPeers'] {
  const vt = r.vtable(t)
  return {
    regionId: r.fieldU64(t, vt, 4) as never,
    regionIds: r.u64sOrNone(t, vt, 6) as never,
    suspectsMax: r.fieldU32OrNone(t, vt, 8),
  }
}

export function writePeerInfo(w: FrameWriter, v: PeerInfo): number {
  const t = w.table(layouts.peerInfoLayout)
  blocks.writeRegion(w, t + 60, v.region)
  w.setU64(t + 4, v.peerId)
  w.string(t + 64, v.role)
  w.setU64(t + 12, v.leaderId)
  w.setU64(t + 20, v.term)
  w.setU64(t + 28, v.committed)
  w.setU64(t + 36, v.applied)
  w.setU64(t + 44, v.firstIndex)
  w.setU64(t + 52, v.lastIndex)
  w.setU8(t + 68, v.leaseValid ? 1 : 0)
  return t
}

export function readPeerInfo(r: BodyReader, t: number): PeerInfo {
  const vt = r.vtable(t)
  return {
    region: blocks.readRegion(r, r.target(t, vt, 4))!,
    peerId: r.fieldU64(t, vt, 6) as never,
    role: r.string(t, vt, 8),
    leaderId: r.fieldU64(t, vt, 10) as never,
    term: r.fieldU64(t, vt, 12) as never,
    committed: r.fieldU64(t, vt, 14) as never,
    applied: r.fieldU64(t, vt, 16) as never,
    firstIndex: r.fieldU64(t, vt, 18) as never,
    lastIndex: r.fieldU64(t, vt, 20) as never,
    leaseValid: r.fieldU8(t, vt, 22) !== 0,
  }
}

export function writeListPeersResponse(w: FrameWriter, v: Responses['ListPeers']): number {
  const t = w.table(layouts.listPeersResponseLayout)
  w.absent(t, 4)
  {
    const list = w.offsetVector(t + 8, v.peers.length)
    for (let i = 0; i < v.peers.length; i++) w.link(list + i * 4, writePeerInfo(w, v.peers[i]!))
  }
  if (v.isFiltered === undefined) w.absent(t, 8)
  else w.setU8(t + 12, v.isFiltered ? 1 : 0)
  return t
}

export function readListPeersResponse(r: BodyReader, t: number): Responses['ListPeers'] {
  const vt = r.vtable(t)
  return {
    peers: r.tables(t, vt, 6, readPeerInfo),
    isFiltered: r.fieldU8(t, vt, 8) !== 0,
  }
}

export function writeKeySpan(w: FrameWriter, v: NonNullable<Responses['SyncLogBackup']['task']>['ranges'][number]): number {
  const t = w.table(layouts.keySpanLayout)
  w.bytes(t + 4, v.start)
  w.bytes(t + 8, v.end)
  return t
}

export function readKeySpan(r: BodyReader, t: number): NonNullable<Responses['SyncLogBackup']['task']>['ranges'][number] {
  const vt = r.vtable(t)
  return {
    start: r.bytes(t, vt, 4),
    end: r.bytes(t, vt, 6),
  }
}

export function writeCheckpointSpan(w: FrameWriter, v: Requests['SyncLogBackup']['spans'][number]): number {
  const t = w.table(layouts.checkpointSpanLayout)
  w.bytes(t + 12, v.start)
  w.bytes(t + 16, v.end)
  w.setBig(t + 4, v.ts)
  return t
}

export function readCheckpointSpan(r: BodyReader, t: number): Requests['SyncLogBackup']['spans'][number] {
  const vt = r.vtable(t)
  return {
    start: r.bytes(t, vt, 4),
    end: r.bytes(t, vt, 6),
    ts: r.fieldBig(t, vt, 8) as never,
  }
}

export function writeLogPublication(w: FrameWriter, v: NonNullable<NonNullable<Responses['SyncLogBackup']['task']>['publication']>): number {
  const t = w.table(layouts.logPublicationLayout)
  w.setU64(t + 4, v.number)
  w.string(t + 28, v.id)
  w.string(t + 32, v.previousId)
  w.setBig(t + 12, v.checkpointTs)
  w.strings(t + 36, v.heads)
  w.strings(t + 40, v.bases)
  if (v.registryTs === undefined) w.absent(t, 16)
  else w.setBig(t + 20, v.registryTs)
  return t
}

export function readLogPublication(r: BodyReader, t: number): NonNullable<NonNullable<Responses['SyncLogBackup']['task']>['publication']> {
  const vt = r.vtable(t)
  return {
    number: r.fieldU64(t, vt, 4) as never,
    id: r.string(t, vt, 6),
    previousId: r.string(t, vt, 8),
    checkpointTs: r.fieldBig(t, vt, 10) as never,
    heads: r.strings(t, vt, 12),
    bases: r.strings(t, vt, 14),
    registryTs: r.fieldBigOrNone(t, vt, 16) as never,
  }
}

export function writeLogTask(w: FrameWriter, v: NonNullable<Responses['SyncLogBackup']['task']>): number {
  const t = w.table(layouts.logTaskLayout)
  w.setBig(t + 4, v.revision)
  w.string(t + 52, v.name)
  w.bytes(t + 56, v.info)
  {
    const list = w.offsetVector(t + 60, v.ranges.length)
    for (let i = 0; i < v.ranges.length; i++) w.link(list + i * 4, writeKeySpan(w, v.ranges[i]!))
  }
  w.setU8(t + 88, v.isPaused ? 1 : 0)
  w.setBig(t + 12, v.checkpointTs)
  w.setBig(t + 20, v.fromTs)
  w.setBig(t + 28, v.storedTs)
  w.strings(t + 64, v.heads)
  if (v.endReason === undefined) w.absent(t, 22)
  else w.string(t + 68, v.endReason)
  if (v.bases === undefined) w.absent(t, 24)
  else w.strings(t + 72, v.bases)
  if (v.baseTs === undefined) w.absent(t, 26)
  else w.setBig(t + 36, v.baseTs)
  if (v.endCause === undefined) w.absent(t, 28)
  else w.string(t + 76, v.endCause)
  if (v.registryTs === undefined) w.absent(t, 30)
  else w.setBig(t + 44, v.registryTs)
  if (v.registrySteps === undefined) w.absent(t, 32)
  else w.strings(t + 80, v.registrySteps)
  if (v.publication === undefined) w.absent(t, 34)
  else w.link(t + 84, writeLogPublication(w, v.publication))
  if (v.isUnconfirmed === undefined) w.absent(t, 36)
  else w.setU8(t + 89, v.isUnconfirmed ? 1 : 0)
  return t
}

export function readLogTask(r: BodyReader, t: number): NonNullable<Responses['SyncLogBackup']['task']> {
  const vt = r.vtable(t)
  return {
    revision: r.fieldBig(t, vt, 4) as never,
    name: r.string(t, vt, 6),
    info: r.bytes(t, vt, 8),
    ranges: r.tables(t, vt, 10, readKeySpan),
    isPaused: r.fieldU8(t, vt, 12) !== 0,
    checkpointTs: r.fieldBig(t, vt, 14) as never,
    fromTs: r.fieldBig(t, vt, 16) as never,
    storedTs: r.fieldBig(t, vt, 18) as never,
    heads: r.strings(t, vt, 20),
    endReason: r.stringOrNone(t, vt, 22),
    bases: r.strings(t, vt, 24),
    baseTs: r.fieldBigOrNone(t, vt, 26) as never,
    endCause: r.stringOrNone(t, vt, 28),
    registryTs: r.fieldBigOrNone(t, vt, 30) as never,
    registrySteps: r.strings(t, vt, 32),
    publication: r.tableOrNone(t, vt, 34, readLogPublication),
    isUnconfirmed: r.fieldU8(t, vt, 36) !== 0,
  }
}

export function writeSyncLogBackupRequest(w: FrameWriter, v: Requests['SyncLogBackup']): number {
  const t = w.table(layouts.syncLogBackupRequestLayout)
  w.setU64(t + 4, v.incarnation)
  w.setBig(t + 12, v.revision)
  w.setBig(t + 20, v.startTs)
  w.setU64(t + 28, v.flush)
  {
    const list = w.offsetVector(t + 76, v.spans.length)
    for (let i = 0; i < v.spans.length; i++) w.link(list + i * 4, writeCheckpointSpan(w, v.spans[i]!))
  }
  w.string(t + 80, v.head)
  w.setBig(t + 36, v.storedTs)
  w.setBig(t + 44, v.wantedTs)
  w.string(t + 84, v.problem)
  w.bytes(t + 88, v.failure)
  if (v.endReason === undefined) w.absent(t, 24)
  else w.string(t + 92, v.endReason)
  if (v.flushIntervalMs === undefined) w.absent(t, 26)
  else w.setU64(t + 52, v.flushIntervalMs)
  if (v.storedRegistryTs === undefined) w.absent(t, 28)
  else w.setBig(t + 60, v.storedRegistryTs)
  if (v.packedFlush === undefined) w.absent(t, 30)
  else w.setU64(t + 68, v.packedFlush)
  if (v.packedSpans === undefined) w.absent(t, 32)
  else w.bytes(t + 96, v.packedSpans)
  if (v.isOnlyChecking === undefined) w.absent(t, 34)
  else w.setU8(t + 100, v.isOnlyChecking ? 1 : 0)
  return t
}

export function readSyncLogBackupRequest(r: BodyReader, t: number): Requests['SyncLogBackup'] {
  const vt = r.vtable(t)
  return {
    incarnation: r.fieldU64(t, vt, 4) as never,
    revision: r.fieldBig(t, vt, 6) as never,
    startTs: r.fieldBig(t, vt, 8) as never,
    flush: r.fieldU64(t, vt, 10) as never,
    spans: r.tables(t, vt, 12, readCheckpointSpan),
    head: r.string(t, vt, 14),
    storedTs: r.fieldBig(t, vt, 16) as never,
    wantedTs: r.fieldBig(t, vt, 18) as never,
    problem: r.string(t, vt, 20),
    failure: r.bytes(t, vt, 22),
    endReason: r.stringOrNone(t, vt, 24),
    flushIntervalMs: r.fieldU64OrNone(t, vt, 26) as never,
    storedRegistryTs: r.fieldBigOrNone(t, vt, 28) as never,
    packedFlush: r.fieldU64OrNone(t, vt, 30) as never,
    packedSpans: r.bytesOrNone(t, vt, 32),
    isOnlyChecking: r.fieldU8(t, vt, 34) !== 0,
  }
}

export function writeSyncLogBackupResponse(w: FrameWriter, v: Responses['SyncLogBackup']): number {
  const t = w.table(layouts.syncLogBackupResponseLayout)
  w.absent(t, 4)
  if (v.task === undefined) w.absent(t, 6)
  else w.link(t + 24, writeLogTask(w, v.task))
  w.setU64(t + 4, v.flush)
  w.string(t + 28, v.head)
  w.setBig(t + 12, v.wantedTs)
  w.setU8(t + 32, v.writesCheckpoint ? 1 : 0)
  w.setU8(t + 33, v.isBackingUp ? 1 : 0)
  if (v.defersSpans === undefined) w.absent(t, 18)
  else w.setU8(t + 34, v.defersSpans ? 1 : 0)
  if (v.takesPackedSpans === undefined) w.absent(t, 20)
  else w.setU8(t + 35, v.takesPackedSpans ? 1 : 0)
  return t
}

export function readSyncLogBackupResponse(r: BodyReader, t: number): Responses['SyncLogBackup'] {
  const vt = r.vtable(t)
  return {
    task: r.tableOrNone(t, vt, 6, readLogTask),
    flush: r.fieldU64(t, vt, 8) as never,
    head: r.string(t, vt, 10),
    wantedTs: r.fieldBig(t, vt, 12) as never,
    writesCheckpoint: r.fieldU8(t, vt, 14) !== 0,
    isBackingUp: r.fieldU8(t, vt, 16) !== 0,
    defersSpans: r.fieldU8(t, vt, 18) !== 0,
    takesPackedSpans: r.fieldU8(t, vt, 20) !== 0,
  }
}

export function writeControlLogBackupRequest(w: FrameWriter, v: Requests['ControlLogBackup']): number {
  const t = w.table(layouts.controlLogBackupRequestLayout)
  w.string(t + 36, v.action)
  w.setBig(t + 4, v.revision)
  w.bytes(t + 40, v.info)
  w.setBig(t + 12, v.startTs)
  w.setBig(t + 20, v.wantedTs)
  if (v.baseTs === undefined) w.absent(t, 14)
  else w.string(t + 44, v.baseTs)
  if (v.isBasePending === undefined) w.absent(t, 16)
  else w.setU8(t + 48, v.isBasePending ? 1 : 0)
  if (v.isWriteOnce === undefined) w.absent(t, 18)
  else w.setU8(t + 49, v.isWriteOnce ? 1 : 0)
  if (v.restoreRun === undefined) w.absent(t, 20)
  else w.setU64(t + 28, v.restoreRun)
  return t
}

export function readControlLogBackupRequest(r: BodyReader, t: number): Requests['ControlLogBackup'] {
  const vt = r.vtable(t)
  return {
    action: r.string(t, vt, 4),
    revision: r.fieldBig(t, vt, 6) as never,
    info: r.bytes(t, vt, 8),
    startTs: r.fieldBig(t, vt, 10) as never,
    wantedTs: r.fieldBig(t, vt, 12) as never,
    baseTs: r.stringOrNone(t, vt, 14),
    isBasePending: r.fieldU8(t, vt, 16) !== 0,
    isWriteOnce: r.fieldU8(t, vt, 18) !== 0,
    restoreRun: r.fieldU64OrNone(t, vt, 20) as never,
  }
}

export function writeControlLogBackupResponse(w: FrameWriter, v: Responses['ControlLogBackup']): number {
  const t = w.table(layouts.controlLogBackupResponseLayout)
  w.absent(t, 4)
  if (v.task === undefined) w.absent(t, 6)
  else w.link(t + 24, writeLogTask(w, v.task))
  w.strings(t + 28, v.problems)
  blocks.writeKeys(w, t + 32, v.failures)
  if (v.recoveredMs === undefined) w.absent(t, 12)
  else w.setU64(t + 4, v.recoveredMs)
  if (v.tsoGapsMs === undefined) w.absent(t, 14)
  else w.u64s(t + 36, v.tsoGapsMs)
  if (v.rewoundMs === undefined) w.absent(t, 16)
  else w.setU64(t + 12, v.rewoundMs)
  if (v.baseProblem === undefined) w.absent(t, 18)
  else w.string(t + 40, v.baseProblem)
  if (v.homes === undefined) w.absent(t, 20)
  else w.strings(t + 44, v.homes)
  return t
}

export function readControlLogBackupResponse(r: BodyReader, t: number): Responses['ControlLogBackup'] {
  const vt = r.vtable(t)
  return {
    task: r.tableOrNone(t, vt, 6, readLogTask),
    problems: r.strings(t, vt, 8),
    failures: blocks.readKeys(r, r.target(t, vt, 10))!,
    recoveredMs: r.fieldU64OrNone(t, vt, 12) as never,
    tsoGapsMs: r.u64sOrNone(t, vt, 14) as never,
    rewoundMs: r.fieldU64OrNone(t, vt, 16) as never,
    baseProblem: r.stringOrNone(t, vt, 18),
    homes: r.strings(t, vt, 20),
  }
}

export function writeLabel(w: FrameWriter, v: { readonly name: string; readonly value: string }): number {
  const t = w.table(layouts.labelLayout)
  w.string(t + 4, v.name)
  w.string(t + 8, v.value)
  return t
}

export function readLabel(r: BodyReader, t: number): { readonly name: string; readonly value: string } {
  const vt = r.vtable(t)
  return {
    name: r.string(t, vt, 4),
    value: r.string(t, vt, 6),
  }
}

export function writeStoreMeta(w: FrameWriter, v: StoreMeta): number {
  const t = w.table(layouts.storeMetaLayout)
  w.setU64(t + 4, v.storeId)
  w.string(t + 20, v.address)
  w.string(t + 24, v.statusAddress)
  {
    const names = Object.keys(v.labels)
    const list = w.offsetVector(t + 28, names.length)
    for (let i = 0; i < names.length; i++) w.link(list + i * 4, writeLabel(w, { name: names[i]!, value: v.labels[names[i]!]! }))
  }
  w.string(t + 32, v.version)
  w.setU8(t + 36, layouts.storeStateNumbers[v.state])
  w.setU64(t + 12, v.startedAtWallMs)
  return t
}

export function readStoreMeta(r: BodyReader, t: number): StoreMeta {
  const vt = r.vtable(t)
  return {
    storeId: r.fieldU64(t, vt, 4) as never,
    address: r.string(t, vt, 6),
    statusAddress: r.string(t, vt, 8),
    labels: r.record(t, vt, 10, readLabel),
    version: r.string(t, vt, 12),
    state: layouts.storeStateNames[r.fieldU8(t, vt, 14)]!,
    startedAtWallMs: r.fieldU64(t, vt, 16) as never,
  }
}

export function writeBackgroundJobs(w: FrameWriter, v: plain.BackgroundJobs): number {
  const t = w.table(layouts.backgroundJobsLayout)
  w.string(t + 4, v.group)
  w.strings(t + 8, v.jobTypes)
  return t
}

export function readBackgroundJobs(r: BodyReader, t: number): plain.BackgroundJobs {
  const vt = r.vtable(t)
  return {
    group: r.string(t, vt, 4),
    jobTypes: r.strings(t, vt, 6),
  }
}

export function writeResourceControl(w: FrameWriter, v: plain.ResourceControl): number {
  const t = w.table(layouts.resourceControlLayout)
  w.setU8(t + 8, v.isEnforced ? 1 : 0)
  {
    const list = w.offsetVector(t + 4, v.background.length)
    for (let i = 0; i < v.background.length; i++) w.link(list + i * 4, writeBackgroundJobs(w, v.background[i]!))
  }
  return t
}

export function readResourceControl(r: BodyReader, t: number): plain.ResourceControl {
  const vt = r.vtable(t)
  return {
    isEnforced: r.fieldU8(t, vt, 4) !== 0,
    background: r.tables(t, vt, 6, readBackgroundJobs),
  }
}

export function writeHoldingLock(w: FrameWriter, v: HoldingLock): number {
  const t = w.table(layouts.holdingLockLayout)
  w.bytes(t + 12, v.key)
  w.bytes(t + 16, v.primary)
  w.setBig(t + 4, v.startTs)
  return t
}

export function readHoldingLock(r: BodyReader, t: number): HoldingLock {
  const vt = r.vtable(t)
  return {
    key: r.bytes(t, vt, 4),
    primary: r.bytes(t, vt, 6),
    startTs: r.fieldBig(t, vt, 8) as never,
  }
}

export function writeRegionFlow(w: FrameWriter, v: RegionFlow): number {
  const t = w.table(layouts.regionFlowLayout)
  w.setU64(t + 4, v.regionId)
  w.setU64(t + 12, v.reads)
  w.setU64(t + 20, v.writes)
  w.setU64(t + 28, v.writtenBytes)
  return t
}

export function readRegionFlow(r: BodyReader, t: number): RegionFlow {
  const vt = r.vtable(t)
  return {
    regionId: r.fieldU64(t, vt, 4) as never,
    reads: r.fieldU64(t, vt, 6) as never,
    writes: r.fieldU64(t, vt, 8) as never,
    writtenBytes: r.fieldU64(t, vt, 10) as never,
  }
}

export function writeStoreLoad(w: FrameWriter, v: StoreLoad): number {
  const t = w.table(layouts.storeLoadLayout)
  w.setU64(t + 4, v.reads)
  w.setU64(t + 12, v.writes)
  w.setU64(t + 20, v.writtenBytes)
  {
    const list = w.offsetVector(t + 52, v.busiest.length)
    for (let i = 0; i < v.busiest.length; i++) w.link(list + i * 4, writeRegionFlow(w, v.busiest[i]!))
  }
  w.setF64(t + 28, v.syncMs)
  w.setF64(t + 36, v.applyMs)
  w.setU8(t + 60, v.isStopping ? 1 : 0)
  if (v.busyPercent === undefined) w.absent(t, 18)
  else w.setU32(t + 56, v.busyPercent)
  if (v.queueMs === undefined) w.absent(t, 20)
  else w.setF64(t + 44, v.queueMs)
  return t
}

export function readStoreLoad(r: BodyReader, t: number): StoreLoad {
  const vt = r.vtable(t)
  return {
    reads: r.fieldU64(t, vt, 4) as never,
    writes: r.fieldU64(t, vt, 6) as never,
    writtenBytes: r.fieldU64(t, vt, 8) as never,
    busiest: r.tables(t, vt, 10, readRegionFlow),
    syncMs: r.fieldF64(t, vt, 12),
    applyMs: r.fieldF64(t, vt, 14),
    isStopping: r.fieldU8(t, vt, 16) !== 0,
    busyPercent: r.fieldU32OrNone(t, vt, 18),
    queueMs: r.fieldF64(t, vt, 20),
  }
}

export function writeTraffic(w: FrameWriter, v: NonNullable<StoreStats['traffic']>): number {
  const t = w.table(layouts.trafficLayout)
  w.setU64(t + 4, v.sequence)
  w.setU64(t + 12, v.ms)
  w.u64s(t + 20, v.rows)
  if (v.exactRows === undefined) w.absent(t, 10)
  else w.setU32(t + 24, v.exactRows)
  return t
}

export function readTraffic(r: BodyReader, t: number): NonNullable<StoreStats['traffic']> {
  const vt = r.vtable(t)
  return {
    sequence: r.fieldU64(t, vt, 4) as never,
    ms: r.fieldU64(t, vt, 6) as never,
    rows: r.u64s(t, vt, 8) as never,
    exactRows: r.fieldU32OrNone(t, vt, 10),
  }
}

export function writePeerLink(w: FrameWriter, v: NonNullable<StoreStats['links']>[number]): number {
  const t = w.table(layouts.peerLinkLayout)
  w.setU64(t + 4, v.storeId)
  w.setF64(t + 12, v.rttMs)
  w.setU64(t + 20, v.sentBytes)
  w.setU64(t + 28, v.receivedBytes)
  w.setU64(t + 36, v.savedBytes)
  w.setU8(t + 44, v.isConnected ? 1 : 0)
  return t
}

export function readPeerLink(r: BodyReader, t: number): NonNullable<StoreStats['links']>[number] {
  const vt = r.vtable(t)
  return {
    storeId: r.fieldU64(t, vt, 4) as never,
    rttMs: r.fieldF64(t, vt, 6),
    sentBytes: r.fieldU64(t, vt, 8) as never,
    receivedBytes: r.fieldU64(t, vt, 10) as never,
    savedBytes: r.fieldU64(t, vt, 12) as never,
    isConnected: r.fieldU8(t, vt, 14) !== 0,
  }
}

export function writeStalledReplica(w: FrameWriter, v: NonNullable<StoreStats['stalledReplicas']>[number]): number {
  const t = w.table(layouts.stalledReplicaLayout)
  w.setU64(t + 4, v.regionId)
  w.setU64(t + 12, v.appliedIndex)
  w.setU64(t + 20, v.commitIndex)
  w.setU64(t + 28, v.stalledMs)
  w.string(t + 36, v.reason)
  w.string(t + 40, v.advice)
  if (v.source === undefined) w.absent(t, 16)
  else w.string(t + 44, v.source)
  return t
}

export function readStalledReplica(r: BodyReader, t: number): NonNullable<StoreStats['stalledReplicas']>[number] {
  const vt = r.vtable(t)
  return {
    regionId: r.fieldU64(t, vt, 4) as never,
    appliedIndex: r.fieldU64(t, vt, 6) as never,
    commitIndex: r.fieldU64(t, vt, 8) as never,
    stalledMs: r.fieldU64(t, vt, 10) as never,
    reason: r.string(t, vt, 12),
    advice: r.string(t, vt, 14),
    source: r.stringOrNone(t, vt, 16),
  }
}

export function writeInconsistentReplica(w: FrameWriter, v: NonNullable<StoreStats['inconsistentReplicas']>[number]): number {
  const t = w.table(layouts.inconsistentReplicaLayout)
  w.setU64(t + 4, v.regionId)
  w.setU64(t + 12, v.storeId)
  return t
}

export function readInconsistentReplica(r: BodyReader, t: number): NonNullable<StoreStats['inconsistentReplicas']>[number] {
  const vt = r.vtable(t)
  return {
    regionId: r.fieldU64(t, vt, 4) as never,
    storeId: r.fieldU64(t, vt, 6) as never,
  }
}

export function writeReportedCondition(w: FrameWriter, v: plain.ReportedCondition): number {
  const t = w.table(layouts.reportedConditionLayout)
  w.string(t + 4, v.kind)
  w.string(t + 8, v.detail)
  return t
}

export function readReportedCondition(r: BodyReader, t: number): plain.ReportedCondition {
  const vt = r.vtable(t)
  return {
    kind: r.string(t, vt, 4),
    detail: r.string(t, vt, 6),
  }
}

export function writeStoreBehind(w: FrameWriter, v: plain.StoreBehind): number {
  const t = w.table(layouts.storeBehindLayout)
  w.setU64(t + 4, v.storeId)
  w.setU64(t + 12, v.regions)
  w.setU64(t + 20, v.entries)
  return t
}

export function readStoreBehind(r: BodyReader, t: number): plain.StoreBehind {
  const vt = r.vtable(t)
  return {
    storeId: r.fieldU64(t, vt, 4) as never,
    regions: r.fieldU64(t, vt, 6) as never,
    entries: r.fieldU64(t, vt, 8) as never,
  }
}

export function writeKeptLog(w: FrameWriter, v: plain.KeptLog): number {
  const t = w.table(layouts.keptLogLayout)
  w.setU64(t + 4, v.bytes)
  w.setU64(t + 12, v.bytesMax)
  w.setU64(t + 20, v.indexBytes)
  w.setU64(t + 28, v.indexBytesMax)
  {
    const list = w.offsetVector(t + 36, v.behind.length)
    for (let i = 0; i < v.behind.length; i++) w.link(list + i * 4, writeStoreBehind(w, v.behind[i]!))
  }
  return t
}

export function readKeptLog(r: BodyReader, t: number): plain.KeptLog {
  const vt = r.vtable(t)
  return {
    bytes: r.fieldU64(t, vt, 4) as never,
    bytesMax: r.fieldU64(t, vt, 6) as never,
    indexBytes: r.fieldU64(t, vt, 8) as never,
    indexBytesMax: r.fieldU64(t, vt, 10) as never,
    behind: r.tables(t, vt, 12, readStoreBehind),
  }
}

export function writeStoreStats(w: FrameWriter, v: StoreStats): number {
  const t = w.table(layouts.storeStatsLayout)
  w.setU64(t + 4, v.storeId)
  w.setU64(t + 12, v.capacityBytes)
  w.setU64(t + 20, v.availableBytes)
  w.setU64(t + 28, v.usedBytes)
  w.setU64(t + 36, v.regionCount)
  w.setU64(t + 44, v.leaderCount)
  w.setU8(t + 148, v.isBusy ? 1 : 0)
  w.setU32(t + 100, v.snapshotsReceiving)
  w.setU32(t + 104, v.snapshotsSending)
  w.setU8(t + 149, v.isDiskFull ? 1 : 0)
  w.setU64(t + 52, v.reserveBytes)
  w.setF64(t + 60, v.wallMs)
  w.setU64(t + 68, v.regionHeartbeatMs)
  w.setBig(t + 76, v.resolvedTs)
  if (v.heldBy === undefined) w.absent(t, 32)
  else w.link(t + 108, writeHoldingLock(w, v.heldBy))
  w.setU64(t + 84, v.regionSplitBytes)
  w.setU64(t + 92, v.regionSplitKeys)
  if (v.load === undefined) w.absent(t, 38)
  else w.link(t + 112, writeStoreLoad(w, v.load))
  if (v.traffic === undefined) w.absent(t, 40)
  else w.link(t + 116, writeTraffic(w, v.traffic))
  w.setU8(t + 150, v.hasV1Transactions ? 1 : 0)
  if (v.links === undefined) w.absent(t, 44)
  else {
    const list = w.offsetVector(t + 120, v.links.length)
    for (let i = 0; i < v.links.length; i++) w.link(list + i * 4, writePeerLink(w, v.links[i]!))
  }
  if (v.unstableStoreIds === undefined) w.absent(t, 46)
  else w.u64s(t + 124, v.unstableStoreIds)
  if (v.stalledReplicas === undefined) w.absent(t, 48)
  else {
    const list = w.offsetVector(t + 128, v.stalledReplicas.length)
    for (let i = 0; i < v.stalledReplicas.length; i++) w.link(list + i * 4, writeStalledReplica(w, v.stalledReplicas[i]!))
  }
  if (v.stalledReplicaCount === undefined) w.absent(t, 50)
  else w.setU32(t + 132, v.stalledReplicaCount)
  if (v.inconsistentReplicas === undefined) w.absent(t, 52)
  else {
    const list = w.offsetVector(t + 136, v.inconsistentReplicas.length)
    for (let i = 0; i < v.inconsistentReplicas.length; i++) w.link(list + i * 4, writeInconsistentReplica(w, v.inconsistentReplicas[i]!))
  }
  if (v.conditions === undefined) w.absent(t, 54)
  else {
    const list = w.offsetVector(t + 140, v.conditions.length)
    for (let i = 0; i < v.conditions.length; i++) w.link(list + i * 4, writeReportedCondition(w, v.conditions[i]!))
  }
  if (v.keptLog === undefined) w.absent(t, 56)
  else w.link(t + 144, writeKeptLog(w, v.keptLog))
  return t
}

export function readStoreStats(r: BodyReader, t: number): StoreStats {
  const vt = r.vtable(t)
  return {
    storeId: r.fieldU64(t, vt, 4) as never,
    capacityBytes: r.fieldU64(t, vt, 6) as never,
    availableBytes: r.fieldU64(t, vt, 8) as never,
    usedBytes: r.fieldU64(t, vt, 10) as never,
    regionCount: r.fieldU64(t, vt, 12) as never,
    leaderCount: r.fieldU64(t, vt, 14) as never,
    isBusy: r.fieldU8(t, vt, 16) !== 0,
    snapshotsReceiving: r.fieldU32(t, vt, 18),
    snapshotsSending: r.fieldU32(t, vt, 20),
    isDiskFull: r.fieldU8(t, vt, 22) !== 0,
    reserveBytes: r.fieldU64(t, vt, 24) as never,
    wallMs: r.fieldF64(t, vt, 26),
    regionHeartbeatMs: r.fieldU64(t, vt, 28) as never,
    resolvedTs: r.fieldBig(t, vt, 30) as never,
    heldBy: r.tableOrNone(t, vt, 32, readHoldingLock),
    regionSplitBytes: r.fieldU64(t, vt, 34) as never,
    regionSplitKeys: r.fieldU64(t, vt, 36) as never,
    load: r.tableOrNone(t, vt, 38, readStoreLoad),
    traffic: r.tableOrNone(t, vt, 40, readTraffic),
    hasV1Transactions: r.fieldU8(t, vt, 42) !== 0,
    links: r.tables(t, vt, 44, readPeerLink),
    unstableStoreIds: r.u64sOrNone(t, vt, 46) as never,
    stalledReplicas: r.tables(t, vt, 48, readStalledReplica),
    stalledReplicaCount: r.fieldU32OrNone(t, vt, 50),
    inconsistentReplicas: r.tables(t, vt, 52, readInconsistentReplica),
    conditions: r.tables(t, vt, 54, readReportedCondition),
    keptLog: r.tableOrNone(t, vt, 56, readKeptLog),
  }
}

export function writeDownPeer(w: FrameWriter, v: RegionBeat['downPeers'][number]): number {
  const t = w.table(layouts.downPeerLayout)
  writePeerRef(w, t + 4, v.peer)
  w.setU64(t + 28, v.downSeconds)
  return t
}

export function readDownPeer(r: BodyReader, t: number): RegionBeat['downPeers'][number] {
  const vt = r.vtable(t)
  return {
    peer: readPeerRef(r, r.struct(t, vt, 4)),
    downSeconds: r.fieldU64(t, vt, 6) as never,
  }
}

export function writeRegionBeat(w: FrameWriter, v: RegionBeat): number {
  const t = w.table(layouts.regionBeatLayout)
  blocks.writeRegion(w, t + 60, v.region)
  writePeerRef(w, t + 4, v.leader)
  w.setU64(t + 28, v.term)
  {
    const list = w.offsetVector(t + 64, v.downPeers.length)
    for (let i = 0; i < v.downPeers.length; i++) w.link(list + i * 4, writeDownPeer(w, v.downPeers[i]!))
  }
  {
    const list = w.inlineVector(t + 68, v.pendingPeers.length, 24)
    for (let i = 0; i < v.pendingPeers.length; i++) writePeerRef(w, list + i * 24, v.pendingPeers[i]!)
  }
  w.setU64(t + 36, v.approximateBytes)
  w.setU64(t + 44, v.approximateKeys)
  w.setU64(t + 52, v.pendingProgress)
  w.setU8(t + 76, v.unknownOperator ? 1 : 0)
  w.setU32(t + 72, v.requestsPerSecond)
  if (v.isSizeUnknown === undefined) w.absent(t, 24)
  else w.setU8(t + 77, v.isSizeUnknown ? 1 : 0)
  return t
}

export function readRegionBeat(r: BodyReader, t: number): RegionBeat {
  const vt = r.vtable(t)
  return {
    region: blocks.readRegion(r, r.target(t, vt, 4))!,
    leader: readPeerRef(r, r.struct(t, vt, 6)),
    term: r.fieldU64(t, vt, 8) as never,
    downPeers: r.tables(t, vt, 10, readDownPeer),
    pendingPeers: r.structs(t, vt, 12, 24, readPeerRef),
    approximateBytes: r.fieldU64(t, vt, 14) as never,
    approximateKeys: r.fieldU64(t, vt, 16) as never,
    pendingProgress: r.fieldU64(t, vt, 18) as never,
    unknownOperator: r.fieldU8(t, vt, 20) !== 0,
    requestsPerSecond: r.fieldU32(t, vt, 22),
    isSizeUnknown: r.fieldU8(t, vt, 24) !== 0,
  }
}

export interface FlatOperator {
  readonly kind: layouts.OperatorKindName
  readonly regionId: number | undefined
  readonly epoch: Epoch | undefined
  readonly peer: PeerRef | undefined
  readonly keys: readonly Uint8Array[] | undefined
  readonly isForced: boolean
  readonly peers: readonly PeerRef[]
  readonly target: number | undefined
  readonly loadShares: readonly number[] | undefined
}

export function writeOperator(w: FrameWriter, union: ReceivedOperator): number {
  const v: FlatOperator = flattenOperator(union)
  const t = w.table(layouts.operatorLayout)
  w.setU8(t + 72, layouts.operatorKindNumbers[v.kind])
  if (v.regionId === undefined) w.absent(t, 6)
  else w.setU64(t + 4, v.regionId)
  if (v.epoch === undefined) w.absent(t, 8)
  else writeEpoch(w, t + 12, v.epoch)
  if (v.peer === undefined) w.absent(t, 10)
  else writePeerRef(w, t + 28, v.peer)
  if (v.keys === undefined) w.absent(t, 12)
  else blocks.writeKeys(w, t + 60, v.keys)
  w.setU8(t + 73, v.isForced ? 1 : 0)
  {
    const list = w.inlineVector(t + 64, v.peers.length, 24)
    for (let i = 0; i < v.peers.length; i++) writePeerRef(w, list + i * 24, v.peers[i]!)
  }
  if (v.target === undefined) w.absent(t, 18)
  else w.setU64(t + 52, v.target)
  if (v.loadShares === undefined) w.absent(t, 20)
  else w.u64s(t + 68, v.loadShares)
  return t
}

export function readOperator(r: BodyReader, t: number): ReceivedOperator {
  const vt = r.vtable(t)
  const flat: FlatOperator = {
    kind: layouts.operatorKindNames[r.fieldU8(t, vt, 4)]!,
    regionId: r.fieldU64OrNone(t, vt, 6) as never,
    epoch: r.structOrNone(t, vt, 8, readEpoch),
    peer: r.structOrNone(t, vt, 10, readPeerRef),
    keys: blocks.readKeys(r, r.target(t, vt, 12)),
    isForced: r.fieldU8(t, vt, 14) !== 0,
    peers: r.structs(t, vt, 16, 24, readPeerRef),
    target: r.fieldU64OrNone(t, vt, 18) as never,
    loadShares: r.u64sOrNone(t, vt, 20) as never,
  }
  return restoreOperator(flat)
}

export function writeMember(w: FrameWriter, v: Member): number {
  const t = w.table(layouts.memberLayout)
  w.string(t + 20, v.name)
  w.setU64(t + 4, v.memberId)
  w.strings(t + 24, v.clientUrls)
  w.strings(t + 28, v.peerUrls)
  w.setU8(t + 36, v.isLeader ? 1 : 0)
  if (v.role === undefined) w.absent(t, 14)
  else w.string(t + 32, v.role)
  if (v.leaderPriority === undefined) w.absent(t, 16)
  else w.setF64(t + 12, v.leaderPriority)
  return t
}

export function readMember(r: BodyReader, t: number): Member {
  const vt = r.vtable(t)
  return {
    name: r.string(t, vt, 4),
    memberId: r.fieldU64(t, vt, 6) as never,
    clientUrls: r.strings(t, vt, 8),
    peerUrls: r.strings(t, vt, 10),
    isLeader: r.fieldU8(t, vt, 12) !== 0,
    role: r.stringOrNone(t, vt, 14),
    leaderPriority: r.fieldF64(t, vt, 16),
  }
}

export function writeSplitIds(w: FrameWriter, v: SplitIds): number {
  const t = w.table(layouts.splitIdsLayout)
  w.setU64(t + 4, v.regionId)
  w.u64s(t + 12, v.peerIds)
  return t
}

export function readSplitIds(r: BodyReader, t: number): SplitIds {
  const vt = r.vtable(t)
  return {
    regionId: r.fieldU64(t, vt, 4) as never,
    peerIds: r.u64s(t, vt, 6) as never,
  }
}

export function writeGetMembersResponse(w: FrameWriter, v: Responses['GetMembers']): number {
  const t = w.table(layouts.getMembersResponseLayout)
  w.absent(t, 4)
  w.setBig(t + 4, v.clusterId)
  {
    const list = w.offsetVector(t + 32, v.members.length)
    for (let i = 0; i < v.members.length; i++) w.link(list + i * 4, writeMember(w, v.members[i]!))
  }
  w.setU64(t + 12, v.generation)
  if (v.historyMark === undefined) w.absent(t, 12)
  else w.setU64(t + 20, v.historyMark)
  return t
}

export function readGetMembersResponse(r: BodyReader, t: number): Responses['GetMembers'] {
  const vt = r.vtable(t)
  return {
    clusterId: r.fieldBig(t, vt, 6) as never,
    members: r.tables(t, vt, 8, readMember),
    generation: r.fieldU64(t, vt, 10) as never,
    historyMark: r.fieldU64OrNone(t, vt, 12) as never,
  }
}

export function writeBootstrappedResponse(w: FrameWriter, v: Responses['IsBootstrapped']): number {
  const t = w.table(layouts.bootstrappedResponseLayout)
  w.absent(t, 4)
  w.setU8(t + 8, v.bootstrapped ? 1 : 0)
  return t
}

export function readBootstrappedResponse(r: BodyReader, t: number): Responses['IsBootstrapped'] {
  const vt = r.vtable(t)
  return {
    bootstrapped: r.fieldU8(t, vt, 6) !== 0,
  }
}

export function writeBootstrapRequest(w: FrameWriter, v: Requests['Bootstrap']): number {
  const t = w.table(layouts.bootstrapRequestLayout)
  w.link(t + 4, writeStoreMeta(w, v.store))
  blocks.writeRegion(w, t + 8, v.region)
  return t
}

export function readBootstrapRequest(r: BodyReader, t: number): Requests['Bootstrap'] {
  const vt = r.vtable(t)
  return {
    store: readStoreMeta(r, r.target(t, vt, 4)),
    region: blocks.readRegion(r, r.target(t, vt, 6))!,
  }
}

export function writeAllocIdRequest(w: FrameWriter, v: Requests['AllocId']): number {
  const t = w.table(layouts.allocIdRequestLayout)
  w.setU64(t + 4, v.count)
  return t
}

export function readAllocIdRequest(r: BodyReader, t: number): Requests['AllocId'] {
  const vt = r.vtable(t)
  return {
    count: r.fieldU64(t, vt, 4) as never,
  }
}

export function writeAllocIdResponse(w: FrameWriter, v: Responses['AllocId']): number {
  const t = w.table(layouts.allocIdResponseLayout)
  w.absent(t, 4)
  w.setU64(t + 4, v.first)
  return t
}

export function readAllocIdResponse(r: BodyReader, t: number): Responses['AllocId'] {
  const vt = r.vtable(t)
  return {
    first: r.fieldU64(t, vt, 6) as never,
  }
}

export function writePdPosition(w: FrameWriter, v: NonNullable<Requests['PutStore']['position']>): number {
  const t = w.table(layouts.pdPositionLayout)
  w.setU64(t + 4, v.generation)
  w.setU64(t + 12, v.epoch)
  w.setU64(t + 20, v.token)
  w.setU64(t + 28, v.idBound)
  w.setU64(t + 36, v.tsoBoundMs)
  return t
}

export function readPdPosition(r: BodyReader, t: number): NonNullable<Requests['PutStore']['position']> {
  const vt = r.vtable(t)
  return {
    generation: r.fieldU64(t, vt, 4) as never,
    epoch: r.fieldU64(t, vt, 6) as never,
    token: r.fieldU64(t, vt, 8) as never,
    idBound: r.fieldU64(t, vt, 10) as never,
    tsoBoundMs: r.fieldU64(t, vt, 12) as never,
  }
}

export function writePutStoreRequest(w: FrameWriter, v: Requests['PutStore']): number {
  const t = w.table(layouts.putStoreRequestLayout)
  w.link(t + 12, writeStoreMeta(w, v.store))
  w.setU8(t + 24, v.force ? 1 : 0)
  w.setU64(t + 4, v.incarnation)
  w.u64s(t + 16, v.previous)
  if (v.position === undefined) w.absent(t, 12)
  else w.link(t + 20, writePdPosition(w, v.position))
  return t
}

export function readPutStoreRequest(r: BodyReader, t: number): Requests['PutStore'] {
  const vt = r.vtable(t)
  return {
    store: readStoreMeta(r, r.target(t, vt, 4)),
    force: r.fieldU8(t, vt, 6) !== 0,
    incarnation: r.fieldU64(t, vt, 8) as never,
    previous: r.u64s(t, vt, 10) as never,
    position: r.tableOrNone(t, vt, 12, readPdPosition),
  }
}

export function writeGetStoresRequest(w: FrameWriter, v: Requests['GetStores']): number {
  const t = w.table(layouts.getStoresRequestLayout)
  if (v.allowsFollower === undefined) w.absent(t, 4)
  else w.setU8(t + 12, v.allowsFollower ? 1 : 0)
  if (v.storeId === undefined) w.absent(t, 6)
  else w.setU64(t + 4, v.storeId)
  return t
}

export function readGetStoresRequest(r: BodyReader, t: number): Requests['GetStores'] {
  const vt = r.vtable(t)
  return {
    allowsFollower: r.fieldU8(t, vt, 4) !== 0,
    storeId: r.fieldU64OrNone(t, vt, 6) as never,
  }
}

export function writeStoresResponse(w: FrameWriter, v: Responses['GetStores']): number {
  const t = w.table(layouts.storesResponseLayout)
  w.absent(t, 4)
  {
    const list = w.offsetVector(t + 16, v.stores.length)
    for (let i = 0; i < v.stores.length; i++) w.link(list + i * 4, writeStoreMeta(w, v.stores[i]!))
  }
  if (v.silentMs === undefined) w.absent(t, 8)
  else w.setU64(t + 4, v.silentMs)
  if (v.isPreparing === undefined) w.absent(t, 10)
  else w.setU8(t + 20, v.isPreparing ? 1 : 0)
  return t
}

export function readStoresResponse(r: BodyReader, t: number): Responses['GetStores'] {
  const vt = r.vtable(t)
  return {
    stores: r.tables(t, vt, 6, readStoreMeta),
    silentMs: r.fieldU64OrNone(t, vt, 8) as never,
    isPreparing: r.fieldU8(t, vt, 10) !== 0,
  }
}

export function writeStoreHeartbeatResponse(w: FrameWriter, v: Responses['StoreHeartbeat']): number {
  const t = w.table(layouts.storeHeartbeatResponseLayout)
  w.absent(t, 4)
  {
    const list = w.offsetVector(t + 56, v.stores.length)
    for (let i = 0; i < v.stores.length; i++) w.link(list + i * 4, writeStoreMeta(w, v.stores[i]!))
  }
  w.u64s(t + 60, v.fullStoreIds)
  w.u64s(t + 64, v.lowStoreIds)
  w.setBig(t + 4, v.features)
  w.setU64(t + 12, v.tsoBoundMs)
  w.setBig(t + 20, v.safePoint)
  w.setU32(t + 68, v.pollMs)
  if (v.position === undefined) w.absent(t, 20)
  else w.link(t + 72, writePdPosition(w, v.position))
  w.setU8(t + 116, v.hasV1Transactions ? 1 : 0)
  if (v.placementDigest === undefined) w.absent(t, 24)
  else w.setU32(t + 76, v.placementDigest)
  if (v.barredStoreIds === undefined) w.absent(t, 26)
  else w.u64s(t + 80, v.barredStoreIds)
  if (v.hostParents === undefined) w.absent(t, 28)
  else w.strings(t + 84, v.hostParents)
  if (v.hasLogTask === undefined) w.absent(t, 30)
  else w.setU8(t + 117, v.hasLogTask ? 1 : 0)
  if (v.historySinceMs === undefined) w.absent(t, 32)
  else w.setU64(t + 28, v.historySinceMs)
  if (v.tsoGapsMs === undefined) w.absent(t, 34)
  else w.u64s(t + 88, v.tsoGapsMs)
  if (v.hasEndedLogTask === undefined) w.absent(t, 36)
  else w.setU8(t + 118, v.hasEndedLogTask ? 1 : 0)
  if (v.slowScore === undefined) w.absent(t, 38)
  else w.setU32(t + 92, v.slowScore)
  if (v.rewoundMs === undefined) w.absent(t, 40)
  else w.setU64(t + 36, v.rewoundMs)
  if (v.registry === undefined) w.absent(t, 42)
  else w.bytes(t + 96, v.registry)
  if (v.resourceControl === undefined) w.absent(t, 44)
  else w.link(t + 100, writeResourceControl(w, v.resourceControl))
  if (v.recoveredMs === undefined) w.absent(t, 46)
  else w.setU64(t + 44, v.recoveredMs)
  if (v.storesDigest === undefined) w.absent(t, 48)
  else w.setU32(t + 104, v.storesDigest)
  if (v.sampledRowsMax === undefined) w.absent(t, 50)
  else w.setU32(t + 108, v.sampledRowsMax)
  if (v.downStoreIds === undefined) w.absent(t, 52)
  else w.u64s(t + 112, v.downStoreIds)
  if (v.keepsClosure === undefined) w.absent(t, 54)
  else w.setU8(t + 119, v.keepsClosure ? 1 : 0)
  return t
}

export function readStoreHeartbeatResponse(r: BodyReader, t: number): Responses['StoreHeartbeat'] {
  const vt = r.vtable(t)
  return {
    stores: r.tables(t, vt, 6, readStoreMeta),
    fullStoreIds: r.u64s(t, vt, 8) as never,
    lowStoreIds: r.u64s(t, vt, 10) as never,
    features: r.fieldBig(t, vt, 12) as never,
    tsoBoundMs: r.fieldU64(t, vt, 14) as never,
    safePoint: r.fieldBig(t, vt, 16) as never,
    pollMs: r.fieldU32(t, vt, 18),
    position: r.tableOrNone(t, vt, 20, readPdPosition),
    hasV1Transactions: r.fieldU8(t, vt, 22) !== 0,
    placementDigest: r.fieldU32OrNone(t, vt, 24),
    barredStoreIds: r.u64sOrNone(t, vt, 26) as never,
    hostParents: r.strings(t, vt, 28),
    hasLogTask: r.fieldU8(t, vt, 30) !== 0,
    historySinceMs: r.fieldU64OrNone(t, vt, 32) as never,
    tsoGapsMs: r.u64sOrNone(t, vt, 34) as never,
    hasEndedLogTask: r.fieldU8(t, vt, 36) !== 0,
    slowScore: r.fieldU32OrNone(t, vt, 38),
    rewoundMs: r.fieldU64OrNone(t, vt, 40) as never,
    registry: r.bytesOrNone(t, vt, 42),
    resourceControl: r.tableOrNone(t, vt, 44, readResourceControl),
    recoveredMs: r.fieldU64OrNone(t, vt, 46) as never,
    storesDigest: r.fieldU32OrNone(t, vt, 48),
    sampledRowsMax: r.fieldU32OrNone(t, vt, 50),
    downStoreIds: r.u64sOrNone(t, vt, 52) as never,
    keepsClosure: r.fieldU8(t, vt, 54) !== 0,
  }
}

export function writePollOperatorsResponse(w: FrameWriter, v: Responses['PollOperators']): number {
  const t = w.table(layouts.pollOperatorsResponseLayout)
  w.absent(t, 4)
  {
    const list = w.offsetVector(t + 8, v.operators.length)
    for (let i = 0; i < v.operators.length; i++) w.link(list + i * 4, writeOperator(w, v.operators[i]!))
  }
  w.setU32(t + 12, v.pollMs)
  return t
}

export function readPollOperatorsResponse(r: BodyReader, t: number): Responses['PollOperators'] {
  const vt = r.vtable(t)
  return {
    operators: r.tables(t, vt, 6, readOperator),
    pollMs: r.fieldU32(t, vt, 8),
  }
}

export function writeStoreHeartbeatRequest(w: FrameWriter, v: Requests['StoreHeartbeat']): number {
  const t = w.table(layouts.storeHeartbeatRequestLayout)
  w.link(t + 28, writeStoreStats(w, v.stats))
  w.setU64(t + 4, v.incarnation)
  w.setU64(t + 12, v.tsoBoundMs)
  if (v.position === undefined) w.absent(t, 10)
  else w.link(t + 32, writePdPosition(w, v.position))
  if (v.registryRevision === undefined) w.absent(t, 12)
  else w.setU64(t + 20, v.registryRevision)
  if (v.storesDigest === undefined) w.absent(t, 14)
  else w.setU32(t + 36, v.storesDigest)
  return t
}

export function readStoreHeartbeatRequest(r: BodyReader, t: number): Requests['StoreHeartbeat'] {
  const vt = r.vtable(t)
  return {
    stats: readStoreStats(r, r.target(t, vt, 4)),
    incarnation: r.fieldU64(t, vt, 6) as never,
    tsoBoundMs: r.fieldU64(t, vt, 8) as never,
    position: r.tableOrNone(t, vt, 10, readPdPosition),
    registryRevision: r.fieldU64OrNone(t, vt, 12) as never,
    storesDigest: r.fieldU32OrNone(t, vt, 14),
  }
}

export function writeLedRegions(w: FrameWriter, v: LedRegions): number {
  const t = w.table(layouts.ledRegionsLayout)
  w.setU64(t + 4, v.storeId)
  w.setU64(t + 12, v.count)
  w.setU32(t + 20, v.digest)
  return t
}

export function readLedRegions(r: BodyReader, t: number): LedRegions {
  const vt = r.vtable(t)
  return {
    storeId: r.fieldU64(t, vt, 4) as never,
    count: r.fieldU64(t, vt, 6) as never,
    digest: r.fieldU32(t, vt, 8),
  }
}

export function writeRegionHeartbeatRequest(w: FrameWriter, v: Requests['RegionHeartbeat']): number {
  const t = w.table(layouts.regionHeartbeatRequestLayout)
  {
    const list = w.offsetVector(t + 4, v.beats.length)
    for (let i = 0; i < v.beats.length; i++) w.link(list + i * 4, writeRegionBeat(w, v.beats[i]!))
  }
  if (v.led === undefined) w.absent(t, 6)
  else w.link(t + 8, writeLedRegions(w, v.led))
  return t
}

export function readRegionHeartbeatRequest(r: BodyReader, t: number): Requests['RegionHeartbeat'] {
  const vt = r.vtable(t)
  return {
    beats: r.tables(t, vt, 4, readRegionBeat),
    led: r.tableOrNone(t, vt, 6, readLedRegions),
  }
}

export function writeRegionHeartbeatResponse(w: FrameWriter, v: Responses['RegionHeartbeat']): number {
  const t = w.table(layouts.regionHeartbeatResponseLayout)
  w.absent(t, 4)
  {
    const list = w.offsetVector(t + 8, v.operators.length)
    for (let i = 0; i < v.operators.length; i++) w.link(list + i * 4, writeOperator(w, v.operators[i]!))
  }
  w.setU8(t + 12, v.knowsAll ? 1 : 0)
  return t
}

export function readRegionHeartbeatResponse(r: BodyReader, t: number): Responses['RegionHeartbeat'] {
  const vt = r.vtable(t)
  return {
    operators: r.tables(t, vt, 6, readOperator),
    knowsAll: r.fieldU8(t, vt, 8) !== 0,
  }
}

export function writeAskSplitRequest(w: FrameWriter, v: Requests['AskSplit']): number {
  const t = w.table(layouts.askSplitRequestLayout)
  blocks.writeRegion(w, t + 4, v.region)
  w.setU32(t + 8, v.count)
  return t
}

export function readAskSplitRequest(r: BodyReader, t: number): Requests['AskSplit'] {
  const vt = r.vtable(t)
  return {
    region: blocks.readRegion(r, r.target(t, vt, 4))!,
    count: r.fieldU32(t, vt, 6),
  }
}

export function writeAskSplitResponse(w: FrameWriter, v: Responses['AskSplit']): number {
  const t = w.table(layouts.askSplitResponseLayout)
  w.absent(t, 4)
  {
    const list = w.offsetVector(t + 8, v.ids.length)
    for (let i = 0; i < v.ids.length; i++) w.link(list + i * 4, writeSplitIds(w, v.ids[i]!))
  }
  return t
}

export function readAskSplitResponse(r: BodyReader, t: number): Responses['AskSplit'] {
  const vt = r.vtable(t)
  return {
    ids: r.tables(t, vt, 6, readSplitIds),
  }
}

export function writeReportSplitRequest(w: FrameWriter, v: Requests['ReportSplit']): number {
  const t = w.table(layouts.reportSplitRequestLayout)
  blocks.writeRegions(w, t + 4, v.regions)
  w.setU8(t + 8, v.isAutomatic ? 1 : 0)
  return t
}

export function readReportSplitRequest(r: BodyReader, t: number): Requests['ReportSplit'] {
  const vt = r.vtable(t)
  return {
    regions: blocks.readRegions(r, r.target(t, vt, 4))!,
    isAutomatic: r.fieldU8(t, vt, 6) !== 0,
  }
}

export function writeKeyRequest(w: FrameWriter, v: Requests['GetRegion']): number {
  const t = w.table(layouts.keyRequestLayout)
  w.bytes(t + 4, v.key)
  return t
}

export function readKeyRequest(r: BodyReader, t: number): Requests['GetRegion'] {
  const vt = r.vtable(t)
  return {
    key: r.bytes(t, vt, 4),
  }
}

export function writeRegionIdRequest(w: FrameWriter, v: Requests['GetRegionById']): number {
  const t = w.table(layouts.regionIdRequestLayout)
  w.setU64(t + 4, v.regionId)
  return t
}

export function readRegionIdRequest(r: BodyReader, t: number): Requests['GetRegionById'] {
  const vt = r.vtable(t)
  return {
    regionId: r.fieldU64(t, vt, 4) as never,
  }
}

export function writeRouteResponse(w: FrameWriter, v: Responses['GetRegion']): number {
  const t = w.table(layouts.routeResponseLayout)
  w.absent(t, 4)
  if (v.route === undefined) w.absent(t, 6)
  else blocks.writeRoute(w, t + 24, v.route)
  w.setU64(t + 4, v.heardStoreId)
  w.setU64(t + 12, v.heardMsAgo)
  return t
}

export function readRouteResponse(r: BodyReader, t: number): Responses['GetRegion'] {
  const vt = r.vtable(t)
  return {
    route: blocks.readRoute(r, r.target(t, vt, 6)),
    heardStoreId: r.fieldU64(t, vt, 8) as never,
    heardMsAgo: r.fieldU64(t, vt, 10) as never,
  }
}

export function writeScanRegionsRequest(w: FrameWriter, v: Requests['ScanRegions']): number {
  const t = w.table(layouts.scanRegionsRequestLayout)
  w.bytes(t + 4, v.start)
  w.bytes(t + 8, v.end)
  w.setU32(t + 12, v.limit)
  return t
}

export function readScanRegionsRequest(r: BodyReader, t: number): Requests['ScanRegions'] {
  const vt = r.vtable(t)
  return {
    start: r.bytes(t, vt, 4),
    end: r.bytes(t, vt, 6),
    limit: r.fieldU32(t, vt, 8),
  }
}

export function writeScanRegionsResponse(w: FrameWriter, v: Responses['ScanRegions']): number {
  const t = w.table(layouts.scanRegionsResponseLayout)
  w.absent(t, 4)
  blocks.writeRoutes(w, t + 8, v.routes)
  w.u64s(t + 12, v.heardStoreIds)
  w.u64s(t + 16, v.heardMsAgo)
  return t
}

export function readScanRegionsResponse(r: BodyReader, t: number): Responses['ScanRegions'] {
  const vt = r.vtable(t)
  return {
    routes: blocks.readRoutes(r, r.target(t, vt, 6))!,
    heardStoreIds: r.u64s(t, vt, 8) as never,
    heardMsAgo: r.u64s(t, vt, 10) as never,
  }
}

export function writeTsoRequest(w: FrameWriter, v: Requests['Tso']): number {
  const t = w.table(layouts.tsoRequestLayout)
  w.setU32(t + 4, v.count)
  return t
}

export function readTsoRequest(r: BodyReader, t: number): Requests['Tso'] {
  const vt = r.vtable(t)
  return {
    count: r.fieldU32(t, vt, 4),
  }
}

export function writeTsoResponse(w: FrameWriter, v: Responses['Tso']): number {
  const t = w.table(layouts.tsoResponseLayout)
  w.absent(t, 4)
  w.setU64(t + 4, v.physicalMs)
  w.setU32(t + 32, v.logical)
  w.setU32(t + 36, v.count)
  if (v.historyMark === undefined) w.absent(t, 12)
  else w.setU64(t + 12, v.historyMark)
  if (v.wallMs === undefined) w.absent(t, 14)
  else w.setU64(t + 20, v.wallMs)
  return t
}

export function readTsoResponse(r: BodyReader, t: number): Responses['Tso'] {
  const vt = r.vtable(t)
  return {
    physicalMs: r.fieldU64(t, vt, 6) as never,
    logical: r.fieldU32(t, vt, 8),
    count: r.fieldU32(t, vt, 10),
    historyMark: r.fieldU64OrNone(t, vt, 12) as never,
    wallMs: r.fieldU64OrNone(t, vt, 14) as never,
  }
}

export function writeAddOperatorRequest(w: FrameWriter, v: Requests['AddOperator']): number {
  const t = w.table(layouts.addOperatorRequestLayout)
  w.link(t + 4, writeOperator(w, v.operator))
  return t
}

export function readAddOperatorRequest(r: BodyReader, t: number): Requests['AddOperator'] {
  const vt = r.vtable(t)
  return {
    operator: readOperator(r, r.target(t, vt, 4)),
  }
}

export function writeStoreHealth(w: FrameWriter, v: StoreHealth): number {
  const t = w.table(layouts.storeHealthLayout)
  w.setU64(t + 4, v.storeId)
  w.string(t + 28, v.liveness)
  w.setU64(t + 12, v.silentMs)
  w.setU8(t + 36, v.isLowSpace ? 1 : 0)
  w.setF64(t + 20, v.clockAheadMs)
  w.link(t + 32, writeStoreStats(w, v.stats))
  return t
}

export function readStoreHealth(r: BodyReader, t: number): StoreHealth {
  const vt = r.vtable(t)
  return {
    storeId: r.fieldU64(t, vt, 4) as never,
    liveness: r.string(t, vt, 6),
    silentMs: r.fieldU64(t, vt, 8) as never,
    isLowSpace: r.fieldU8(t, vt, 10) !== 0,
    clockAheadMs: r.fieldF64(t, vt, 12),
    stats: readStoreStats(r, r.target(t, vt, 14)),
  }
}

export function writeHealthProblem(w: FrameWriter, v: HealthProblem): number {
  const t = w.table(layouts.healthProblemLayout)
  w.string(t + 12, v.kind)
  w.setU64(t + 4, v.subject)
  w.string(t + 16, v.text)
  if (v.advice === undefined) w.absent(t, 10)
  else w.string(t + 20, v.advice)
  if (v.storeIds === undefined) w.absent(t, 12)
  else w.u64s(t + 24, v.storeIds)
  if (v.member === undefined) w.absent(t, 14)
  else w.string(t + 28, v.member)
  return t
}

export function readHealthProblem(r: BodyReader, t: number): HealthProblem {
  const vt = r.vtable(t)
  return {
    kind: r.string(t, vt, 4),
    subject: r.fieldU64(t, vt, 6) as never,
    text: r.string(t, vt, 8),
    advice: r.stringOrNone(t, vt, 10),
    storeIds: r.u64sOrNone(t, vt, 12) as never,
    member: r.stringOrNone(t, vt, 14),
  }
}

export function writeHealthResponse(w: FrameWriter, v: Responses['GetHealth']): number {
  const t = w.table(layouts.healthResponseLayout)
  w.absent(t, 4)
  w.setU64(t + 4, v.regions)
  w.setU64(t + 12, v.withoutLeader)
  w.setU64(t + 20, v.withMissingReplicas)
  w.setU64(t + 28, v.withPendingReplicas)
  w.setU64(t + 36, v.withDownReplicas)
  w.setU64(t + 44, v.withExtraReplicas)
  w.setU64(t + 52, v.learners)
  w.setU64(t + 60, v.holes)
  w.setU64(t + 68, v.countedMsAgo)
  {
    const list = w.offsetVector(t + 88, v.stores.length)
    for (let i = 0; i < v.stores.length; i++) w.link(list + i * 4, writeStoreHealth(w, v.stores[i]!))
  }
  {
    const list = w.offsetVector(t + 92, v.problems.length)
    for (let i = 0; i < v.problems.length; i++) w.link(list + i * 4, writeHealthProblem(w, v.problems[i]!))
  }
  w.setU64(t + 76, v.problemCount)
  return t
}

export function readHealthResponse(r: BodyReader, t: number): Responses['GetHealth'] {
  const vt = r.vtable(t)
  return {
    regions: r.fieldU64(t, vt, 6) as never,
    withoutLeader: r.fieldU64(t, vt, 8) as never,
    withMissingReplicas: r.fieldU64(t, vt, 10) as never,
    withPendingReplicas: r.fieldU64(t, vt, 12) as never,
    withDownReplicas: r.fieldU64(t, vt, 14) as never,
    withExtraReplicas: r.fieldU64(t, vt, 16) as never,
    learners: r.fieldU64(t, vt, 18) as never,
    holes: r.fieldU64(t, vt, 20) as never,
    countedMsAgo: r.fieldU64(t, vt, 22) as never,
    stores: r.tables(t, vt, 24, readStoreHealth),
    problems: r.tables(t, vt, 26, readHealthProblem),
    problemCount: r.fieldU64(t, vt, 28) as never,
  }
}

export function writeJoinMemberRequest(w: FrameWriter, v: Requests['JoinMember']): number {
  const t = w.table(layouts.joinMemberRequestLayout)
  w.string(t + 12, v.name)
  w.setU64(t + 4, v.token)
  w.strings(t + 16, v.clientUrls)
  w.strings(t + 20, v.peerUrls)
  w.setU8(t + 24, v.isJoining ? 1 : 0)
  return t
}

export function readJoinMemberRequest(r: BodyReader, t: number): Requests['JoinMember'] {
  const vt = r.vtable(t)
  return {
    name: r.string(t, vt, 4),
    token: r.fieldU64(t, vt, 6) as never,
    clientUrls: r.strings(t, vt, 8),
    peerUrls: r.strings(t, vt, 10),
    isJoining: r.fieldU8(t, vt, 12) !== 0,
  }
}

export function writeJoinMemberResponse(w: FrameWriter, v: Responses['JoinMember']): number {
  const t = w.table(layouts.joinMemberResponseLayout)
  w.absent(t, 4)
  w.string(t + 24, v.verdict)
  w.string(t + 28, v.reason)
  w.string(t + 32, v.name)
  w.setU64(t + 4, v.token)
  w.setU64(t + 12, v.memberId)
  {
    const list = w.offsetVector(t + 36, v.members.length)
    for (let i = 0; i < v.members.length; i++) w.link(list + i * 4, writeMember(w, v.members[i]!))
  }
  w.u64s(t + 40, v.founders)
  return t
}

export function readJoinMemberResponse(r: BodyReader, t: number): Responses['JoinMember'] {
  const vt = r.vtable(t)
  return {
    verdict: r.string(t, vt, 6),
    reason: r.string(t, vt, 8),
    name: r.string(t, vt, 10),
    token: r.fieldU64(t, vt, 12) as never,
    memberId: r.fieldU64(t, vt, 14) as never,
    members: r.tables(t, vt, 16, readMember),
    founders: r.u64s(t, vt, 18) as never,
  }
}

export function writeReplaceMemberRequest(w: FrameWriter, v: Requests['ReplaceMember']): number {
  const t = w.table(layouts.replaceMemberRequestLayout)
  w.string(t + 4, v.name)
  w.strings(t + 8, v.peerUrls)
  return t
}

export function readReplaceMemberRequest(r: BodyReader, t: number): Requests['ReplaceMember'] {
  const vt = r.vtable(t)
  return {
    name: r.string(t, vt, 4),
    peerUrls: r.strings(t, vt, 6),
  }
}

export function writeReplaceMemberResponse(w: FrameWriter, v: Responses['ReplaceMember']): number {
  const t = w.table(layouts.replaceMemberResponseLayout)
  w.absent(t, 4)
  w.setU64(t + 4, v.memberId)
  return t
}

export function readReplaceMemberResponse(r: BodyReader, t: number): Responses['ReplaceMember'] {
  const vt = r.vtable(t)
  return {
    memberId: r.fieldU64(t, vt, 6) as never,
  }
}

export function writeGcBarrier(w: FrameWriter, v: GcBarrier): number {
  const t = w.table(layouts.gcBarrierLayout)
  w.string(t + 28, v.owner)
  w.setBig(t + 4, v.ts)
  w.string(t + 32, v.reason)
  w.setU64(t + 12, v.leftMs)
  if (v.unmovedMs === undefined) w.absent(t, 12)
  else w.setU64(t + 20, v.unmovedMs)
  return t
}

export function readGcBarrier(r: BodyReader, t: number): GcBarrier {
  const vt = r.vtable(t)
  return {
    owner: r.string(t, vt, 4),
    ts: r.fieldBig(t, vt, 6) as never,
    reason: r.string(t, vt, 8),
    leftMs: r.fieldU64(t, vt, 10) as never,
    unmovedMs: r.fieldU64OrNone(t, vt, 12) as never,
  }
}

export function writeGetGcStatusRequest(w: FrameWriter, v: Requests['GetGcStatus']): number {
  const t = w.table(layouts.getGcStatusRequestLayout)
  w.setU8(t + 4, v.isPoll ? 1 : 0)
  return t
}

export function readGetGcStatusRequest(r: BodyReader, t: number): Requests['GetGcStatus'] {
  const vt = r.vtable(t)
  return {
    isPoll: r.fieldU8(t, vt, 4) !== 0,
  }
}

export function writeSetGcBarrierRequest(w: FrameWriter, v: Requests['SetGcBarrier']): number {
  const t = w.table(layouts.setGcBarrierRequestLayout)
  w.string(t + 28, v.owner)
  w.setBig(t + 4, v.ts)
  w.string(t + 32, v.reason)
  w.setU64(t + 12, v.ttlMs)
  if (v.restoreRun === undefined) w.absent(t, 12)
  else w.setU64(t + 20, v.restoreRun)
  return t
}

export function readSetGcBarrierRequest(r: BodyReader, t: number): Requests['SetGcBarrier'] {
  const vt = r.vtable(t)
  return {
    owner: r.string(t, vt, 4),
    ts: r.fieldBig(t, vt, 6) as never,
    reason: r.string(t, vt, 8),
    ttlMs: r.fieldU64(t, vt, 10) as never,
    restoreRun: r.fieldU64OrNone(t, vt, 12) as never,
  }
}

export function writeRaiseSafePointRequest(w: FrameWriter, v: Requests['RaiseSafePoint']): number {
  const t = w.table(layouts.raiseSafePointRequestLayout)
  w.setBig(t + 4, v.safePoint)
  w.setU8(t + 20, v.resetsAge ? 1 : 0)
  if (v.restoreRun === undefined) w.absent(t, 8)
  else w.setU64(t + 12, v.restoreRun)
  return t
}

export function readRaiseSafePointRequest(r: BodyReader, t: number): Requests['RaiseSafePoint'] {
  const vt = r.vtable(t)
  return {
    safePoint: r.fieldBig(t, vt, 4) as never,
    resetsAge: r.fieldU8(t, vt, 6) !== 0,
    restoreRun: r.fieldU64OrNone(t, vt, 8) as never,
  }
}

export function writeGcStatusResponse(w: FrameWriter, v: Responses['GetGcStatus']): number {
  const t = w.table(layouts.gcStatusResponseLayout)
  w.absent(t, 4)
  w.setBig(t + 4, v.safePoint)
  w.setU64(t + 12, v.lifeTimeMs)
  w.setBig(t + 20, v.now)
  {
    const list = w.offsetVector(t + 48, v.barriers.length)
    for (let i = 0; i < v.barriers.length; i++) w.link(list + i * 4, writeGcBarrier(w, v.barriers[i]!))
  }
  w.string(t + 52, v.heldBy)
  if (v.requestedAgeMs === undefined) w.absent(t, 16)
  else w.setU64(t + 28, v.requestedAgeMs)
  if (v.retainedTs === undefined) w.absent(t, 18)
  else w.setBig(t + 36, v.retainedTs)
  return t
}

export function readGcStatusResponse(r: BodyReader, t: number): Responses['GetGcStatus'] {
  const vt = r.vtable(t)
  return {
    safePoint: r.fieldBig(t, vt, 6) as never,
    lifeTimeMs: r.fieldU64(t, vt, 8) as never,
    now: r.fieldBig(t, vt, 10) as never,
    barriers: r.tables(t, vt, 12, readGcBarrier),
    heldBy: r.string(t, vt, 14),
    requestedAgeMs: r.fieldU64OrNone(t, vt, 16) as never,
    retainedTs: r.fieldBigOrNone(t, vt, 18) as never,
  }
}

export function writePlacementResponse(w: FrameWriter, v: Responses['GetPlacement']): number {
  const t = w.table(layouts.placementResponseLayout)
  w.absent(t, 4)
  w.string(t + 8, v.rules)
  return t
}

export function readPlacementResponse(r: BodyReader, t: number): Responses['GetPlacement'] {
  const vt = r.vtable(t)
  return {
    rules: r.string(t, vt, 6),
  }
}

export function writeSetPlacementRequest(w: FrameWriter, v: Requests['SetPlacement']): number {
  const t = w.table(layouts.setPlacementRequestLayout)
  w.string(t + 12, v.rules)
  if (v.restoreRun === undefined) w.absent(t, 6)
  else w.setU64(t + 4, v.restoreRun)
  return t
}

export function readSetPlacementRequest(r: BodyReader, t: number): Requests['SetPlacement'] {
  const vt = r.vtable(t)
  return {
    rules: r.string(t, vt, 4),
    restoreRun: r.fieldU64OrNone(t, vt, 6) as never,
  }
}

export function writePlacementCheckResponse(w: FrameWriter, v: Responses['CheckPlacement']): number {
  const t = w.table(layouts.placementCheckResponseLayout)
  w.absent(t, 4)
  w.setU64(t + 4, v.regions)
  w.setU64(t + 12, v.holes)
  w.setU64(t + 20, v.countedMsAgo)
  {
    const list = w.offsetVector(t + 40, v.violations.length)
    for (let i = 0; i < v.violations.length; i++) w.link(list + i * 4, writeHealthProblem(w, v.violations[i]!))
  }
  w.setU64(t + 28, v.violationCount)
  return t
}

export function readPlacementCheckResponse(r: BodyReader, t: number): Responses['CheckPlacement'] {
  const vt = r.vtable(t)
  return {
    regions: r.fieldU64(t, vt, 6) as never,
    holes: r.fieldU64(t, vt, 8) as never,
    countedMsAgo: r.fieldU64(t, vt, 10) as never,
    violations: r.tables(t, vt, 12, readHealthProblem),
    violationCount: r.fieldU64(t, vt, 14) as never,
  }
}

export function writeSetStoreLabelsRequest(w: FrameWriter, v: Requests['SetStoreLabels']): number {
  const t = w.table(layouts.setStoreLabelsRequestLayout)
  w.setU64(t + 4, v.storeId)
  {
    const names = Object.keys(v.labels)
    const list = w.offsetVector(t + 12, names.length)
    for (let i = 0; i < names.length; i++) w.link(list + i * 4, writeLabel(w, { name: names[i]!, value: v.labels[names[i]!]! }))
  }
  return t
}

export function readSetStoreLabelsRequest(r: BodyReader, t: number): Requests['SetStoreLabels'] {
  const vt = r.vtable(t)
  return {
    storeId: r.fieldU64(t, vt, 4) as never,
    labels: r.record(t, vt, 6, readLabel),
  }
}

export function writeTokenDemand(w: FrameWriter, v: plain.TokenDemand): number {
  const t = w.table(layouts.tokenDemandLayout)
  w.string(t + 20, v.group)
  w.setF64(t + 4, v.wanted)
  w.setF64(t + 12, v.consumed)
  return t
}

export function readTokenDemand(r: BodyReader, t: number): plain.TokenDemand {
  const vt = r.vtable(t)
  return {
    group: r.string(t, vt, 4),
    wanted: r.fieldF64(t, vt, 6),
    consumed: r.fieldF64(t, vt, 8),
  }
}

export function writeAcquireTokensRequest(w: FrameWriter, v: Requests['AcquireTokens']): number {
  const t = w.table(layouts.acquireTokensRequestLayout)
  w.string(t + 4, v.client)
  {
    const list = w.offsetVector(t + 8, v.demands.length)
    for (let i = 0; i < v.demands.length; i++) w.link(list + i * 4, writeTokenDemand(w, v.demands[i]!))
  }
  return t
}

export function readAcquireTokensRequest(r: BodyReader, t: number): Requests['AcquireTokens'] {
  const vt = r.vtable(t)
  return {
    client: r.string(t, vt, 4),
    demands: r.tables(t, vt, 6, readTokenDemand),
  }
}

export function writeTokenGrant(w: FrameWriter, v: plain.TokenGrant): number {
  const t = w.table(layouts.tokenGrantLayout)
  w.string(t + 12, v.group)
  w.setF64(t + 4, v.tokens)
  w.setU32(t + 16, v.trickleMs)
  w.setU32(t + 20, v.burst)
  return t
}

export function readTokenGrant(r: BodyReader, t: number): plain.TokenGrant {
  const vt = r.vtable(t)
  return {
    group: r.string(t, vt, 4),
    tokens: r.fieldF64(t, vt, 6),
    trickleMs: r.fieldU32(t, vt, 8),
    burst: r.fieldU32(t, vt, 10),
  }
}

export function writeAcquireTokensResponse(w: FrameWriter, v: Responses['AcquireTokens']): number {
  const t = w.table(layouts.acquireTokensResponseLayout)
  w.absent(t, 4)
  {
    const list = w.offsetVector(t + 8, v.grants.length)
    for (let i = 0; i < v.grants.length; i++) w.link(list + i * 4, writeTokenGrant(w, v.grants[i]!))
  }
  return t
}

export function readAcquireTokensResponse(r: BodyReader, t: number): Responses['AcquireTokens'] {
  const vt = r.vtable(t)
  return {
    grants: r.tables(t, vt, 6, readTokenGrant),
  }
}

export function writeAddMemberRequest(w: FrameWriter, v: Requests['AddMember']): number {
  const t = w.table(layouts.addMemberRequestLayout)
  w.string(t + 4, v.name)
  return t
}

export function readAddMemberRequest(r: BodyReader, t: number): Requests['AddMember'] {
  const vt = r.vtable(t)
  return {
    name: r.string(t, vt, 4),
  }
}

export function writeMemberRequest(w: FrameWriter, v: Requests['RemoveMember']): number {
  const t = w.table(layouts.memberRequestLayout)
  w.setU64(t + 4, v.memberId)
  return t
}

export function readMemberRequest(r: BodyReader, t: number): Requests['RemoveMember'] {
  const vt = r.vtable(t)
  return {
    memberId: r.fieldU64(t, vt, 4) as never,
  }
}

export function writeSetLeaderPriorityRequest(w: FrameWriter, v: Requests['SetLeaderPriority']): number {
  const t = w.table(layouts.setLeaderPriorityRequestLayout)
  w.setU64(t + 4, v.memberId)
  w.setF64(t + 12, v.priority)
  return t
}

export function readSetLeaderPriorityRequest(r: BodyReader, t: number): Requests['SetLeaderPriority'] {
  const vt = r.vtable(t)
  return {
    memberId: r.fieldU64(t, vt, 4) as never,
    priority: r.fieldF64(t, vt, 6),
  }
}

export function writeGreetMemberRequest(w: FrameWriter, v: Requests['GreetMember']): number {
  const t = w.table(layouts.greetMemberRequestLayout)
  w.strings(t + 4, v.peerUrls)
  w.u64s(t + 8, v.searchingStoreIds)
  return t
}

export function readGreetMemberRequest(r: BodyReader, t: number): Requests['GreetMember'] {
  const vt = r.vtable(t)
  return {
    peerUrls: r.strings(t, vt, 4),
    searchingStoreIds: r.u64s(t, vt, 6) as never,
  }
}

export function writeGreetMemberResponse(w: FrameWriter, v: Responses['GreetMember']): number {
  const t = w.table(layouts.greetMemberResponseLayout)
  w.absent(t, 4)
  w.setU64(t + 4, v.memberId)
  {
    const list = w.offsetVector(t + 48, v.members.length)
    for (let i = 0; i < v.members.length; i++) w.link(list + i * 4, writeMember(w, v.members[i]!))
  }
  w.setU8(t + 64, v.isRemoved ? 1 : 0)
  if (v.majorityRttMs === undefined) w.absent(t, 12)
  else w.setF64(t + 12, v.majorityRttMs)
  if (v.isUnfit === undefined) w.absent(t, 14)
  else w.setU8(t + 65, v.isUnfit ? 1 : 0)
  if (v.degradation === undefined) w.absent(t, 16)
  else w.string(t + 52, v.degradation)
  if (v.machineNames === undefined) w.absent(t, 18)
  else w.strings(t + 56, v.machineNames)
  if (v.conditions === undefined) w.absent(t, 20)
  else {
    const list = w.offsetVector(t + 60, v.conditions.length)
    for (let i = 0; i < v.conditions.length; i++) w.link(list + i * 4, writeReportedCondition(w, v.conditions[i]!))
  }
  if (v.syncMs === undefined) w.absent(t, 22)
  else w.setF64(t + 20, v.syncMs)
  if (v.loopDelayMs === undefined) w.absent(t, 24)
  else w.setF64(t + 28, v.loopDelayMs)
  if (v.recentRttMs === undefined) w.absent(t, 26)
  else w.setF64(t + 36, v.recentRttMs)
  return t
}

export function readGreetMemberResponse(r: BodyReader, t: number): Responses['GreetMember'] {
  const vt = r.vtable(t)
  return {
    memberId: r.fieldU64(t, vt, 6) as never,
    members: r.tables(t, vt, 8, readMember),
    isRemoved: r.fieldU8(t, vt, 10) !== 0,
    majorityRttMs: r.fieldF64(t, vt, 12),
    isUnfit: r.fieldU8(t, vt, 14) !== 0,
    degradation: r.stringOrNone(t, vt, 16),
    machineNames: r.strings(t, vt, 18),
    conditions: r.tables(t, vt, 20, readReportedCondition),
    syncMs: r.fieldF64(t, vt, 22),
    loopDelayMs: r.fieldF64(t, vt, 24),
    recentRttMs: r.fieldF64(t, vt, 26),
  }
}

export function writeSyncRegionsRequest(w: FrameWriter, v: Requests['SyncRegions']): number {
  const t = w.table(layouts.syncRegionsRequestLayout)
  w.setU64(t + 4, v.term)
  w.setU64(t + 12, v.sequence)
  if (v.copyFrom === undefined) w.absent(t, 8)
  else w.bytes(t + 20, v.copyFrom)
  return t
}

export function readSyncRegionsRequest(r: BodyReader, t: number): Requests['SyncRegions'] {
  const vt = r.vtable(t)
  return {
    term: r.fieldU64(t, vt, 4) as never,
    sequence: r.fieldU64(t, vt, 6) as never,
    copyFrom: r.bytesOrNone(t, vt, 8),
  }
}

export function writeSyncRegionsResponse(w: FrameWriter, v: Responses['SyncRegions']): number {
  const t = w.table(layouts.syncRegionsResponseLayout)
  w.absent(t, 4)
  w.setU64(t + 4, v.term)
  w.setU64(t + 12, v.sequence)
  w.setU64(t + 20, v.behind)
  if (v.copyFrom === undefined) w.absent(t, 12)
  else w.bytes(t + 32, v.copyFrom)
  {
    const list = w.offsetVector(t + 36, v.beats.length)
    for (let i = 0; i < v.beats.length; i++) w.link(list + i * 4, writeRegionBeat(w, v.beats[i]!))
  }
  return t
}

export function readSyncRegionsResponse(r: BodyReader, t: number): Responses['SyncRegions'] {
  const vt = r.vtable(t)
  return {
    term: r.fieldU64(t, vt, 6) as never,
    sequence: r.fieldU64(t, vt, 8) as never,
    behind: r.fieldU64(t, vt, 10) as never,
    copyFrom: r.bytesOrNone(t, vt, 12),
    beats: r.tables(t, vt, 14, readRegionBeat),
  }
}

export function writeSyncHeatRequest(w: FrameWriter, v: Requests['SyncHeat']): number {
  const t = w.table(layouts.syncHeatRequestLayout)
  w.setU64(t + 4, v.untilMs)
  return t
}

export function readSyncHeatRequest(r: BodyReader, t: number): Requests['SyncHeat'] {
  const vt = r.vtable(t)
  return {
    untilMs: r.fieldU64(t, vt, 4) as never,
  }
}

export function writeSyncHeatResponse(w: FrameWriter, v: Responses['SyncHeat']): number {
  const t = w.table(layouts.syncHeatResponseLayout)
  w.absent(t, 4)
  if (v.column === undefined) w.absent(t, 6)
  else w.bytes(t + 8, v.column)
  return t
}

export function readSyncHeatResponse(r: BodyReader, t: number): Responses['SyncHeat'] {
  const vt = r.vtable(t)
  return {
    column: r.bytesOrNone(t, vt, 6),
  }
}

export function writeForwardHttpRequest(w: FrameWriter, v: Requests['ForwardHttp']): number {
  const t = w.table(layouts.forwardHttpRequestLayout)
  w.string(t + 4, v.method)
  w.string(t + 8, v.path)
  w.string(t + 12, v.search)
  w.string(t + 16, v.body)
  w.string(t + 20, v.trust)
  w.string(t + 24, v.cursor)
  if (v.sender === undefined) w.absent(t, 16)
  else w.string(t + 28, v.sender)
  return t
}

export function readForwardHttpRequest(r: BodyReader, t: number): Requests['ForwardHttp'] {
  const vt = r.vtable(t)
  return {
    method: r.string(t, vt, 4),
    path: r.string(t, vt, 6),
    search: r.string(t, vt, 8),
    body: r.string(t, vt, 10),
    trust: r.string(t, vt, 12),
    cursor: r.string(t, vt, 14),
    sender: r.stringOrNone(t, vt, 16),
  }
}

export function writeForwardHttpResponse(w: FrameWriter, v: Responses['ForwardHttp']): number {
  const t = w.table(layouts.forwardHttpResponseLayout)
  w.absent(t, 4)
  w.setU32(t + 8, v.code)
  w.string(t + 12, v.contentType)
  w.bytes(t + 16, v.body)
  w.string(t + 20, v.cursor)
  return t
}

export function readForwardHttpResponse(r: BodyReader, t: number): Responses['ForwardHttp'] {
  const vt = r.vtable(t)
  return {
    code: r.fieldU32(t, vt, 6),
    contentType: r.string(t, vt, 8),
    body: r.bytes(t, vt, 10),
    cursor: r.string(t, vt, 12),
  }
}

export function writePlanColumn(w: FrameWriter, v: PlanColumn): number {
  const t = w.table(layouts.planColumnLayout)
  w.setU32(t + 4, v.id)
  w.setU8(t + 8, layouts.valueTypeNumbers[v.type])
  w.setU8(t + 9, v.isHandle ? 1 : 0)
  return t
}

export function readPlanColumn(r: BodyReader, t: number): PlanColumn {
  const vt = r.vtable(t)
  return {
    id: r.fieldU32(t, vt, 4),
    type: layouts.valueTypeNames[r.fieldU8(t, vt, 6)]!,
    isHandle: r.fieldU8(t, vt, 8) !== 0,
  }
}

export function writePlanNode(w: FrameWriter, v: PlanNode): number {
  const t = w.table(layouts.planNodeLayout)
  w.setU8(t + 16, layouts.planNodeKindNumbers[v.kind])
  w.setU8(t + 17, layouts.valueTypeNumbers[v.type])
  w.setU32(t + 4, v.number)
  if (v.signature === undefined) w.absent(t, 10)
  else w.string(t + 8, v.signature)
  if (v.value === undefined) w.absent(t, 12)
  else w.bytes(t + 12, v.value)
  return t
}

export function readPlanNode(r: BodyReader, t: number): PlanNode {
  const vt = r.vtable(t)
  return {
    kind: layouts.planNodeKindNames[r.fieldU8(t, vt, 4)]!,
    type: layouts.valueTypeNames[r.fieldU8(t, vt, 6)]!,
    number: r.fieldU32(t, vt, 8),
    signature: r.stringOrNone(t, vt, 10),
    value: r.bytesOrNone(t, vt, 12),
  }
}

export function writePlanExpression(w: FrameWriter, v: PlanExpression): number {
  const t = w.table(layouts.planExpressionLayout)
  {
    const list = w.offsetVector(t + 4, v.nodes.length)
    for (let i = 0; i < v.nodes.length; i++) w.link(list + i * 4, writePlanNode(w, v.nodes[i]!))
  }
  if (v.aggregate === undefined) w.absent(t, 6)
  else w.string(t + 8, v.aggregate)
  w.setU8(t + 12, v.descending ? 1 : 0)
  return t
}

export function readPlanExpression(r: BodyReader, t: number): PlanExpression {
  const vt = r.vtable(t)
  return {
    nodes: r.tables(t, vt, 4, readPlanNode),
    aggregate: r.stringOrNone(t, vt, 6),
    descending: r.fieldU8(t, vt, 8) !== 0,
  }
}

export function writePlanStep(w: FrameWriter, v: PlanStep): number {
  const t = w.table(layouts.planStepLayout)
  w.setU8(t + 16, layouts.planStepKindNumbers[v.kind])
  {
    const list = w.offsetVector(t + 4, v.expressions.length)
    for (let i = 0; i < v.expressions.length; i++) w.link(list + i * 4, writePlanExpression(w, v.expressions[i]!))
  }
  {
    const list = w.offsetVector(t + 8, v.aggregates.length)
    for (let i = 0; i < v.aggregates.length; i++) w.link(list + i * 4, writePlanExpression(w, v.aggregates[i]!))
  }
  w.setU32(t + 12, v.limit)
  return t
}

export function readPlanStep(r: BodyReader, t: number): PlanStep {
  const vt = r.vtable(t)
  return {
    kind: layouts.planStepKindNames[r.fieldU8(t, vt, 4)]!,
    expressions: r.tables(t, vt, 6, readPlanExpression),
    aggregates: r.tables(t, vt, 8, readPlanExpression),
    limit: r.fieldU32(t, vt, 10),
  }
}

export function writeQueryPlan(w: FrameWriter, v: QueryPlan): number {
  const t = w.table(layouts.queryPlanLayout)
  w.setU8(t + 20, v.isIndex ? 1 : 0)
  w.setU8(t + 21, v.descending ? 1 : 0)
  {
    const list = w.offsetVector(t + 4, v.columns.length)
    for (let i = 0; i < v.columns.length; i++) w.link(list + i * 4, writePlanColumn(w, v.columns[i]!))
  }
  {
    const list = w.offsetVector(t + 8, v.steps.length)
    for (let i = 0; i < v.steps.length; i++) w.link(list + i * 4, writePlanStep(w, v.steps[i]!))
  }
  w.setU32(t + 12, v.scanRowsMax)
  if (v.partsMax === undefined) w.absent(t, 14)
  else w.setU32(t + 16, v.partsMax)
  if (v.isPart === undefined) w.absent(t, 16)
  else w.setU8(t + 22, v.isPart ? 1 : 0)
  return t
}

export function readQueryPlan(r: BodyReader, t: number): QueryPlan {
  const vt = r.vtable(t)
  return {
    isIndex: r.fieldU8(t, vt, 4) !== 0,
    descending: r.fieldU8(t, vt, 6) !== 0,
    columns: r.tables(t, vt, 8, readPlanColumn),
    steps: r.tables(t, vt, 10, readPlanStep),
    scanRowsMax: r.fieldU32(t, vt, 12),
    partsMax: r.fieldU32OrNone(t, vt, 14),
    isPart: r.fieldU8(t, vt, 16) !== 0,
  }
}

export function writeResultColumn(w: FrameWriter, v: ResultColumn): number {
  const t = w.table(layouts.resultColumnLayout)
  if (v.numbers === undefined) w.absent(t, 4)
  else w.bytes(t + 4, v.numbers)
  w.bytes(t + 8, v.ends)
  w.bytes(t + 12, v.data)
  return t
}

export function readResultColumn(r: BodyReader, t: number): ResultColumn {
  const vt = r.vtable(t)
  return {
    numbers: r.bytesOrNone(t, vt, 4),
    ends: r.bytes(t, vt, 6),
    data: r.bytes(t, vt, 8),
  }
}

export function writeResultChunk(w: FrameWriter, v: ResultChunk): number {
  const t = w.table(layouts.resultChunkLayout)
  w.setU32(t + 4, v.rows)
  {
    const list = w.offsetVector(t + 8, v.columns.length)
    for (let i = 0; i < v.columns.length; i++) w.link(list + i * 4, writeResultColumn(w, v.columns[i]!))
  }
  return t
}

export function readResultChunk(r: BodyReader, t: number): ResultChunk {
  const vt = r.vtable(t)
  return {
    rows: r.fieldU32(t, vt, 4),
    columns: r.tables(t, vt, 6, readResultColumn),
  }
}

export function writeQueryResult(w: FrameWriter, v: QueryResult): number {
  const t = w.table(layouts.queryResultLayout)
  {
    const list = w.offsetVector(t + 4, v.chunks.length)
    for (let i = 0; i < v.chunks.length; i++) w.link(list + i * 4, writeResultChunk(w, v.chunks[i]!))
  }
  if (v.failure === undefined) w.absent(t, 6)
  else w.string(t + 8, v.failure)
  if (v.tooLargeAt === undefined) w.absent(t, 8)
  else w.setU32(t + 12, v.tooLargeAt)
  if (v.splitKeys === undefined) w.absent(t, 10)
  else blocks.writeKeys(w, t + 16, v.splitKeys)
  return t
}

export function readQueryResult(r: BodyReader, t: number): QueryResult {
  const vt = r.vtable(t)
  return {
    chunks: r.tables(t, vt, 4, readResultChunk),
    failure: r.stringOrNone(t, vt, 6),
    tooLargeAt: r.fieldU32OrNone(t, vt, 8),
    splitKeys: blocks.readKeys(r, r.target(t, vt, 10)),
  }
}

export function writeQueryRequest(w: FrameWriter, v: Requests['Query']): number {
  const t = w.table(layouts.queryRequestLayout)
  w.link(t + 4, writeRequestContext(w, v.context))
  w.link(t + 8, writeReadAt(w, v.at))
  w.setU32(t + 12, v.keyspace)
  blocks.writeKeys(w, t + 16, v.bounds)
  w.bytes(t + 20, v.plan)
  blocks.writeRows(w, t + 24, v.rows)
  w.setU8(t + 28, v.skipsCache ? 1 : 0)
  return t
}

export function readQueryRequest(r: BodyReader, t: number): Requests['Query'] {
  const vt = r.vtable(t)
  return {
    context: readRequestContext(r, r.target(t, vt, 4)),
    at: readReadAt(r, r.target(t, vt, 6)),
    keyspace: r.fieldU32(t, vt, 8),
    bounds: blocks.readKeys(r, r.target(t, vt, 10))!,
    plan: r.bytes(t, vt, 12),
    rows: blocks.readRows(r, r.target(t, vt, 14))!,
    skipsCache: r.fieldU8(t, vt, 16) !== 0,
  }
}

export function writeQueryResponse(w: FrameWriter, v: Responses['Query']): number {
  const t = w.table(layouts.queryResponseLayout)
  w.absent(t, 4)
  {
    const list = w.offsetVector(t + 8, v.errors.length)
    for (let i = 0; i < v.errors.length; i++) w.link(list + i * 4, writeKeyError(w, v.errors[i]!))
  }
  w.bytes(t + 12, v.result)
  if (v.resume === undefined) w.absent(t, 10)
  else w.bytes(t + 16, v.resume)
  return t
}

export function readQueryResponse(r: BodyReader, t: number): Responses['Query'] {
  const vt = r.vtable(t)
  return {
    errors: r.tables(t, vt, 6, readKeyError),
    result: r.bytes(t, vt, 8),
    resume: r.bytesOrNone(t, vt, 10),
  }
}

export function writeRaftBatch(w: FrameWriter, v: { readonly envelopes: readonly RaftEnvelope[] }): number {
  const t = w.table(layouts.raftBatchLayout)
  raftBlock.writeEnvelopes(w, t + 4, v.envelopes)
  return t
}

export function readRaftBatch(r: BodyReader, t: number): { readonly envelopes: readonly RaftEnvelope[] } {
  const vt = r.vtable(t)
  return {
    envelopes: raftBlock.readEnvelopes(r, r.target(t, vt, 4))!,
  }
}

export function writeGetRegistryResponse(w: FrameWriter, v: Responses['GetRegistry']): number {
  const t = w.table(layouts.getRegistryResponseLayout)
  w.absent(t, 4)
  w.bytes(t + 8, v.registry)
  return t
}

export function readGetRegistryResponse(r: BodyReader, t: number): Responses['GetRegistry'] {
  const vt = r.vtable(t)
  return {
    registry: r.bytes(t, vt, 6),
  }
}

export function writeRestoreRegistryRequest(w: FrameWriter, v: Requests['RestoreRegistry']): number {
  const t = w.table(layouts.restoreRegistryRequestLayout)
  w.bytes(t + 12, v.registry)
  w.setU8(t + 20, v.isCheck ? 1 : 0)
  if (v.renumbers === undefined) w.absent(t, 8)
  else w.setU8(t + 21, v.renumbers ? 1 : 0)
  if (v.unnamedIds === undefined) w.absent(t, 10)
  else w.u64s(t + 16, v.unnamedIds)
  if (v.restoreRun === undefined) w.absent(t, 12)
  else w.setU64(t + 4, v.restoreRun)
  return t
}

export function readRestoreRegistryRequest(r: BodyReader, t: number): Requests['RestoreRegistry'] {
  const vt = r.vtable(t)
  return {
    registry: r.bytes(t, vt, 4),
    isCheck: r.fieldU8(t, vt, 6) !== 0,
    renumbers: r.fieldU8(t, vt, 8) !== 0,
    unnamedIds: r.u64sOrNone(t, vt, 10) as never,
    restoreRun: r.fieldU64OrNone(t, vt, 12) as never,
  }
}

export function writeRestoreRegistryResponse(w: FrameWriter, v: Responses['RestoreRegistry']): number {
  const t = w.table(layouts.restoreRegistryResponseLayout)
  w.absent(t, 4)
  w.strings(t + 8, v.warnings)
  if (v.renumbered === undefined) w.absent(t, 8)
  else w.setU32(t + 12, v.renumbered)
  return t
}

export function readRestoreRegistryResponse(r: BodyReader, t: number): Responses['RestoreRegistry'] {
  const vt = r.vtable(t)
  return {
    warnings: r.strings(t, vt, 6),
    renumbered: r.fieldU32OrNone(t, vt, 8),
  }
}

export function writeGetHistoryRequest(w: FrameWriter, v: Requests['GetHistory']): number {
  const t = w.table(layouts.getHistoryRequestLayout)
  w.setU32(t + 4, v.keyspace)
  return t
}

export function readGetHistoryRequest(r: BodyReader, t: number): Requests['GetHistory'] {
  const vt = r.vtable(t)
  return {
    keyspace: r.fieldU32(t, vt, 4),
  }
}

export function writeGetHistoryResponse(w: FrameWriter, v: Responses['GetHistory']): number {
  const t = w.table(layouts.getHistoryResponseLayout)
  w.absent(t, 4)
  w.setBig(t + 4, v.beganTs)
  w.setBig(t + 12, v.pointTs)
  w.setBig(t + 20, v.tokensFromTs)
  return t
}

export function readGetHistoryResponse(r: BodyReader, t: number): Responses['GetHistory'] {
  const vt = r.vtable(t)
  return {
    beganTs: r.fieldBig(t, vt, 6) as never,
    pointTs: r.fieldBig(t, vt, 8) as never,
    tokensFromTs: r.fieldBig(t, vt, 10) as never,
  }
}

export function writeSyncRegistryRequest(w: FrameWriter, v: Requests['SyncRegistry']): number {
  const t = w.table(layouts.syncRegistryRequestLayout)
  w.setU64(t + 4, v.revision)
  if (v.recoveredMs === undefined) w.absent(t, 6)
  else w.setU64(t + 12, v.recoveredMs)
  return t
}

export function readSyncRegistryRequest(r: BodyReader, t: number): Requests['SyncRegistry'] {
  const vt = r.vtable(t)
  return {
    revision: r.fieldU64(t, vt, 4) as never,
    recoveredMs: r.fieldU64OrNone(t, vt, 6) as never,
  }
}

export function writeSchedulerStatus(w: FrameWriter, v: SchedulerStatus): number {
  const t = w.table(layouts.schedulerStatusLayout)
  w.string(t + 4, v.name)
  w.setU8(t + 16, v.isPaused ? 1 : 0)
  w.setU32(t + 8, v.operators)
  w.string(t + 12, v.verdict)
  return t
}

export function readSchedulerStatus(r: BodyReader, t: number): SchedulerStatus {
  const vt = r.vtable(t)
  return {
    name: r.string(t, vt, 4),
    isPaused: r.fieldU8(t, vt, 6) !== 0,
    operators: r.fieldU32(t, vt, 8),
    verdict: r.string(t, vt, 10),
  }
}

export function writeStoreProgress(w: FrameWriter, v: StoreProgress): number {
  const t = w.table(layouts.storeProgressLayout)
  w.setF64(t + 4, v.percent)
  w.setF64(t + 12, v.secondsLeft)
  return t
}

export function readStoreProgress(r: BodyReader, t: number): StoreProgress {
  const vt = r.vtable(t)
  return {
    percent: r.fieldF64(t, vt, 4),
    secondsLeft: r.fieldF64(t, vt, 6),
  }
}

export function writeStoreStatus(w: FrameWriter, v: StoreStatus): number {
  const t = w.table(layouts.storeStatusLayout)
  w.setU64(t + 4, v.storeId)
  w.string(t + 52, v.state)
  w.string(t + 56, v.liveness)
  w.setU64(t + 12, v.leaders)
  w.setU64(t + 20, v.regions)
  w.setF64(t + 28, v.regionBytes)
  w.setF64(t + 36, v.requests)
  w.setU32(t + 60, v.slowScore)
  w.setU32(t + 64, v.limit)
  w.string(t + 68, v.leaderBar)
  if (v.progress === undefined) w.absent(t, 24)
  else w.link(t + 72, writeStoreProgress(w, v.progress))
  if (v.silentMs === undefined) w.absent(t, 26)
  else w.setU64(t + 44, v.silentMs)
  if (v.isInMaintenance === undefined) w.absent(t, 28)
  else w.setU8(t + 76, v.isInMaintenance ? 1 : 0)
  return t
}

export function readStoreStatus(r: BodyReader, t: number): StoreStatus {
  const vt = r.vtable(t)
  return {
    storeId: r.fieldU64(t, vt, 4) as never,
    state: r.string(t, vt, 6),
    liveness: r.string(t, vt, 8),
    leaders: r.fieldU64(t, vt, 10) as never,
    regions: r.fieldU64(t, vt, 12) as never,
    regionBytes: r.fieldF64(t, vt, 14),
    requests: r.fieldF64(t, vt, 16),
    slowScore: r.fieldU32(t, vt, 18),
    limit: r.fieldU32(t, vt, 20),
    leaderBar: r.string(t, vt, 22),
    progress: r.tableOrNone(t, vt, 24, readStoreProgress),
    silentMs: r.fieldU64OrNone(t, vt, 26) as never,
    isInMaintenance: r.fieldU8(t, vt, 28) !== 0,
  }
}

export function writeSchedulingResponse(w: FrameWriter, v: Responses['GetScheduling']): number {
  const t = w.table(layouts.schedulingResponseLayout)
  w.absent(t, 4)
  w.setU8(t + 24, v.isPaused ? 1 : 0)
  w.string(t + 8, v.unknown)
  {
    const list = w.offsetVector(t + 12, v.schedulers.length)
    for (let i = 0; i < v.schedulers.length; i++) w.link(list + i * 4, writeSchedulerStatus(w, v.schedulers[i]!))
  }
  {
    const list = w.offsetVector(t + 16, v.stores.length)
    for (let i = 0; i < v.stores.length; i++) w.link(list + i * 4, writeStoreStatus(w, v.stores[i]!))
  }
  if (v.hostParents === undefined) w.absent(t, 14)
  else w.strings(t + 20, v.hostParents)
  return t
}

export function readSchedulingResponse(r: BodyReader, t: number): Responses['GetScheduling'] {
  const vt = r.vtable(t)
  return {
    isPaused: r.fieldU8(t, vt, 6) !== 0,
    unknown: r.string(t, vt, 8),
    schedulers: r.tables(t, vt, 10, readSchedulerStatus),
    stores: r.tables(t, vt, 12, readStoreStatus),
    hostParents: r.strings(t, vt, 14),
  }
}

export function writeChangeSchedulingRequest(w: FrameWriter, v: Requests['ChangeScheduling']): number {
  const t = w.table(layouts.changeSchedulingRequestLayout)
  w.string(t + 12, v.action)
  w.string(t + 16, v.scheduler)
  w.bytes(t + 20, v.start)
  w.bytes(t + 24, v.end)
  w.setU64(t + 4, v.storeId)
  w.setU32(t + 28, v.limit)
  return t
}

export function readChangeSchedulingRequest(r: BodyReader, t: number): Requests['ChangeScheduling'] {
  const vt = r.vtable(t)
  return {
    action: r.string(t, vt, 4),
    scheduler: r.string(t, vt, 6),
    start: r.bytes(t, vt, 8),
    end: r.bytes(t, vt, 10),
    storeId: r.fieldU64(t, vt, 12) as never,
    limit: r.fieldU32(t, vt, 14),
  }
}

export function writeOperatorRecord(w: FrameWriter, v: OperatorRecord): number {
  const t = w.table(layouts.operatorRecordLayout)
  w.setU64(t + 4, v.regionId)
  w.string(t + 28, v.name)
  w.string(t + 32, v.by)
  w.string(t + 36, v.reason)
  w.strings(t + 40, v.steps)
  w.setU32(t + 44, v.stepsDone)
  w.string(t + 48, v.status)
  w.string(t + 52, v.detail)
  w.setU64(t + 12, v.startedMsAgo)
  w.setU64(t + 20, v.tookMs)
  return t
}

export function readOperatorRecord(r: BodyReader, t: number): OperatorRecord {
  const vt = r.vtable(t)
  return {
    regionId: r.fieldU64(t, vt, 4) as never,
    name: r.string(t, vt, 6),
    by: r.string(t, vt, 8),
    reason: r.string(t, vt, 10),
    steps: r.strings(t, vt, 12),
    stepsDone: r.fieldU32(t, vt, 14),
    status: r.string(t, vt, 16),
    detail: r.string(t, vt, 18),
    startedMsAgo: r.fieldU64(t, vt, 20) as never,
    tookMs: r.fieldU64(t, vt, 22) as never,
  }
}

export function writeGetOperatorsRequest(w: FrameWriter, v: Requests['GetOperators']): number {
  const t = w.table(layouts.getOperatorsRequestLayout)
  w.u64s(t + 4, v.regionIds)
  return t
}

export function readGetOperatorsRequest(r: BodyReader, t: number): Requests['GetOperators'] {
  const vt = r.vtable(t)
  return {
    regionIds: r.u64s(t, vt, 4) as never,
  }
}

export function writeOperatorsResponse(w: FrameWriter, v: Responses['GetOperators']): number {
  const t = w.table(layouts.operatorsResponseLayout)
  w.absent(t, 4)
  {
    const list = w.offsetVector(t + 8, v.operators.length)
    for (let i = 0; i < v.operators.length; i++) w.link(list + i * 4, writeOperatorRecord(w, v.operators[i]!))
  }
  return t
}

export function readOperatorsResponse(r: BodyReader, t: number): Responses['GetOperators'] {
  const vt = r.vtable(t)
  return {
    operators: r.tables(t, vt, 6, readOperatorRecord),
  }
}

export function writeRejection(w: FrameWriter, v: Rejection): number {
  const t = w.table(layouts.rejectionLayout)
  w.setU64(t + 4, v.regionId)
  w.setU64(t + 12, v.storeId)
  w.string(t + 20, v.reason)
  return t
}

export function readRejection(r: BodyReader, t: number): Rejection {
  const vt = r.vtable(t)
  return {
    regionId: r.fieldU64(t, vt, 4) as never,
    storeId: r.fieldU64(t, vt, 6) as never,
    reason: r.string(t, vt, 8),
  }
}

export function writeDecisionRecord(w: FrameWriter, v: DecisionRecord): number {
  const t = w.table(layouts.decisionRecordLayout)
  w.string(t + 12, v.scheduler)
  w.setU64(t + 4, v.msAgo)
  w.string(t + 16, v.text)
  {
    const list = w.offsetVector(t + 20, v.rejected.length)
    for (let i = 0; i < v.rejected.length; i++) w.link(list + i * 4, writeRejection(w, v.rejected[i]!))
  }
  return t
}

export function readDecisionRecord(r: BodyReader, t: number): DecisionRecord {
  const vt = r.vtable(t)
  return {
    scheduler: r.string(t, vt, 4),
    msAgo: r.fieldU64(t, vt, 6) as never,
    text: r.string(t, vt, 8),
    rejected: r.tables(t, vt, 10, readRejection),
  }
}

export function writeExplainRequest(w: FrameWriter, v: Requests['Explain']): number {
  const t = w.table(layouts.explainRequestLayout)
  w.string(t + 4, v.subject)
  w.string(t + 8, v.name)
  return t
}

export function readExplainRequest(r: BodyReader, t: number): Requests['Explain'] {
  const vt = r.vtable(t)
  return {
    subject: r.string(t, vt, 4),
    name: r.string(t, vt, 6),
  }
}

export function writeExplainResponse(w: FrameWriter, v: Responses['Explain']): number {
  const t = w.table(layouts.explainResponseLayout)
  w.absent(t, 4)
  w.strings(t + 8, v.facts)
  w.strings(t + 12, v.obstacles)
  {
    const list = w.offsetVector(t + 16, v.decisions.length)
    for (let i = 0; i < v.decisions.length; i++) w.link(list + i * 4, writeDecisionRecord(w, v.decisions[i]!))
  }
  if (v.obstacleKinds === undefined) w.absent(t, 12)
  else w.strings(t + 20, v.obstacleKinds)
  if (v.stoppedMembers === undefined) w.absent(t, 14)
  else w.strings(t + 24, v.stoppedMembers)
  return t
}

export function readExplainResponse(r: BodyReader, t: number): Responses['Explain'] {
  const vt = r.vtable(t)
  return {
    facts: r.strings(t, vt, 6),
    obstacles: r.strings(t, vt, 8),
    decisions: r.tables(t, vt, 10, readDecisionRecord),
    obstacleKinds: r.strings(t, vt, 12),
    stoppedMembers: r.strings(t, vt, 14),
  }
}

export function writeScatterRegionsRequest(w: FrameWriter, v: Requests['ScatterRegions']): number {
  const t = w.table(layouts.scatterRegionsRequestLayout)
  w.u64s(t + 4, v.regionIds)
  w.string(t + 8, v.group)
  if (v.holder === undefined) w.absent(t, 8)
  else w.string(t + 12, v.holder)
  return t
}

export function readScatterRegionsRequest(r: BodyReader, t: number): Requests['ScatterRegions'] {
  const vt = r.vtable(t)
  return {
    regionIds: r.u64s(t, vt, 4) as never,
    group: r.string(t, vt, 6),
    holder: r.stringOrNone(t, vt, 8),
  }
}

export function writeScatterRegionsResponse(w: FrameWriter, v: Responses['ScatterRegions']): number {
  const t = w.table(layouts.scatterRegionsResponseLayout)
  w.absent(t, 4)
  {
    const list = w.offsetVector(t + 8, v.refused.length)
    for (let i = 0; i < v.refused.length; i++) w.link(list + i * 4, writeRejection(w, v.refused[i]!))
  }
  return t
}

export function readScatterRegionsResponse(r: BodyReader, t: number): Responses['ScatterRegions'] {
  const vt = r.vtable(t)
  return {
    refused: r.tables(t, vt, 6, readRejection),
  }
}

export function writeHotRegion(w: FrameWriter, v: HotRegion): number {
  const t = w.table(layouts.hotRegionLayout)
  w.setU64(t + 4, v.regionId)
  w.setU64(t + 12, v.storeId)
  w.setU64(t + 20, v.reads)
  w.setU64(t + 28, v.writes)
  w.setU64(t + 36, v.writtenBytes)
  return t
}

export function readHotRegion(r: BodyReader, t: number): HotRegion {
  const vt = r.vtable(t)
  return {
    regionId: r.fieldU64(t, vt, 4) as never,
    storeId: r.fieldU64(t, vt, 6) as never,
    reads: r.fieldU64(t, vt, 8) as never,
    writes: r.fieldU64(t, vt, 10) as never,
    writtenBytes: r.fieldU64(t, vt, 12) as never,
  }
}

export function writeHotRegionsResponse(w: FrameWriter, v: Responses['GetHotRegions']): number {
  const t = w.table(layouts.hotRegionsResponseLayout)
  w.absent(t, 4)
  {
    const list = w.offsetVector(t + 8, v.regions.length)
    for (let i = 0; i < v.regions.length; i++) w.link(list + i * 4, writeHotRegion(w, v.regions[i]!))
  }
  return t
}

export function readHotRegionsResponse(r: BodyReader, t: number): Responses['GetHotRegions'] {
  const vt = r.vtable(t)
  return {
    regions: r.tables(t, vt, 6, readHotRegion),
  }
}

export function writeSnapshotBeginRequest(w: FrameWriter, v: Requests['SnapshotBegin']): number {
  const t = w.table(layouts.snapshotBeginRequestLayout)
  w.setU64(t + 4, v.regionId)
  raftBlock.writeEnvelope(w, t + 20, v.envelope)
  w.string(t + 24, v.snapshotId)
  w.setU64(t + 12, v.totalBytes)
  if (v.isDelegated === undefined) w.absent(t, 12)
  else w.setU8(t + 28, v.isDelegated ? 1 : 0)
  return t
}

export function readSnapshotBeginRequest(r: BodyReader, t: number): Requests['SnapshotBegin'] {
  const vt = r.vtable(t)
  return {
    regionId: r.fieldU64(t, vt, 4) as never,
    envelope: raftBlock.readEnvelope(r, r.target(t, vt, 6))!,
    snapshotId: r.string(t, vt, 8),
    totalBytes: r.fieldU64(t, vt, 10) as never,
    isDelegated: r.fieldU8(t, vt, 12) !== 0,
  }
}

export function writeSnapshotChunkRequest(w: FrameWriter, v: Requests['SnapshotChunk']): number {
  const t = w.table(layouts.snapshotChunkRequestLayout)
  w.string(t + 12, v.snapshotId)
  w.setU64(t + 4, v.sequence)
  w.bytes(t + 16, v.rows)
  w.setU32(t + 20, v.crc32c)
  return t
}

export function readSnapshotChunkRequest(r: BodyReader, t: number): Requests['SnapshotChunk'] {
  const vt = r.vtable(t)
  return {
    snapshotId: r.string(t, vt, 4),
    sequence: r.fieldU64(t, vt, 6) as never,
    rows: r.bytes(t, vt, 8),
    crc32c: r.fieldU32(t, vt, 10),
  }
}

export function writeSnapshotEndRequest(w: FrameWriter, v: Requests['SnapshotEnd']): number {
  const t = w.table(layouts.snapshotEndRequestLayout)
  w.string(t + 12, v.snapshotId)
  w.setU64(t + 4, v.chunks)
  w.setU32(t + 16, v.crc32c)
  return t
}

export function readSnapshotEndRequest(r: BodyReader, t: number): Requests['SnapshotEnd'] {
  const vt = r.vtable(t)
  return {
    snapshotId: r.string(t, vt, 4),
    chunks: r.fieldU64(t, vt, 6) as never,
    crc32c: r.fieldU32(t, vt, 8),
  }
}

export function writeWarmLogRequest(w: FrameWriter, v: Requests['WarmLog']): number {
  const t = w.table(layouts.warmLogRequestLayout)
  w.setU64(t + 4, v.regionId)
  w.setU64(t + 12, v.fromIndex)
  return t
}

export function readWarmLogRequest(r: BodyReader, t: number): Requests['WarmLog'] {
  const vt = r.vtable(t)
  return {
    regionId: r.fieldU64(t, vt, 4) as never,
    fromIndex: r.fieldU64(t, vt, 6) as never,
  }
}

export function writeGetLogNeedsRequest(w: FrameWriter, v: Requests['GetLogNeeds']): number {
  const t = w.table(layouts.getLogNeedsRequestLayout)
  w.u64s(t + 4, v.regionIds)
  return t
}

export function readGetLogNeedsRequest(r: BodyReader, t: number): Requests['GetLogNeeds'] {
  const vt = r.vtable(t)
  return {
    regionIds: r.u64s(t, vt, 4) as never,
  }
}

export function writeGetLogNeedsResponse(w: FrameWriter, v: Responses['GetLogNeeds']): number {
  const t = w.table(layouts.getLogNeedsResponseLayout)
  w.absent(t, 4)
  w.u64s(t + 8, v.firstIndexes)
  return t
}

export function readGetLogNeedsResponse(r: BodyReader, t: number): Responses['GetLogNeeds'] {
  const vt = r.vtable(t)
  return {
    firstIndexes: r.u64s(t, vt, 6) as never,
  }
}

export function writeDelegateSnapshotRequest(w: FrameWriter, v: Requests['DelegateSnapshot']): number {
  const t = w.table(layouts.delegateSnapshotRequestLayout)
  raftBlock.writeEnvelope(w, t + 4, v.envelope)
  w.string(t + 8, v.snapshotId)
  w.setU8(t + 12, v.isFirst ? 1 : 0)
  w.setU8(t + 13, v.hasLeisure ? 1 : 0)
  return t
}

export function readDelegateSnapshotRequest(r: BodyReader, t: number): Requests['DelegateSnapshot'] {
  const vt = r.vtable(t)
  return {
    envelope: raftBlock.readEnvelope(r, r.target(t, vt, 4))!,
    snapshotId: r.string(t, vt, 6),
    isFirst: r.fieldU8(t, vt, 8) !== 0,
    hasLeisure: r.fieldU8(t, vt, 10) !== 0,
  }
}

export function writeDelegateSnapshotResponse(w: FrameWriter, v: Responses['DelegateSnapshot']): number {
  const t = w.table(layouts.delegateSnapshotResponseLayout)
  w.absent(t, 4)
  w.setU8(t + 16, v.isDone ? 1 : 0)
  w.setU64(t + 4, v.sentBytes)
  return t
}

export function readDelegateSnapshotResponse(r: BodyReader, t: number): Responses['DelegateSnapshot'] {
  const vt = r.vtable(t)
  return {
    isDone: r.fieldU8(t, vt, 6) !== 0,
    sentBytes: r.fieldU64(t, vt, 8) as never,
  }
}

export function writeSurveyStoreRequest(w: FrameWriter, v: Requests['SurveyStore']): number {
  const t = w.table(layouts.surveyStoreRequestLayout)
  w.setU64(t + 4, v.generation)
  w.setU64(t + 12, v.afterRegionId)
  return t
}

export function readSurveyStoreRequest(r: BodyReader, t: number): Requests['SurveyStore'] {
  const vt = r.vtable(t)
  return {
    generation: r.fieldU64(t, vt, 4) as never,
    afterRegionId: r.fieldU64(t, vt, 6) as never,
  }
}

export function writeSurveyStoreResponse(w: FrameWriter, v: Responses['SurveyStore']): number {
  const t = w.table(layouts.surveyStoreResponseLayout)
  w.absent(t, 4)
  w.setBig(t + 4, v.clusterId)
  w.link(t + 96, writeStoreMeta(w, v.store))
  w.setU64(t + 12, v.incarnation)
  w.setU64(t + 20, v.generation)
  w.strings(t + 100, v.pdAnswers)
  {
    const list = w.offsetVector(t + 104, v.knownStores.length)
    for (let i = 0; i < v.knownStores.length; i++) w.link(list + i * 4, writeStoreMeta(w, v.knownStores[i]!))
  }
  w.setU64(t + 28, v.idMax)
  w.setU64(t + 36, v.timestampMs)
  blocks.writeRegions(w, t + 108, v.regions)
  w.setU8(t + 120, v.more ? 1 : 0)
  w.setBig(t + 44, v.features)
  w.setBig(t + 52, v.safePoint)
  if (v.historySinceMs === undefined) w.absent(t, 30)
  else w.setU64(t + 60, v.historySinceMs)
  if (v.tsoGapsMs === undefined) w.absent(t, 32)
  else w.u64s(t + 112, v.tsoGapsMs)
  if (v.hadLogTask === undefined) w.absent(t, 34)
  else w.setU8(t + 121, v.hadLogTask ? 1 : 0)
  if (v.tsoBoundMs === undefined) w.absent(t, 36)
  else w.setU64(t + 68, v.tsoBoundMs)
  if (v.rewoundMs === undefined) w.absent(t, 38)
  else w.setU64(t + 76, v.rewoundMs)
  if (v.registry === undefined) w.absent(t, 40)
  else w.bytes(t + 116, v.registry)
  if (v.recoveredMs === undefined) w.absent(t, 42)
  else w.setU64(t + 84, v.recoveredMs)
  return t
}

export function readSurveyStoreResponse(r: BodyReader, t: number): Responses['SurveyStore'] {
  const vt = r.vtable(t)
  return {
    clusterId: r.fieldBig(t, vt, 6) as never,
    store: readStoreMeta(r, r.target(t, vt, 8)),
    incarnation: r.fieldU64(t, vt, 10) as never,
    generation: r.fieldU64(t, vt, 12) as never,
    pdAnswers: r.strings(t, vt, 14),
    knownStores: r.tables(t, vt, 16, readStoreMeta),
    idMax: r.fieldU64(t, vt, 18) as never,
    timestampMs: r.fieldU64(t, vt, 20) as never,
    regions: blocks.readRegions(r, r.target(t, vt, 22))!,
    more: r.fieldU8(t, vt, 24) !== 0,
    features: r.fieldBig(t, vt, 26) as never,
    safePoint: r.fieldBig(t, vt, 28) as never,
    historySinceMs: r.fieldU64OrNone(t, vt, 30) as never,
    tsoGapsMs: r.u64sOrNone(t, vt, 32) as never,
    hadLogTask: r.fieldU8(t, vt, 34) !== 0,
    tsoBoundMs: r.fieldU64OrNone(t, vt, 36) as never,
    rewoundMs: r.fieldU64OrNone(t, vt, 38) as never,
    registry: r.bytesOrNone(t, vt, 40),
    recoveredMs: r.fieldU64OrNone(t, vt, 42) as never,
  }
}

export function writeReportSyncedRequest(w: FrameWriter, v: Requests['ReportSynced']): number {
  const t = w.table(layouts.reportSyncedRequestLayout)
  w.setU64(t + 4, v.incarnation)
  w.setU64(t + 12, v.count)
  return t
}

export function readReportSyncedRequest(r: BodyReader, t: number): Requests['ReportSynced'] {
  const vt = r.vtable(t)
  return {
    incarnation: r.fieldU64(t, vt, 4) as never,
    count: r.fieldU64(t, vt, 6) as never,
  }
}

export function writeWitnessStore(w: FrameWriter, v: plain.WitnessStore): number {
  const t = w.table(layouts.witnessStoreLayout)
  w.setU64(t + 4, v.storeId)
  w.string(t + 12, v.address)
  return t
}

export function readWitnessStore(r: BodyReader, t: number): plain.WitnessStore {
  const vt = r.vtable(t)
  return {
    storeId: r.fieldU64(t, vt, 4) as never,
    address: r.string(t, vt, 6),
  }
}

export function writeReportSyncedResponse(w: FrameWriter, v: Responses['ReportSynced']): number {
  const t = w.table(layouts.reportSyncedResponseLayout)
  w.absent(t, 4)
  w.setU64(t + 4, v.incarnation)
  w.setU64(t + 12, v.count)
  {
    const list = w.offsetVector(t + 24, v.stores.length)
    for (let i = 0; i < v.stores.length; i++) w.link(list + i * 4, writeWitnessStore(w, v.stores[i]!))
  }
  return t
}

export function readReportSyncedResponse(r: BodyReader, t: number): Responses['ReportSynced'] {
  const vt = r.vtable(t)
  return {
    incarnation: r.fieldU64(t, vt, 6) as never,
    count: r.fieldU64(t, vt, 8) as never,
    stores: r.tables(t, vt, 10, readWitnessStore),
  }
}

export function writeLockInfo(w: FrameWriter, v: LockInfo): number {
  const t = w.table(layouts.lockInfoLayout)
  w.bytes(t + 44, v.primaryLock)
  w.setBig(t + 4, v.lockVersion)
  w.bytes(t + 48, v.key)
  w.setBig(t + 12, v.lockTtl)
  w.setBig(t + 20, v.txnSize)
  w.setU8(t + 56, layouts.lockedByNumbers[v.lockType])
  w.setBig(t + 28, v.lockForUpdateTs)
  w.setU8(t + 57, v.useAsyncCommit ? 1 : 0)
  w.setBig(t + 36, v.minCommitTs)
  blocks.writeKeys(w, t + 52, v.secondaries)
  if (v.isGuarded === undefined) w.absent(t, 24)
  else w.setU8(t + 58, v.isGuarded ? 1 : 0)
  return t
}

export function readLockInfo(r: BodyReader, t: number): LockInfo {
  const vt = r.vtable(t)
  return {
    primaryLock: r.bytes(t, vt, 4),
    lockVersion: r.fieldBig(t, vt, 6) as never,
    key: r.bytes(t, vt, 8),
    lockTtl: r.fieldBig(t, vt, 10) as never,
    txnSize: r.fieldBig(t, vt, 12) as never,
    lockType: layouts.lockedByNames[r.fieldU8(t, vt, 14)]!,
    lockForUpdateTs: r.fieldBig(t, vt, 16) as never,
    useAsyncCommit: r.fieldU8(t, vt, 18) !== 0,
    minCommitTs: r.fieldBig(t, vt, 20) as never,
    secondaries: blocks.readKeys(r, r.target(t, vt, 22))!,
    isGuarded: r.fieldU8(t, vt, 24) !== 0,
  }
}

export function writeWaitForEntry(w: FrameWriter, v: WaitForEntry): number {
  const t = w.table(layouts.waitForEntryLayout)
  w.setBig(t + 4, v.txn)
  w.setBig(t + 12, v.waitForTxn)
  w.bytes(t + 20, v.key)
  if (v.tag === undefined) w.absent(t, 10)
  else w.bytes(t + 24, v.tag)
  return t
}

export function readWaitForEntry(r: BodyReader, t: number): WaitForEntry {
  const vt = r.vtable(t)
  return {
    txn: r.fieldBig(t, vt, 4) as never,
    waitForTxn: r.fieldBig(t, vt, 6) as never,
    key: r.bytes(t, vt, 8),
    tag: r.bytesOrNone(t, vt, 10),
  }
}

export interface FlatKeyError {
  readonly kind: layouts.KeyErrorKindName
  readonly lock: LockInfo | undefined
  readonly key: Uint8Array | undefined
  readonly primary: Uint8Array | undefined
  readonly startTs: bigint | undefined
  readonly commitTs: bigint | undefined
  readonly conflictTs: bigint | undefined
  readonly minCommitTs: bigint | undefined
  readonly conflict: layouts.ConflictReasonName
  readonly assertion: layouts.AssertionName
  readonly cause: layouts.AbortCauseName
  readonly detail: string | undefined
  readonly waitChain: readonly WaitForEntry[]
}

export function writeKeyError(w: FrameWriter, union: KeyError): number {
  const v: FlatKeyError = flattenKeyError(union)
  const t = w.table(layouts.keyErrorLayout)
  w.setU8(t + 56, layouts.keyErrorKindNumbers[v.kind])
  if (v.lock === undefined) w.absent(t, 6)
  else w.link(t + 36, writeLockInfo(w, v.lock))
  if (v.key === undefined) w.absent(t, 8)
  else w.bytes(t + 40, v.key)
  if (v.primary === undefined) w.absent(t, 10)
  else w.bytes(t + 44, v.primary)
  if (v.startTs === undefined) w.absent(t, 12)
  else w.setBig(t + 4, v.startTs)
  if (v.commitTs === undefined) w.absent(t, 14)
  else w.setBig(t + 12, v.commitTs)
  if (v.conflictTs === undefined) w.absent(t, 16)
  else w.setBig(t + 20, v.conflictTs)
  if (v.minCommitTs === undefined) w.absent(t, 18)
  else w.setBig(t + 28, v.minCommitTs)
  w.setU8(t + 57, layouts.conflictReasonNumbers[v.conflict])
  w.setU8(t + 58, layouts.assertionNumbers[v.assertion])
  w.setU8(t + 59, layouts.abortCauseNumbers[v.cause])
  if (v.detail === undefined) w.absent(t, 26)
  else w.string(t + 48, v.detail)
  {
    const list = w.offsetVector(t + 52, v.waitChain.length)
    for (let i = 0; i < v.waitChain.length; i++) w.link(list + i * 4, writeWaitForEntry(w, v.waitChain[i]!))
  }
  return t
}

export function readKeyError(r: BodyReader, t: number): KeyError {
  const vt = r.vtable(t)
  const flat: FlatKeyError = {
    kind: layouts.keyErrorKindNames[r.fieldU8(t, vt, 4)]!,
    lock: r.tableOrNone(t, vt, 6, readLockInfo),
    key: r.bytesOrNone(t, vt, 8),
    primary: r.bytesOrNone(t, vt, 10),
    startTs: r.fieldBigOrNone(t, vt, 12) as never,
    commitTs: r.fieldBigOrNone(t, vt, 14) as never,
    conflictTs: r.fieldBigOrNone(t, vt, 16) as never,
    minCommitTs: r.fieldBigOrNone(t, vt, 18) as never,
    conflict: layouts.conflictReasonNames[r.fieldU8(t, vt, 20)]!,
    assertion: layouts.assertionNames[r.fieldU8(t, vt, 22)]!,
    cause: layouts.abortCauseNames[r.fieldU8(t, vt, 24)]!,
    detail: r.stringOrNone(t, vt, 26),
    waitChain: r.tables(t, vt, 28, readWaitForEntry),
  }
  return restoreKeyError(flat)
}

export function writeReadAt(w: FrameWriter, v: ReadAt): number {
  const t = w.table(layouts.readAtLayout)
  w.setBig(t + 4, v.ts)
  w.setU8(t + 20, layouts.isolationNumbers[v.isolation])
  txnBlocks.writeTimestamps(w, t + 12, v.resolvedLocks)
  txnBlocks.writeTimestamps(w, t + 16, v.committedLocks)
  w.setU8(t + 21, v.isReplicaRead ? 1 : 0)
  w.setU8(t + 22, v.needCommitTs ? 1 : 0)
  if (v.isEstimated === undefined) w.absent(t, 16)
  else w.setU8(t + 23, v.isEstimated ? 1 : 0)
  if (v.isIssued === undefined) w.absent(t, 18)
  else w.setU8(t + 24, v.isIssued ? 1 : 0)
  if (v.checksDestructions === undefined) w.absent(t, 20)
  else w.setU8(t + 25, v.checksDestructions ? 1 : 0)
  return t
}

export function readReadAt(r: BodyReader, t: number): ReadAt {
  const vt = r.vtable(t)
  return {
    ts: r.fieldBig(t, vt, 4) as never,
    isolation: layouts.isolationNames[r.fieldU8(t, vt, 6)]!,
    resolvedLocks: txnBlocks.readTimestamps(r, r.target(t, vt, 8))!,
    committedLocks: txnBlocks.readTimestamps(r, r.target(t, vt, 10))!,
    isReplicaRead: r.fieldU8(t, vt, 12) !== 0,
    needCommitTs: r.fieldU8(t, vt, 14) !== 0,
    isEstimated: r.fieldU8(t, vt, 16) !== 0,
    isIssued: r.fieldU8(t, vt, 18) !== 0,
    checksDestructions: r.fieldU8(t, vt, 20) !== 0,
  }
}

export function writeReadStatistics(w: FrameWriter, v: ReadStatistics): number {
  const t = w.table(layouts.readStatisticsLayout)
  w.setU64(t + 4, v.processedVersions)
  w.setU64(t + 12, v.processedVersionsSize)
  w.setU64(t + 20, v.totalVersions)
  return t
}

export function readReadStatistics(r: BodyReader, t: number): ReadStatistics {
  const vt = r.vtable(t)
  return {
    processedVersions: r.fieldU64(t, vt, 4) as never,
    processedVersionsSize: r.fieldU64(t, vt, 6) as never,
    totalVersions: r.fieldU64(t, vt, 8) as never,
  }
}

export function writeKvGetRequest(w: FrameWriter, v: Requests['KvGet']): number {
  const t = w.table(layouts.kvGetRequestLayout)
  w.link(t + 4, writeRequestContext(w, v.context))
  w.link(t + 8, writeReadAt(w, v.at))
  blocks.writeKeys(w, t + 12, v.keys)
  if (v.obtainsTs === undefined) w.absent(t, 10)
  else w.setU8(t + 16, v.obtainsTs ? 1 : 0)
  return t
}

export function readKvGetRequest(r: BodyReader, t: number): Requests['KvGet'] {
  const vt = r.vtable(t)
  return {
    context: readRequestContext(r, r.target(t, vt, 4)),
    at: readReadAt(r, r.target(t, vt, 6)),
    keys: blocks.readKeys(r, r.target(t, vt, 8))!,
    obtainsTs: r.fieldU8(t, vt, 10) !== 0,
  }
}

export function writeKvGetResponse(w: FrameWriter, v: Responses['KvGet']): number {
  const t = w.table(layouts.kvGetResponseLayout)
  w.absent(t, 4)
  blocks.writeRows(w, t + 16, v.rows)
  txnBlocks.writeTimestamps(w, t + 20, v.commitTs)
  {
    const list = w.offsetVector(t + 24, v.errors.length)
    for (let i = 0; i < v.errors.length; i++) w.link(list + i * 4, writeKeyError(w, v.errors[i]!))
  }
  w.setU32(t + 28, v.keysRead)
  w.link(t + 32, writeReadStatistics(w, v.statistics))
  if (v.waterfall === undefined) w.absent(t, 16)
  else w.link(t + 36, writeWaterfall(w, v.waterfall))
  if (v.readTs === undefined) w.absent(t, 18)
  else w.setBig(t + 4, v.readTs)
  return t
}

export function readKvGetResponse(r: BodyReader, t: number): Responses['KvGet'] {
  const vt = r.vtable(t)
  return {
    rows: blocks.readRows(r, r.target(t, vt, 6))!,
    commitTs: txnBlocks.readTimestamps(r, r.target(t, vt, 8))!,
    errors: r.tables(t, vt, 10, readKeyError),
    keysRead: r.fieldU32(t, vt, 12),
    statistics: readReadStatistics(r, r.target(t, vt, 14)),
    waterfall: r.tableOrNone(t, vt, 16, readWaterfall),
    readTs: r.fieldBigOrNone(t, vt, 18) as never,
  }
}

export function writeKvScanRequest(w: FrameWriter, v: Requests['KvScan']): number {
  const t = w.table(layouts.kvScanRequestLayout)
  w.link(t + 4, writeRequestContext(w, v.context))
  w.link(t + 8, writeReadAt(w, v.at))
  w.bytes(t + 12, v.start)
  w.bytes(t + 16, v.end)
  w.setU8(t + 28, v.isReverse ? 1 : 0)
  w.setU32(t + 20, v.rowsMax)
  w.setU8(t + 29, v.keysOnly ? 1 : 0)
  w.setU32(t + 24, v.sampleStep)
  if (v.obtainsTs === undefined) w.absent(t, 20)
  else w.setU8(t + 30, v.obtainsTs ? 1 : 0)
  return t
}

export function readKvScanRequest(r: BodyReader, t: number): Requests['KvScan'] {
  const vt = r.vtable(t)
  return {
    context: readRequestContext(r, r.target(t, vt, 4)),
    at: readReadAt(r, r.target(t, vt, 6)),
    start: r.bytes(t, vt, 8),
    end: r.bytes(t, vt, 10),
    isReverse: r.fieldU8(t, vt, 12) !== 0,
    rowsMax: r.fieldU32(t, vt, 14),
    keysOnly: r.fieldU8(t, vt, 16) !== 0,
    sampleStep: r.fieldU32(t, vt, 18),
    obtainsTs: r.fieldU8(t, vt, 20) !== 0,
  }
}

export function writeKvScanResponse(w: FrameWriter, v: Responses['KvScan']): number {
  const t = w.table(layouts.kvScanResponseLayout)
  w.absent(t, 4)
  blocks.writeRows(w, t + 16, v.rows)
  txnBlocks.writeTimestamps(w, t + 20, v.commitTs)
  {
    const list = w.offsetVector(t + 24, v.errors.length)
    for (let i = 0; i < v.errors.length; i++) w.link(list + i * 4, writeKeyError(w, v.errors[i]!))
  }
  if (v.resume === undefined) w.absent(t, 12)
  else w.bytes(t + 28, v.resume)
  w.link(t + 32, writeReadStatistics(w, v.statistics))
  if (v.readTs === undefined) w.absent(t, 16)
  else w.setBig(t + 4, v.readTs)
  return t
}

export function readKvScanResponse(r: BodyReader, t: number): Responses['KvScan'] {
  const vt = r.vtable(t)
  return {
    rows: blocks.readRows(r, r.target(t, vt, 6))!,
    commitTs: txnBlocks.readTimestamps(r, r.target(t, vt, 8))!,
    errors: r.tables(t, vt, 10, readKeyError),
    resume: r.bytesOrNone(t, vt, 12),
    statistics: readReadStatistics(r, r.target(t, vt, 14)),
    readTs: r.fieldBigOrNone(t, vt, 16) as never,
  }
}

export function writeKvPrewriteRequest(w: FrameWriter, v: Requests['KvPrewrite']): number {
  const t = w.table(layouts.kvPrewriteRequestLayout)
  w.link(t + 76, writeRequestContext(w, v.context))
  txnBlocks.writeMutations(w, t + 80, v.mutations)
  w.bytes(t + 84, v.primary)
  w.setBig(t + 4, v.startTs)
  w.setBig(t + 12, v.forUpdateTs)
  w.setU8(t + 108, v.skipConstraintCheck ? 1 : 0)
  w.setU8(t + 109, v.isRetryRequest ? 1 : 0)
  w.setU8(t + 110, layouts.assertionLevelNumbers[v.assertionLevel])
  w.setBig(t + 20, v.generation)
  w.setBig(t + 28, v.lockTtl)
  w.setBig(t + 36, v.txnSize)
  w.setBig(t + 44, v.minCommitTs)
  w.setBig(t + 52, v.maxCommitTs)
  if (v.secondaries === undefined) w.absent(t, 30)
  else blocks.writeKeys(w, t + 88, v.secondaries)
  w.setU8(t + 111, v.tryOnePc ? 1 : 0)
  w.setBig(t + 60, v.txnSource)
  if (v.waitMs === undefined) w.absent(t, 36)
  else w.setU32(t + 92, v.waitMs)
  if (v.obtainsTs === undefined) w.absent(t, 38)
  else w.setU8(t + 112, v.obtainsTs ? 1 : 0)
  if (v.readTs === undefined) w.absent(t, 40)
  else w.setBig(t + 68, v.readTs)
  if (v.readKeys === undefined) w.absent(t, 42)
  else blocks.writeKeys(w, t + 96, v.readKeys)
  if (v.readBounds === undefined) w.absent(t, 44)
  else blocks.writeKeys(w, t + 100, v.readBounds)
  if (v.readRegions === undefined) w.absent(t, 46)
  else {
    const list = w.offsetVector(t + 104, v.readRegions.length)
    for (let i = 0; i < v.readRegions.length; i++) w.link(list + i * 4, writeReadRegion(w, v.readRegions[i]!))
  }
  return t
}

export function readKvPrewriteRequest(r: BodyReader, t: number): Requests['KvPrewrite'] {
  const vt = r.vtable(t)
  return {
    context: readRequestContext(r, r.target(t, vt, 4)),
    mutations: txnBlocks.readMutations(r, r.target(t, vt, 6))!,
    primary: r.bytes(t, vt, 8),
    startTs: r.fieldBig(t, vt, 10) as never,
    forUpdateTs: r.fieldBig(t, vt, 12) as never,
    skipConstraintCheck: r.fieldU8(t, vt, 14) !== 0,
    isRetryRequest: r.fieldU8(t, vt, 16) !== 0,
    assertionLevel: layouts.assertionLevelNames[r.fieldU8(t, vt, 18)]!,
    generation: r.fieldBig(t, vt, 20) as never,
    lockTtl: r.fieldBig(t, vt, 22) as never,
    txnSize: r.fieldBig(t, vt, 24) as never,
    minCommitTs: r.fieldBig(t, vt, 26) as never,
    maxCommitTs: r.fieldBig(t, vt, 28) as never,
    secondaries: blocks.readKeys(r, r.target(t, vt, 30)),
    tryOnePc: r.fieldU8(t, vt, 32) !== 0,
    txnSource: r.fieldBig(t, vt, 34) as never,
    waitMs: r.fieldU32OrNone(t, vt, 36),
    obtainsTs: r.fieldU8(t, vt, 38) !== 0,
    readTs: r.fieldBigOrNone(t, vt, 40) as never,
    readKeys: blocks.readKeys(r, r.target(t, vt, 42)),
    readBounds: blocks.readKeys(r, r.target(t, vt, 44)),
    readRegions: r.tables(t, vt, 46, readReadRegion),
  }
}

export function writeReadRegion(w: FrameWriter, v: NonNullable<Requests['KvPrewrite']['readRegions']>[number]): number {
  const t = w.table(layouts.readRegionLayout)
  w.setU64(t + 4, v.regionId)
  writeEpoch(w, t + 12, v.epoch)
  w.setU64(t + 28, v.peerId)
  w.setU64(t + 36, v.storeId)
  w.setU32(t + 44, v.keys)
  w.setU32(t + 48, v.ranges)
  return t
}

export function readReadRegion(r: BodyReader, t: number): NonNullable<Requests['KvPrewrite']['readRegions']>[number] {
  const vt = r.vtable(t)
  return {
    regionId: r.fieldU64(t, vt, 4) as never,
    epoch: readEpoch(r, r.struct(t, vt, 6)),
    peerId: r.fieldU64(t, vt, 8) as never,
    storeId: r.fieldU64(t, vt, 10) as never,
    keys: r.fieldU32(t, vt, 12),
    ranges: r.fieldU32(t, vt, 14),
  }
}

export function writeKvPrewriteResponse(w: FrameWriter, v: Responses['KvPrewrite']): number {
  const t = w.table(layouts.kvPrewriteResponseLayout)
  w.absent(t, 4)
  {
    const list = w.offsetVector(t + 24, v.errors.length)
    for (let i = 0; i < v.errors.length; i++) w.link(list + i * 4, writeKeyError(w, v.errors[i]!))
  }
  w.setBig(t + 4, v.minCommitTs)
  w.setBig(t + 12, v.onePcCommitTs)
  return t
}

export function readKvPrewriteResponse(r: BodyReader, t: number): Responses['KvPrewrite'] {
  const vt = r.vtable(t)
  return {
    errors: r.tables(t, vt, 6, readKeyError),
    minCommitTs: r.fieldBig(t, vt, 8) as never,
    onePcCommitTs: r.fieldBig(t, vt, 10) as never,
  }
}

export function writeLockKey(w: FrameWriter, v: Requests['KvPessimisticLock']['keys'][number]): number {
  const t = w.table(layouts.lockKeyLayout)
  w.bytes(t + 4, v.key)
  w.setU8(t + 8, v.shouldNotExist ? 1 : 0)
  return t
}

export function readLockKey(r: BodyReader, t: number): Requests['KvPessimisticLock']['keys'][number] {
  const vt = r.vtable(t)
  return {
    key: r.bytes(t, vt, 4),
    shouldNotExist: r.fieldU8(t, vt, 6) !== 0,
  }
}

export function writeLockedKey(w: FrameWriter, v: LockedKeyAnswer): number {
  const t = w.table(layouts.lockedKeyLayout)
  w.setU8(t + 16, v.exists ? 1 : 0)
  if (v.value === undefined) w.absent(t, 6)
  else w.bytes(t + 12, v.value)
  w.setBig(t + 4, v.lockedWithConflictTs)
  return t
}

export function readLockedKey(r: BodyReader, t: number): LockedKeyAnswer {
  const vt = r.vtable(t)
  return {
    exists: r.fieldU8(t, vt, 4) !== 0,
    value: r.bytesOrNone(t, vt, 6),
    lockedWithConflictTs: r.fieldBig(t, vt, 8) as never,
  }
}

export function writeKvPessimisticLockRequest(w: FrameWriter, v: Requests['KvPessimisticLock']): number {
  const t = w.table(layouts.kvPessimisticLockRequestLayout)
  w.link(t + 36, writeRequestContext(w, v.context))
  {
    const list = w.offsetVector(t + 40, v.keys.length)
    for (let i = 0; i < v.keys.length; i++) w.link(list + i * 4, writeLockKey(w, v.keys[i]!))
  }
  w.bytes(t + 44, v.primary)
  w.setBig(t + 4, v.startTs)
  w.setBig(t + 12, v.forUpdateTs)
  w.setBig(t + 20, v.lockTtl)
  w.setBig(t + 28, v.minCommitTs)
  w.setU8(t + 52, v.returnValues ? 1 : 0)
  w.setU8(t + 53, v.checkExistence ? 1 : 0)
  w.setU8(t + 54, v.lockOnlyIfExists ? 1 : 0)
  w.setU8(t + 55, v.allowLockWithConflict ? 1 : 0)
  w.setU32(t + 48, v.waitMs)
  return t
}

export function readKvPessimisticLockRequest(r: BodyReader, t: number): Requests['KvPessimisticLock'] {
  const vt = r.vtable(t)
  return {
    context: readRequestContext(r, r.target(t, vt, 4)),
    keys: r.tables(t, vt, 6, readLockKey),
    primary: r.bytes(t, vt, 8),
    startTs: r.fieldBig(t, vt, 10) as never,
    forUpdateTs: r.fieldBig(t, vt, 12) as never,
    lockTtl: r.fieldBig(t, vt, 14) as never,
    minCommitTs: r.fieldBig(t, vt, 16) as never,
    returnValues: r.fieldU8(t, vt, 18) !== 0,
    checkExistence: r.fieldU8(t, vt, 20) !== 0,
    lockOnlyIfExists: r.fieldU8(t, vt, 22) !== 0,
    allowLockWithConflict: r.fieldU8(t, vt, 24) !== 0,
    waitMs: r.fieldU32(t, vt, 26),
  }
}

export function writeKvPessimisticLockResponse(w: FrameWriter, v: Responses['KvPessimisticLock']): number {
  const t = w.table(layouts.kvPessimisticLockResponseLayout)
  w.absent(t, 4)
  {
    const list = w.offsetVector(t + 8, v.errors.length)
    for (let i = 0; i < v.errors.length; i++) w.link(list + i * 4, writeKeyError(w, v.errors[i]!))
  }
  {
    const list = w.offsetVector(t + 12, v.locked.length)
    for (let i = 0; i < v.locked.length; i++) w.link(list + i * 4, writeLockedKey(w, v.locked[i]!))
  }
  return t
}

export function readKvPessimisticLockResponse(r: BodyReader, t: number): Responses['KvPessimisticLock'] {
  const vt = r.vtable(t)
  return {
    errors: r.tables(t, vt, 6, readKeyError),
    locked: r.tables(t, vt, 8, readLockedKey),
  }
}

export function writeKvPessimisticRollbackRequest(w: FrameWriter, v: Requests['KvPessimisticRollback']): number {
  const t = w.table(layouts.kvPessimisticRollbackRequestLayout)
  w.link(t + 20, writeRequestContext(w, v.context))
  blocks.writeKeys(w, t + 24, v.keys)
  w.setBig(t + 4, v.startTs)
  w.setBig(t + 12, v.forUpdateTs)
  return t
}

export function readKvPessimisticRollbackRequest(r: BodyReader, t: number): Requests['KvPessimisticRollback'] {
  const vt = r.vtable(t)
  return {
    context: readRequestContext(r, r.target(t, vt, 4)),
    keys: blocks.readKeys(r, r.target(t, vt, 6))!,
    startTs: r.fieldBig(t, vt, 8) as never,
    forUpdateTs: r.fieldBig(t, vt, 10) as never,
  }
}

export function writeKvTxnHeartBeatRequest(w: FrameWriter, v: Requests['KvTxnHeartBeat']): number {
  const t = w.table(layouts.kvTxnHeartBeatRequestLayout)
  w.link(t + 28, writeRequestContext(w, v.context))
  w.bytes(t + 32, v.primary)
  w.setBig(t + 4, v.startTs)
  w.setBig(t + 12, v.adviseLockTtl)
  w.setBig(t + 20, v.minCommitTs)
  return t
}

export function readKvTxnHeartBeatRequest(r: BodyReader, t: number): Requests['KvTxnHeartBeat'] {
  const vt = r.vtable(t)
  return {
    context: readRequestContext(r, r.target(t, vt, 4)),
    primary: r.bytes(t, vt, 6),
    startTs: r.fieldBig(t, vt, 8) as never,
    adviseLockTtl: r.fieldBig(t, vt, 10) as never,
    minCommitTs: r.fieldBig(t, vt, 12) as never,
  }
}

export function writeKvTxnHeartBeatResponse(w: FrameWriter, v: Responses['KvTxnHeartBeat']): number {
  const t = w.table(layouts.kvTxnHeartBeatResponseLayout)
  w.absent(t, 4)
  {
    const list = w.offsetVector(t + 16, v.errors.length)
    for (let i = 0; i < v.errors.length; i++) w.link(list + i * 4, writeKeyError(w, v.errors[i]!))
  }
  w.setBig(t + 4, v.lockTtl)
  return t
}

export function readKvTxnHeartBeatResponse(r: BodyReader, t: number): Responses['KvTxnHeartBeat'] {
  const vt = r.vtable(t)
  return {
    errors: r.tables(t, vt, 6, readKeyError),
    lockTtl: r.fieldBig(t, vt, 8) as never,
  }
}

export function writeKvCheckTxnStatusRequest(w: FrameWriter, v: Requests['KvCheckTxnStatus']): number {
  const t = w.table(layouts.kvCheckTxnStatusRequestLayout)
  w.link(t + 28, writeRequestContext(w, v.context))
  w.bytes(t + 32, v.primary)
  w.setBig(t + 4, v.lockTs)
  w.setBig(t + 12, v.callerStartTs)
  w.setBig(t + 20, v.currentTs)
  w.setU8(t + 36, v.rollbackIfNotExist ? 1 : 0)
  w.setU8(t + 37, v.forceSyncCommit ? 1 : 0)
  w.setU8(t + 38, v.resolvingPessimisticLock ? 1 : 0)
  w.setU8(t + 39, v.verifyIsPrimary ? 1 : 0)
  return t
}

export function readKvCheckTxnStatusRequest(r: BodyReader, t: number): Requests['KvCheckTxnStatus'] {
  const vt = r.vtable(t)
  return {
    context: readRequestContext(r, r.target(t, vt, 4)),
    primary: r.bytes(t, vt, 6),
    lockTs: r.fieldBig(t, vt, 8) as never,
    callerStartTs: r.fieldBig(t, vt, 10) as never,
    currentTs: r.fieldBig(t, vt, 12) as never,
    rollbackIfNotExist: r.fieldU8(t, vt, 14) !== 0,
    forceSyncCommit: r.fieldU8(t, vt, 16) !== 0,
    resolvingPessimisticLock: r.fieldU8(t, vt, 18) !== 0,
    verifyIsPrimary: r.fieldU8(t, vt, 20) !== 0,
  }
}

export function writeKvCheckTxnStatusResponse(w: FrameWriter, v: Responses['KvCheckTxnStatus']): number {
  const t = w.table(layouts.kvCheckTxnStatusResponseLayout)
  w.absent(t, 4)
  {
    const list = w.offsetVector(t + 24, v.errors.length)
    for (let i = 0; i < v.errors.length; i++) w.link(list + i * 4, writeKeyError(w, v.errors[i]!))
  }
  w.setU8(t + 32, layouts.txnActionNumbers[v.action])
  w.setBig(t + 4, v.lockTtl)
  w.setBig(t + 12, v.commitTs)
  if (v.lock === undefined) w.absent(t, 14)
  else w.link(t + 28, writeLockInfo(w, v.lock))
  return t
}

export function readKvCheckTxnStatusResponse(r: BodyReader, t: number): Responses['KvCheckTxnStatus'] {
  const vt = r.vtable(t)
  return {
    errors: r.tables(t, vt, 6, readKeyError),
    action: layouts.txnActionNames[r.fieldU8(t, vt, 8)]!,
    lockTtl: r.fieldBig(t, vt, 10) as never,
    commitTs: r.fieldBig(t, vt, 12) as never,
    lock: r.tableOrNone(t, vt, 14, readLockInfo),
  }
}

export function writeKvCheckSecondaryLocksRequest(w: FrameWriter, v: Requests['KvCheckSecondaryLocks']): number {
  const t = w.table(layouts.kvCheckSecondaryLocksRequestLayout)
  w.link(t + 12, writeRequestContext(w, v.context))
  blocks.writeKeys(w, t + 16, v.keys)
  w.setBig(t + 4, v.startTs)
  return t
}

export function readKvCheckSecondaryLocksRequest(r: BodyReader, t: number): Requests['KvCheckSecondaryLocks'] {
  const vt = r.vtable(t)
  return {
    context: readRequestContext(r, r.target(t, vt, 4)),
    keys: blocks.readKeys(r, r.target(t, vt, 6))!,
    startTs: r.fieldBig(t, vt, 8) as never,
  }
}

export function writeKvCheckSecondaryLocksResponse(w: FrameWriter, v: Responses['KvCheckSecondaryLocks']): number {
  const t = w.table(layouts.kvCheckSecondaryLocksResponseLayout)
  w.absent(t, 4)
  {
    const list = w.offsetVector(t + 16, v.errors.length)
    for (let i = 0; i < v.errors.length; i++) w.link(list + i * 4, writeKeyError(w, v.errors[i]!))
  }
  {
    const list = w.offsetVector(t + 20, v.locks.length)
    for (let i = 0; i < v.locks.length; i++) w.link(list + i * 4, writeLockInfo(w, v.locks[i]!))
  }
  w.setBig(t + 4, v.commitTs)
  return t
}

export function readKvCheckSecondaryLocksResponse(r: BodyReader, t: number): Responses['KvCheckSecondaryLocks'] {
  const vt = r.vtable(t)
  return {
    errors: r.tables(t, vt, 6, readKeyError),
    locks: r.tables(t, vt, 8, readLockInfo),
    commitTs: r.fieldBig(t, vt, 10) as never,
  }
}

export function writeKvCommitRequest(w: FrameWriter, v: Requests['KvCommit']): number {
  const t = w.table(layouts.kvCommitRequestLayout)
  w.link(t + 20, writeRequestContext(w, v.context))
  blocks.writeKeys(w, t + 24, v.keys)
  w.setBig(t + 4, v.startTs)
  w.setBig(t + 12, v.commitTs)
  return t
}

export function readKvCommitRequest(r: BodyReader, t: number): Requests['KvCommit'] {
  const vt = r.vtable(t)
  return {
    context: readRequestContext(r, r.target(t, vt, 4)),
    keys: blocks.readKeys(r, r.target(t, vt, 6))!,
    startTs: r.fieldBig(t, vt, 8) as never,
    commitTs: r.fieldBig(t, vt, 10) as never,
  }
}

export function writeKeyErrorsResponse(w: FrameWriter, v: Responses['KvIngest']): number {
  const t = w.table(layouts.keyErrorsResponseLayout)
  w.absent(t, 4)
  {
    const list = w.offsetVector(t + 8, v.errors.length)
    for (let i = 0; i < v.errors.length; i++) w.link(list + i * 4, writeKeyError(w, v.errors[i]!))
  }
  return t
}

export function readKeyErrorsResponse(r: BodyReader, t: number): Responses['KvIngest'] {
  const vt = r.vtable(t)
  return {
    errors: r.tables(t, vt, 6, readKeyError),
  }
}

export function writeKvCleanupRequest(w: FrameWriter, v: Requests['KvCleanup']): number {
  const t = w.table(layouts.kvCleanupRequestLayout)
  w.link(t + 20, writeRequestContext(w, v.context))
  w.bytes(t + 24, v.key)
  w.setBig(t + 4, v.startTs)
  w.setBig(t + 12, v.currentTs)
  return t
}

export function readKvCleanupRequest(r: BodyReader, t: number): Requests['KvCleanup'] {
  const vt = r.vtable(t)
  return {
    context: readRequestContext(r, r.target(t, vt, 4)),
    key: r.bytes(t, vt, 6),
    startTs: r.fieldBig(t, vt, 8) as never,
    currentTs: r.fieldBig(t, vt, 10) as never,
  }
}

export function writeKvBatchRollbackRequest(w: FrameWriter, v: Requests['KvBatchRollback']): number {
  const t = w.table(layouts.kvBatchRollbackRequestLayout)
  w.link(t + 12, writeRequestContext(w, v.context))
  blocks.writeKeys(w, t + 16, v.keys)
  w.setBig(t + 4, v.startTs)
  return t
}

export function readKvBatchRollbackRequest(r: BodyReader, t: number): Requests['KvBatchRollback'] {
  const vt = r.vtable(t)
  return {
    context: readRequestContext(r, r.target(t, vt, 4)),
    keys: blocks.readKeys(r, r.target(t, vt, 6))!,
    startTs: r.fieldBig(t, vt, 8) as never,
  }
}

export function writeKvScanLockRequest(w: FrameWriter, v: Requests['KvScanLock']): number {
  const t = w.table(layouts.kvScanLockRequestLayout)
  w.link(t + 12, writeRequestContext(w, v.context))
  w.bytes(t + 16, v.start)
  w.bytes(t + 20, v.end)
  w.setBig(t + 4, v.maxTs)
  w.setU32(t + 24, v.locksMax)
  return t
}

export function readKvScanLockRequest(r: BodyReader, t: number): Requests['KvScanLock'] {
  const vt = r.vtable(t)
  return {
    context: readRequestContext(r, r.target(t, vt, 4)),
    start: r.bytes(t, vt, 6),
    end: r.bytes(t, vt, 8),
    maxTs: r.fieldBig(t, vt, 10) as never,
    locksMax: r.fieldU32(t, vt, 12),
  }
}

export function writeKvScanLockResponse(w: FrameWriter, v: Responses['KvScanLock']): number {
  const t = w.table(layouts.kvScanLockResponseLayout)
  w.absent(t, 4)
  {
    const list = w.offsetVector(t + 8, v.errors.length)
    for (let i = 0; i < v.errors.length; i++) w.link(list + i * 4, writeKeyError(w, v.errors[i]!))
  }
  {
    const list = w.offsetVector(t + 12, v.locks.length)
    for (let i = 0; i < v.locks.length; i++) w.link(list + i * 4, writeLockInfo(w, v.locks[i]!))
  }
  if (v.resume === undefined) w.absent(t, 10)
  else w.bytes(t + 16, v.resume)
  return t
}

export function readKvScanLockResponse(r: BodyReader, t: number): Responses['KvScanLock'] {
  const vt = r.vtable(t)
  return {
    errors: r.tables(t, vt, 6, readKeyError),
    locks: r.tables(t, vt, 8, readLockInfo),
    resume: r.bytesOrNone(t, vt, 10),
  }
}

export function writeKvCheckReadsRequest(w: FrameWriter, v: Requests['KvCheckReads']): number {
  const t = w.table(layouts.kvCheckReadsRequestLayout)
  w.link(t + 20, writeRequestContext(w, v.context))
  w.setBig(t + 4, v.readTs)
  w.setBig(t + 12, v.commitTs)
  blocks.writeKeys(w, t + 24, v.keys)
  blocks.writeKeys(w, t + 28, v.bounds)
  txnBlocks.writeTimestamps(w, t + 32, v.passedLocks)
  return t
}

export function readKvCheckReadsRequest(r: BodyReader, t: number): Requests['KvCheckReads'] {
  const vt = r.vtable(t)
  return {
    context: readRequestContext(r, r.target(t, vt, 4)),
    readTs: r.fieldBig(t, vt, 6) as never,
    commitTs: r.fieldBig(t, vt, 8) as never,
    keys: blocks.readKeys(r, r.target(t, vt, 10))!,
    bounds: blocks.readKeys(r, r.target(t, vt, 12))!,
    passedLocks: txnBlocks.readTimestamps(r, r.target(t, vt, 14))!,
  }
}

export function writeKvCheckReadsResponse(w: FrameWriter, v: Responses['KvCheckReads']): number {
  const t = w.table(layouts.kvCheckReadsResponseLayout)
  w.absent(t, 4)
  {
    const list = w.offsetVector(t + 8, v.errors.length)
    for (let i = 0; i < v.errors.length; i++) w.link(list + i * 4, writeKeyError(w, v.errors[i]!))
  }
  if (v.resume === undefined) w.absent(t, 8)
  else w.bytes(t + 12, v.resume)
  return t
}

export function readKvCheckReadsResponse(r: BodyReader, t: number): Responses['KvCheckReads'] {
  const vt = r.vtable(t)
  return {
    errors: r.tables(t, vt, 6, readKeyError),
    resume: r.bytesOrNone(t, vt, 8),
  }
}

export function writeTxnFate(w: FrameWriter, v: TxnFate): number {
  const t = w.table(layouts.txnFateLayout)
  w.setBig(t + 4, v.startTs)
  w.setBig(t + 12, v.commitTs)
  return t
}

export function readTxnFate(r: BodyReader, t: number): TxnFate {
  const vt = r.vtable(t)
  return {
    startTs: r.fieldBig(t, vt, 4) as never,
    commitTs: r.fieldBig(t, vt, 6) as never,
  }
}

export function writeKvResolveLockRequest(w: FrameWriter, v: Requests['KvResolveLock']): number {
  const t = w.table(layouts.kvResolveLockRequestLayout)
  w.link(t + 4, writeRequestContext(w, v.context))
  {
    const list = w.offsetVector(t + 8, v.fates.length)
    for (let i = 0; i < v.fates.length; i++) w.link(list + i * 4, writeTxnFate(w, v.fates[i]!))
  }
  blocks.writeKeys(w, t + 12, v.keys)
  return t
}

export function readKvResolveLockRequest(r: BodyReader, t: number): Requests['KvResolveLock'] {
  const vt = r.vtable(t)
  return {
    context: readRequestContext(r, r.target(t, vt, 4)),
    fates: r.tables(t, vt, 6, readTxnFate),
    keys: blocks.readKeys(r, r.target(t, vt, 8))!,
  }
}

export function writeKvFlushRequest(w: FrameWriter, v: Requests['KvFlush']): number {
  const t = w.table(layouts.kvFlushRequestLayout)
  w.link(t + 36, writeRequestContext(w, v.context))
  txnBlocks.writeMutations(w, t + 40, v.mutations)
  w.bytes(t + 44, v.primary)
  w.setBig(t + 4, v.startTs)
  w.setBig(t + 12, v.generation)
  w.setBig(t + 20, v.lockTtl)
  w.setU8(t + 52, layouts.assertionLevelNumbers[v.assertionLevel])
  w.setBig(t + 28, v.txnSource)
  if (v.waitMs === undefined) w.absent(t, 20)
  else w.setU32(t + 48, v.waitMs)
  return t
}

export function readKvFlushRequest(r: BodyReader, t: number): Requests['KvFlush'] {
  const vt = r.vtable(t)
  return {
    context: readRequestContext(r, r.target(t, vt, 4)),
    mutations: txnBlocks.readMutations(r, r.target(t, vt, 6))!,
    primary: r.bytes(t, vt, 8),
    startTs: r.fieldBig(t, vt, 10) as never,
    generation: r.fieldBig(t, vt, 12) as never,
    lockTtl: r.fieldBig(t, vt, 14) as never,
    assertionLevel: layouts.assertionLevelNames[r.fieldU8(t, vt, 16)]!,
    txnSource: r.fieldBig(t, vt, 18) as never,
    waitMs: r.fieldU32OrNone(t, vt, 20),
  }
}

export function writeKvBufferGetRequest(w: FrameWriter, v: Requests['KvBufferGet']): number {
  const t = w.table(layouts.kvBufferGetRequestLayout)
  w.link(t + 12, writeRequestContext(w, v.context))
  blocks.writeKeys(w, t + 16, v.keys)
  w.setBig(t + 4, v.startTs)
  return t
}

export function readKvBufferGetRequest(r: BodyReader, t: number): Requests['KvBufferGet'] {
  const vt = r.vtable(t)
  return {
    context: readRequestContext(r, r.target(t, vt, 4)),
    keys: blocks.readKeys(r, r.target(t, vt, 6))!,
    startTs: r.fieldBig(t, vt, 8) as never,
  }
}

export function writeKvBufferGetResponse(w: FrameWriter, v: Responses['KvBufferGet']): number {
  const t = w.table(layouts.kvBufferGetResponseLayout)
  w.absent(t, 4)
  blocks.writeRows(w, t + 8, v.rows)
  w.setU32(t + 12, v.keysRead)
  return t
}

export function readKvBufferGetResponse(r: BodyReader, t: number): Responses['KvBufferGet'] {
  const vt = r.vtable(t)
  return {
    rows: blocks.readRows(r, r.target(t, vt, 6))!,
    keysRead: r.fieldU32(t, vt, 8),
  }
}

export function writeKvInspectRequest(w: FrameWriter, v: Requests['KvInspect']): number {
  const t = w.table(layouts.kvInspectRequestLayout)
  w.link(t + 4, writeRequestContext(w, v.context))
  w.bytes(t + 8, v.key)
  w.setU32(t + 12, v.versionsMax)
  return t
}

export function readKvInspectRequest(r: BodyReader, t: number): Requests['KvInspect'] {
  const vt = r.vtable(t)
  return {
    context: readRequestContext(r, r.target(t, vt, 4)),
    key: r.bytes(t, vt, 6),
    versionsMax: r.fieldU32(t, vt, 8),
  }
}

export function writeKvInspectResponse(w: FrameWriter, v: Responses['KvInspect']): number {
  const t = w.table(layouts.kvInspectResponseLayout)
  w.absent(t, 4)
  if (v.lock === undefined) w.absent(t, 6)
  else w.bytes(t + 8, v.lock)
  blocks.writeRows(w, t + 12, v.writes)
  blocks.writeRows(w, t + 16, v.values)
  w.setU8(t + 20, v.more ? 1 : 0)
  return t
}

export function readKvInspectResponse(r: BodyReader, t: number): Responses['KvInspect'] {
  const vt = r.vtable(t)
  return {
    lock: r.bytesOrNone(t, vt, 6),
    writes: blocks.readRows(r, r.target(t, vt, 8))!,
    values: blocks.readRows(r, r.target(t, vt, 10))!,
    more: r.fieldU8(t, vt, 12) !== 0,
  }
}

export function writeKvDeleteRangeRequest(w: FrameWriter, v: Requests['KvDeleteRange']): number {
  const t = w.table(layouts.kvDeleteRangeRequestLayout)
  w.link(t + 12, writeRequestContext(w, v.context))
  w.bytes(t + 16, v.start)
  w.bytes(t + 20, v.end)
  if (v.isUnsafe === undefined) w.absent(t, 10)
  else w.setU8(t + 24, v.isUnsafe ? 1 : 0)
  if (v.sealTs === undefined) w.absent(t, 12)
  else w.setBig(t + 4, v.sealTs)
  return t
}

export function readKvDeleteRangeRequest(r: BodyReader, t: number): Requests['KvDeleteRange'] {
  const vt = r.vtable(t)
  return {
    context: readRequestContext(r, r.target(t, vt, 4)),
    start: r.bytes(t, vt, 6),
    end: r.bytes(t, vt, 8),
    isUnsafe: r.fieldU8(t, vt, 10) !== 0,
    sealTs: r.fieldBigOrNone(t, vt, 12) as never,
  }
}

export function writeKvSealRangeRequest(w: FrameWriter, v: Requests['KvSealRange']): number {
  const t = w.table(layouts.kvSealRangeRequestLayout)
  w.link(t + 12, writeRequestContext(w, v.context))
  w.bytes(t + 16, v.start)
  w.bytes(t + 20, v.end)
  w.setBig(t + 4, v.sealTs)
  w.setU32(t + 24, v.holdMs)
  if (v.isRenewal === undefined) w.absent(t, 14)
  else w.setU8(t + 32, v.isRenewal ? 1 : 0)
  if (v.elapsedMs === undefined) w.absent(t, 16)
  else w.setU32(t + 28, v.elapsedMs)
  return t
}

export function readKvSealRangeRequest(r: BodyReader, t: number): Requests['KvSealRange'] {
  const vt = r.vtable(t)
  return {
    context: readRequestContext(r, r.target(t, vt, 4)),
    start: r.bytes(t, vt, 6),
    end: r.bytes(t, vt, 8),
    sealTs: r.fieldBig(t, vt, 10) as never,
    holdMs: r.fieldU32(t, vt, 12),
    isRenewal: r.fieldU8(t, vt, 14) !== 0,
    elapsedMs: r.fieldU32OrNone(t, vt, 16),
  }
}

export function writeReportWaitsRequest(w: FrameWriter, v: Requests['ReportWaits']): number {
  const t = w.table(layouts.reportWaitsRequestLayout)
  w.setU64(t + 4, v.regionId)
  w.setU8(t + 20, v.isAll ? 1 : 0)
  {
    const list = w.offsetVector(t + 12, v.began.length)
    for (let i = 0; i < v.began.length; i++) w.link(list + i * 4, writeWaitForEntry(w, v.began[i]!))
  }
  {
    const list = w.offsetVector(t + 16, v.ended.length)
    for (let i = 0; i < v.ended.length; i++) w.link(list + i * 4, writeWaitForEntry(w, v.ended[i]!))
  }
  return t
}

export function readReportWaitsRequest(r: BodyReader, t: number): Requests['ReportWaits'] {
  const vt = r.vtable(t)
  return {
    regionId: r.fieldU64(t, vt, 4) as never,
    isAll: r.fieldU8(t, vt, 6) !== 0,
    began: r.tables(t, vt, 8, readWaitForEntry),
    ended: r.tables(t, vt, 10, readWaitForEntry),
  }
}

export function writeDeadlock(w: FrameWriter, v: Responses['ReportWaits']['deadlocks'][number]): number {
  const t = w.table(layouts.deadlockLayout)
  w.setU32(t + 4, v.at)
  {
    const list = w.offsetVector(t + 8, v.chain.length)
    for (let i = 0; i < v.chain.length; i++) w.link(list + i * 4, writeWaitForEntry(w, v.chain[i]!))
  }
  return t
}

export function readDeadlock(r: BodyReader, t: number): Responses['ReportWaits']['deadlocks'][number] {
  const vt = r.vtable(t)
  return {
    at: r.fieldU32(t, vt, 4),
    chain: r.tables(t, vt, 6, readWaitForEntry),
  }
}

export function writeReportWaitsResponse(w: FrameWriter, v: Responses['ReportWaits']): number {
  const t = w.table(layouts.reportWaitsResponseLayout)
  w.absent(t, 4)
  {
    const list = w.offsetVector(t + 8, v.deadlocks.length)
    for (let i = 0; i < v.deadlocks.length; i++) w.link(list + i * 4, writeDeadlock(w, v.deadlocks[i]!))
  }
  return t
}

export function readReportWaitsResponse(r: BodyReader, t: number): Responses['ReportWaits'] {
  const vt = r.vtable(t)
  return {
    deadlocks: r.tables(t, vt, 6, readDeadlock),
  }
}

export function writeListLockWaitsRequest(w: FrameWriter, v: Requests['ListLockWaits']): number {
  const t = w.table(layouts.listLockWaitsRequestLayout)
  w.setU32(t + 4, v.queuesMax)
  w.setU32(t + 8, v.waitersMax)
  return t
}

export function readListLockWaitsRequest(r: BodyReader, t: number): Requests['ListLockWaits'] {
  const vt = r.vtable(t)
  return {
    queuesMax: r.fieldU32(t, vt, 4),
    waitersMax: r.fieldU32(t, vt, 6),
  }
}

export function writeLockWaiter(w: FrameWriter, v: LockQueue['waiters'][number]): number {
  const t = w.table(layouts.lockWaiterLayout)
  w.setBig(t + 4, v.txn)
  w.setF64(t + 12, v.waitedMs)
  if (v.waitForTxn === undefined) w.absent(t, 8)
  else w.setBig(t + 20, v.waitForTxn)
  if (v.tag === undefined) w.absent(t, 10)
  else w.bytes(t + 28, v.tag)
  return t
}

export function readLockWaiter(r: BodyReader, t: number): LockQueue['waiters'][number] {
  const vt = r.vtable(t)
  return {
    txn: r.fieldBig(t, vt, 4) as never,
    waitedMs: r.fieldF64(t, vt, 6),
    waitForTxn: r.fieldBigOrNone(t, vt, 8) as never,
    tag: r.bytesOrNone(t, vt, 10),
  }
}

export function writeLockQueue(w: FrameWriter, v: LockQueue): number {
  const t = w.table(layouts.lockQueueLayout)
  w.bytes(t + 4, v.key)
  w.setU32(t + 8, v.waiting)
  {
    const list = w.offsetVector(t + 12, v.waiters.length)
    for (let i = 0; i < v.waiters.length; i++) w.link(list + i * 4, writeLockWaiter(w, v.waiters[i]!))
  }
  return t
}

export function readLockQueue(r: BodyReader, t: number): LockQueue {
  const vt = r.vtable(t)
  return {
    key: r.bytes(t, vt, 4),
    waiting: r.fieldU32(t, vt, 6),
    waiters: r.tables(t, vt, 8, readLockWaiter),
  }
}

export function writeListLockWaitsResponse(w: FrameWriter, v: Responses['ListLockWaits']): number {
  const t = w.table(layouts.listLockWaitsResponseLayout)
  w.absent(t, 4)
  {
    const list = w.offsetVector(t + 8, v.queues.length)
    for (let i = 0; i < v.queues.length; i++) w.link(list + i * 4, writeLockQueue(w, v.queues[i]!))
  }
  return t
}

export function readListLockWaitsResponse(r: BodyReader, t: number): Responses['ListLockWaits'] {
  const vt = r.vtable(t)
  return {
    queues: r.tables(t, vt, 6, readLockQueue),
  }
}

export function writeSurveyLocksRequest(w: FrameWriter, v: Requests['SurveyLocks']): number {
  const t = w.table(layouts.surveyLocksRequestLayout)
  w.setBig(t + 4, v.maxTs)
  if (v.spans === undefined) w.absent(t, 6)
  else blocks.writeKeys(w, t + 12, v.spans)
  if (v.wantsDigests === undefined) w.absent(t, 8)
  else w.setU8(t + 16, v.wantsDigests ? 1 : 0)
  return t
}

export function readSurveyLocksRequest(r: BodyReader, t: number): Requests['SurveyLocks'] {
  const vt = r.vtable(t)
  return {
    maxTs: r.fieldBig(t, vt, 4) as never,
    spans: blocks.readKeys(r, r.target(t, vt, 6)),
    wantsDigests: r.fieldU8(t, vt, 8) !== 0,
  }
}

export function writeSurveyLocksResponse(w: FrameWriter, v: Responses['SurveyLocks']): number {
  const t = w.table(layouts.surveyLocksResponseLayout)
  w.absent(t, 4)
  blocks.writeKeys(w, t + 8, v.clean)
  if (v.digests === undefined) w.absent(t, 8)
  else w.bytes(t + 12, v.digests)
  return t
}

export function readSurveyLocksResponse(r: BodyReader, t: number): Responses['SurveyLocks'] {
  const vt = r.vtable(t)
  return {
    clean: blocks.readKeys(r, r.target(t, vt, 6))!,
    digests: r.bytesOrNone(t, vt, 8),
  }
}

export function writeReplicaRead(w: FrameWriter, v: ReplicaRead): number {
  const t = w.table(layouts.replicaReadLayout)
  w.link(t + 4, writeReadAt(w, v.at))
  blocks.writeKeys(w, t + 8, v.keys)
  w.setU8(t + 12, v.isRange ? 1 : 0)
  return t
}

export function readReplicaRead(r: BodyReader, t: number): ReplicaRead {
  const vt = r.vtable(t)
  return {
    at: readReadAt(r, r.target(t, vt, 4)),
    keys: blocks.readKeys(r, r.target(t, vt, 6))!,
    isRange: r.fieldU8(t, vt, 8) !== 0,
  }
}

export function writeKvReadIndexRequest(w: FrameWriter, v: Requests['KvReadIndex']): number {
  const t = w.table(layouts.kvReadIndexRequestLayout)
  w.link(t + 4, writeRequestContext(w, v.context))
  {
    const list = w.offsetVector(t + 8, v.reads.length)
    for (let i = 0; i < v.reads.length; i++) w.link(list + i * 4, writeReplicaRead(w, v.reads[i]!))
  }
  if (v.obtainsTs === undefined) w.absent(t, 8)
  else w.setU8(t + 12, v.obtainsTs ? 1 : 0)
  return t
}

export function readKvReadIndexRequest(r: BodyReader, t: number): Requests['KvReadIndex'] {
  const vt = r.vtable(t)
  return {
    context: readRequestContext(r, r.target(t, vt, 4)),
    reads: r.tables(t, vt, 6, readReplicaRead),
    obtainsTs: r.fieldU8(t, vt, 8) !== 0,
  }
}

export function writeBlockedRead(w: FrameWriter, v: Responses['KvReadIndex']['blocked'][number]): number {
  const t = w.table(layouts.blockedReadLayout)
  w.setU32(t + 4, v.at)
  {
    const list = w.offsetVector(t + 8, v.errors.length)
    for (let i = 0; i < v.errors.length; i++) w.link(list + i * 4, writeKeyError(w, v.errors[i]!))
  }
  return t
}

export function readBlockedRead(r: BodyReader, t: number): Responses['KvReadIndex']['blocked'][number] {
  const vt = r.vtable(t)
  return {
    at: r.fieldU32(t, vt, 4),
    errors: r.tables(t, vt, 6, readKeyError),
  }
}

export function writeKvReadIndexResponse(w: FrameWriter, v: Responses['KvReadIndex']): number {
  const t = w.table(layouts.kvReadIndexResponseLayout)
  w.absent(t, 4)
  w.setU64(t + 4, v.index)
  {
    const list = w.offsetVector(t + 24, v.blocked.length)
    for (let i = 0; i < v.blocked.length; i++) w.link(list + i * 4, writeBlockedRead(w, v.blocked[i]!))
  }
  if (v.readTs === undefined) w.absent(t, 10)
  else w.setBig(t + 12, v.readTs)
  return t
}

export function readKvReadIndexResponse(r: BodyReader, t: number): Responses['KvReadIndex'] {
  const vt = r.vtable(t)
  return {
    index: r.fieldU64(t, vt, 6) as never,
    blocked: r.tables(t, vt, 8, readBlockedRead),
    readTs: r.fieldBigOrNone(t, vt, 10) as never,
  }
}

export function writeSafeTsChange(w: FrameWriter, v: SafeTsChange): number {
  const t = w.table(layouts.safeTsChangeLayout)
  w.setU64(t + 4, v.regionId)
  w.setU64(t + 12, v.term)
  w.setU64(t + 20, v.index)
  w.setBig(t + 28, v.ts)
  w.setU8(t + 44, v.isOpen ? 1 : 0)
  w.setU64(t + 36, v.version)
  return t
}

export function readSafeTsChange(r: BodyReader, t: number): SafeTsChange {
  const vt = r.vtable(t)
  return {
    regionId: r.fieldU64(t, vt, 4) as never,
    term: r.fieldU64(t, vt, 6) as never,
    index: r.fieldU64(t, vt, 8) as never,
    ts: r.fieldBig(t, vt, 10) as never,
    isOpen: r.fieldU8(t, vt, 12) !== 0,
    version: r.fieldU64(t, vt, 14) as never,
  }
}

export function writeTellSafeTsRequest(w: FrameWriter, v: Requests['TellSafeTs']): number {
  const t = w.table(layouts.tellSafeTsRequestLayout)
  w.setU64(t + 4, v.sequence)
  w.setU8(t + 24, v.isAll ? 1 : 0)
  w.setBig(t + 12, v.closedTs)
  {
    const list = w.offsetVector(t + 20, v.changes.length)
    for (let i = 0; i < v.changes.length; i++) w.link(list + i * 4, writeSafeTsChange(w, v.changes[i]!))
  }
  return t
}

export function readTellSafeTsRequest(r: BodyReader, t: number): Requests['TellSafeTs'] {
  const vt = r.vtable(t)
  return {
    sequence: r.fieldU64(t, vt, 4) as never,
    isAll: r.fieldU8(t, vt, 6) !== 0,
    closedTs: r.fieldBig(t, vt, 8) as never,
    changes: r.tables(t, vt, 10, readSafeTsChange),
  }
}

export function writeTellSafeTsResponse(w: FrameWriter, v: Responses['TellSafeTs']): number {
  const t = w.table(layouts.tellSafeTsResponseLayout)
  w.absent(t, 4)
  w.u64s(t + 8, v.doubted)
  return t
}

export function readTellSafeTsResponse(r: BodyReader, t: number): Responses['TellSafeTs'] {
  const vt = r.vtable(t)
  return {
    doubted: r.u64s(t, vt, 6) as never,
  }
}

export function writeGetSafeTsRequest(w: FrameWriter, v: Requests['GetSafeTs']): number {
  const t = w.table(layouts.getSafeTsRequestLayout)
  w.bytes(t + 4, v.start)
  w.bytes(t + 8, v.end)
  return t
}

export function readGetSafeTsRequest(r: BodyReader, t: number): Requests['GetSafeTs'] {
  const vt = r.vtable(t)
  return {
    start: r.bytes(t, vt, 4),
    end: r.bytes(t, vt, 6),
  }
}

export function writeGetSafeTsResponse(w: FrameWriter, v: Responses['GetSafeTs']): number {
  const t = w.table(layouts.getSafeTsResponseLayout)
  w.absent(t, 4)
  w.setBig(t + 4, v.safeTs)
  return t
}

export function readGetSafeTsResponse(r: BodyReader, t: number): Responses['GetSafeTs'] {
  const vt = r.vtable(t)
  return {
    safeTs: r.fieldBig(t, vt, 6) as never,
  }
}

export function writeKvWatchRequest(w: FrameWriter, v: Requests['KvWatch']): number {
  const t = w.table(layouts.kvWatchRequestLayout)
  w.link(t + 20, writeRequestContext(w, v.context))
  w.bytes(t + 24, v.start)
  w.bytes(t + 28, v.end)
  w.setBig(t + 4, v.after)
  w.bytes(t + 32, v.afterKey)
  w.setBig(t + 12, v.wanted)
  w.setU32(t + 36, v.waitMs)
  if (v.bounds === undefined) w.absent(t, 18)
  else txnBlocks.writeTimestamps(w, t + 40, v.bounds)
  if (v.withOldValues === undefined) w.absent(t, 20)
  else w.setU8(t + 44, v.withOldValues ? 1 : 0)
  return t
}

export function readKvWatchRequest(r: BodyReader, t: number): Requests['KvWatch'] {
  const vt = r.vtable(t)
  return {
    context: readRequestContext(r, r.target(t, vt, 4)),
    start: r.bytes(t, vt, 6),
    end: r.bytes(t, vt, 8),
    after: r.fieldBig(t, vt, 10) as never,
    afterKey: r.bytes(t, vt, 12),
    wanted: r.fieldBig(t, vt, 14) as never,
    waitMs: r.fieldU32(t, vt, 16),
    bounds: txnBlocks.readTimestamps(r, r.target(t, vt, 18)),
    withOldValues: r.fieldU8(t, vt, 20) !== 0,
  }
}

export function writeKvWatchResponse(w: FrameWriter, v: Responses['KvWatch']): number {
  const t = w.table(layouts.kvWatchResponseLayout)
  w.absent(t, 4)
  blocks.writeRows(w, t + 24, v.changes)
  w.setBig(t + 4, v.next)
  w.bytes(t + 28, v.nextKey)
  if (v.heldBy === undefined) w.absent(t, 12)
  else w.link(t + 32, writeLockInfo(w, v.heldBy))
  if (v.alsoHeldBy === undefined) w.absent(t, 14)
  else {
    const list = w.offsetVector(t + 36, v.alsoHeldBy.length)
    for (let i = 0; i < v.alsoHeldBy.length; i++) w.link(list + i * 4, writeLockInfo(w, v.alsoHeldBy[i]!))
  }
  if (v.ingestedTs === undefined) w.absent(t, 16)
  else w.setBig(t + 12, v.ingestedTs)
  if (v.oldValues === undefined) w.absent(t, 18)
  else blocks.writeRows(w, t + 40, v.oldValues)
  return t
}

export function readKvWatchResponse(r: BodyReader, t: number): Responses['KvWatch'] {
  const vt = r.vtable(t)
  return {
    changes: blocks.readRows(r, r.target(t, vt, 6))!,
    next: r.fieldBig(t, vt, 8) as never,
    nextKey: r.bytes(t, vt, 10),
    heldBy: r.tableOrNone(t, vt, 12, readLockInfo),
    alsoHeldBy: r.tables(t, vt, 14, readLockInfo),
    ingestedTs: r.fieldBigOrNone(t, vt, 16) as never,
    oldValues: blocks.readRows(r, r.target(t, vt, 18)),
  }
}

export function writeCheckRegionRequest(w: FrameWriter, v: Requests['CheckRegion']): number {
  const t = w.table(layouts.checkRegionRequestLayout)
  w.link(t + 12, writeRequestContext(w, v.context))
  w.setBig(t + 4, v.safePoint)
  return t
}

export function readCheckRegionRequest(r: BodyReader, t: number): Requests['CheckRegion'] {
  const vt = r.vtable(t)
  return {
    context: readRequestContext(r, r.target(t, vt, 4)),
    safePoint: r.fieldBig(t, vt, 6) as never,
  }
}

export function writeReplicaVerdict(w: FrameWriter, v: Responses['CheckRegion']['replicas'][number]): number {
  const t = w.table(layouts.replicaVerdictLayout)
  w.setU64(t + 4, v.storeId)
  w.string(t + 12, v.verdict)
  w.string(t + 16, v.detail)
  return t
}

export function readReplicaVerdict(r: BodyReader, t: number): Responses['CheckRegion']['replicas'][number] {
  const vt = r.vtable(t)
  return {
    storeId: r.fieldU64(t, vt, 4) as never,
    verdict: r.string(t, vt, 6),
    detail: r.string(t, vt, 8),
  }
}

export function writeCheckRegionResponse(w: FrameWriter, v: Responses['CheckRegion']): number {
  const t = w.table(layouts.checkRegionResponseLayout)
  w.absent(t, 4)
  blocks.writeRegion(w, t + 16, v.region)
  w.setU64(t + 4, v.index)
  {
    const list = w.offsetVector(t + 20, v.replicas.length)
    for (let i = 0; i < v.replicas.length; i++) w.link(list + i * 4, writeReplicaVerdict(w, v.replicas[i]!))
  }
  return t
}

export function readCheckRegionResponse(r: BodyReader, t: number): Responses['CheckRegion'] {
  const vt = r.vtable(t)
  return {
    region: blocks.readRegion(r, r.target(t, vt, 6))!,
    index: r.fieldU64(t, vt, 8) as never,
    replicas: r.tables(t, vt, 10, readReplicaVerdict),
  }
}

export function writeCheckOutcome(w: FrameWriter, v: NonNullable<Requests['GetDigest']['outcome']>): number {
  const t = w.table(layouts.checkOutcomeLayout)
  w.setU8(t + 8, v.isComplete ? 1 : 0)
  w.u64s(t + 4, v.differingStoreIds)
  return t
}

export function readCheckOutcome(r: BodyReader, t: number): NonNullable<Requests['GetDigest']['outcome']> {
  const vt = r.vtable(t)
  return {
    isComplete: r.fieldU8(t, vt, 4) !== 0,
    differingStoreIds: r.u64s(t, vt, 6) as never,
  }
}

export function writeGetDigestRequest(w: FrameWriter, v: Requests['GetDigest']): number {
  const t = w.table(layouts.getDigestRequestLayout)
  w.setU64(t + 4, v.regionId)
  w.setU64(t + 12, v.index)
  if (v.outcome === undefined) w.absent(t, 8)
  else w.link(t + 20, writeCheckOutcome(w, v.outcome))
  return t
}

export function readGetDigestRequest(r: BodyReader, t: number): Requests['GetDigest'] {
  const vt = r.vtable(t)
  return {
    regionId: r.fieldU64(t, vt, 4) as never,
    index: r.fieldU64(t, vt, 6) as never,
    outcome: r.tableOrNone(t, vt, 8, readCheckOutcome),
  }
}

export function writeGetDigestResponse(w: FrameWriter, v: Responses['GetDigest']): number {
  const t = w.table(layouts.getDigestResponseLayout)
  w.absent(t, 4)
  w.string(t + 8, v.state)
  w.string(t + 12, v.reason)
  w.strings(t + 16, v.parts)
  return t
}

export function readGetDigestResponse(r: BodyReader, t: number): Responses['GetDigest'] {
  const vt = r.vtable(t)
  return {
    state: r.string(t, vt, 6),
    reason: r.string(t, vt, 8),
    parts: r.strings(t, vt, 10),
  }
}

export function writeSurveyReplicasRequest(w: FrameWriter, v: Requests['SurveyReplicas']): number {
  const t = w.table(layouts.surveyReplicasRequestLayout)
  w.setU64(t + 4, v.afterRegionId)
  return t
}

export function readSurveyReplicasRequest(r: BodyReader, t: number): Requests['SurveyReplicas'] {
  const vt = r.vtable(t)
  return {
    afterRegionId: r.fieldU64(t, vt, 4) as never,
  }
}

export function writeReplicaReport(w: FrameWriter, v: Responses['SurveyReplicas']['replicas'][number]): number {
  const t = w.table(layouts.replicaReportLayout)
  blocks.writeRegion(w, t + 36, v.region)
  w.setU64(t + 4, v.peerId)
  w.setU64(t + 12, v.lastTerm)
  w.setU64(t + 20, v.lastIndex)
  w.setU8(t + 40, v.hasTail ? 1 : 0)
  w.setU8(t + 41, v.isLeader ? 1 : 0)
  w.setU8(t + 42, v.isDamaged ? 1 : 0)
  w.setU64(t + 28, v.mergesInto)
  return t
}

export function readReplicaReport(r: BodyReader, t: number): Responses['SurveyReplicas']['replicas'][number] {
  const vt = r.vtable(t)
  return {
    region: blocks.readRegion(r, r.target(t, vt, 4))!,
    peerId: r.fieldU64(t, vt, 6) as never,
    lastTerm: r.fieldU64(t, vt, 8) as never,
    lastIndex: r.fieldU64(t, vt, 10) as never,
    hasTail: r.fieldU8(t, vt, 12) !== 0,
    isLeader: r.fieldU8(t, vt, 14) !== 0,
    isDamaged: r.fieldU8(t, vt, 16) !== 0,
    mergesInto: r.fieldU64(t, vt, 18) as never,
  }
}

export function writeSurveyReplicasResponse(w: FrameWriter, v: Responses['SurveyReplicas']): number {
  const t = w.table(layouts.surveyReplicasResponseLayout)
  w.absent(t, 4)
  w.setU64(t + 4, v.storeId)
  {
    const list = w.offsetVector(t + 16, v.replicas.length)
    for (let i = 0; i < v.replicas.length; i++) w.link(list + i * 4, writeReplicaReport(w, v.replicas[i]!))
  }
  return t
}

export function readSurveyReplicasResponse(r: BodyReader, t: number): Responses['SurveyReplicas'] {
  const vt = r.vtable(t)
  return {
    storeId: r.fieldU64(t, vt, 6) as never,
    replicas: r.tables(t, vt, 8, readReplicaReport),
  }
}

export function writeSalvageRequest(w: FrameWriter, v: Requests['Salvage']): number {
  const t = w.table(layouts.salvageRequestLayout)
  w.string(t + 20, v.action)
  w.setU64(t + 4, v.regionId)
  w.setU64(t + 12, v.lastIndex)
  blocks.writeKeys(w, t + 24, v.bounds)
  w.setU32(t + 28, v.version)
  return t
}

export function readSalvageRequest(r: BodyReader, t: number): Requests['Salvage'] {
  const vt = r.vtable(t)
  return {
    action: r.string(t, vt, 4),
    regionId: r.fieldU64(t, vt, 6) as never,
    lastIndex: r.fieldU64(t, vt, 8) as never,
    bounds: blocks.readKeys(r, r.target(t, vt, 10))!,
    version: r.fieldU32(t, vt, 12),
  }
}

export function writeCompactRangeRequest(w: FrameWriter, v: Requests['CompactRange']): number {
  const t = w.table(layouts.compactRangeRequestLayout)
  w.bytes(t + 4, v.start)
  w.bytes(t + 8, v.end)
  w.setU8(t + 12, v.isPoll ? 1 : 0)
  return t
}

export function readCompactRangeRequest(r: BodyReader, t: number): Requests['CompactRange'] {
  const vt = r.vtable(t)
  return {
    start: r.bytes(t, vt, 4),
    end: r.bytes(t, vt, 6),
    isPoll: r.fieldU8(t, vt, 8) !== 0,
  }
}

export function writeCompactRangeResponse(w: FrameWriter, v: Responses['CompactRange']): number {
  const t = w.table(layouts.compactRangeResponseLayout)
  w.absent(t, 4)
  w.setU32(t + 16, v.pending)
  w.setU32(t + 20, v.failed)
  w.setU64(t + 4, v.diskBytes)
  return t
}

export function readCompactRangeResponse(r: BodyReader, t: number): Responses['CompactRange'] {
  const vt = r.vtable(t)
  return {
    pending: r.fieldU32(t, vt, 6),
    failed: r.fieldU32(t, vt, 8),
    diskBytes: r.fieldU64(t, vt, 10) as never,
  }
}

export function writeStoreVitalsRequest(w: FrameWriter, v: Requests['StoreVitals']): number {
  const t = w.table(layouts.storeVitalsRequestLayout)
  w.setU32(t + 4, v.slowMax)
  w.setU32(t + 8, v.slowWithinMs)
  return t
}

export function readStoreVitalsRequest(r: BodyReader, t: number): Requests['StoreVitals'] {
  const vt = r.vtable(t)
  return {
    slowMax: r.fieldU32(t, vt, 4),
    slowWithinMs: r.fieldU32(t, vt, 6),
  }
}

export function writeRequestLatencies(w: FrameWriter, v: Responses['StoreVitals']['requests'][number]): number {
  const t = w.table(layouts.requestLatenciesLayout)
  w.string(t + 28, v.kind)
  w.u64s(t + 32, v.buckets)
  w.setU64(t + 4, v.count)
  w.setF64(t + 12, v.sumMs)
  w.setU64(t + 20, v.errors)
  if (v.failedBuckets === undefined) w.absent(t, 14)
  else w.u64s(t + 36, v.failedBuckets)
  return t
}

export function readRequestLatencies(r: BodyReader, t: number): Responses['StoreVitals']['requests'][number] {
  const vt = r.vtable(t)
  return {
    kind: r.string(t, vt, 4),
    buckets: r.u64s(t, vt, 6) as never,
    count: r.fieldU64(t, vt, 8) as never,
    sumMs: r.fieldF64(t, vt, 10),
    errors: r.fieldU64(t, vt, 12) as never,
    failedBuckets: r.u64sOrNone(t, vt, 14) as never,
  }
}

export function writeProcessLoad(w: FrameWriter, v: NonNullable<Responses['StoreVitals']['process']>): number {
  const t = w.table(layouts.processLoadLayout)
  w.setF64(t + 4, v.cpuMs)
  w.setU32(t + 28, v.cores)
  w.setU64(t + 12, v.residentBytes)
  w.setU64(t + 20, v.memoryBytes)
  return t
}

export function readProcessLoad(r: BodyReader, t: number): NonNullable<Responses['StoreVitals']['process']> {
  const vt = r.vtable(t)
  return {
    cpuMs: r.fieldF64(t, vt, 4),
    cores: r.fieldU32(t, vt, 6),
    residentBytes: r.fieldU64(t, vt, 8) as never,
    memoryBytes: r.fieldU64(t, vt, 10) as never,
  }
}

export function writeCoprocessorLoad(w: FrameWriter, v: NonNullable<Responses['StoreVitals']['coprocessor']>): number {
  const t = w.table(layouts.coprocessorLoadLayout)
  w.setU64(t + 4, v.succeeded)
  w.setU64(t + 12, v.failed)
  w.setF64(t + 20, v.processMs)
  w.setU64(t + 28, v.rows)
  w.setU32(t + 36, v.tasks)
  return t
}

export function readCoprocessorLoad(r: BodyReader, t: number): NonNullable<Responses['StoreVitals']['coprocessor']> {
  const vt = r.vtable(t)
  return {
    succeeded: r.fieldU64(t, vt, 4) as never,
    failed: r.fieldU64(t, vt, 6) as never,
    processMs: r.fieldF64(t, vt, 8),
    rows: r.fieldU64(t, vt, 10) as never,
    tasks: r.fieldU32(t, vt, 12),
  }
}

export function writeSlowRequest(w: FrameWriter, v: Responses['StoreVitals']['slow'][number]): number {
  const t = w.table(layouts.slowRequestLayout)
  w.string(t + 12, v.kind)
  w.setU32(t + 16, v.msAgo)
  w.setU64(t + 4, v.regionId)
  w.bytes(t + 20, v.key)
  w.string(t + 24, v.client)
  w.string(t + 28, v.outcome)
  w.link(t + 32, writeWaterfall(w, v.waterfall))
  return t
}

export function readSlowRequest(r: BodyReader, t: number): Responses['StoreVitals']['slow'][number] {
  const vt = r.vtable(t)
  return {
    kind: r.string(t, vt, 4),
    msAgo: r.fieldU32(t, vt, 6),
    regionId: r.fieldU64(t, vt, 8) as never,
    key: r.bytes(t, vt, 10),
    client: r.string(t, vt, 12),
    outcome: r.string(t, vt, 14),
    waterfall: readWaterfall(r, r.target(t, vt, 16)),
  }
}

export function writeFeedLoad(w: FrameWriter, v: NonNullable<Responses['StoreVitals']['feeds']>): number {
  const t = w.table(layouts.feedLoadLayout)
  w.setU32(t + 12, v.subscriptions)
  w.setF64(t + 4, v.delayMs)
  return t
}

export function readFeedLoad(r: BodyReader, t: number): NonNullable<Responses['StoreVitals']['feeds']> {
  const vt = r.vtable(t)
  return {
    subscriptions: r.fieldU32(t, vt, 4),
    delayMs: r.fieldF64(t, vt, 6),
  }
}

export function writeStoreVitalsResponse(w: FrameWriter, v: Responses['StoreVitals']): number {
  const t = w.table(layouts.storeVitalsResponseLayout)
  w.absent(t, 4)
  w.setU64(t + 4, v.storeId)
  w.setU64(t + 12, v.uptimeMs)
  w.setF64(t + 20, v.slowThresholdMs)
  {
    const list = w.offsetVector(t + 32, v.requests.length)
    for (let i = 0; i < v.requests.length; i++) w.link(list + i * 4, writeRequestLatencies(w, v.requests[i]!))
  }
  {
    const list = w.offsetVector(t + 36, v.slow.length)
    for (let i = 0; i < v.slow.length; i++) w.link(list + i * 4, writeSlowRequest(w, v.slow[i]!))
  }
  if (v.process === undefined) w.absent(t, 16)
  else w.link(t + 40, writeProcessLoad(w, v.process))
  if (v.coprocessor === undefined) w.absent(t, 18)
  else w.link(t + 44, writeCoprocessorLoad(w, v.coprocessor))
  if (v.feeds === undefined) w.absent(t, 20)
  else w.link(t + 48, writeFeedLoad(w, v.feeds))
  return t
}

export function readStoreVitalsResponse(r: BodyReader, t: number): Responses['StoreVitals'] {
  const vt = r.vtable(t)
  return {
    storeId: r.fieldU64(t, vt, 6) as never,
    uptimeMs: r.fieldU64(t, vt, 8) as never,
    slowThresholdMs: r.fieldF64(t, vt, 10),
    requests: r.tables(t, vt, 12, readRequestLatencies),
    slow: r.tables(t, vt, 14, readSlowRequest),
    process: r.tableOrNone(t, vt, 16, readProcessLoad),
    coprocessor: r.tableOrNone(t, vt, 18, readCoprocessorLoad),
    feeds: r.tableOrNone(t, vt, 20, readFeedLoad),
  }
}

/** How one RPC is written, verified and read. */
export interface RpcCodec<N extends RpcName> {
  readonly name: N
  readonly kind: number
  readonly requestLayout: Layout
  readonly responseLayout: Layout
  writeRequest(w: FrameWriter, v: Requests[N]): number
  readRequest(r: BodyReader, t: number): Requests[N]
  writeResponse(w: FrameWriter, v: Responses[N]): number
  readResponse(r: BodyReader, t: number): Responses[N]
}

export const rpcCodecs: { readonly [N in RpcName]: RpcCodec<N> } = {
  RawGet: {
    name: 'RawGet', kind: 16,
    requestLayout: layouts.rawGetRequestLayout, responseLayout: layouts.rawGetResponseLayout,
    writeRequest: writeRawGetRequest, readRequest: readRawGetRequest,
    writeResponse: writeRawGetResponse, readResponse: readRawGetResponse,
  },
  RawPut: {
    name: 'RawPut', kind: 17,
    requestLayout: layouts.rawPutRequestLayout, responseLayout: layouts.rawPutResponseLayout,
    writeRequest: writeRawPutRequest, readRequest: readRawPutRequest,
    writeResponse: writeRawPutResponse, readResponse: readRawPutResponse,
  },
  RawDelete: {
    name: 'RawDelete', kind: 18,
    requestLayout: layouts.rawDeleteRequestLayout, responseLayout: layouts.emptyResponseLayout,
    writeRequest: writeRawDeleteRequest, readRequest: readRawDeleteRequest,
    writeResponse: writeEmptyResponse, readResponse: readEmptyResponse,
  },
  RawBatchGet: {
    name: 'RawBatchGet', kind: 19,
    requestLayout: layouts.rawBatchGetRequestLayout, responseLayout: layouts.rawBatchGetResponseLayout,
    writeRequest: writeRawBatchGetRequest, readRequest: readRawBatchGetRequest,
    writeResponse: writeRawBatchGetResponse, readResponse: readRawBatchGetResponse,
  },
  RawBatchPut: {
    name: 'RawBatchPut', kind: 20,
    requestLayout: layouts.rawBatchPutRequestLayout, responseLayout: layouts.emptyResponseLayout,
    writeRequest: writeRawBatchPutRequest, readRequest: readRawBatchPutRequest,
    writeResponse: writeEmptyResponse, readResponse: readEmptyResponse,
  },
  RawBatchDelete: {
    name: 'RawBatchDelete', kind: 21,
    requestLayout: layouts.rawBatchDeleteRequestLayout, responseLayout: layouts.emptyResponseLayout,
    writeRequest: writeRawBatchDeleteRequest, readRequest: readRawBatchDeleteRequest,
    writeResponse: writeEmptyResponse, readResponse: readEmptyResponse,
  },
  RawScan: {
    name: 'RawScan', kind: 22,
    requestLayout: layouts.rawScanRequestLayout, responseLayout: layouts.rawScanResponseLayout,
    writeRequest: writeRawScanRequest, readRequest: readRawScanRequest,
    writeResponse: writeRawScanResponse, readResponse: readRawScanResponse,
  },
  RawDeleteRange: {
    name: 'RawDeleteRange', kind: 23,
    requestLayout: layouts.rawDeleteRangeRequestLayout, responseLayout: layouts.emptyResponseLayout,
    writeRequest: writeRawDeleteRangeRequest, readRequest: readRawDeleteRangeRequest,
    writeResponse: writeEmptyResponse, readResponse: readEmptyResponse,
  },
  RawCas: {
    name: 'RawCas', kind: 24,
    requestLayout: layouts.rawCasRequestLayout, responseLayout: layouts.rawCasResponseLayout,
    writeRequest: writeRawCasRequest, readRequest: readRawCasRequest,
    writeResponse: writeRawCasResponse, readResponse: readRawCasResponse,
  },
  RawGetTtl: {
    name: 'RawGetTtl', kind: 25,
    requestLayout: layouts.rawGetTtlRequestLayout, responseLayout: layouts.rawGetTtlResponseLayout,
    writeRequest: writeRawGetTtlRequest, readRequest: readRawGetTtlRequest,
    writeResponse: writeRawGetTtlResponse, readResponse: readRawGetTtlResponse,
  },
  StageRows: {
    name: 'StageRows', kind: 26,
    requestLayout: layouts.stageRowsRequestLayout, responseLayout: layouts.emptyResponseLayout,
    writeRequest: writeStageRowsRequest, readRequest: readStageRowsRequest,
    writeResponse: writeEmptyResponse, readResponse: readEmptyResponse,
  },
  IngestFiles: {
    name: 'IngestFiles', kind: 27,
    requestLayout: layouts.ingestFilesRequestLayout, responseLayout: layouts.emptyResponseLayout,
    writeRequest: writeIngestFilesRequest, readRequest: readIngestFilesRequest,
    writeResponse: writeEmptyResponse, readResponse: readEmptyResponse,
  },
  PrepareIngest: {
    name: 'PrepareIngest', kind: 28,
    requestLayout: layouts.prepareIngestRequestLayout, responseLayout: layouts.emptyResponseLayout,
    writeRequest: writePrepareIngestRequest, readRequest: readPrepareIngestRequest,
    writeResponse: writeEmptyResponse, readResponse: readEmptyResponse,
  },
  ReadStagedFile: {
    name: 'ReadStagedFile', kind: 29,
    requestLayout: layouts.readStagedFileRequestLayout, responseLayout: layouts.readStagedFileResponseLayout,
    writeRequest: writeReadStagedFileRequest, readRequest: readReadStagedFileRequest,
    writeResponse: writeReadStagedFileResponse, readResponse: readReadStagedFileResponse,
  },
  RequestSnapshot: {
    name: 'RequestSnapshot', kind: 30,
    requestLayout: layouts.requestSnapshotRequestLayout, responseLayout: layouts.emptyResponseLayout,
    writeRequest: writeRequestSnapshotRequest, readRequest: readRequestSnapshotRequest,
    writeResponse: writeEmptyResponse, readResponse: readEmptyResponse,
  },
  StageBackup: {
    name: 'StageBackup', kind: 31,
    requestLayout: layouts.stageBackupRequestLayout, responseLayout: layouts.stageBackupResponseLayout,
    writeRequest: writeStageBackupRequest, readRequest: readStageBackupRequest,
    writeResponse: writeStageBackupResponse, readResponse: readStageBackupResponse,
  },
  SplitRegion: {
    name: 'SplitRegion', kind: 32,
    requestLayout: layouts.splitRegionRequestLayout, responseLayout: layouts.splitRegionResponseLayout,
    writeRequest: writeSplitRegionRequest, readRequest: readSplitRegionRequest,
    writeResponse: writeSplitRegionResponse, readResponse: readSplitRegionResponse,
  },
  TransferLeader: {
    name: 'TransferLeader', kind: 33,
    requestLayout: layouts.transferLeaderRequestLayout, responseLayout: layouts.emptyResponseLayout,
    writeRequest: writeTransferLeaderRequest, readRequest: readTransferLeaderRequest,
    writeResponse: writeEmptyResponse, readResponse: readEmptyResponse,
  },
  ListPeers: {
    name: 'ListPeers', kind: 34,
    requestLayout: layouts.listPeersRequestLayout, responseLayout: layouts.listPeersResponseLayout,
    writeRequest: writeListPeersRequest, readRequest: readListPeersRequest,
    writeResponse: writeListPeersResponse, readResponse: readListPeersResponse,
  },
  CheckRegion: {
    name: 'CheckRegion', kind: 35,
    requestLayout: layouts.checkRegionRequestLayout, responseLayout: layouts.checkRegionResponseLayout,
    writeRequest: writeCheckRegionRequest, readRequest: readCheckRegionRequest,
    writeResponse: writeCheckRegionResponse, readResponse: readCheckRegionResponse,
  },
  GetDigest: {
    name: 'GetDigest', kind: 36,
    requestLayout: layouts.getDigestRequestLayout, responseLayout: layouts.getDigestResponseLayout,
    writeRequest: writeGetDigestRequest, readRequest: readGetDigestRequest,
    writeResponse: writeGetDigestResponse, readResponse: readGetDigestResponse,
  },
  SurveyReplicas: {
    name: 'SurveyReplicas', kind: 37,
    requestLayout: layouts.surveyReplicasRequestLayout, responseLayout: layouts.surveyReplicasResponseLayout,
    writeRequest: writeSurveyReplicasRequest, readRequest: readSurveyReplicasRequest,
    writeResponse: writeSurveyReplicasResponse, readResponse: readSurveyReplicasResponse,
  },
  Salvage: {
    name: 'Salvage', kind: 38,
    requestLayout: layouts.salvageRequestLayout, responseLayout: layouts.splitRegionResponseLayout,
    writeRequest: writeSalvageRequest, readRequest: readSalvageRequest,
    writeResponse: writeSplitRegionResponse, readResponse: readSplitRegionResponse,
  },
  CompactRange: {
    name: 'CompactRange', kind: 39,
    requestLayout: layouts.compactRangeRequestLayout, responseLayout: layouts.compactRangeResponseLayout,
    writeRequest: writeCompactRangeRequest, readRequest: readCompactRangeRequest,
    writeResponse: writeCompactRangeResponse, readResponse: readCompactRangeResponse,
  },
  SnapshotBegin: {
    name: 'SnapshotBegin', kind: 40,
    requestLayout: layouts.snapshotBeginRequestLayout, responseLayout: layouts.emptyResponseLayout,
    writeRequest: writeSnapshotBeginRequest, readRequest: readSnapshotBeginRequest,
    writeResponse: writeEmptyResponse, readResponse: readEmptyResponse,
  },
  SnapshotChunk: {
    name: 'SnapshotChunk', kind: 41,
    requestLayout: layouts.snapshotChunkRequestLayout, responseLayout: layouts.emptyResponseLayout,
    writeRequest: writeSnapshotChunkRequest, readRequest: readSnapshotChunkRequest,
    writeResponse: writeEmptyResponse, readResponse: readEmptyResponse,
  },
  SnapshotEnd: {
    name: 'SnapshotEnd', kind: 42,
    requestLayout: layouts.snapshotEndRequestLayout, responseLayout: layouts.emptyResponseLayout,
    writeRequest: writeSnapshotEndRequest, readRequest: readSnapshotEndRequest,
    writeResponse: writeEmptyResponse, readResponse: readEmptyResponse,
  },
  WarmLog: {
    name: 'WarmLog', kind: 43,
    requestLayout: layouts.warmLogRequestLayout, responseLayout: layouts.emptyResponseLayout,
    writeRequest: writeWarmLogRequest, readRequest: readWarmLogRequest,
    writeResponse: writeEmptyResponse, readResponse: readEmptyResponse,
  },
  KvIngest: {
    name: 'KvIngest', kind: 44,
    requestLayout: layouts.kvIngestRequestLayout, responseLayout: layouts.keyErrorsResponseLayout,
    writeRequest: writeKvIngestRequest, readRequest: readKvIngestRequest,
    writeResponse: writeKeyErrorsResponse, readResponse: readKeyErrorsResponse,
  },
  RawIngest: {
    name: 'RawIngest', kind: 45,
    requestLayout: layouts.rawIngestRequestLayout, responseLayout: layouts.emptyResponseLayout,
    writeRequest: writeRawIngestRequest, readRequest: readRawIngestRequest,
    writeResponse: writeEmptyResponse, readResponse: readEmptyResponse,
  },
  RawExport: {
    name: 'RawExport', kind: 46,
    requestLayout: layouts.rawExportRequestLayout, responseLayout: layouts.rawExportResponseLayout,
    writeRequest: writeRawExportRequest, readRequest: readRawExportRequest,
    writeResponse: writeRawExportResponse, readResponse: readRawExportResponse,
  },
  DelegateSnapshot: {
    name: 'DelegateSnapshot', kind: 47,
    requestLayout: layouts.delegateSnapshotRequestLayout, responseLayout: layouts.delegateSnapshotResponseLayout,
    writeRequest: writeDelegateSnapshotRequest, readRequest: readDelegateSnapshotRequest,
    writeResponse: writeDelegateSnapshotResponse, readResponse: readDelegateSnapshotResponse,
  },
  SurveyStore: {
    name: 'SurveyStore', kind: 48,
    requestLayout: layouts.surveyStoreRequestLayout, responseLayout: layouts.surveyStoreResponseLayout,
    writeRequest: writeSurveyStoreRequest, readRequest: readSurveyStoreRequest,
    writeResponse: writeSurveyStoreResponse, readResponse: readSurveyStoreResponse,
  },
  StoreVitals: {
    name: 'StoreVitals', kind: 49,
    requestLayout: layouts.storeVitalsRequestLayout, responseLayout: layouts.storeVitalsResponseLayout,
    writeRequest: writeStoreVitalsRequest, readRequest: readStoreVitalsRequest,
    writeResponse: writeStoreVitalsResponse, readResponse: readStoreVitalsResponse,
  },
  KvReplay: {
    name: 'KvReplay', kind: 50,
    requestLayout: layouts.kvReplayRequestLayout, responseLayout: layouts.emptyResponseLayout,
    writeRequest: writeKvReplayRequest, readRequest: readKvReplayRequest,
    writeResponse: writeEmptyResponse, readResponse: readEmptyResponse,
  },
  GetEvents: {
    name: 'GetEvents', kind: 51,
    requestLayout: layouts.getEventsRequestLayout, responseLayout: layouts.getEventsResponseLayout,
    writeRequest: writeGetEventsRequest, readRequest: readGetEventsRequest,
    writeResponse: writeGetEventsResponse, readResponse: readGetEventsResponse,
  },
  ReportEvents: {
    name: 'ReportEvents', kind: 52,
    requestLayout: layouts.reportEventsRequestLayout, responseLayout: layouts.emptyResponseLayout,
    writeRequest: writeReportEventsRequest, readRequest: readReportEventsRequest,
    writeResponse: writeEmptyResponse, readResponse: readEmptyResponse,
  },
  SyncLogBackup: {
    name: 'SyncLogBackup', kind: 53,
    requestLayout: layouts.syncLogBackupRequestLayout, responseLayout: layouts.syncLogBackupResponseLayout,
    writeRequest: writeSyncLogBackupRequest, readRequest: readSyncLogBackupRequest,
    writeResponse: writeSyncLogBackupResponse, readResponse: readSyncLogBackupResponse,
  },
  PdExport: {
    name: 'PdExport', kind: 54,
    requestLayout: layouts.pdExportRequestLayout, responseLayout: layouts.pdExportResponseLayout,
    writeRequest: writePdExportRequest, readRequest: readPdExportRequest,
    writeResponse: writePdExportResponse, readResponse: readPdExportResponse,
  },
  PdIngest: {
    name: 'PdIngest', kind: 55,
    requestLayout: layouts.pdIngestRequestLayout, responseLayout: layouts.emptyResponseLayout,
    writeRequest: writePdIngestRequest, readRequest: readPdIngestRequest,
    writeResponse: writeEmptyResponse, readResponse: readEmptyResponse,
  },
  Export: {
    name: 'Export', kind: 56,
    requestLayout: layouts.exportRequestLayout, responseLayout: layouts.exportResponseLayout,
    writeRequest: writeExportRequest, readRequest: readExportRequest,
    writeResponse: writeExportResponse, readResponse: readExportResponse,
  },
  PollOperators: {
    name: 'PollOperators', kind: 57,
    requestLayout: layouts.emptyLayout, responseLayout: layouts.pollOperatorsResponseLayout,
    writeRequest: writeEmpty, readRequest: readEmpty,
    writeResponse: writePollOperatorsResponse, readResponse: readPollOperatorsResponse,
  },
  GetScheduling: {
    name: 'GetScheduling', kind: 58,
    requestLayout: layouts.emptyLayout, responseLayout: layouts.schedulingResponseLayout,
    writeRequest: writeEmpty, readRequest: readEmpty,
    writeResponse: writeSchedulingResponse, readResponse: readSchedulingResponse,
  },
  ChangeScheduling: {
    name: 'ChangeScheduling', kind: 59,
    requestLayout: layouts.changeSchedulingRequestLayout, responseLayout: layouts.emptyResponseLayout,
    writeRequest: writeChangeSchedulingRequest, readRequest: readChangeSchedulingRequest,
    writeResponse: writeEmptyResponse, readResponse: readEmptyResponse,
  },
  GetOperators: {
    name: 'GetOperators', kind: 60,
    requestLayout: layouts.getOperatorsRequestLayout, responseLayout: layouts.operatorsResponseLayout,
    writeRequest: writeGetOperatorsRequest, readRequest: readGetOperatorsRequest,
    writeResponse: writeOperatorsResponse, readResponse: readOperatorsResponse,
  },
  Explain: {
    name: 'Explain', kind: 61,
    requestLayout: layouts.explainRequestLayout, responseLayout: layouts.explainResponseLayout,
    writeRequest: writeExplainRequest, readRequest: readExplainRequest,
    writeResponse: writeExplainResponse, readResponse: readExplainResponse,
  },
  ScatterRegions: {
    name: 'ScatterRegions', kind: 62,
    requestLayout: layouts.scatterRegionsRequestLayout, responseLayout: layouts.scatterRegionsResponseLayout,
    writeRequest: writeScatterRegionsRequest, readRequest: readScatterRegionsRequest,
    writeResponse: writeScatterRegionsResponse, readResponse: readScatterRegionsResponse,
  },
  GetHotRegions: {
    name: 'GetHotRegions', kind: 63,
    requestLayout: layouts.emptyLayout, responseLayout: layouts.hotRegionsResponseLayout,
    writeRequest: writeEmpty, readRequest: readEmpty,
    writeResponse: writeHotRegionsResponse, readResponse: readHotRegionsResponse,
  },
  GetMembers: {
    name: 'GetMembers', kind: 64,
    requestLayout: layouts.emptyLayout, responseLayout: layouts.getMembersResponseLayout,
    writeRequest: writeEmpty, readRequest: readEmpty,
    writeResponse: writeGetMembersResponse, readResponse: readGetMembersResponse,
  },
  IsBootstrapped: {
    name: 'IsBootstrapped', kind: 65,
    requestLayout: layouts.emptyLayout, responseLayout: layouts.bootstrappedResponseLayout,
    writeRequest: writeEmpty, readRequest: readEmpty,
    writeResponse: writeBootstrappedResponse, readResponse: readBootstrappedResponse,
  },
  Bootstrap: {
    name: 'Bootstrap', kind: 66,
    requestLayout: layouts.bootstrapRequestLayout, responseLayout: layouts.bootstrappedResponseLayout,
    writeRequest: writeBootstrapRequest, readRequest: readBootstrapRequest,
    writeResponse: writeBootstrappedResponse, readResponse: readBootstrappedResponse,
  },
  AllocId: {
    name: 'AllocId', kind: 67,
    requestLayout: layouts.allocIdRequestLayout, responseLayout: layouts.allocIdResponseLayout,
    writeRequest: writeAllocIdRequest, readRequest: readAllocIdRequest,
    writeResponse: writeAllocIdResponse, readResponse: readAllocIdResponse,
  },
  PutStore: {
    name: 'PutStore', kind: 68,
    requestLayout: layouts.putStoreRequestLayout, responseLayout: layouts.emptyResponseLayout,
    writeRequest: writePutStoreRequest, readRequest: readPutStoreRequest,
    writeResponse: writeEmptyResponse, readResponse: readEmptyResponse,
  },
  GetStores: {
    name: 'GetStores', kind: 69,
    requestLayout: layouts.getStoresRequestLayout, responseLayout: layouts.storesResponseLayout,
    writeRequest: writeGetStoresRequest, readRequest: readGetStoresRequest,
    writeResponse: writeStoresResponse, readResponse: readStoresResponse,
  },
  StoreHeartbeat: {
    name: 'StoreHeartbeat', kind: 70,
    requestLayout: layouts.storeHeartbeatRequestLayout, responseLayout: layouts.storeHeartbeatResponseLayout,
    writeRequest: writeStoreHeartbeatRequest, readRequest: readStoreHeartbeatRequest,
    writeResponse: writeStoreHeartbeatResponse, readResponse: readStoreHeartbeatResponse,
  },
  RegionHeartbeat: {
    name: 'RegionHeartbeat', kind: 71,
    requestLayout: layouts.regionHeartbeatRequestLayout, responseLayout: layouts.regionHeartbeatResponseLayout,
    writeRequest: writeRegionHeartbeatRequest, readRequest: readRegionHeartbeatRequest,
    writeResponse: writeRegionHeartbeatResponse, readResponse: readRegionHeartbeatResponse,
  },
  AskSplit: {
    name: 'AskSplit', kind: 72,
    requestLayout: layouts.askSplitRequestLayout, responseLayout: layouts.askSplitResponseLayout,
    writeRequest: writeAskSplitRequest, readRequest: readAskSplitRequest,
    writeResponse: writeAskSplitResponse, readResponse: readAskSplitResponse,
  },
  ReportSplit: {
    name: 'ReportSplit', kind: 73,
    requestLayout: layouts.reportSplitRequestLayout, responseLayout: layouts.emptyResponseLayout,
    writeRequest: writeReportSplitRequest, readRequest: readReportSplitRequest,
    writeResponse: writeEmptyResponse, readResponse: readEmptyResponse,
  },
  GetRegion: {
    name: 'GetRegion', kind: 74,
    requestLayout: layouts.keyRequestLayout, responseLayout: layouts.routeResponseLayout,
    writeRequest: writeKeyRequest, readRequest: readKeyRequest,
    writeResponse: writeRouteResponse, readResponse: readRouteResponse,
  },
  GetPreviousRegion: {
    name: 'GetPreviousRegion', kind: 75,
    requestLayout: layouts.keyRequestLayout, responseLayout: layouts.routeResponseLayout,
    writeRequest: writeKeyRequest, readRequest: readKeyRequest,
    writeResponse: writeRouteResponse, readResponse: readRouteResponse,
  },
  GetRegionById: {
    name: 'GetRegionById', kind: 76,
    requestLayout: layouts.regionIdRequestLayout, responseLayout: layouts.routeResponseLayout,
    writeRequest: writeRegionIdRequest, readRequest: readRegionIdRequest,
    writeResponse: writeRouteResponse, readResponse: readRouteResponse,
  },
  ScanRegions: {
    name: 'ScanRegions', kind: 77,
    requestLayout: layouts.scanRegionsRequestLayout, responseLayout: layouts.scanRegionsResponseLayout,
    writeRequest: writeScanRegionsRequest, readRequest: readScanRegionsRequest,
    writeResponse: writeScanRegionsResponse, readResponse: readScanRegionsResponse,
  },
  Tso: {
    name: 'Tso', kind: 78,
    requestLayout: layouts.tsoRequestLayout, responseLayout: layouts.tsoResponseLayout,
    writeRequest: writeTsoRequest, readRequest: readTsoRequest,
    writeResponse: writeTsoResponse, readResponse: readTsoResponse,
  },
  AddOperator: {
    name: 'AddOperator', kind: 79,
    requestLayout: layouts.addOperatorRequestLayout, responseLayout: layouts.emptyResponseLayout,
    writeRequest: writeAddOperatorRequest, readRequest: readAddOperatorRequest,
    writeResponse: writeEmptyResponse, readResponse: readEmptyResponse,
  },
  GetHealth: {
    name: 'GetHealth', kind: 80,
    requestLayout: layouts.emptyLayout, responseLayout: layouts.healthResponseLayout,
    writeRequest: writeEmpty, readRequest: readEmpty,
    writeResponse: writeHealthResponse, readResponse: readHealthResponse,
  },
  JoinMember: {
    name: 'JoinMember', kind: 81,
    requestLayout: layouts.joinMemberRequestLayout, responseLayout: layouts.joinMemberResponseLayout,
    writeRequest: writeJoinMemberRequest, readRequest: readJoinMemberRequest,
    writeResponse: writeJoinMemberResponse, readResponse: readJoinMemberResponse,
  },
  ReplaceMember: {
    name: 'ReplaceMember', kind: 82,
    requestLayout: layouts.replaceMemberRequestLayout, responseLayout: layouts.replaceMemberResponseLayout,
    writeRequest: writeReplaceMemberRequest, readRequest: readReplaceMemberRequest,
    writeResponse: writeReplaceMemberResponse, readResponse: readReplaceMemberResponse,
  },
  AddMember: {
    name: 'AddMember', kind: 83,
    requestLayout: layouts.addMemberRequestLayout, responseLayout: layouts.replaceMemberResponseLayout,
    writeRequest: writeAddMemberRequest, readRequest: readAddMemberRequest,
    writeResponse: writeReplaceMemberResponse, readResponse: readReplaceMemberResponse,
  },
  RemoveMember: {
    name: 'RemoveMember', kind: 84,
    requestLayout: layouts.memberRequestLayout, responseLayout: layouts.emptyResponseLayout,
    writeRequest: writeMemberRequest, readRequest: readMemberRequest,
    writeResponse: writeEmptyResponse, readResponse: readEmptyResponse,
  },
  TransferPdLeader: {
    name: 'TransferPdLeader', kind: 85,
    requestLayout: layouts.memberRequestLayout, responseLayout: layouts.emptyResponseLayout,
    writeRequest: writeMemberRequest, readRequest: readMemberRequest,
    writeResponse: writeEmptyResponse, readResponse: readEmptyResponse,
  },
  GreetMember: {
    name: 'GreetMember', kind: 86,
    requestLayout: layouts.greetMemberRequestLayout, responseLayout: layouts.greetMemberResponseLayout,
    writeRequest: writeGreetMemberRequest, readRequest: readGreetMemberRequest,
    writeResponse: writeGreetMemberResponse, readResponse: readGreetMemberResponse,
  },
  SyncRegions: {
    name: 'SyncRegions', kind: 87,
    requestLayout: layouts.syncRegionsRequestLayout, responseLayout: layouts.syncRegionsResponseLayout,
    writeRequest: writeSyncRegionsRequest, readRequest: readSyncRegionsRequest,
    writeResponse: writeSyncRegionsResponse, readResponse: readSyncRegionsResponse,
  },
  GetGcStatus: {
    name: 'GetGcStatus', kind: 88,
    requestLayout: layouts.getGcStatusRequestLayout, responseLayout: layouts.gcStatusResponseLayout,
    writeRequest: writeGetGcStatusRequest, readRequest: readGetGcStatusRequest,
    writeResponse: writeGcStatusResponse, readResponse: readGcStatusResponse,
  },
  SetGcBarrier: {
    name: 'SetGcBarrier', kind: 89,
    requestLayout: layouts.setGcBarrierRequestLayout, responseLayout: layouts.gcStatusResponseLayout,
    writeRequest: writeSetGcBarrierRequest, readRequest: readSetGcBarrierRequest,
    writeResponse: writeGcStatusResponse, readResponse: readGcStatusResponse,
  },
  RaiseSafePoint: {
    name: 'RaiseSafePoint', kind: 90,
    requestLayout: layouts.raiseSafePointRequestLayout, responseLayout: layouts.gcStatusResponseLayout,
    writeRequest: writeRaiseSafePointRequest, readRequest: readRaiseSafePointRequest,
    writeResponse: writeGcStatusResponse, readResponse: readGcStatusResponse,
  },
  SyncHeat: {
    name: 'SyncHeat', kind: 91,
    requestLayout: layouts.syncHeatRequestLayout, responseLayout: layouts.syncHeatResponseLayout,
    writeRequest: writeSyncHeatRequest, readRequest: readSyncHeatRequest,
    writeResponse: writeSyncHeatResponse, readResponse: readSyncHeatResponse,
  },
  GetPlacement: {
    name: 'GetPlacement', kind: 92,
    requestLayout: layouts.emptyLayout, responseLayout: layouts.placementResponseLayout,
    writeRequest: writeEmpty, readRequest: readEmpty,
    writeResponse: writePlacementResponse, readResponse: readPlacementResponse,
  },
  SetPlacement: {
    name: 'SetPlacement', kind: 93,
    requestLayout: layouts.setPlacementRequestLayout, responseLayout: layouts.emptyResponseLayout,
    writeRequest: writeSetPlacementRequest, readRequest: readSetPlacementRequest,
    writeResponse: writeEmptyResponse, readResponse: readEmptyResponse,
  },
  CheckPlacement: {
    name: 'CheckPlacement', kind: 94,
    requestLayout: layouts.emptyLayout, responseLayout: layouts.placementCheckResponseLayout,
    writeRequest: writeEmpty, readRequest: readEmpty,
    writeResponse: writePlacementCheckResponse, readResponse: readPlacementCheckResponse,
  },
  SetStoreLabels: {
    name: 'SetStoreLabels', kind: 95,
    requestLayout: layouts.setStoreLabelsRequestLayout, responseLayout: layouts.emptyResponseLayout,
    writeRequest: writeSetStoreLabelsRequest, readRequest: readSetStoreLabelsRequest,
    writeResponse: writeEmptyResponse, readResponse: readEmptyResponse,
  },
  Ping: {
    name: 'Ping', kind: 96,
    requestLayout: layouts.pingRequestLayout, responseLayout: layouts.pingResponseLayout,
    writeRequest: writePingRequest, readRequest: readPingRequest,
    writeResponse: writePingResponse, readResponse: readPingResponse,
  },
  ForwardHttp: {
    name: 'ForwardHttp', kind: 97,
    requestLayout: layouts.forwardHttpRequestLayout, responseLayout: layouts.forwardHttpResponseLayout,
    writeRequest: writeForwardHttpRequest, readRequest: readForwardHttpRequest,
    writeResponse: writeForwardHttpResponse, readResponse: readForwardHttpResponse,
  },
  SetLeaderPriority: {
    name: 'SetLeaderPriority', kind: 98,
    requestLayout: layouts.setLeaderPriorityRequestLayout, responseLayout: layouts.emptyResponseLayout,
    writeRequest: writeSetLeaderPriorityRequest, readRequest: readSetLeaderPriorityRequest,
    writeResponse: writeEmptyResponse, readResponse: readEmptyResponse,
  },
  Configure: {
    name: 'Configure', kind: 99,
    requestLayout: layouts.configureRequestLayout, responseLayout: layouts.configureResponseLayout,
    writeRequest: writeConfigureRequest, readRequest: readConfigureRequest,
    writeResponse: writeConfigureResponse, readResponse: readConfigureResponse,
  },
  KvGet: {
    name: 'KvGet', kind: 100,
    requestLayout: layouts.kvGetRequestLayout, responseLayout: layouts.kvGetResponseLayout,
    writeRequest: writeKvGetRequest, readRequest: readKvGetRequest,
    writeResponse: writeKvGetResponse, readResponse: readKvGetResponse,
  },
  KvScan: {
    name: 'KvScan', kind: 101,
    requestLayout: layouts.kvScanRequestLayout, responseLayout: layouts.kvScanResponseLayout,
    writeRequest: writeKvScanRequest, readRequest: readKvScanRequest,
    writeResponse: writeKvScanResponse, readResponse: readKvScanResponse,
  },
  KvPrewrite: {
    name: 'KvPrewrite', kind: 102,
    requestLayout: layouts.kvPrewriteRequestLayout, responseLayout: layouts.kvPrewriteResponseLayout,
    writeRequest: writeKvPrewriteRequest, readRequest: readKvPrewriteRequest,
    writeResponse: writeKvPrewriteResponse, readResponse: readKvPrewriteResponse,
  },
  KvPessimisticLock: {
    name: 'KvPessimisticLock', kind: 103,
    requestLayout: layouts.kvPessimisticLockRequestLayout, responseLayout: layouts.kvPessimisticLockResponseLayout,
    writeRequest: writeKvPessimisticLockRequest, readRequest: readKvPessimisticLockRequest,
    writeResponse: writeKvPessimisticLockResponse, readResponse: readKvPessimisticLockResponse,
  },
  KvPessimisticRollback: {
    name: 'KvPessimisticRollback', kind: 104,
    requestLayout: layouts.kvPessimisticRollbackRequestLayout, responseLayout: layouts.keyErrorsResponseLayout,
    writeRequest: writeKvPessimisticRollbackRequest, readRequest: readKvPessimisticRollbackRequest,
    writeResponse: writeKeyErrorsResponse, readResponse: readKeyErrorsResponse,
  },
  KvTxnHeartBeat: {
    name: 'KvTxnHeartBeat', kind: 105,
    requestLayout: layouts.kvTxnHeartBeatRequestLayout, responseLayout: layouts.kvTxnHeartBeatResponseLayout,
    writeRequest: writeKvTxnHeartBeatRequest, readRequest: readKvTxnHeartBeatRequest,
    writeResponse: writeKvTxnHeartBeatResponse, readResponse: readKvTxnHeartBeatResponse,
  },
  KvCheckTxnStatus: {
    name: 'KvCheckTxnStatus', kind: 106,
    requestLayout: layouts.kvCheckTxnStatusRequestLayout, responseLayout: layouts.kvCheckTxnStatusResponseLayout,
    writeRequest: writeKvCheckTxnStatusRequest, readRequest: readKvCheckTxnStatusRequest,
    writeResponse: writeKvCheckTxnStatusResponse, readResponse: readKvCheckTxnStatusResponse,
  },
  KvCheckSecondaryLocks: {
    name: 'KvCheckSecondaryLocks', kind: 107,
    requestLayout: layouts.kvCheckSecondaryLocksRequestLayout, responseLayout: layouts.kvCheckSecondaryLocksResponseLayout,
    writeRequest: writeKvCheckSecondaryLocksRequest, readRequest: readKvCheckSecondaryLocksRequest,
    writeResponse: writeKvCheckSecondaryLocksResponse, readResponse: readKvCheckSecondaryLocksResponse,
  },
  KvCommit: {
    name: 'KvCommit', kind: 108,
    requestLayout: layouts.kvCommitRequestLayout, responseLayout: layouts.keyErrorsResponseLayout,
    writeRequest: writeKvCommitRequest, readRequest: readKvCommitRequest,
    writeResponse: writeKeyErrorsResponse, readResponse: readKeyErrorsResponse,
  },
  KvCleanup: {
    name: 'KvCleanup', kind: 109,
    requestLayout: layouts.kvCleanupRequestLayout, responseLayout: layouts.keyErrorsResponseLayout,
    writeRequest: writeKvCleanupRequest, readRequest: readKvCleanupRequest,
    writeResponse: writeKeyErrorsResponse, readResponse: readKeyErrorsResponse,
  },
  KvBatchRollback: {
    name: 'KvBatchRollback', kind: 110,
    requestLayout: layouts.kvBatchRollbackRequestLayout, responseLayout: layouts.keyErrorsResponseLayout,
    writeRequest: writeKvBatchRollbackRequest, readRequest: readKvBatchRollbackRequest,
    writeResponse: writeKeyErrorsResponse, readResponse: readKeyErrorsResponse,
  },
  KvScanLock: {
    name: 'KvScanLock', kind: 111,
    requestLayout: layouts.kvScanLockRequestLayout, responseLayout: layouts.kvScanLockResponseLayout,
    writeRequest: writeKvScanLockRequest, readRequest: readKvScanLockRequest,
    writeResponse: writeKvScanLockResponse, readResponse: readKvScanLockResponse,
  },
  KvResolveLock: {
    name: 'KvResolveLock', kind: 112,
    requestLayout: layouts.kvResolveLockRequestLayout, responseLayout: layouts.keyErrorsResponseLayout,
    writeRequest: writeKvResolveLockRequest, readRequest: readKvResolveLockRequest,
    writeResponse: writeKeyErrorsResponse, readResponse: readKeyErrorsResponse,
  },
  KvFlush: {
    name: 'KvFlush', kind: 113,
    requestLayout: layouts.kvFlushRequestLayout, responseLayout: layouts.keyErrorsResponseLayout,
    writeRequest: writeKvFlushRequest, readRequest: readKvFlushRequest,
    writeResponse: writeKeyErrorsResponse, readResponse: readKeyErrorsResponse,
  },
  KvBufferGet: {
    name: 'KvBufferGet', kind: 114,
    requestLayout: layouts.kvBufferGetRequestLayout, responseLayout: layouts.kvBufferGetResponseLayout,
    writeRequest: writeKvBufferGetRequest, readRequest: readKvBufferGetRequest,
    writeResponse: writeKvBufferGetResponse, readResponse: readKvBufferGetResponse,
  },
  KvInspect: {
    name: 'KvInspect', kind: 115,
    requestLayout: layouts.kvInspectRequestLayout, responseLayout: layouts.kvInspectResponseLayout,
    writeRequest: writeKvInspectRequest, readRequest: readKvInspectRequest,
    writeResponse: writeKvInspectResponse, readResponse: readKvInspectResponse,
  },
  ReportWaits: {
    name: 'ReportWaits', kind: 116,
    requestLayout: layouts.reportWaitsRequestLayout, responseLayout: layouts.reportWaitsResponseLayout,
    writeRequest: writeReportWaitsRequest, readRequest: readReportWaitsRequest,
    writeResponse: writeReportWaitsResponse, readResponse: readReportWaitsResponse,
  },
  ListLockWaits: {
    name: 'ListLockWaits', kind: 117,
    requestLayout: layouts.listLockWaitsRequestLayout, responseLayout: layouts.listLockWaitsResponseLayout,
    writeRequest: writeListLockWaitsRequest, readRequest: readListLockWaitsRequest,
    writeResponse: writeListLockWaitsResponse, readResponse: readListLockWaitsResponse,
  },
  KvDeleteRange: {
    name: 'KvDeleteRange', kind: 118,
    requestLayout: layouts.kvDeleteRangeRequestLayout, responseLayout: layouts.emptyResponseLayout,
    writeRequest: writeKvDeleteRangeRequest, readRequest: readKvDeleteRangeRequest,
    writeResponse: writeEmptyResponse, readResponse: readEmptyResponse,
  },
  TellSafeTs: {
    name: 'TellSafeTs', kind: 119,
    requestLayout: layouts.tellSafeTsRequestLayout, responseLayout: layouts.tellSafeTsResponseLayout,
    writeRequest: writeTellSafeTsRequest, readRequest: readTellSafeTsRequest,
    writeResponse: writeTellSafeTsResponse, readResponse: readTellSafeTsResponse,
  },
  SurveyLocks: {
    name: 'SurveyLocks', kind: 120,
    requestLayout: layouts.surveyLocksRequestLayout, responseLayout: layouts.surveyLocksResponseLayout,
    writeRequest: writeSurveyLocksRequest, readRequest: readSurveyLocksRequest,
    writeResponse: writeSurveyLocksResponse, readResponse: readSurveyLocksResponse,
  },
  GetSafeTs: {
    name: 'GetSafeTs', kind: 121,
    requestLayout: layouts.getSafeTsRequestLayout, responseLayout: layouts.getSafeTsResponseLayout,
    writeRequest: writeGetSafeTsRequest, readRequest: readGetSafeTsRequest,
    writeResponse: writeGetSafeTsResponse, readResponse: readGetSafeTsResponse,
  },
  KvWatch: {
    name: 'KvWatch', kind: 122,
    requestLayout: layouts.kvWatchRequestLayout, responseLayout: layouts.kvWatchResponseLayout,
    writeRequest: writeKvWatchRequest, readRequest: readKvWatchRequest,
    writeResponse: writeKvWatchResponse, readResponse: readKvWatchResponse,
  },
  KvReadIndex: {
    name: 'KvReadIndex', kind: 123,
    requestLayout: layouts.kvReadIndexRequestLayout, responseLayout: layouts.kvReadIndexResponseLayout,
    writeRequest: writeKvReadIndexRequest, readRequest: readKvReadIndexRequest,
    writeResponse: writeKvReadIndexResponse, readResponse: readKvReadIndexResponse,
  },
  ListSubscriptions: {
    name: 'ListSubscriptions', kind: 124,
    requestLayout: layouts.listSubscriptionsRequestLayout, responseLayout: layouts.listSubscriptionsResponseLayout,
    writeRequest: writeListSubscriptionsRequest, readRequest: readListSubscriptionsRequest,
    writeResponse: writeListSubscriptionsResponse, readResponse: readListSubscriptionsResponse,
  },
  ControlLogBackup: {
    name: 'ControlLogBackup', kind: 125,
    requestLayout: layouts.controlLogBackupRequestLayout, responseLayout: layouts.controlLogBackupResponseLayout,
    writeRequest: writeControlLogBackupRequest, readRequest: readControlLogBackupRequest,
    writeResponse: writeControlLogBackupResponse, readResponse: readControlLogBackupResponse,
  },
  Query: {
    name: 'Query', kind: 126,
    requestLayout: layouts.queryRequestLayout, responseLayout: layouts.queryResponseLayout,
    writeRequest: writeQueryRequest, readRequest: readQueryRequest,
    writeResponse: writeQueryResponse, readResponse: readQueryResponse,
  },
  GetRegistry: {
    name: 'GetRegistry', kind: 260,
    requestLayout: layouts.emptyLayout, responseLayout: layouts.getRegistryResponseLayout,
    writeRequest: writeEmpty, readRequest: readEmpty,
    writeResponse: writeGetRegistryResponse, readResponse: readGetRegistryResponse,
  },
  RestoreRegistry: {
    name: 'RestoreRegistry', kind: 261,
    requestLayout: layouts.restoreRegistryRequestLayout, responseLayout: layouts.restoreRegistryResponseLayout,
    writeRequest: writeRestoreRegistryRequest, readRequest: readRestoreRegistryRequest,
    writeResponse: writeRestoreRegistryResponse, readResponse: readRestoreRegistryResponse,
  },
  SyncRegistry: {
    name: 'SyncRegistry', kind: 262,
    requestLayout: layouts.syncRegistryRequestLayout, responseLayout: layouts.emptyResponseLayout,
    writeRequest: writeSyncRegistryRequest, readRequest: readSyncRegistryRequest,
    writeResponse: writeEmptyResponse, readResponse: readEmptyResponse,
  },
  ListKeyspaces: {
    name: 'ListKeyspaces', kind: 263,
    requestLayout: layouts.listKeyspacesRequestLayout, responseLayout: layouts.listKeyspacesResponseLayout,
    writeRequest: writeListKeyspacesRequest, readRequest: readListKeyspacesRequest,
    writeResponse: writeListKeyspacesResponse, readResponse: readListKeyspacesResponse,
  },
  ChangeKeyspace: {
    name: 'ChangeKeyspace', kind: 264,
    requestLayout: layouts.changeKeyspaceRequestLayout, responseLayout: layouts.changeKeyspaceResponseLayout,
    writeRequest: writeChangeKeyspaceRequest, readRequest: readChangeKeyspaceRequest,
    writeResponse: writeChangeKeyspaceResponse, readResponse: readChangeKeyspaceResponse,
  },
  SurveyKeyspaces: {
    name: 'SurveyKeyspaces', kind: 265,
    requestLayout: layouts.surveyKeyspacesRequestLayout, responseLayout: layouts.surveyKeyspacesResponseLayout,
    writeRequest: writeSurveyKeyspacesRequest, readRequest: readSurveyKeyspacesRequest,
    writeResponse: writeSurveyKeyspacesResponse, readResponse: readSurveyKeyspacesResponse,
  },
  RestoreKeyspace: {
    name: 'RestoreKeyspace', kind: 266,
    requestLayout: layouts.restoreKeyspaceRequestLayout, responseLayout: layouts.restoreKeyspaceResponseLayout,
    writeRequest: writeRestoreKeyspaceRequest, readRequest: readRestoreKeyspaceRequest,
    writeResponse: writeRestoreKeyspaceResponse, readResponse: readRestoreKeyspaceResponse,
  },
  MarkRestore: {
    name: 'MarkRestore', kind: 267,
    requestLayout: layouts.markRestoreRequestLayout, responseLayout: layouts.markRestoreResponseLayout,
    writeRequest: writeMarkRestoreRequest, readRequest: readMarkRestoreRequest,
    writeResponse: writeMarkRestoreResponse, readResponse: readMarkRestoreResponse,
  },
  CheckRestore: {
    name: 'CheckRestore', kind: 268,
    requestLayout: layouts.checkRestoreRequestLayout, responseLayout: layouts.emptyResponseLayout,
    writeRequest: writeCheckRestoreRequest, readRequest: readCheckRestoreRequest,
    writeResponse: writeEmptyResponse, readResponse: readEmptyResponse,
  },
  DrainRestores: {
    name: 'DrainRestores', kind: 269,
    requestLayout: layouts.drainRestoresRequestLayout, responseLayout: layouts.emptyResponseLayout,
    writeRequest: writeDrainRestoresRequest, readRequest: readDrainRestoresRequest,
    writeResponse: writeEmptyResponse, readResponse: readEmptyResponse,
  },
  AcquireTokens: {
    name: 'AcquireTokens', kind: 270,
    requestLayout: layouts.acquireTokensRequestLayout, responseLayout: layouts.acquireTokensResponseLayout,
    writeRequest: writeAcquireTokensRequest, readRequest: readAcquireTokensRequest,
    writeResponse: writeAcquireTokensResponse, readResponse: readAcquireTokensResponse,
  },
  SetGrants: {
    name: 'SetGrants', kind: 280,
    requestLayout: layouts.setGrantsRequestLayout, responseLayout: layouts.setGrantsResponseLayout,
    writeRequest: writeSetGrantsRequest, readRequest: readSetGrantsRequest,
    writeResponse: writeSetGrantsResponse, readResponse: readSetGrantsResponse,
  },
  CheckGrants: {
    name: 'CheckGrants', kind: 281,
    requestLayout: layouts.checkGrantsRequestLayout, responseLayout: layouts.emptyResponseLayout,
    writeRequest: writeCheckGrantsRequest, readRequest: readCheckGrantsRequest,
    writeResponse: writeEmptyResponse, readResponse: readEmptyResponse,
  },
  GetHistory: {
    name: 'GetHistory', kind: 290,
    requestLayout: layouts.getHistoryRequestLayout, responseLayout: layouts.getHistoryResponseLayout,
    writeRequest: writeGetHistoryRequest, readRequest: readGetHistoryRequest,
    writeResponse: writeGetHistoryResponse, readResponse: readGetHistoryResponse,
  },
  KvCheckReads: {
    name: 'KvCheckReads', kind: 300,
    requestLayout: layouts.kvCheckReadsRequestLayout, responseLayout: layouts.kvCheckReadsResponseLayout,
    writeRequest: writeKvCheckReadsRequest, readRequest: readKvCheckReadsRequest,
    writeResponse: writeKvCheckReadsResponse, readResponse: readKvCheckReadsResponse,
  },
  KvCheckCarriedReads: {
    name: 'KvCheckCarriedReads', kind: 301,
    requestLayout: layouts.kvCheckReadsRequestLayout, responseLayout: layouts.kvCheckReadsResponseLayout,
    writeRequest: writeKvCheckReadsRequest, readRequest: readKvCheckReadsRequest,
    writeResponse: writeKvCheckReadsResponse, readResponse: readKvCheckReadsResponse,
  },
  KvSealRange: {
    name: 'KvSealRange', kind: 310,
    requestLayout: layouts.kvSealRangeRequestLayout, responseLayout: layouts.emptyResponseLayout,
    writeRequest: writeKvSealRangeRequest, readRequest: readKvSealRangeRequest,
    writeResponse: writeEmptyResponse, readResponse: readEmptyResponse,
  },
  GetLogNeeds: {
    name: 'GetLogNeeds', kind: 315,
    requestLayout: layouts.getLogNeedsRequestLayout, responseLayout: layouts.getLogNeedsResponseLayout,
    writeRequest: writeGetLogNeedsRequest, readRequest: readGetLogNeedsRequest,
    writeResponse: writeGetLogNeedsResponse, readResponse: readGetLogNeedsResponse,
  },
  ReportSynced: {
    name: 'ReportSynced', kind: 331,
    requestLayout: layouts.reportSyncedRequestLayout, responseLayout: layouts.reportSyncedResponseLayout,
    writeRequest: writeReportSyncedRequest, readRequest: readReportSyncedRequest,
    writeResponse: writeReportSyncedResponse, readResponse: readReportSyncedResponse,
  },
}

/** An error answers any RPC. */
export function writeErrorResponse(w: FrameWriter, error: ServerError): number {
  const t = w.table(layouts.emptyResponseLayout)
  w.link(t + 4, writeServerError(w, error))
  return t
}
