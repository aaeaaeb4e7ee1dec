/**
 * The table of requests: one row for each request of the binary protocol. request-row.ts explains the columns.
 *
 * Dispatch, access control, memory limits, metrics and the manual all need to know something about every request. If each kept its own
 * list, a new request could be missing from one, and would silently get that list's default. So they all read this table, and the
 * compiler checks it from both sides: every rpc of schemas/ has a row with all columns, and every row has a handler on its servers.
 */
import { KindIndex } from './kinds.js'
import type { RpcName } from './messages.js'
import type { RequestRow, Server } from './request-row.js'
import {
  page,
  peers,
  previousValue,
  rawValue,
  repeatable,
  routes,
  small,
  txnValues,
  unreserved,
} from './response-sizes.js'

// biome-ignore format: the formatter would spread each row over ten lines
const table = {
  // Raw keys
  RawGet: { kind: 16, server: ['store'], role: 'read-only', from: 'anybody', work: 'data', priority: 'new',
    writes: false, response: rawValue, keys: { key: 'data' }, api: 'raw', traffic: 'reads' },
  RawPut: { kind: 17, server: ['store'], role: 'read-write', from: 'anybody', work: 'data', priority: 'new',
    writes: true, response: small, keys: { key: 'data' }, api: 'raw', traffic: 'writes', sharesTrace: true },
  RawDelete: { kind: 18, server: ['store'], role: 'read-write', from: 'anybody', work: 'data', priority: 'new',
    writes: true, response: small, keys: { key: 'data' }, api: 'raw', traffic: 'writes' },
  RawBatchGet: { kind: 19, server: ['store'], role: 'read-only', from: 'anybody', work: 'data', priority: 'new',
    writes: false, response: page, keys: { keys: 'data' }, api: 'raw', traffic: 'reads' },
  RawBatchPut: { kind: 20, server: ['store'], role: 'read-write', from: 'anybody', work: 'data', priority: 'new',
    writes: true, response: small, keys: { pairs: 'data' }, api: 'raw', traffic: 'writes' },
  RawBatchDelete: { kind: 21, server: ['store'], role: 'read-write', from: 'anybody', work: 'data', priority: 'new',
    writes: true, response: small, keys: { keys: 'data' }, api: 'raw', traffic: 'writes' },
  RawScan: { kind: 22, server: ['store'], role: 'read-only', from: 'anybody', work: 'data', priority: 'new',
    writes: false, response: page, keys: { start: 'start', end: 'end' }, api: 'raw', traffic: 'reads' },
  RawDeleteRange: { kind: 23, server: ['store'], role: 'read-write', from: 'anybody', work: 'data', priority: 'new',
    writes: true, response: small, keys: { start: 'start', end: 'end' }, api: 'raw', traffic: 'writes' },
  RawCas: { kind: 24, server: ['store'], role: 'read-write', from: 'anybody', work: 'data', priority: 'new',
    writes: true, response: previousValue, keys: { key: 'data' }, api: 'raw', traffic: 'writes' },
  RawGetTtl: { kind: 25, server: ['store'], role: 'read-only', from: 'anybody', work: 'data', priority: 'new',
    writes: false, response: small, keys: { key: 'data' }, api: 'raw', traffic: 'reads' },

  // Transactions
  KvGet: { kind: 100, server: ['store'], role: 'read-only', from: 'anybody', work: 'data', priority: 'new',
    writes: false, response: txnValues, keys: { keys: 'data', at: 'noKey' }, api: 'txn', traffic: 'reads' },
  KvScan: { kind: 101, server: ['store'], role: 'read-only', from: 'anybody', work: 'data', priority: 'new',
    writes: false, response: page, keys: { start: 'engineStart', end: 'engineEnd', at: 'noKey' }, api: 'txn', traffic: 'reads' },
  KvPrewrite: { kind: 102, server: ['store'], role: 'read-write', from: 'anybody', work: 'command', priority: 'new',
    writes: true, response: small, keys: { mutations: 'data', primary: 'lock', secondaries: 'lock' },
    api: 'txn', traffic: 'writes', waitsForLocks: true, pacesTransactions: true },
  KvPessimisticLock: { kind: 103, server: ['store'], role: 'read-write', from: 'anybody', work: 'command', priority: 'new',
    writes: true, response: repeatable, keys: { keys: 'data', primary: 'lock' }, api: 'txn', waitsForLocks: true,
    pessimisticLocks: 'takes' },
  KvPessimisticRollback: { kind: 104, server: ['store'], role: 'read-only', from: 'anybody', work: 'command', priority: 'finishing',
    writes: true, response: small, keys: { keys: 'lock' }, api: 'txn', pessimisticLocks: 'releases' },
  KvTxnHeartBeat: { kind: 105, server: ['store'], role: 'read-write', from: 'anybody', work: 'command', priority: 'finishing',
    writes: true, response: small, keys: { primary: 'lock' }, api: 'txn', inClosedKeyspace: 'refused', isKeepAlive: true },
  KvCheckTxnStatus: { kind: 106, server: ['store'], role: 'read-only', from: 'anybody', work: 'command', priority: 'finishing',
    writes: true, response: small, keys: { primary: 'lock' }, api: 'txn' },
  KvCheckSecondaryLocks: { kind: 107, server: ['store'], role: 'read-only', from: 'anybody', work: 'command', priority: 'finishing',
    writes: true, response: repeatable, keys: { keys: 'lock' }, api: 'txn' },
  KvCommit: { kind: 108, server: ['store'], role: 'read-write', from: 'anybody', work: 'command', priority: 'finishing',
    writes: true, response: small, keys: { keys: 'lock' }, api: 'txn', traffic: 'writes' },
  KvCleanup: { kind: 109, server: ['store'], role: 'read-only', from: 'anybody', work: 'command', priority: 'finishing',
    writes: true, response: small, keys: { key: 'lock' }, api: 'txn' },
  KvBatchRollback: { kind: 110, server: ['store'], role: 'read-write', from: 'anybody', work: 'command', priority: 'finishing',
    writes: true, response: small, keys: { keys: 'lock' }, api: 'txn' },
  KvScanLock: { kind: 111, server: ['store'], role: 'read-only', from: 'anybody', work: 'data', priority: 'background',
    writes: false, response: page, keys: { start: 'engineStart', end: 'engineEnd' }, api: 'txn', inClosedKeyspace: 'served' },
  KvResolveLock: { kind: 112, server: ['store'], role: 'read-only', from: 'anybody', work: 'command', priority: 'finishing',
    writes: true, response: small, keys: { keys: 'lock' }, api: 'txn' },
  KvFlush: { kind: 113, server: ['store'], role: 'read-write', from: 'anybody', work: 'command', priority: 'continuing',
    writes: true, response: small, keys: { mutations: 'data', primary: 'lock' },
    api: 'txn', traffic: 'writes', waitsForLocks: true },
  KvBufferGet: { kind: 114, server: ['store'], role: 'read-only', from: 'anybody', work: 'data', priority: 'continuing',
    writes: false, response: page, keys: { keys: 'data' }, api: 'txn', traffic: 'reads' },
  KvCheckReads: { kind: 300, server: ['store'], role: 'read-only', from: 'anybody', work: 'data', priority: 'continuing',
    writes: false, response: repeatable, keys: { keys: 'data', bounds: 'engineBounds', passedLocks: 'noKey' }, api: 'txn' },
  KvInspect: { kind: 115, server: ['store'], role: 'read-only', from: 'anybody', work: 'data', priority: 'exempt',
    writes: false, response: page, keys: { key: 'data' }, api: 'txn' },
  KvDeleteRange: { kind: 118, server: ['store'], role: 'admin', from: 'anybody', work: 'data', priority: 'exempt',
    writes: true, response: small, keys: { start: 'engineStart', end: 'engineEnd' }, api: 'txn' },
  KvWatch: { kind: 122, server: ['store'], role: 'read-only', from: 'anybody', work: 'watch', priority: 'exempt',
    writes: false, response: unreserved, keys: { start: 'engineStart', end: 'engineEnd', afterKey: 'engineKey', bounds: 'noKey' },
    api: 'txn' },
  Query: { kind: 126, server: ['storeProcess'], role: 'read-only', from: 'anybody', work: 'job', priority: 'new',
    writes: false, response: page, keys: { keyspace: 'keyspace', bounds: 'engineKey', rows: 'bulk', plan: 'noKey', at: 'noKey' },
    usesWorkers: true },
  ListLockWaits: { kind: 117, server: ['store'], role: 'read-only', from: 'anybody', work: 'control', priority: 'exempt',
    writes: false, response: page, keys: {} },
  SurveyLocks: { kind: 120, server: ['store'], role: 'read-only', from: 'anybody', work: 'control', priority: 'exempt',
    writes: false, response: unreserved, keys: { spans: 'nested' } },
  GetSafeTs: { kind: 121, server: ['store'], role: 'read-only', from: 'anybody', work: 'control', priority: 'exempt',
    writes: false, response: small, keys: { start: 'engineStart', end: 'engineEnd' } },
  ReportWaits: { kind: 116, server: ['store'], role: 'admin', from: 'stores', work: 'control', priority: 'exempt',
    writes: true, response: small, keys: { began: 'nested', ended: 'nested' } },
  TellSafeTs: { kind: 119, server: ['store'], role: 'admin', from: 'stores', work: 'control', priority: 'exempt',
    writes: true, response: small, keys: { changes: 'nested' } },
  KvReadIndex: { kind: 123, server: ['store'], role: 'admin', from: 'stores', work: 'control', priority: 'exempt',
    writes: false, response: small, keys: { reads: 'nested' }, api: 'txn' },

  // Ingest, backup and restore
  StageRows: { kind: 26, server: ['store'], role: 'admin', from: 'admins', work: 'control', priority: 'background',
    writes: true, response: small, keys: { rows: 'bulk', fileId: 'noKey', isDelete: 'noKey' }, stagesRows: true },
  IngestFiles: { kind: 27, server: ['store'], role: 'admin', from: 'admins', work: 'control', priority: 'exempt',
    writes: true, response: small, keys: { fileIds: 'noKey' } },
  PrepareIngest: { kind: 28, server: ['store'], role: 'admin', from: 'anyStore', work: 'control', priority: 'exempt',
    writes: true, response: small, keys: { files: 'noKey' } },
  ReadStagedFile: { kind: 29, server: ['store'], role: 'admin', from: 'anyStore', work: 'control', priority: 'exempt',
    writes: false, response: unreserved, keys: { file: 'noKey', position: 'nested' } },
  KvIngest: { kind: 44, server: ['store'], role: 'admin', from: 'admins', work: 'data', priority: 'background',
    writes: true, response: small, keys: { rows: 'bulk', deletes: 'bulk' }, api: 'txn' },
  KvReplay: { kind: 50, server: ['store'], role: 'admin', from: 'admins', work: 'data', priority: 'background',
    writes: true, response: small, keys: { rows: 'bulk' }, api: 'txn' },
  RawIngest: { kind: 45, server: ['store'], role: 'admin', from: 'admins', work: 'data', priority: 'background',
    writes: true, response: small, keys: { rows: 'bulk' }, api: 'raw' },
  RawExport: { kind: 46, server: ['store'], role: 'read-only', from: 'anybody', work: 'data', priority: 'background',
    writes: false, response: page, keys: { start: 'engineStart', end: 'engineEnd' }, api: 'raw' },
  Export: { kind: 56, server: ['storeProcess'], role: 'admin', from: 'admins', work: 'job', priority: 'exempt',
    writes: true, response: small, keys: { range: 'nested' } },
  StageBackup: { kind: 31, server: ['storeProcess'], role: 'admin', from: 'admins', work: 'job', priority: 'exempt',
    writes: true, response: small, keys: { range: 'nested' } },
  PdExport: { kind: 54, server: ['pd'], role: 'admin', from: 'admins', work: 'control', priority: 'exempt',
    writes: false, response: unreserved, keys: { after: 'etcd' } },
  PdIngest: { kind: 55, server: ['pd'], role: 'admin', from: 'admins', work: 'control', priority: 'exempt',
    writes: true, response: small, keys: { rows: 'etcd' } },
  SyncLogBackup: { kind: 53, server: ['pd'], role: 'admin', from: 'stores', work: 'control', priority: 'exempt',
    writes: true, response: small, keys: { spans: 'nested', packedSpans: 'nested', failure: 'noKey' } },
  ControlLogBackup: { kind: 125, server: ['pd'], role: 'admin', from: 'admins', work: 'control', priority: 'exempt',
    writes: true, response: small, keys: { info: 'nested' } },

  // A store's regions and replicas
  SplitRegion: { kind: 32, server: ['store'], role: 'read-write', from: 'anybody', work: 'control', priority: 'exempt',
    writes: true, response: unreserved, keys: { keys: 'engineKey' } },
  TransferLeader: { kind: 33, server: ['store'], role: 'admin', from: 'anybody', work: 'control', priority: 'exempt',
    writes: true, response: small, keys: {} },
  ListPeers: { kind: 34, server: ['store'], role: 'read-only', from: 'anybody', work: 'control', priority: 'exempt',
    writes: false, response: peers, keys: {} },
  CheckRegion: { kind: 35, server: ['store'], role: 'admin', from: 'anybody', work: 'control', priority: 'exempt',
    writes: false, response: small, keys: {} },
  GetDigest: { kind: 36, server: ['store'], role: 'admin', from: 'anyStore', work: 'control', priority: 'exempt',
    writes: false, response: small, keys: {} },
  SurveyReplicas: { kind: 37, server: ['store'], role: 'admin', from: 'pd', work: 'control', priority: 'exempt',
    writes: false, response: unreserved, keys: {} },
  Salvage: { kind: 38, server: ['store'], role: 'admin', from: 'pd', work: 'control', priority: 'exempt',
    writes: true, response: unreserved, keys: { bounds: 'engineKey' }, isUncontained: true },
  CompactRange: { kind: 39, server: ['store'], role: 'admin', from: 'admins', work: 'control', priority: 'exempt',
    writes: true, response: small, keys: { start: 'engineStart', end: 'engineEnd' } },
  SurveyStore: { kind: 48, server: ['storeProcess'], role: 'admin', from: 'pd', work: 'control', priority: 'exempt',
    writes: true, response: unreserved, keys: {} },
  StoreVitals: { kind: 49, server: ['store'], role: 'read-only', from: 'anybody', work: 'control', priority: 'exempt',
    writes: false, response: unreserved, keys: {} },
  ListSubscriptions: { kind: 124, server: ['store'], role: 'read-only', from: 'anybody', work: 'control', priority: 'exempt',
    writes: false, response: page, keys: {} },

  // Raft snapshots and leader transfers
  RequestSnapshot: { kind: 30, server: ['store'], role: 'admin', from: 'anyStore', work: 'control', priority: 'exempt',
    writes: true, response: small, keys: {} },
  SnapshotBegin: { kind: 40, server: ['store'], role: 'admin', from: 'stores', work: 'control', priority: 'exempt',
    writes: true, response: small, keys: { envelope: 'nested' } },
  SnapshotChunk: { kind: 41, server: ['store'], role: 'admin', from: 'stores', work: 'control', priority: 'exempt',
    writes: true, response: small, keys: { rows: 'nested' } },
  SnapshotEnd: { kind: 42, server: ['store'], role: 'admin', from: 'stores', work: 'control', priority: 'exempt',
    writes: true, response: small, keys: {} },
  DelegateSnapshot: { kind: 47, server: ['store'], role: 'admin', from: 'stores', work: 'control', priority: 'exempt',
    writes: true, response: small, keys: { envelope: 'nested' } },
  GetLogNeeds: { kind: 315, server: ['store'], role: 'admin', from: 'stores', work: 'control', priority: 'exempt',
    writes: false, response: small, keys: {} },
  WarmLog: { kind: 43, server: ['store'], role: 'admin', from: 'stores', work: 'control', priority: 'exempt',
    writes: false, response: small, keys: {} },

  // Routing and timestamps
  GetMembers: { kind: 64, server: ['pd'], role: 'read-only', from: 'anybody', work: 'control', priority: 'exempt',
    writes: false, response: small, keys: {} },
  IsBootstrapped: { kind: 65, server: ['pd'], role: 'read-only', from: 'anybody', work: 'control', priority: 'exempt',
    writes: false, response: small, keys: {} },
  GetStores: { kind: 69, server: ['pd'], role: 'read-only', from: 'anybody', work: 'control', priority: 'exempt',
    writes: false, response: unreserved, keys: {} },
  GetRegion: { kind: 74, server: ['store', 'pd'], role: 'read-only', from: 'anybody', work: 'control', priority: 'new',
    writes: false, response: small, keys: { key: 'engineKey' } },
  GetPreviousRegion: { kind: 75, server: ['store', 'pd'], role: 'read-only', from: 'anybody', work: 'control', priority: 'new',
    writes: false, response: small, keys: { key: 'engineKey' } },
  GetRegionById: { kind: 76, server: ['pd'], role: 'read-only', from: 'anybody', work: 'control', priority: 'new',
    writes: false, response: small, keys: {} },
  ScanRegions: { kind: 77, server: ['pd'], role: 'read-only', from: 'anybody', work: 'control', priority: 'new',
    writes: false, response: routes, keys: { start: 'engineStart', end: 'engineEnd' } },
  Tso: { kind: 78, server: ['pd'], role: 'read-only', from: 'anybody', work: 'control', priority: 'continuing',
    writes: true, response: small, keys: {} },

  // Garbage collection
  GetGcStatus: { kind: 88, server: ['pd'], role: 'read-only', from: 'anybody', work: 'control', priority: 'exempt',
    writes: false, response: small, keys: {} },
  SetGcBarrier: { kind: 89, server: ['pd'], role: 'read-only', from: 'anybody', work: 'control', priority: 'exempt',
    writes: true, response: small, keys: {}, holdsGc: true },
  RaiseSafePoint: { kind: 90, server: ['pd'], role: 'admin', from: 'anybody', work: 'control', priority: 'exempt',
    writes: true, response: small, keys: {} },

  // From stores to PD
  Bootstrap: { kind: 66, server: ['pd'], role: 'admin', from: 'anyStore', work: 'change', priority: 'exempt',
    writes: true, response: small, keys: { region: 'nested' } },
  AllocId: { kind: 67, server: ['pd'], role: 'admin', from: 'anyStore', work: 'control', priority: 'exempt',
    writes: true, response: small, keys: {} },
  PutStore: { kind: 68, server: ['pd'], role: 'admin', from: 'admins', work: 'change', priority: 'exempt',
    writes: true, response: small, keys: {} },
  StoreHeartbeat: { kind: 70, server: ['pd'], role: 'admin', from: 'stores', work: 'control', priority: 'exempt',
    writes: true, response: unreserved, keys: { stats: 'nested' } },
  RegionHeartbeat: { kind: 71, server: ['pd'], role: 'admin', from: 'stores', work: 'control', priority: 'exempt',
    writes: true, response: unreserved, keys: { beats: 'nested' } },
  PollOperators: { kind: 57, server: ['pd'], role: 'admin', from: 'stores', work: 'control', priority: 'exempt',
    writes: true, response: unreserved, keys: {} },
  AskSplit: { kind: 72, server: ['pd'], role: 'admin', from: 'stores', work: 'control', priority: 'exempt',
    writes: true, response: small, keys: { region: 'nested' } },
  ReportSplit: { kind: 73, server: ['pd'], role: 'admin', from: 'stores', work: 'control', priority: 'exempt',
    writes: true, response: small, keys: { regions: 'nested' } },

  // Scheduling
  GetHealth: { kind: 80, server: ['pd'], role: 'read-only', from: 'anybody', work: 'control', priority: 'exempt',
    writes: false, response: unreserved, keys: {} },
  GetScheduling: { kind: 58, server: ['pd'], role: 'read-only', from: 'anybody', work: 'control', priority: 'exempt',
    writes: false, response: unreserved, keys: {} },
  ChangeScheduling: { kind: 59, server: ['pd'], role: 'admin', from: 'admins', work: 'change', priority: 'exempt',
    writes: true, response: small, keys: { start: 'engineStart', end: 'engineEnd' } },
  GetOperators: { kind: 60, server: ['pd'], role: 'read-only', from: 'anybody', work: 'control', priority: 'exempt',
    writes: false, response: unreserved, keys: {} },
  AddOperator: { kind: 79, server: ['pd'], role: 'admin', from: 'admins', work: 'control', priority: 'exempt',
    writes: true, response: small, keys: { operator: 'nested' } },
  Explain: { kind: 61, server: ['pd'], role: 'read-only', from: 'anybody', work: 'control', priority: 'exempt',
    writes: false, response: small, keys: {} },
  ScatterRegions: { kind: 62, server: ['pd'], role: 'read-write', from: 'anybody', work: 'control', priority: 'exempt',
    writes: true, response: small, keys: {} },
  GetHotRegions: { kind: 63, server: ['pd'], role: 'read-only', from: 'anybody', work: 'control', priority: 'exempt',
    writes: false, response: unreserved, keys: {} },
  GetPlacement: { kind: 92, server: ['pd'], role: 'read-only', from: 'anybody', work: 'control', priority: 'exempt',
    writes: false, response: unreserved, keys: {} },
  SetPlacement: { kind: 93, server: ['pd'], role: 'admin', from: 'admins', work: 'change', priority: 'exempt',
    writes: true, response: small, keys: { rules: 'nested' } },
  CheckPlacement: { kind: 94, server: ['pd'], role: 'read-only', from: 'anybody', work: 'control', priority: 'exempt',
    writes: false, response: unreserved, keys: {} },
  SetStoreLabels: { kind: 95, server: ['pd'], role: 'admin', from: 'admins', work: 'change', priority: 'exempt',
    writes: true, response: small, keys: {} },
  // PD's members pass on what TiDB sends to their gRPC servers.
  AcquireTokens: { kind: 270, server: ['pd'], role: 'admin', from: 'anybody', work: 'control', priority: 'exempt',
    writes: false, response: unreserved, keys: {} },

  // PD's members
  JoinMember: { kind: 81, server: ['pd'], role: 'admin', from: 'pd', work: 'control', priority: 'exempt',
    writes: true, response: small, keys: {} },
  ReplaceMember: { kind: 82, server: ['pd'], role: 'admin', from: 'admins', work: 'change', priority: 'exempt',
    writes: true, response: small, keys: {} },
  AddMember: { kind: 83, server: ['pd'], role: 'admin', from: 'admins', work: 'change', priority: 'exempt',
    writes: true, response: small, keys: {} },
  RemoveMember: { kind: 84, server: ['pd'], role: 'admin', from: 'admins', work: 'change', priority: 'exempt',
    writes: true, response: small, keys: {} },
  TransferPdLeader: { kind: 85, server: ['pd'], role: 'admin', from: 'admins', work: 'control', priority: 'exempt',
    writes: true, response: small, keys: {} },
  SetLeaderPriority: { kind: 98, server: ['pd'], role: 'admin', from: 'admins', work: 'change', priority: 'exempt',
    writes: true, response: small, keys: {} },
  GreetMember: { kind: 86, server: ['pd', 'pdPeer'], role: 'admin', from: 'pd', work: 'control', priority: 'exempt',
    writes: true, response: small, keys: {} },
  SyncRegions: { kind: 87, server: ['pd', 'pdPeer'], role: 'admin', from: 'pd', work: 'control', priority: 'exempt',
    writes: false, response: unreserved, keys: { copyFrom: 'engineKey' } },
  SyncHeat: { kind: 91, server: ['pd', 'pdPeer'], role: 'admin', from: 'pd', work: 'control', priority: 'exempt',
    writes: false, response: unreserved, keys: {} },
  ForwardHttp: { kind: 97, server: ['pd', 'pdPeer'], role: 'admin', from: 'pd', work: 'control', priority: 'exempt',
    writes: true, response: unreserved, keys: { path: 'nested', search: 'nested', body: 'nested' } },

  // Keyspaces and the registry
  GetRegistry: { kind: 260, server: ['pd'], role: 'admin', from: 'admins', work: 'control', priority: 'exempt',
    writes: false, response: unreserved, keys: {} },
  RestoreRegistry: { kind: 261, server: ['pd'], role: 'admin', from: 'admins', work: 'change', priority: 'exempt',
    writes: true, response: small, keys: { registry: 'noKey' } },
  GetHistory: { kind: 290, server: ['pd'], role: 'read-only', from: 'anybody', work: 'control', priority: 'exempt',
    writes: false, response: small, keys: { keyspace: 'keyspace' } },
  SetGrants: { kind: 280, server: ['pd'], role: 'admin', from: 'admins', work: 'change', priority: 'exempt',
    writes: true, response: small, keys: { changes: 'keyspace' } },
  CheckGrants: { kind: 281, server: ['storeProcess', 'pd'], role: 'admin', from: 'pd', work: 'control', priority: 'exempt',
    writes: false, response: small, keys: {} },
  SyncRegistry: { kind: 262, server: ['store'], role: 'admin', from: 'pd', work: 'control', priority: 'exempt',
    writes: false, response: small, keys: {} },
  ListKeyspaces: { kind: 263, server: ['pd'], role: 'read-only', from: 'anybody', work: 'control', priority: 'exempt',
    writes: false, response: page, keys: {} },
  ChangeKeyspace: { kind: 264, server: ['pd'], role: 'admin', from: 'admins', work: 'change', priority: 'exempt',
    writes: true, response: small, keys: { id: 'keyspace' } },
  RestoreKeyspace: { kind: 266, server: ['pd'], role: 'admin', from: 'admins', work: 'change', priority: 'exempt',
    writes: true, response: small, keys: { id: 'keyspace' } },
  SurveyKeyspaces: { kind: 265, server: ['store'], role: 'read-only', from: 'anybody', work: 'control', priority: 'exempt',
    writes: false, response: small, keys: { ids: 'keyspace' } },

  // Events, settings and liveness
  GetEvents: { kind: 51, server: ['pd'], role: 'read-only', from: 'anybody', work: 'control', priority: 'exempt',
    writes: false, response: page, keys: {} },
  ReportEvents: { kind: 52, server: ['pd', 'pdPeer'], role: 'admin', from: 'admins', work: 'control', priority: 'exempt',
    writes: true, response: small, keys: {} },
  Configure: { kind: 99, server: ['storeProcess', 'pd'], role: 'admin', from: 'admins', work: 'change', priority: 'exempt',
    writes: true, response: small, keys: {} },
  Ping: { kind: 96, server: ['store', 'pd'], role: 'read-only', from: 'anybody', work: 'control', priority: 'exempt',
    writes: false, response: small, keys: {}, isEcho: true },
} as const satisfies { readonly [N in RpcName]: RequestRow<N> }

/** The names of the requests that a server serves. */
export type ServedBy<S extends Server> = {
  [N in RpcName]: S extends (typeof table)[N]['server'][number] ? N : never
}[RpcName]

/** The names of the requests that need less than admin. Each has a rule for tenants (tenant-rules.ts). */
export type BelowAdmin = { [N in RpcName]: (typeof table)[N]['role'] extends 'admin' ? never : N }[RpcName]

/** A row with its name, for code that treats all requests alike. */
export interface NamedRow extends RequestRow<RpcName> {
  readonly name: RpcName
}

export const requestRows: readonly NamedRow[] = Object.entries(table).map(
  ([name, row]) => ({ name, ...row }) as NamedRow,
)

const byName = new Map(requestRows.map(row => [row.name, row]))

export const rowsByKind = new KindIndex(requestRows)

export const rowOf = (name: RpcName): NamedRow => byName.get(name)!

export const servedBy = <S extends Server>(server: S): readonly ServedBy<S>[] =>
  requestRows.filter(row => row.server.includes(server)).map(({ name }) => name as ServedBy<S>)
