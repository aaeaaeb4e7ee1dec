import type { Env } from '../../common/env.js'
import type { StoreId } from '../../common/ids.js'
import type { Engine, RaftLog } from '../../engine/api.js'
import type { LogBackupHost } from '../../logbackup/store/api.js'
import type { PdRefusedError } from '../../pd/api.js'
import type { StoreConfig, StoreDependencies } from '../../store/api.js'
import type { RaftLinks, RpcHandler } from '../../transport/api.js'
import type { ClusterSecret } from '../../transport/auth/handshake.js'
import type { Compression } from '../../transport/segments/compression.js'
import type { LeaderLockLimits } from '../../txn/leader-locks.js'
import type { RpcName } from '../../wire/messages.js'
import type { IdentityKeeper } from '../../datadir/store-identity.js'
import type { SlowLogSettings } from '../../metrics/slow-log.js'
import type { JoinOptions } from './store-join.js'

/** What a store needs from its host, which is a real process, a test or the simulator. */
export interface StorePlace
  extends Pick<
    JoinOptions,
    'metaOf' | 'prepare' | 'signal' | 'registerAfter' | 'serveAfter' | 'probeIdentity' | 'lossConsent'
  > {
  readonly env: Env
  readonly secret: ClusterSecret
  readonly pdAddresses: readonly string[]
  readonly config: StoreConfig
  /** The limits of in-memory pessimistic locks. Absent: the defaults. */
  readonly leaderLocks?: LeaderLockLimits
  /** The memory for watches. Absent: the default. */
  readonly watchBytes?: number
  readonly advanceMs?: () => number
  readonly slowLog?: SlowLogSettings
  readonly keeper: IdentityKeeper
  readonly engine: Engine
  readonly raftLog: RaftLog
  readonly checksum?: StoreDependencies['checksum']
  /** The compression for connections between zones. Absent: nothing is compressed. */
  readonly compression?: Compression | undefined
  /** The memory for Raft messages that wait to be sent. Absent: the default. */
  readonly raftQueueBytes?: number
  readonly diskSpace?: StoreDependencies['diskSpace']
  readonly snapshotRate?: StoreDependencies['snapshotRate']
  readonly detectConditions?: StoreDependencies['detectConditions']
  /** Absent: the store takes no part in log backup. */
  readonly logBackup?: LogBackupHost | undefined
  /** Only a cluster with TLS can have tenants. */
  readonly hasTls?: boolean | undefined
  readonly onFatal: (error: Error) => void
  /** Called when PD rejects this store. */
  readonly onRefused: (storeId: StoreId, error: PdRefusedError) => void
  /** Called when another process is using this store's id. */
  readonly onSuperseded: (storeId: StoreId) => void
  /** Called once the store has registered with PD. It throws to abort the start. */
  readonly onJoined?: () => void
  /** Called when the store starts serving requests. */
  readonly onServing?: () => void
  /** Lets the simulator add faults to the Raft links. */
  readonly worsen?: (links: RaftLinks) => RaftLinks
  /** Lets the simulator charge CPU time for the requests that run. */
  readonly metered?: (name: RpcName, handler: RpcHandler<RpcName>) => RpcHandler<RpcName>
}
