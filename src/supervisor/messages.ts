/** Messages between a node and its stores. They use Node's IPC channel, which no other process can reach. */
import type { RateDemand } from '../common/flow/shared-rate.js'
import type { Value } from '../config/fields.js'
import type { ReadyCheck } from '../http/status-http.js'

/** A store's settings by key, validated by the node and in internal units. */
export type StoreValues = Readonly<Record<string, Value>>

export interface StoreSettings {
  readonly values: StoreValues
  /** What the node's file and flags say, before it is divided. Only a change of these overrides a value that was set online. */
  readonly stated: StoreValues
}

export interface StartMessage extends StoreSettings {
  readonly kind: 'start'
  readonly nodePid: number
  /** The node's configuration files, which backups must not reach. */
  readonly files: readonly string[]
  /** The store that the folder must hold; 0: a new one. */
  readonly storeId: number
  /** The store's share of the machine. */
  readonly cores: number
  readonly failpoints: readonly string[]
  /** The node has reported the end of the store's previous process to PD. */
  readonly isCrashReported?: boolean
  /** The store may start even if its folder is an earlier copy. */
  readonly acceptsDataLoss?: boolean
  /** The node uses an access list. The folder of a new store does not know that yet. */
  readonly needsAccessList?: boolean
}

export interface Pages {
  readonly ready: readonly ReadyCheck[]
  readonly metrics: string
}

export type ToStore =
  | StartMessage
  | ({ readonly kind: 'reload' } & StoreSettings)
  | { readonly kind: 'reopenLog' }
  | { readonly kind: 'snapshotRate'; readonly bytesPerSecond: number }
  | { readonly kind: 'stop'; readonly handOverMs?: number | undefined }
  | { readonly kind: 'get'; readonly page: keyof Pages }

/** A store that serves. The addresses are the advertised ones. */
export interface ServingStore {
  readonly storeId: number
  readonly clusterId: string
  readonly address: string
  readonly statusAddress: string
  readonly grpcAddress: string
  readonly standardGrpcAddress: string
}

export interface StoreFailure {
  /** A StartupCode, `crashed`, or `portsMoved`. */
  readonly code: string
  readonly message: string
}

export type ToNode =
  | { readonly kind: 'serving'; readonly store: ServingStore }
  | { readonly kind: 'failed'; readonly failure: StoreFailure }
  | { readonly kind: 'alive' }
  /** No demand: the store has no more snapshots to send. */
  | { readonly kind: 'snapshotDemand'; readonly demand?: RateDemand | undefined }
  | { readonly kind: 'page'; readonly page: keyof Pages; readonly body: Pages[keyof Pages] | undefined }

/** The limit of which a store may use what the other stores leave. */
export const snapshotRateKey = 'server.snap-io-max-bytes-per-sec'

/** A store sends `alive` at this interval, while its event loop and its Raft log make progress. */
export const aliveMs = 5_000
