/** A node's connection to PD. The stores have their own, so this one is open only while the node changes its stores. */
import { setTimeout as sleep } from 'node:timers/promises'
import { ignore } from '../common/assert.js'
import { PdUnavailableError, type PdClient } from '../pd/api.js'
import { wrongSecretHint } from '../transport/auth/handshake.js'
import { protocolVersion, type Hello, type StoreMeta } from '../wire/messages.js'
import type { Connection, ConnectionOptions } from '../client/connect/connection.js'
import { isCode } from '../runtime/files/files.js'
import { StartupError } from '../runtime/process/startup-error.js'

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
    const connection: Connection = (await import('../client/connect/connection.js')).openConnection(this.#options)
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

  /** @returns undefined if PD does not respond in time, or is too old */
  peek(): Promise<Cluster | undefined> {
    return this.use(clusterOf).catch((error: unknown) => {
      if (error instanceof PdUnavailableError || isTooOld(error)) return undefined
      throw error
    })
  }

  /**
   * Finds a store that this node does not run, so that nobody is advised to give up a store that serves.
   * @returns the address at which it responds; undefined if it does not, or PD cannot tell where it is
   * @throws StartupError('clusterTooOld'), because a PD that this node refuses may well have the store
   */
  async runningAt(clusterId: string, storeId: number): Promise<string | undefined> {
    const cluster = await this.use(clusterOf).catch((error: unknown) => {
      refuseOldPd(error)
      ignore(error, "the caller reports the store's own failure")
    })
    const address = cluster?.stores.find(one => one.storeId === storeId)?.address
    if (cluster?.clusterId !== clusterId || address === undefined) return undefined
    const [{ openClientEnv }, { probe }] = await Promise.all([
      import('../client/connect/client-env.js'),
      import('../transport/auth/identity-probe.js'),
    ])
    const { env, close } = openClientEnv(this.#options)
    const hello = (): Hello => ({ protocolVersion, clusterId: BigInt(clusterId), role: 'store', nodeId: 0 })
    const found = await probe({ env, address, secret: this.#options.secret, hello }).finally(close)
    // A server that is too old does not get as far as its identity, so it may be the store.
    const isRunning = found.ok
      ? found.value.role === 'store' && found.value.nodeId === storeId
      : found.error.refusal === 'TooOld'
    return isRunning ? address : undefined
  }

  /** Waits for PD without a time limit. @throws StartupError('stopped' | 'clusterTooOld') */
  cluster(): Promise<Cluster> {
    return this.use(async pd => {
      for (let loggedAtMs = Number.NEGATIVE_INFINITY; !this.#signal.aborted; await sleep(retryMs)) {
        try {
          return await clusterOf(pd)
        } catch (error) {
          if (this.#signal.aborted) break
          refuseOldPd(error)
          if (!(error instanceof PdUnavailableError)) throw error
          if (performance.now() - loggedAtMs < logAgainMs) continue
          loggedAtMs = performance.now()
          const hint = error.refusal === 'WrongSecret' ? wrongSecretHint : 'is `karst pd` running there?'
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

/** It tests the code, because a node loads the client, with its error classes, only when it needs PD. */
const isTooOld = (error: unknown): boolean => isCode(error, 'Unsupported')

function refuseOldPd(error: unknown): void {
  if (isTooOld(error)) throw new StartupError('clusterTooOld', (error as Error).message, { cause: error })
}

async function clusterOf(pd: PdClient): Promise<Cluster> {
  const stores = await pd.getStores()
  return { clusterId: String(pd.clusterId), stores }
}
