import type { Connection } from '../../common/env.js'
import type { RequestError } from '../../common/errors.js'
import type { Hello, RaftEnvelope, Requests, RpcName } from '../../wire/messages.js'
import { raftTypesOf } from '../../wire/raft-rules.js'
import type { Refusal } from './handshake.js'

/**
 * Which kind of connection may send which request. Under TLS the certificate's role is checked first (common/roles.ts).
 * What a port serves at all is in server/network/rpc-endpoint.ts.
 */

export type NodeRole = Hello['role']

interface Rule<N extends RpcName> {
  readonly roles: readonly NodeRole[]
  /**
   * An administrative request. A client must be on this machine, or under TLS have the role admin. Nodes have proved the cluster secret.
   */
  readonly isAdmin?: true
  /** Checks that a store sends the request only on its own behalf. @returns the reason to reject it */
  readonly refuses?: (request: Requests[N], nodeId: number, role: NodeRole) => string | undefined
}

/**
 * Requests that any connection may send: reads, data, and what TiKV's clients need routinely, such as splits, scatter and safe points.
 */
const anyRole = 'anybody'
const admins = { roles: ['store', 'pd', 'client'], isAdmin: true } as const
const stores = { roles: ['store'] } as const
const isOther = (what: string, storeId: number, nodeId: number): string | undefined =>
  storeId === nodeId ? undefined : `${what} of store ${storeId} came from store ${nodeId}`
/** A store without an id cannot be checked here. PD verifies that it allocated the id to that store. */
const isOtherButNew = (what: string, storeId: number, nodeId: number): string | undefined =>
  nodeId === 0 ? undefined : isOther(what, storeId, nodeId)
const hasNoId = (nodeId: number): string | undefined =>
  nodeId === 0 ? 'a store that has no id yet may only join' : undefined
/** SnapshotSender prefixes a snapshot's id with its store id, so no store can continue another's snapshot. */
const isOthersSnapshot = (snapshotId: string, nodeId: number): string | undefined =>
  snapshotId.startsWith(`${nodeId}-`) ? undefined : `a snapshot of another store came from store ${nodeId}`

const rules: { readonly [N in RpcName]: Rule<N> | typeof anyRole } = {
  RawGet: anyRole,
  RawPut: anyRole,
  RawDelete: anyRole,
  RawBatchGet: anyRole,
  RawBatchPut: anyRole,
  RawBatchDelete: anyRole,
  RawScan: anyRole,
  RawDeleteRange: anyRole,
  RawCas: anyRole,
  RawGetTtl: anyRole,
  KvGet: anyRole,
  KvScan: anyRole,
  KvPrewrite: anyRole,
  KvPessimisticLock: anyRole,
  KvPessimisticRollback: anyRole,
  KvTxnHeartBeat: anyRole,
  KvCheckTxnStatus: anyRole,
  KvCheckSecondaryLocks: anyRole,
  KvCommit: anyRole,
  KvCleanup: anyRole,
  KvBatchRollback: anyRole,
  KvScanLock: anyRole,
  KvResolveLock: anyRole,
  KvFlush: anyRole,
  KvBufferGet: anyRole,
  KvInspect: anyRole,
  ListLockWaits: anyRole,
  KvDeleteRange: anyRole,
  SurveyLocks: anyRole,
  GetSafeTs: anyRole,
  KvWatch: anyRole,
  Query: anyRole,
  KvIngest: admins,
  KvReplay: admins,
  RawIngest: admins,
  RawExport: anyRole,
  StageRows: admins,
  IngestFiles: admins,
  PrepareIngest: stores,
  ReadStagedFile: stores,
  RequestSnapshot: stores,
  Export: admins,
  StageBackup: admins,
  PdExport: admins,
  PdIngest: admins,
  SyncLogBackup: { ...stores, refuses: (_request, nodeId) => hasNoId(nodeId) },
  ControlLogBackup: admins,
  ReportWaits: { ...stores, refuses: (_request, nodeId) => hasNoId(nodeId) },
  TellSafeTs: { ...stores, refuses: (_request, nodeId) => hasNoId(nodeId) },
  KvReadIndex: { ...stores, refuses: (_request, nodeId) => hasNoId(nodeId) },
  SplitRegion: anyRole,
  TransferLeader: anyRole,
  ListPeers: anyRole,
  StoreVitals: anyRole,
  ListSubscriptions: anyRole,
  CompactRange: admins,
  Configure: admins,
  CheckRegion: anyRole,
  GetDigest: stores,
  SurveyReplicas: { roles: ['pd'] },
  Salvage: { roles: ['pd'] },
  WarmLog: { ...stores, refuses: (_request, nodeId) => hasNoId(nodeId) },
  SnapshotBegin: {
    ...stores,
    refuses: ({ envelope, snapshotId, isDelegated }, nodeId) =>
      hasNoId(nodeId) ??
      (isDelegated === true ? undefined : isOther('a snapshot', envelope.from.storeId, nodeId)) ??
      isOthersSnapshot(snapshotId, nodeId),
  },
  DelegateSnapshot: {
    ...stores,
    refuses: ({ envelope, snapshotId }, nodeId) =>
      hasNoId(nodeId) ?? isOther('a snapshot', envelope.from.storeId, nodeId) ?? isOthersSnapshot(snapshotId, nodeId),
  },
  SnapshotChunk: {
    ...stores,
    refuses: ({ snapshotId }, nodeId) => hasNoId(nodeId) ?? isOthersSnapshot(snapshotId, nodeId),
  },
  SnapshotEnd: {
    ...stores,
    refuses: ({ snapshotId }, nodeId) => hasNoId(nodeId) ?? isOthersSnapshot(snapshotId, nodeId),
  },
  GetMembers: anyRole,
  IsBootstrapped: anyRole,
  GetStores: anyRole,
  GetRegion: anyRole,
  GetPreviousRegion: anyRole,
  GetRegionById: anyRole,
  ScanRegions: anyRole,
  Tso: anyRole,
  AddOperator: admins,
  GetHealth: anyRole,
  GetEvents: anyRole,
  ReportEvents: admins,
  Ping: anyRole,
  GetGcStatus: anyRole,
  SetGcBarrier: anyRole,
  RaiseSafePoint: anyRole,
  GetPlacement: anyRole,
  SetPlacement: admins,
  CheckPlacement: anyRole,
  SetStoreLabels: admins,
  ReplaceMember: admins,
  JoinMember: { roles: ['pd'] },
  SurveyStore: { roles: ['pd'] },
  AddMember: admins,
  RemoveMember: admins,
  TransferPdLeader: admins,
  GreetMember: { roles: ['pd'] },
  SyncRegions: { roles: ['pd'] },
  SyncHeat: { roles: ['pd'] },
  SetLeaderPriority: admins,
  Bootstrap: { ...stores, refuses: ({ store }, nodeId) => isOtherButNew('Bootstrap', store.storeId, nodeId) },
  AllocId: stores,
  ForwardHttp: { roles: ['pd'] },
  PollOperators: { ...stores, refuses: (_request, nodeId) => hasNoId(nodeId) },
  GetScheduling: anyRole,
  ChangeScheduling: admins,
  GetOperators: anyRole,
  Explain: anyRole,
  ScatterRegions: anyRole,
  GetHotRegions: anyRole,
  PutStore: {
    // An administrator may only change a store's state, and cannot register one.
    ...admins,
    refuses: ({ store, force }, nodeId, role) => {
      if (role === 'store') return isOtherButNew('PutStore', store.storeId, nodeId)
      return store.state === 'up' && !force ? 'only a store can register itself as up' : undefined
    },
  },
  StoreHeartbeat: {
    ...stores,
    refuses: ({ stats }, nodeId) => hasNoId(nodeId) ?? isOther('StoreHeartbeat', stats.storeId, nodeId),
  },
  RegionHeartbeat: {
    ...stores,
    refuses: ({ beats, led }, nodeId) => {
      const other =
        beats.find(heartbeat => heartbeat.leader.storeId !== nodeId)?.leader.storeId ?? led?.storeId ?? nodeId
      return hasNoId(nodeId) ?? isOther('RegionHeartbeat', other, nodeId)
    },
  },
  AskSplit: { ...stores, refuses: (_request, nodeId) => hasNoId(nodeId) },
  ReportSplit: { ...stores, refuses: (_request, nodeId) => hasNoId(nodeId) },
}

/** The roles that may send a request, for docs/wire-protocol.md. */
export function rolesFor(name: RpcName): readonly NodeRole[] | typeof anyRole | 'admins' {
  const rule = rules[name]
  return rule === anyRole ? rule : rule.isAdmin ? 'admins' : rule.roles
}

/** @returns the error if the sender may not make this request */
export function accessRefusal<N extends RpcName>(
  name: N,
  request: Requests[N],
  from: Hello,
  connection: Pick<Connection, 'isLocal' | 'identity'>,
): RequestError | undefined {
  const { identity } = connection
  const denial =
    name === 'SetGcBarrier'
      ? identity?.barrierDenial((request as Requests['SetGcBarrier']).ttlMs)
      : identity?.denial(name)
  if (denial !== undefined) return { kind: 'PermissionDenied', reason: denial }
  const rule = rules[name] as Rule<N> | typeof anyRole
  if (rule === anyRole) return undefined
  const { role, nodeId } = from
  if (!rule.roles.includes(role)) {
    return {
      kind: 'PermissionDenied',
      reason: `${name} is for ${rule.roles.join(' and ')} connections, and this is a ${role} connection`,
    }
  }
  if (rule.isAdmin && role === 'client' && connection.isLocal !== true && identity?.role !== 'admin') {
    const reason =
      `${name} changes the cluster, and needs a connection over loopback or the cluster secret: run karst ctl with ` +
      "--cluster-secret-file FILE (the nodes' secret, by default ~/.karst/cluster-secret on their machines)"
    return { kind: 'PermissionDenied', reason }
  }
  const reason = rule.refuses?.(request, nodeId, role)
  return reason === undefined ? undefined : { kind: 'PermissionDenied', reason }
}

/** Under TLS, a node needs an admin certificate as well as the cluster secret. */
export function nodeRefusal({ role }: Hello, { identity }: Pick<Connection, 'identity'>): Refusal | undefined {
  const reason = role === 'client' ? undefined : identity?.denial('a TLS connection with the cluster secret')
  return reason === undefined ? undefined : { reason, isForged: false }
}

/** Checks that a node sends Raft messages only on its own behalf, and only of the types that its role allows. @returns the violation */
export function validateRaft(
  envelopes: readonly RaftEnvelope[],
  role: 'store' | 'pd',
  nodeId: number,
): string | undefined {
  const mayCome = raftTypesOf[role]
  for (const { from, message } of envelopes) {
    if (from.storeId !== nodeId) return `of node ${from.storeId}, from node ${nodeId}`
    if (!mayCome.has(message.type)) return `message type ${message.type}`
  }
  return undefined
}
