import type { KarstClient } from '../../client/client.js'
import { ignore } from '../../common/assert.js'
import type { Env } from '../../common/env.js'
import type { PdClient } from '../../pd/api.js'
import type { RpcChannel } from '../../transport/api.js'
import type { ClusterService } from '../generated/etcdserverpb.js'
import type * as etcdserverpb from '../generated/etcdserverpb.js'
import type { KVService } from '../generated/etcdserverpb.js'
import { KeyspaceState } from '../generated/keyspacepb.js'
import type { KeyspaceService } from '../generated/keyspacepb.js'
import { ServiceMode } from '../generated/pdpb.js'
import type * as pdpb from '../generated/pdpb.js'
import type { PDService } from '../generated/pdpb.js'
import { barePdCalls } from '../bare-calls.js'
import { BareKeys } from '../bare-keys.js'
import type { BareApi } from '../bare-keys.js'
import { apiLabel } from '../store-labels.js'
import { etcdCalls } from '../etcd/etcd-calls.js'
import { GrpcServer } from '../grpc/grpc-server.js'
import type { UnaryCalls } from '../grpc/grpc-server.js'
import { MetadataStore } from './metadata-store.js'
import { callErrorOf, pdCall, refusedHeader } from './pd-calls.js'
import type { Header } from './pd-calls.js'
import { externalTsCalls } from './pd-external-ts.js'
import { safePointCalls } from './pd-safe-points.js'
import { scatterCalls, scatterRegions } from './pd-scatter.js'
import { splitRegions } from './pd-split.js'
import { regionQueries } from './pd-regions.js'
import type { Sent } from '../grpc/proto-codec.js'
import { serveTso } from './tso-stream.js'

export interface PdGrpcOptions {
  readonly env: Env
  /** In the keyspace `keptKeyspace`. */
  readonly client: KarstClient
  /** To a store, by its own protocol. */
  readonly channel: (address: string) => RpcChannel
  /** Of the member whose door this is. */
  readonly name: string
  readonly memberId: () => number
  readonly url: () => string
}

export interface PdGateway {
  readonly server: GrpcServer
  readonly announce: () => void
  /** Of all members that have told of a door, by name. Never rejects. */
  readonly urls: () => Promise<ReadonlyMap<string, string>>
}

/** Where doors are told of is looked up no more often than this, and for no longer. */
const lookMs = 5_000
const lookTimeoutMs = 1_000
/** While a door is missing: a client that has heard of one member alone has nobody to turn to when that one dies. */
const lookSoonMs = 250
const defaultKeyspace = { id: 0, name: 'DEFAULT', state: KeyspaceState.ENABLED }

/**
 * PD as TiKV's clients know it. Any member's door answers everything: what only the leader may answer it asks the leader, as
 * every client of karst does.
 */
export function pdServices(options: PdGrpcOptions): PdGateway {
  const { env, client: { pd, raw } } = options
  const kept = new MetadataStore(raw)
  const api = new ClusterApi(pd)
  const members = new GrpcMembers(options, kept)
  const server = new GrpcServer(env)
  server.add<PDService>('pdpb.PD', {
    ...memberCalls(options, members), ...safePointCalls(pd), ...externalTsCalls(pd, kept), ...scatterCalls(env, pd),
    ...barePdCalls(regionCalls(options), () => api.keys()),
  }, {
    Tso: stream => { void serveTso(env, pd, stream) },
  })
  const noNamespaces = (): { readonly header: Header } =>
    ({ header: refusedHeader(pd.clusterId, 'INVALID_VALUE', 'namespaces (API V3) are not supported: use API V1 or V2') })
  server.add<KeyspaceService>('keyspacepb.Keyspace', {
    LoadKeyspace: pdCall(pd, async ({ name, namespace }, header) => {
      if (namespace.length > 0) return noNamespaces()
      const hasKeyspaces = await api.keys() === undefined
      if (hasKeyspaces && name === defaultKeyspace.name) return { header, keyspace: defaultKeyspace }
      const reason = hasKeyspaces ? `keyspace does not exist: "${name}"; there is ${defaultKeyspace.name}`
        : 'this cluster has API version 1, and no keyspaces: connect without one'
      return { header: refusedHeader(pd.clusterId, 'ENTRY_NOT_FOUND', reason) }
    }),
    GetAllKeyspaces: pdCall(pd, async ({ startId, namespace, startKeyspaceIdentity }, header) => {
      if (namespace.length > 0 || startKeyspaceIdentity.length > 0) return noNamespaces()
      return { header, keyspaces: startId === 0 && await api.keys() === undefined ? [defaultKeyspace] : [] }
    }),
  }, {})
  server.add<KVService>('etcdserverpb.KV', etcdCalls(pd, kept), {})
  server.add<ClusterService>('etcdserverpb.Cluster', {
    MemberList: async () => {
      const { all } = await members.now().catch((error: unknown) => { throw callErrorOf(error) })
      const etcd = all.map(({ memberId, name, peerUrls, clientUrls }): Sent<etcdserverpb.Member> =>
        ({ ID: memberId, name, peerURLs: peerUrls, clientURLs: clientUrls }))
      return { header: { clusterId: pd.clusterId, memberId: BigInt(options.memberId()), revision: 1n, raftTerm: 1n }, members: etcd }
    },
  }, {})
  return { server, announce: () => { void members.announce() }, urls: () => members.urls() }
}

type Splits = Pick<UnaryCalls<PDService>, 'SplitRegions' | 'SplitAndScatterRegions'>

const regionCalls = (options: PdGrpcOptions): ReturnType<typeof regionQueries> & Splits => ({
  ...regionQueries(options.client.pd),
  SplitRegions: pdCall(options.client.pd, async ({ splitKeys }, header) => ({ header, ...await splitRegions(options, splitKeys) })),
  SplitAndScatterRegions: pdCall(options.client.pd, async ({ splitKeys, group }, header) => {
    const { finishedPercentage, regionsId = [] } = await splitRegions(options, splitKeys)
    const scattered = await scatterRegions(options.env, options.client.pd, regionsId, group)
    return { header, splitFinishedPercentage: finishedPercentage, scatterFinishedPercentage: scattered.finishedPercentage, regionsId }
  }),
})

/** What its stores say; a cluster keeps it for ever. */
class ClusterApi {
  readonly #pd: PdClient
  #keys: { readonly found: BareKeys | undefined } | undefined

  constructor(pd: PdClient) { this.#pd = pd }

  /** undefined: keys have their keyspaces in front */
  async keys(): Promise<BareKeys | undefined> {
    if (this.#keys === undefined) {
      const [store] = await this.#pd.getStores()
      // Before there is a store there is no region either.
      if (store === undefined) return undefined
      const api = store.labels[apiLabel]
      this.#keys = { found: api === undefined ? undefined : new BareKeys(api as BareApi) }
    }
    return this.#keys.found
  }
}

type Members = 'GetMembers' | 'GetClusterInfo' | 'IsBootstrapped' | 'GetClusterConfig'

const memberCalls = ({ client: { pd } }: PdGrpcOptions, members: GrpcMembers): Pick<UnaryCalls<PDService>, Members> => ({
  GetMembers: pdCall(pd, async (_request, header) => {
    const { all, leader } = await members.now()
    return { header, members: all, leader, etcdLeader: leader }
  }),
  GetClusterInfo: pdCall(pd, (_request, header) => Promise.resolve({ header, serviceModes: [ServiceMode.PD_SVC_MODE] })),
  IsBootstrapped: pdCall(pd, async (_request, header) => ({ header, bootstrapped: await pd.isBootstrapped() })),
  GetClusterConfig: pdCall(pd, (_request, header) => Promise.resolve({ header, cluster: { id: pd.clusterId } })),
})

interface MembersNow {
  readonly all: readonly (Sent<pdpb.Member> & { readonly name: string })[]
  readonly leader: Sent<pdpb.Member>
}

/** The members of PD under the addresses of their doors. */
class GrpcMembers {
  readonly #options: PdGrpcOptions
  readonly #kept: MetadataStore
  #doors: ReadonlyMap<string, string> = new Map()
  #knowsAll = false
  #lookedAtMs = Number.NEGATIVE_INFINITY

  constructor(options: PdGrpcOptions, kept: MetadataStore) {
    this.#options = options
    this.#kept = kept
  }

  async urls(): Promise<ReadonlyMap<string, string>> {
    await this.#look()
    return new Map([...this.#doors, [this.#options.name, this.#options.url()]])
  }

  /** A member that has told of no door is left out; this one always answers. */
  async now(): Promise<MembersNow> {
    const { client: { pd }, name: ownName, memberId: ownId, url } = this.#options
    const [members, doors] = await Promise.all([pd.getMembers(), this.urls()])
    const own = { name: ownName, memberId: BigInt(ownId()), clientUrls: [url()], peerUrls: [url()] }
    const all = members.flatMap(({ name, memberId, peerUrls, isLeader }) => {
      const door = doors.get(name)
      return door === undefined ? [] : [{ name, memberId: BigInt(memberId), clientUrls: [door], peerUrls, isLeader }]
    })
    this.#knowsAll = all.length === members.length
    return { all: all.length === 0 ? [own] : all, leader: all.find(member => member.isLeader) ?? own }
  }

  /** Whoever asks another member shall hear of this door. Again, until a store has taken it down. */
  async announce(): Promise<void> {
    const { env, name, url } = this.#options
    await this.#look()
    if (this.#doors.get(name) !== url()) env.setTimer(lookSoonMs, () => { void this.announce() })
  }

  /** Before the first store is there nobody can tell of doors, and this one is all that there is. */
  async #look(): Promise<void> {
    const { env, name, url } = this.#options
    if (env.clock.monotonicMs() - this.#lookedAtMs < (this.#knowsAll ? lookMs : lookSoonMs)) return
    this.#lookedAtMs = env.clock.monotonicMs()
    const looked = async (): Promise<void> => {
      const doors = new Map(await this.#kept.doors())
      if (doors.get(name) !== url()) await this.#kept.announce(name, url())
      this.#doors = doors.set(name, url())
    }
    const late = new Promise<void>(resolve => { env.setTimer(lookTimeoutMs, resolve) })
    await Promise.race([looked().catch((error: unknown) => { ignore(error, 'asked again in a while') }), late])
  }
}
