/**
 * The identity of a keyspace's history, which watch positions and fencing tokens are checked against. A restore or a declared rewind
 * begins a new one (docs/design/recovery.md#the-identity-of-a-history).
 *
 * PD sends a mark with every timestamp, and the client requests the history only when that has changed. So the history is as recent as
 * the client's last timestamp, and a cluster that was never restored costs no request.
 */
import type { PdClient } from '../pd/api.js'

type Bounds = Awaited<ReturnType<PdClient['getHistory']>>

export interface History extends Bounds {
  readonly clusterId: bigint
  readonly keyspace: number
}

const unbroken: Bounds = { beganTs: 0n, pointTs: 0n, tokensFromTs: 0n }

export class HistoryCache {
  readonly #pd: PdClient
  #last: { readonly mark: number; readonly history: History } | undefined

  constructor(pd: PdClient) {
    this.#pd = pd
  }

  /** @returns undefined if it has to be fetched */
  get(keyspace: number): History | undefined {
    const { clusterId, path } = this.#pd
    const mark = path?.historyMark
    if (mark === 0) return { ...unbroken, clusterId, keyspace }
    const last = this.#last
    return last !== undefined && last.mark === mark && last.history.keyspace === keyspace ? last.history : undefined
  }

  /** Rejects with the errors of PdClient. */
  async fetch(keyspace: number): Promise<History> {
    const { clusterId, path } = this.#pd
    const mark = path?.historyMark ?? 0
    const history = { ...(await this.#pd.getHistory(keyspace)), clusterId, keyspace }
    this.#last = { mark, history }
    return history
  }
}
