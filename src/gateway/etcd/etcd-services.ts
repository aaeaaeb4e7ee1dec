import type {
  ClusterService,
  KVService,
  LeaseService,
  MaintenanceService,
  WatchService,
} from '../../kvproto/generated/etcdserverpb.js'
import type { MetaStorageService } from '../../kvproto/generated/meta_storagepb.js'
import type { ResourceManagerService } from '../../kvproto/generated/resource_manager.js'
import type { GrpcServer } from '../grpc/grpc-server.js'
import type * as pdpb from '../../kvproto/generated/pdpb.js'
import type { Sent } from '../../kvproto/proto-codec.js'
import { etcdFailures } from '../../pd/api.js'
import { etcdCallError, type EtcdAccess, type EtcdOptions } from './etcd-access.js'
import { kvCalls } from './kv-calls.js'
import { leaseCalls, leaseStreams } from './lease-calls.js'
import { metaStorageCalls, metaStorageStreams } from './meta-storage.js'
import { resourceGroupCalls } from './resource-groups.js'
import { keepCopiesCurrent } from './store-copies.js'
import { tokenStreams } from './token-stream.js'
import { watchStreams } from './watch-stream.js'

export interface EtcdServicesOptions extends EtcdOptions {
  /** PD's members, with the client URLs that this server's clients should use. */
  readonly members: () => Promise<readonly Sent<pdpb.Member>[]>
}

/** The etcd API version that is served. Clients choose features by it. */
const etcdVersion = '3.5.0'

/** Adds etcd's services, and those of PD that keep their data in the etcd store. */
export function addEtcdServices(server: GrpcServer, access: EtcdAccess, options: EtcdServicesOptions): void {
  keepCopiesCurrent(options)
  server.add<KVService>('etcdserverpb.KV', kvCalls(access, options), {})
  server.add<LeaseService>('etcdserverpb.Lease', leaseCalls(access), leaseStreams(access))
  server.add<WatchService>('etcdserverpb.Watch', {}, watchStreams(access))
  server.add<ClusterService>(
    'etcdserverpb.Cluster',
    {
      MemberList: async () => {
        const all = await options.members().catch((error: unknown) => {
          throw etcdCallError(error)
        })
        const members = all.map(({ memberId, name, peerUrls, clientUrls }) => ({
          ID: memberId,
          name,
          peerURLs: peerUrls,
          clientURLs: clientUrls,
        }))
        return { header: access.header(), members }
      },
    },
    {},
  )
  server.add<MaintenanceService>(
    'etcdserverpb.Maintenance',
    {
      Status: () => {
        const {
          status: { leaderId, term, applied },
          state: {
            history: { liveBytes, historyBytes },
          },
        } = options.etcd
        const dbSize = BigInt(liveBytes + historyBytes)
        return Promise.resolve({
          header: access.header(),
          version: etcdVersion,
          dbSize,
          dbSizeInUse: dbSize,
          leader: BigInt(leaderId),
          raftTerm: BigInt(term),
          raftIndex: BigInt(applied),
          raftAppliedIndex: BigInt(applied),
          errors: leaderId === 0 ? [etcdFailures.noLeader.message] : [],
        })
      },
    },
    {},
  )
  server.add<MetaStorageService>('meta_storagepb.MetaStorage', metaStorageCalls(access), metaStorageStreams(access))
  server.add<ResourceManagerService>(
    'resource_manager.ResourceManager',
    resourceGroupCalls(access),
    tokenStreams(options.pd),
  )
}
