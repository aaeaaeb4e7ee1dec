import type { KarstClient } from '../../client/client.js'
import type { RpcChannel } from '../../transport/api.js'

/** The cluster that a case runs on, simulated or real. Stores are identified by address. */
export interface CaseCluster {
  readonly stores: readonly string[]
  readonly client: KarstClient
  /** The duration of faults in one round, and a client's mean pause between operations. */
  readonly roundMs: number
  readonly thinkMs: number
  /** The size of an appended value. In a case with `splits`, a few such values fill a region. */
  readonly valueBytes: number
  channel(store: string): RpcChannel
  readonly random: () => number
  readonly sleep: (ms: number) => Promise<void>
  nowMs(): number
  /** Partitions these stores from the others, replacing any earlier partition. An empty list heals it. Clients and PD reach all stores. */
  partition(side: readonly string[]): void
  /** While enabled, the network drops some messages between stores. */
  setUnreliable(isOn: boolean): void
  kill(store: string): Promise<void> | void
  start(store: string): void
}

/** The cluster did not do what the case expects. */
export class CaseFailure extends Error {
  override readonly name = 'CaseFailure'
}

export function expect(isSo: boolean, otherwise: string): asserts isSo {
  if (!isSo) throw new CaseFailure(otherwise)
}
