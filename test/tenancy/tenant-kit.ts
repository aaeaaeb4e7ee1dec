/** A cluster under TLS in which the certificate `tenant` has a keyspace between two of another application. */
import type { Test } from 'tap'
import { concatBytes, emptyBytes, utf8 } from '../../src/common/encoding/bytes.js'
import { encodeBytes } from '../../src/common/encoding/memcomparable.js'
import { isRegionError } from '../../src/common/errors.js'
import { peerId, type Ts } from '../../src/common/ids.js'
import { keyModes, type KeyMode } from '../../src/common/tenant.js'
import { startCluster, type ClusterOptions } from '../../src/server/cluster.js'
import type { Connection } from '../../src/client/connect/connection.js'
import { TestAuthority } from '../../src/security/test-authority.js'
import { patienceMs, waitFor } from '../../src/verify/waiting.js'
import type { RegionRoute, RequestContext, Requests, RpcName, RpcResult } from '../../src/wire/messages.js'
import { folder } from '../cli/kit.js'
import { roleKeys } from '../security/kit.js'

export const below = 1
export const own = 2
export const above = 3

export const keyOf = (mode: KeyMode, keyspace: number, text: string): Uint8Array =>
  concatBytes(Uint8Array.of(keyModes[mode], 0, 0, keyspace), utf8(text))

export const contextOf = ({ region: { regionId, epoch }, leader }: RegionRoute): RequestContext => ({
  regionId,
  epoch,
  peerId: peerId(leader?.peerId ?? 0),
  timeoutMs: patienceMs,
})

/** A prewrite of one key, without its context. */
export const prewriteOf = (
  key: Uint8Array,
  primary: Uint8Array,
  startTs: Ts,
): Omit<Requests['KvPrewrite'], 'context'> => ({
  mutations: [
    {
      op: 'Put',
      key,
      value: utf8('v'),
      assertion: 'None',
      pessimisticAction: 'SkipPessimisticCheck',
      expectedForUpdateTs: undefined,
    },
  ],
  primary,
  startTs,
  forUpdateTs: 0n as Ts,
  skipConstraintCheck: false,
  isRetryRequest: false,
  assertionLevel: 'Off',
  generation: 0n,
  lockTtl: 2n ** 60n,
  txnSize: 100n,
  minCommitTs: 0n as Ts,
  maxCommitTs: 0n as Ts,
  secondaries: undefined,
  tryOnePc: false,
  txnSource: 0n,
})

export async function startTenantCluster(t: Test, options: ClusterOptions = {}) {
  const ca = await new TestAuthority(folder(t)).create()
  const node = await ca.issue('node')
  const tls = await ca.issue('tenant')
  const cluster = await startCluster({
    stores: 1,
    tls: node,
    ...options,
    pdConfig: { ...roleKeys, 'grpc-addr': '127.0.0.1:0', ...options.pdConfig },
    storeConfig: { ...roleKeys, 'server.grpc-addr': '127.0.0.1:0', ...options.storeConfig },
  })
  t.teardown(() => cluster.close())
  const admin = cluster.connection({ timeoutMs: patienceMs })
  const routeOf = async (key: Uint8Array): Promise<RegionRoute> =>
    await waitFor('a route', patienceMs, async () => {
      const route = await admin.pd.getRegion(encodeBytes(key))
      return route?.leader === undefined ? undefined : route
    })
  const call = async <N extends RpcName>(from: Connection, address: string, name: N, request: Requests[N]) => {
    const called = await from.channel(address).call(name, request, { timeoutMs: patienceMs })
    if (!called.answered) throw new Error(`${name}: ${called.failure.reason}`)
    return called.result
  }
  /** Sends a request to the leader of a key's region, until it gets no region error. */
  const send = <N extends RpcName>(from: Connection, key: Uint8Array, name: N, request: Omit<Requests[N], 'context'>) =>
    waitFor<RpcResult<N>>(`${name} without a region error`, patienceMs, async () => {
      const route = await routeOf(key)
      const { address } = cluster.stores.find(({ storeId }) => storeId === route.leader!.storeId)!
      const result = await call(from, address, name, { ...request, context: contextOf(route) } as Requests[N])
      return !result.ok && isRegionError(result.error) ? undefined : result
    })
  const split = async (key: Uint8Array): Promise<void> => {
    const result = await send(admin, key, 'SplitRegion', { keys: [encodeBytes(key)] })
    if (!result.ok) throw new Error(`the split failed: ${result.error.kind}`)
  }
  const locksAt = async (key: Uint8Array) => {
    const scan = { start: encodeBytes(key), end: emptyBytes, maxTs: await admin.pd.tso(1), locksMax: 100 }
    const result = await send(admin, key, 'KvScanLock', scan)
    if (!result.ok) throw new Error(`the scan failed: ${result.error.kind}`)
    return result.value.locks
  }
  return { ca, cluster, node, tls, admin, routeOf, call, send, split, locksAt }
}
