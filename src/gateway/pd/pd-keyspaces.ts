/** PD's `Keyspace` service. */
import { keyspacePages } from '../../client/keyspace-names.js'
import { defaultKeyspace, keyspacesOf, keyspaceStates, noKeyspaceText } from '../../meta/keyspaces.js'
import type { RegistrySource } from '../../meta/registry.js'
import { errorText } from '../../common/error-text.js'
import { KeyspaceState, type KeyspaceMeta, type KeyspaceService } from '../../kvproto/generated/keyspacepb.js'
import type { Sent } from '../../kvproto/proto-codec.js'
import { PdRefusedError, type KeyspaceInfo, type PdClient } from '../../pd/api.js'
import { isFromLoopback } from '../../transport/auth/loopback.js'
import type { EtcdAccess } from '../etcd/etcd-access.js'
import {
  CallError,
  Status,
  type CallContext,
  type ResponseStream,
  type StreamCalls,
  type UnaryCalls,
} from '../grpc/call.js'
import { useV2Advice } from '../keys/key-view.js'
import { checkCluster, pdCall, refusedHeader, type Header } from './pd-calls.js'

export interface KeyspacePorts {
  readonly pd: PdClient
  /** This member's replica of the registry. */
  readonly registry: RegistrySource
  readonly etcd: EtcdAccess
  /** Whether the port serves API V2. */
  readonly hasKeyspaces: () => Promise<boolean>
}

const watchedPerMessage = 500
const v1Reason = `this port serves API version 1, which has no keyspaces: ${useV2Advice}`

/** A removed keyspace, which only a watch reports, is a tombstone to PD's clients. */
const metaOf = ({ id, name, state, createdAt, stateChangedAt, config }: KeyspaceInfo): Sent<KeyspaceMeta> => ({
  id,
  name,
  state: Math.min((keyspaceStates as readonly string[]).indexOf(state), KeyspaceState.TOMBSTONE),
  createdAt: BigInt(createdAt),
  stateChangedAt: BigInt(stateChangedAt),
  config: Object.entries(config).map(([key, value]) => ({ key, value })),
})

/** @param limit  0: all */
async function listFrom(pd: PdClient, startId: number, limit: number): Promise<KeyspaceInfo[]> {
  const found: KeyspaceInfo[] = []
  for await (const page of keyspacePages(pd, startId)) if (found.push(...page) >= (limit || Infinity)) break
  return found.slice(0, limit || undefined)
}

/** Under TLS the method's role decides. Without it, the rule is that of PD's HTTP API. @throws CallError */
function checkTrusted(call: CallContext | undefined): void {
  if (call === undefined || call.identity !== undefined) return
  const host = call.remote.substring(0, call.remote.lastIndexOf(':')).replace(/^\[|\]$/g, '')
  if (isFromLoopback(host, name => call.metadata(name) !== undefined)) return
  throw new CallError(
    Status.PERMISSION_DENIED,
    'without TLS, a keyspace is changed only from loopback: use `karst ctl keyspace`',
  )
}

export function keyspaceCalls({ pd, hasKeyspaces }: KeyspacePorts): UnaryCalls<KeyspaceService> {
  const refused = (
    ...error: ['INVALID_VALUE' | 'ENTRY_NOT_FOUND' | 'UNKNOWN', string]
  ): { readonly header: Header } => ({
    header: refusedHeader(pd.clusterId, ...error),
  })
  const noNamespaces = 'namespaces (API V3) are not supported: use API V1 or V2'
  return {
    LoadKeyspace: pdCall(pd, async ({ name, namespace }, header) => {
      if (namespace.length > 0) return refused('INVALID_VALUE', noNamespaces)
      if (!(await hasKeyspaces())) return refused('ENTRY_NOT_FOUND', v1Reason)
      const [found] = name === defaultKeyspace.name ? [defaultKeyspace] : (await pd.listKeyspaces({ name })).keyspaces
      return found === undefined
        ? refused('ENTRY_NOT_FOUND', noKeyspaceText(name))
        : { header, keyspace: metaOf(found) }
    }),
    GetAllKeyspaces: pdCall(pd, async ({ startId, limit, namespace, startKeyspaceIdentity }, header) => {
      if (namespace.length > 0 || startKeyspaceIdentity.length > 0) return refused('INVALID_VALUE', noNamespaces)
      return { header, keyspaces: (await hasKeyspaces()) ? (await listFrom(pd, startId, limit)).map(metaOf) : [] }
    }),
    UpdateKeyspaceState: pdCall(pd, async ({ id, state }, header, { call }) => {
      checkTrusted(call)
      if (!(await hasKeyspaces())) return refused('ENTRY_NOT_FOUND', v1Reason)
      const action = state > KeyspaceState.TOMBSTONE ? undefined : keyspaceStates[state]
      if (action === undefined) return refused('INVALID_VALUE', `the state ${state} is unknown`)
      const [found] = await listFrom(pd, id, 1)
      if (found?.id !== id) return refused('ENTRY_NOT_FOUND', `keyspace does not exist: none has the number ${id}`)
      try {
        return { header, keyspace: metaOf((await pd.changeKeyspace({ action, name: found.name, id })).keyspace) }
      } catch (error) {
        if (!(error instanceof PdRefusedError)) throw error
        return refused('UNKNOWN', errorText(error.error))
      }
    }),
  }
}

/** Sends all keyspaces, and then those that change. A consumer that reads slowly gets only the latest state of each. */
async function watch(
  { pd, registry: source }: KeyspacePorts,
  stream: ResponseStream<KeyspaceService['WatchKeyspaces']['response']>,
): Promise<void> {
  let wake = (): void => undefined
  const unlisten = source.onRegistryChange(() => wake())
  stream.call.signal.addEventListener('abort', () => wake())
  try {
    for (let sent: number | undefined; !stream.call.isEnded;) {
      const { registry } = source
      if (sent === registry.revision) {
        await new Promise<void>(resolve => (wake = resolve))
        continue
      }
      const keyspaces = keyspacesOf(registry)
      const changes = sent === undefined ? undefined : registry.since(sent)
      // A consumer that has missed changes may have missed removals.
      const keys =
        changes?.filter(({ table }) => table === 'keyspaces').map(({ key }) => key) ??
        registry.table('keyspaces').keys()
      const due =
        sent === undefined ? keyspaces.all : [...new Set(keys)].flatMap(key => keyspaces.byId(Number(key)) ?? [])
      sent = registry.revision
      for (let at = 0; at < due.length; at += watchedPerMessage) {
        const page = due.slice(at, at + watchedPerMessage).map(metaOf)
        await stream.send({ header: { clusterId: pd.clusterId }, keyspaces: page })
      }
    }
  } finally {
    unlisten()
  }
}

export const keyspaceStreams = (ports: KeyspacePorts): StreamCalls<KeyspaceService> => ({
  WatchKeyspaces: ports.etcd.serve(async ({ header }, stream) => {
    if (!(await ports.hasKeyspaces())) throw new CallError(Status.FAILED_PRECONDITION, v1Reason)
    checkCluster(ports.pd, header)
    // Catches up with PD's log, which holds the registry too.
    await ports.etcd.etcd.sync()
    // A member that has no leader receives no changes, so its client has to move to another.
    await Promise.race([ports.etcd.follow(stream.call, true, () => undefined), watch(ports, stream)])
  }),
})
