import type { Connection } from '../../common/env.js'
import type { RequestError } from '../../common/errors.js'
import type { Hello, RaftEnvelope, Requests, RpcName } from '../../wire/messages.js'
import { raftTypesOf } from '../../wire/raft-rules.js'
import type { Sender } from '../../wire/request-row.js'
import type { NamedRow } from '../../wire/requests.js'
import type { Refusal } from './handshake.js'

/**
 * Enforces the columns `role` and `from` of the table of requests (wire/requests.ts). Under TLS the certificate's role is checked first.
 */

export type NodeRole = Hello['role']

const senderRoles: Readonly<Record<Exclude<Sender, 'anybody'>, readonly NodeRole[]>> = {
  admins: ['store', 'pd', 'client'],
  nodes: ['store', 'pd'],
  stores: ['store'],
  anyStore: ['store'],
  pd: ['pd'],
}

/** @returns the reason to reject the request */
type SenderCheck<N extends RpcName> = (request: Requests[N], nodeId: number, role: NodeRole) => string | undefined

const isOther = (what: string, storeId: number, nodeId: number): string | undefined =>
  storeId === nodeId ? undefined : `${what} of store ${storeId} came from store ${nodeId}`
/** A store without an id cannot be checked here. PD verifies that it allocated the id to that store. */
const isOtherButNew = (what: string, storeId: number, nodeId: number): string | undefined =>
  nodeId === 0 ? undefined : isOther(what, storeId, nodeId)
/** SnapshotSender prefixes a snapshot's id with its store id, so no store can continue another's snapshot. */
const isOthersSnapshot = (snapshotId: string, nodeId: number): string | undefined =>
  snapshotId.startsWith(`${nodeId}-`) ? undefined : `a snapshot of another store came from store ${nodeId}`

/** A request that names a store must come from that store. */
const senderChecks: { readonly [N in RpcName]?: SenderCheck<N> } = {
  SnapshotBegin: ({ envelope, snapshotId, isDelegated }, nodeId) =>
    (isDelegated === true ? undefined : isOther('a snapshot', envelope.from.storeId, nodeId)) ??
    isOthersSnapshot(snapshotId, nodeId),
  DelegateSnapshot: ({ envelope, snapshotId }, nodeId) =>
    isOther('a snapshot', envelope.from.storeId, nodeId) ?? isOthersSnapshot(snapshotId, nodeId),
  SnapshotChunk: ({ snapshotId }, nodeId) => isOthersSnapshot(snapshotId, nodeId),
  SnapshotEnd: ({ snapshotId }, nodeId) => isOthersSnapshot(snapshotId, nodeId),
  Bootstrap: ({ store }, nodeId) => isOtherButNew('Bootstrap', store.storeId, nodeId),
  // An administrator may only change a store's state, and cannot register one.
  PutStore: ({ store, force }, nodeId, role) => {
    if (role === 'store') return isOtherButNew('PutStore', store.storeId, nodeId)
    return store.state === 'up' && !force ? 'only a store can register itself as up' : undefined
  },
  StoreHeartbeat: ({ stats }, nodeId) => isOther('StoreHeartbeat', stats.storeId, nodeId),
  RegionHeartbeat: ({ beats, led }, nodeId) => {
    const other = beats.find(heartbeat => heartbeat.leader.storeId !== nodeId)?.leader.storeId ?? led?.storeId ?? nodeId
    return isOther('RegionHeartbeat', other, nodeId)
  },
}

/** @returns the error if the sender may not make this request */
export function accessRefusal(
  row: NamedRow,
  request: Requests[RpcName],
  { role, nodeId }: Hello,
  { identity, isLocal }: Pick<Connection, 'isLocal' | 'identity'>,
): RequestError | undefined {
  const { name, from } = row
  const denial =
    // The dispatcher applies a tenant's rule instead, and refuses a request that has none.
    (identity?.standing === 'tenant' ? undefined : identity?.denial(name, row.role)) ??
    (row.holdsGc === true ? identity?.barrierDenial((request as Requests['SetGcBarrier']).ttlMs) : undefined)
  if (denial !== undefined) return { kind: 'PermissionDenied', reason: denial }
  if (from === 'anybody' || identity?.standing === 'tenant') return undefined
  const roles = senderRoles[from]
  if (!roles.includes(role)) {
    return {
      kind: 'PermissionDenied',
      reason: `${name} is for ${roles.join(' and ')} connections, and this is a ${role} connection`,
    }
  }
  if (from === 'admins' && role === 'client' && isLocal !== true && identity?.role !== 'admin') {
    const reason =
      `${name} changes the cluster, and needs a connection over loopback or the cluster secret: run karst ctl with ` +
      "--cluster-secret-file FILE (the nodes' secret, by default ~/.karst/cluster-secret on their machines)"
    return { kind: 'PermissionDenied', reason }
  }
  const reason =
    (from === 'stores' || from === 'nodes') && nodeId === 0
      ? `a ${role === 'pd' ? 'member' : 'store'} that has no id yet may only join`
      : (senderChecks[name] as SenderCheck<RpcName> | undefined)?.(request, nodeId, role)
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
