/** A node's connection to PD. The stores have their own, so this one is open only while the node changes its stores. */
import { setTimeout as sleep } from 'node:timers/promises'
import { PdUnavailableError } from '../../pd/api.js'
import type { PdClient } from '../../pd/api.js'
import { isSecretMismatch, wrongSecretHint } from '../../transport/auth/handshake.js'
import type { StoreMeta } from '../../wire/messages.js'
import type { Connection, ConnectionOptions } from '../connection.js'
import { StartupError } from '../process/startup-error.js'

export interface Cluster {
  readonly clusterId: string
  readonly stores: readonly StoreMeta[]
}

const callMs = 3_000
const retryMs = 200
const logAgainMs = 10_000

export class NodePd {
  readonly #options: ConnectionOptions
  readonly #signal: AbortSignal

  /** @param signal  ends a wait for PD */
  constructor(
    options: Pick<ConnectionOptions, 'name' | 'log' | 'pdAddresses' | 'secret' | 'tls'>,
    signal: AbortSignal,
  ) {
    this.#options = { ...options, timeoutMs: callMs }
    this.#signal = signal
  }

  get addresses(): string {
    return this.#options.pdAddresses.join(',')
  }

  async use<T>(run: (pd: PdClient) => Promise<T>): Promise<T> {
    const connection: Connection = (await import('../connection.js')).openConnection(this.#options)
    const close = (): void => {
      connection.close()
    }
    this.#signal.addEventListener('abort', close)
    try {
      return await run(connection.pd)
    } finally {
      this.#signal.removeEventListener('abort', close)
      close()
    }
  }

  /** @returns undefined if PD does not respond in time */
  peek(): Promise<Cluster | undefined> {
    return this.use(clusterOf).catch((error: unknown) => {
      if (error instanceof PdUnavailableError) return undefined
      throw error
    })
  }

  /** Waits for PD without a time limit. @throws StartupError('stopped') */
  cluster(): Promise<Cluster> {
    return this.use(async pd => {
      for (let loggedAtMs = Number.NEGATIVE_INFINITY; !this.#signal.aborted; await sleep(retryMs)) {
        try {
          return await clusterOf(pd)
        } catch (error) {
          if (this.#signal.aborted) break
          if (!(error instanceof PdUnavailableError)) throw error
          if (performance.now() - loggedAtMs < logAgainMs) continue
          loggedAtMs = performance.now()
          const hint = isSecretMismatch(error.message) ? wrongSecretHint : 'is `karst pd` running there?'
          this.#options.log(this.#options.name, 'warn', 'node.waits-for-pd', {
            pd: this.addresses,
            reason: error.message,
            hint,
          })
        }
      }
      throw new StartupError('stopped', 'stopped while waiting for PD')
    })
  }
}

async function clusterOf(pd: PdClient): Promise<Cluster> {
  const stores = await pd.getStores()
  return { clusterId: String(pd.clusterId), stores }
}
