import type { EarlyAdmission } from '../../common/flow/waiting-request.js'
import type { KarstClient } from '../../client/client.js'
import type { RegionId, StoreId, Ts } from '../../common/ids.js'
import type { StoreCallsOptions } from '../../gateway/kv/store-calls.js'
import type { PdMember } from '../../pd/config.js'
import type { StoreApi } from '../../store/api.js'
import type { RpcChannel, RpcHandlers } from '../../transport/api.js'
import type { ClusterSecret } from '../../transport/auth/handshake.js'
import type { ChangeStream } from '../../txn/stream/api.js'
import type { StoredVersion } from '../../verify/isolation/stored-versions.js'
import type { Operator, PeerInfo, RaftEnvelope } from '../../wire/messages.js'
import type { Nemesis } from '../faults.js'
import type { SimHistory } from '../history.js'
import type { SimRandom } from '../random.js'
import type { Scheduler } from '../scheduler.js'
import type { SimEnv, SimNode } from '../sim-env.js'
import type { Trace } from '../trace.js'
import type { ClusterOracles, StoreMachine } from './checks/oracles.js'
import type { ClusterPlan } from './plan.js'
import type { Times } from './times.js'

export interface MessageSink {
  keep(to: StoreId, envelope: RaftEnvelope): void
}

/** How a client reaches the nodes, if not with karst's own protocol. */
export interface Protocol {
  /** @param native  the channel to the member for karst's own protocol */
  readonly toPd: (native: RpcChannel) => RpcChannel
  readonly toStore: (address: string) => RpcChannel
}

/** The gRPC side of a run. Addresses are those of karst's own protocol. */
export interface Gateway {
  serveStore(
    env: SimEnv,
    address: string,
    store: Omit<StoreCallsOptions, 'env'> & { readonly admission: EarlyAdmission },
  ): Promise<void>
  servePd(env: SimEnv, address: string, handlers: RpcHandlers): Promise<void>
  protocolOf(env: SimEnv, workload: 'raw' | 'txn'): Protocol
  /** @throws OracleFailure if a port holds memory although no request is running */
  checkIdle(): void
}

/** The change feeds of a run. Methods that take `pass` call it to advance the simulation, and all checks throw OracleFailure. */
export interface Feeds {
  /** The number of changes that the consumers have received. */
  readonly rows: number
  serveStore(env: SimEnv, address: string, clusterId: bigint, changes: ChangeStream): Promise<void>
  start(): void
  /** Waits until every consumer has passed the present. */
  catchUp(pass: () => Promise<void>): Promise<void>
  /** Catches up, and closes the consumers. */
  settle(pass: () => Promise<void>): Promise<void>
  checkIdle(): void
  check(versions: readonly StoredVersion[]): void
}

/** The view that simulated machines, clients and administrators have of their world. */
export interface Scene {
  readonly plan: ClusterPlan
  readonly random: SimRandom
  readonly trace: Trace
  readonly scheduler: Scheduler
  readonly history: SimHistory
  readonly times: Times
  readonly oracles: ClusterOracles
  readonly nemesis: Nemesis
  readonly secret: ClusterSecret
  readonly gateway: Gateway | undefined
  readonly feeds: Feeds | undefined
  /** The member of each PD machine: the initial members, then the spares. */
  readonly members: readonly PdMember[]
  readonly pdAddresses: readonly string[]
  readonly keys: readonly string[]
  /** The keys of the transaction workload. */
  readonly txnKeys: readonly string[]
  readonly isHealed: boolean
  readonly clients: readonly { stir(): void }[]
  readonly storeHosts: readonly {
    readonly node: SimNode
    readonly address: string
    readonly identity: { readonly storeId: StoreId; readonly clusterId: bigint } | undefined
  }[]
  readonly expiringValues: { act(client: KarstClient): Promise<void> }
  readonly splitFaults: { onSplitRequested(regionId: RegionId): void; isLost(regionId: RegionId, to: StoreId): boolean }
  /** Messages sent by stores and by PD members, kept for late redelivery. */
  readonly delayedMessages: MessageSink
  readonly delayedPdMessages: MessageSink
  nextValue(): number
  latestSafePoint(): Ts
  leaders(): readonly PeerInfo[]
  infos(): readonly { readonly host: StoreMachine; readonly info: PeerInfo }[]
  storeIds(): readonly StoreId[]
  onLeaderOf(regionId: RegionId, run: (store: StoreApi, info: PeerInfo, node: SimNode) => void): void
  addOperator(operator: Operator): void
  watch(node: SimNode, env: SimEnv, work: Promise<unknown>): void
  fatal(node: SimNode, env: SimEnv, error: unknown): void
  guarded(run: () => void): void
}
