import type { KarstClient } from '../../client/client.js'
import type { RpcChannel } from '../../transport/api.js'

/** What a case needs of a cluster, simulated or real. Stores are named by their addresses. */
export interface CaseCluster {
  readonly stores: readonly string[]
  readonly client: KarstClient
  /** How long faults last in one round, and the mean pause of a client between two operations. */
  readonly roundMs: number
  readonly thinkMs: number
  /** Of an appended value: where a case has `splits`, some of them fill a region. */
  readonly valueBytes: number
  channel(store: string): RpcChannel
  readonly random: () => number
  readonly sleep: (ms: number) => Promise<void>
  nowMs(): number
  /** These stores and the rest do not hear each other, in the place of any earlier cut; none: healed. Clients and PD reach all. */
  partition(side: readonly string[]): void
  /** While it is on, messages between stores get lost. */
  setUnreliable(isOn: boolean): void
  kill(store: string): Promise<void> | void
  start(store: string): void
}

/** The cluster did not do what the case expects. */
export class CaseFailure extends Error { override readonly name = 'CaseFailure' }

export function expect(isSo: boolean, otherwise: string): asserts isSo {
  if (!isSo) throw new CaseFailure(otherwise)
}
