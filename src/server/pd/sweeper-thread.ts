import { Worker } from 'node:worker_threads'
import type { Env } from '../../common/env.js'
import type { TlsSettings } from '../../config/security-fields.js'
import type { Sweeper } from './expiry-worker.js'

export interface SweeperData {
  readonly pdAddresses: readonly string[]
  readonly clusterId: bigint
  readonly tls: TlsSettings | undefined
}

export type FromSweeper = { readonly deletedRows: number } | { readonly log: Parameters<Env['log']> }

/** Runs the sweeper of expired rows off PD's event loop. A thread that has failed is replaced by the next call of `sweep`. */
export class SweeperThread implements Sweeper {
  #worker: Worker | undefined

  constructor(
    readonly env: Env,
    readonly data: SweeperData,
    readonly onDeleted: (rows: number) => void,
  ) {}

  sweep(keyspaces: readonly number[]): void {
    try {
      this.#worker ??= this.#start()
    } catch (error) {
      // The process may have reached its limit on threads, or have no permission to start one.
      return this.#onFailed(error)
    }
    this.#worker.postMessage(keyspaces)
  }

  #onFailed(error: unknown): void {
    const cause = error instanceof Error ? error.message : String(error)
    this.env.log('error', 'pd.expiry-waits', { reason: `the thread has failed: ${cause}` })
  }

  #start(): Worker {
    // The flags of a program that has called `startCluster`, such as `--input-type`, may not suit the thread.
    const worker = new Worker(new URL('./sweeper-main.js', import.meta.url), { workerData: this.data, execArgv: [] })
    worker.on('message', (message: FromSweeper) => {
      if ('log' in message) this.env.log(...message.log)
      else this.onDeleted(message.deletedRows)
    })
    worker.on('error', error => {
      this.#onFailed(error)
    })
    worker.on('exit', () => {
      this.#worker = undefined
    })
    worker.unref()
    return worker
  }

  /** The locks of an unfinished batch expire within seconds. */
  close(): void {
    void this.#worker?.terminate()
  }
}
