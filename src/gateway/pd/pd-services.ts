import type { KarstClient } from '../../client/client.js'
import type { RegistrySource } from '../../meta/registry.js'
import type { Env } from '../../common/env.js'
import type { EtcdMember, PdClient } from '../../pd/api.js'
import type { NodeRef, RpcChannel, RpcHandler } from '../../transport/api.js'
import type { KeyspaceService } from '../../kvproto/generated/keyspacepb.js'
import { ServiceMode, type PDService } from '../../kvproto/generated/pdpb.js'
import type * as pdpb from '../../kvproto/generated/pdpb.js'
import { v1PdCalls } from '../keys/v1-calls.js'
import type { V1Keys } from '../keys/v1-keys.js'
import { v1KeysOf, viewOf, type Port } from '../keys/key-view.js'
import { EtcdAccess } from '../etcd/etcd-access.js'
import { addEtcdServices } from '../etcd/etcd-services.js'
import { globalConfigCalls, globalConfigStreams } from '../etcd/global-config.js'
import { readSavedSafePoint } from '../etcd/kv-calls.js'
import { GrpcServer, type UnaryCalls } from '../grpc/grpc-server.js'
import { gcStateCalls } from './gc-states.js'
import { MetadataStore } from './metadata-store.js'
import { pdCall, refusedHeader, type Header } from './pd-calls.js'
import { externalTsCalls } from './pd-external-ts.js'
import { keyspaceCalls, keyspaceStreams } from './pd-keyspaces.js'
import { safePointCalls } from './pd-safe-points.js'
import { scatterCalls, scatterRegions } from './pd-scatter.js'
import { splitRegions } from './pd-split.js'
import { regionQueries } from './pd-regions.js'
import { queryRegionStream } from './query-region.js'
import type { Sent } from '../../kvproto/proto-codec.js'
import { tsoStream, type TsoSources } from './tso-stream.js'

export interface PdGrpcOptions {
  readonly env: Env
  /** A client in the keyspace `keptKeyspace`. */
  readonly client: KarstClient
  /** This member's replica of the etcd store. */
  readonly etcd: EtcdMember
  /** This member's replica of the registry. */
  readonly registry: RegistrySource
  /** This member's handler of timestamp requests. Default: all of them go through `client`. */
  readonly ownTso?: RpcHandler<'Tso'> | undefined
  readonly pdFor?: TsoSources['pdFor']
  /** Returns a binary-protocol channel to a store. */
  readonly channel: (address: string, node: NodeRef) => RpcChannel
  /** The port that is served. It decides the key view, and the addresses that clients get. Default: extra. */
  readonly port?: Port
  /** Whether `security.tidb-hosts` lists an IP address. Default: it lists none. */
  readonly isTidbHost?: (address: string) => boolean
  /** This member, and its URL for the port. */
  readonly name: string
  readonly memberId: () => number
  readonly url: () => string
  /** The members' URLs for the port, by name. Default: their client URLs. */
  readonly memberUrls?: () => Promise<ReadonlyMap<string, string>>
}

/** The gRPC services that PD offers to TiKV's clients. Every member serves all calls, and asks the leader where needed. */
export function pdServices(options: PdGrpcOptions): { readonly server: GrpcServer } {
  const {
    env,
    client: { pd, raw },
    port = 'extra',
  } = options
  const kept = new MetadataStore(raw)
  const api = new PortKeys(pd, port)
  const etcdOptions = {
    env,
    pd,
    kept,
    etcd: options.etcd,
    savesCopies: port === 'extra',
    isTidbHost: options.isTidbHost,
  }
  const access = new EtcdAccess(etcdOptions)
  const server = new GrpcServer(env)
  server.add<PDService>(
    'pdpb.PD',
    {
      ...memberCalls(options),
      ...safePointCalls(pd),
      ...externalTsCalls(pd, kept),
      ...scatterCalls(env, pd, () => api.keys()),
      ...v1PdCalls(regionCalls(options, port), () => api.keys()),
      ...gcStateCalls(pd, () => readSavedSafePoint(access)),
      ...globalConfigCalls(access),
    },
    {
      Tso: tsoStream({ env, pd, ownTso: options.ownTso, pdFor: options.pdFor }),
      QueryRegion: queryRegionStream(pd, () => api.keys()),
      ...globalConfigStreams(access),
    },
  )
  const hasKeyspaces = async (): Promise<boolean> => (await api.keys()) === undefined
  const keyspaces = { pd, registry: options.registry, etcd: access, hasKeyspaces }
  server.add<KeyspaceService>('keyspacepb.Keyspace', keyspaceCalls(keyspaces), keyspaceStreams(keyspaces))
  addEtcdServices(server, access, { ...etcdOptions, members: async () => (await membersNow(options)).all })
  return { server }
}

type Splits = Pick<UnaryCalls<PDService>, 'SplitRegions' | 'SplitAndScatterRegions'>

const splitHeader = ({ client }: PdGrpcOptions, header: Header, refusal: string | undefined): Header =>
  refusal === undefined ? header : refusedHeader(client.pd.clusterId, 'INVALID_VALUE', refusal)

const regionCalls = (options: PdGrpcOptions, port: Port): ReturnType<typeof regionQueries> & Splits => ({
  ...regionQueries(options.client.pd, port, options.env.clock),
  SplitRegions: pdCall(options.client.pd, async ({ splitKeys }, header) => {
    const { refusal, ...split } = await splitRegions(options, splitKeys)
    return { header: splitHeader(options, header, refusal), ...split }
  }),
  SplitAndScatterRegions: pdCall(options.client.pd, async ({ splitKeys, group }, header, caller) => {
    const { finishedPercentage, regionsId, refusal } = await splitRegions(options, splitKeys)
    const scattered = await scatterRegions(options.env, options.client.pd, regionsId, group, caller)
    return {
      header: splitHeader(options, header, refusal),
      splitFinishedPercentage: finishedPercentage,
      scatterFinishedPercentage: scattered.finishedPercentage,
      regionsId,
    }
  }),
})

/** The key view of a port. It is final once the cluster has a store. */
class PortKeys {
  readonly #pd: PdClient
  readonly #port: Port
  #final: { readonly keys: V1Keys | undefined } | undefined

  constructor(pd: PdClient, port: Port) {
    this.#pd = pd
    this.#port = port
  }

  /** The key translation of this port; undefined for the V2 view. */
  async keys(): Promise<V1Keys | undefined> {
    if (this.#final !== undefined) return this.#final.keys
    const stores = await this.#pd.getStores()
    // A cluster without stores has no regions, so there is nothing to translate yet.
    if (stores.length === 0) return undefined
    this.#final = { keys: v1KeysOf(viewOf(this.#port, stores)) }
    return this.#final.keys
  }
}

type Members = 'GetMembers' | 'GetClusterInfo' | 'IsBootstrapped' | 'GetClusterConfig'

const memberCalls = (options: PdGrpcOptions, { pd } = options.client): Pick<UnaryCalls<PDService>, Members> => ({
  GetMembers: pdCall(pd, async (_request, header) => {
    const { all, leader } = await membersNow(options)
    return { header, members: all, leader, etcdLeader: leader }
  }),
  GetClusterInfo: pdCall(pd, (_request, header) =>
    Promise.resolve({ header, serviceModes: [ServiceMode.PD_SVC_MODE] }),
  ),
  IsBootstrapped: pdCall(pd, async (_request, header) => ({ header, bootstrapped: await pd.isBootstrapped() })),
  GetClusterConfig: pdCall(pd, (_request, header) => Promise.resolve({ header, cluster: { id: pd.clusterId } })),
})

interface MembersNow {
  readonly all: readonly (Sent<pdpb.Member> & { readonly name: string })[]
  readonly leader: Sent<pdpb.Member>
}

/** Lists the PD members that have a URL for this port. If the leader has none, this member is reported as the leader. */
async function membersNow({
  client: { pd },
  name: ownName,
  memberId: ownId,
  url,
  memberUrls,
}: PdGrpcOptions): Promise<MembersNow> {
  const [members, urls] = await Promise.all([pd.getMembers(), memberUrls?.()])
  const own = { name: ownName, memberId: BigInt(ownId()), clientUrls: [url()], peerUrls: [url()] }
  const all = members.flatMap(({ name, memberId, peerUrls, clientUrls: standard, isLeader }) => {
    const clientUrls = urls === undefined ? standard : urls.has(name) ? [urls.get(name)!] : []
    return clientUrls.length === 0 ? [] : [{ name, memberId: BigInt(memberId), clientUrls, peerUrls, isLeader }]
  })
  return { all: all.length === 0 ? [own] : all, leader: all.find(member => member.isLeader) ?? own }
}
