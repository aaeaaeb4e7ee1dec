/**
 * The file system calls of one data directory. A call to a hung disk holds its thread. libuv's pool has only four, which also serve DNS
 * lookups and the loading of modules, so a directory can have a thread of its own.
 */
import { once } from 'node:events'
import fs from 'node:fs'
import { promisify } from 'node:util'
import { Worker } from 'node:worker_threads'

/** Functions of `node:fs`. */
interface Calls {
  realpath(path: string): string
  readFile(path: string, encoding: 'utf8'): string
  stat(path: string): unknown
  statfs(path: string): Pick<fs.StatsFs, 'blocks' | 'bavail' | 'bsize'>
  rename(from: string, to: string): unknown
  rm(path: string, options: { force: true }): unknown
  open(path: string, flags: string | number, mode: number): number
  writeFile(fd: number, text: string): unknown
  futimes(fd: number, accessed: Date, modified: Date): unknown
  fsync(fd: number): unknown
  close(fd: number): unknown
}

export interface DiskRequest {
  readonly name: keyof Calls
  readonly args: readonly unknown[]
}

export interface DiskResponse {
  readonly value?: unknown
  /** A plain object, because a copied Error loses its `code`. */
  readonly error?: Pick<NodeJS.ErrnoException, 'message' | 'code'>
}

/** Calls must not overlap. */
export class DiskIo {
  readonly #hasOwnThread: boolean
  #worker: Worker | undefined

  constructor(hasOwnThread: boolean) {
    this.#hasOwnThread = hasOwnThread
  }

  async call<Name extends keyof Calls>(name: Name, ...args: Parameters<Calls[Name]>): Promise<ReturnType<Calls[Name]>> {
    const result = this.#hasOwnThread
      ? this.#inThread({ name, args })
      : (promisify(fs[name]) as (...args: unknown[]) => Promise<unknown>)(...args)
    return (await result) as ReturnType<Calls[Name]>
  }

  async #inThread(request: DiskRequest): Promise<unknown> {
    const worker = (this.#worker ??= new Worker(new URL('./disk-thread.js', import.meta.url)))
    worker.postMessage(request)
    const [{ value, error }] = (await once(worker, 'message').catch((failure: unknown) => {
      this.close()
      throw failure
    })) as [DiskResponse]
    worker.unref()
    if (error !== undefined) throw Object.assign(new Error(error.message), error)
    return value
  }

  /** Ends the thread. */
  close(): void {
    void this.#worker?.terminate()
    this.#worker = undefined
  }
}
