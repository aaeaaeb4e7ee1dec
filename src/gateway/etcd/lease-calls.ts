import { EtcdError, etcdFailures, etcdLimits } from '../../pd/api.js'
import type { LeaseService } from '../../kvproto/generated/etcdserverpb.js'
import type { StreamCalls, UnaryCalls } from '../grpc/call.js'
import type { EtcdAccess } from './etcd-access.js'

/** The most renewals of one stream that are in the Raft log at a time. */
const renewingMax = 128

export function leaseCalls(access: EtcdAccess): UnaryCalls<LeaseService> {
  const { env, etcd } = access
  const newId = (): bigint => Buffer.from(env.random.bytes(8)).readBigUInt64BE() >> 1n || 1n
  return {
    LeaseGrant: access.serve(async ({ ID, TTL }) => {
      if (TTL > etcdLimits.leaseTtlSecondsMax) throw new EtcdError(etcdFailures.leaseTtlTooLarge)
      const id = ID === 0n ? newId() : ID
      const ttlSeconds = Math.max(Number(TTL), etcdLimits.leaseTtlSecondsMin)
      const { revision } = await etcd.propose({ kind: 'grant', id, ttlSeconds })
      return { header: access.header(revision), ID: id, TTL: BigInt(ttlSeconds) }
    }),
    LeaseRevoke: access.serve(async ({ ID }) => ({
      header: access.header((await etcd.propose({ kind: 'revoke', id: ID })).revision),
    })),
    LeaseTimeToLive: access.serve(async ({ ID, keys }) => {
      await etcd.sync()
      const header = access.header()
      const lease = etcd.state.leases.get(ID)
      if (lease === undefined) return { header, ID, TTL: -1n }
      return {
        header,
        ID,
        TTL: BigInt(Math.floor(etcd.leaseLeftMs(lease) / 1_000)),
        grantedTTL: BigInt(lease.ttlSeconds),
        keys: keys ? [...lease.names].sort().map(name => etcd.state.history.get(name)!.key) : [],
      }
    }),
    LeaseLeases: access.serve(async () => {
      await etcd.sync()
      return { header: access.header(), leases: [...etcd.state.leases.keys()].map(ID => ({ ID })) }
    }),
  }
}

/** A response with TTL 0 means that the lease is gone. Responses keep the order of their requests. */
export const leaseStreams = (access: EtcdAccess): StreamCalls<LeaseService> => ({
  LeaseKeepAlive: access.serve(async stream => {
    const renew = access.serve((id: bigint) => access.etcd.propose({ kind: 'renew', id }))
    let responded = Promise.resolve()
    let renewing = 0
    for await (const { ID } of stream) {
      responded = Promise.all([renew(ID), responded])
        .then(async ([{ revision, ttlSeconds = 0 }]) => {
          await stream.send({ header: access.header(revision), ID, TTL: BigInt(ttlSeconds) })
          renewing--
        })
        .catch((error: unknown) => {
          stream.finish(error)
        })
      if (++renewing >= renewingMax) await responded
    }
    await responded
  }),
})
