/** Runs the scaled-down store of store-main.ts, waits for its background work, and measures what that costs. */
import type { ChildProcess } from 'node:child_process'
import { mkdirSync, readFileSync } from 'node:fs'
import { join } from 'node:path'
import { setTimeout as sleep } from 'node:timers/promises'
import { fileURLToPath } from 'node:url'
import type { NodeProcess, ProcessCluster } from '../../src/verify/process-cluster.js'
import { BenchError } from '../harness/figures.js'
import { cpuSeconds, startProcess, stopProcess } from '../harness/processes.js'
import type { Cost } from './bounds.js'
import { FolderMonitor } from './folder-monitor.js'
import { fastTimers, quietMs, scaledSettings, type Settings } from './scale.js'
import type { ProbeCall, Probes } from './store-main.js'

const mainPath = fileURLToPath(new URL('./store-main.js', import.meta.url))
const pollMs = 200
/** A wait fails if its condition does not hold although no table has changed for this long. */
const stuckMs = 120_000
const waitMsMax = 600_000

/** The store did not do the work that a row expects of it. The other rows can still run. */
export class InvalidRow extends BenchError {}

/** Totals of one process. */
type Totals = Pick<Cost, 'readBytes' | 'tableReadBytes' | 'writtenBytes' | 'compactedBytes' | 'cpuSeconds'>

export class ScaledStore {
  /** The engine's folder. */
  readonly path: string
  /** The settings of the next start. */
  settings: Settings = { ...scaledSettings, ...fastTimers }
  readonly #scale: number
  readonly #processes: ProcessCluster
  readonly #node: NodeProcess
  readonly #signal: AbortSignal
  #child: ChildProcess | undefined
  #folder: FolderMonitor | undefined
  /** The calls that wait for the process, which answers in order. */
  readonly #waiting: { resolve(value: unknown): void; reject(error: Error): void }[] = []

  /** @param node  gives the store its folder, addresses and log; `processes` must not launch it */
  constructor(processes: ProcessCluster, node: NodeProcess, scale: number, signal: AbortSignal) {
    this.#scale = scale
    this.path = join(node.dataDir, 'db')
    this.#processes = processes
    this.#node = node
    this.#signal = signal
  }

  get address(): string {
    return this.#node.address
  }

  /** Resolves when the store serves. */
  async start(): Promise<void> {
    this.#signal.throwIfAborted()
    const processes = this.#processes
    const node = this.#node
    const settings = {
      ...this.settings,
      'server.addr': node.address,
      'server.status-addr': node.statusAddress,
      'server.standard-grpc-addr': '127.0.0.1:0',
      'pd.endpoints': processes.pdAddresses,
      'storage.data-dir': node.dataDir,
    }
    const args = [mainPath, JSON.stringify(settings), String(this.#scale)]
    const environment = { HOME: processes.folder }
    this.#child = startProcess(process.execPath, args, processes.logPath(node), environment, { hasIpc: true })
      .on('message', ({ value }: { readonly value?: unknown }) => this.#waiting.shift()?.resolve(value))
      .on('exit', () => {
        for (const call of this.#waiting.splice(0)) call.reject(this.#exited())
      })
    await this.#answer()
    if (this.#folder !== undefined) return
    mkdirSync(join(this.path, 'ingest'), { recursive: true })
    this.#folder = new FolderMonitor([this.path, join(this.path, 'ingest'), join(node.dataDir, 'raft')])
  }

  /** Kills the process. The folder is still watched, so that a measurement can span a restart. */
  async kill(): Promise<void> {
    if (this.#child !== undefined) await stopProcess(this.#child, 'SIGKILL')
  }

  /** Ends the process and the watch of its folder. `start` may follow. */
  async stop(signal: 'SIGTERM' | 'SIGKILL'): Promise<void> {
    this.#folder?.close()
    this.#folder = undefined
    if (this.#child !== undefined) await stopProcess(this.#child, signal, waitMsMax)
  }

  probe<Name extends keyof Probes>(
    name: Name,
    ...args: Parameters<Probes[Name]>
  ): Promise<Awaited<ReturnType<Probes[Name]>>> {
    if (this.#child?.connected !== true) return Promise.reject(this.#exited())
    // If the message cannot be sent, the process has exited, and that rejects the call.
    this.#child.send({ name, args } satisfies ProbeCall, () => {})
    return this.#answer() as Promise<Awaited<ReturnType<Probes[Name]>>>
  }

  #answer(): Promise<unknown> {
    return new Promise((resolve, reject) => this.#waiting.push({ resolve, reject }))
  }

  #exited(): BenchError {
    return new BenchError(`the store exited; last lines of its log:\n${this.#processes.tail(this.#node)}`)
  }

  /** The size of the engine's tables on disk. */
  get tableBytes(): number {
    return this.#folder!.tableBytes
  }

  /** @throws InvalidRow if the store stops working before the condition holds */
  async until(what: string, isSo: () => boolean | Promise<boolean>): Promise<void> {
    for (const sinceMs = performance.now(); !(await isSo()); await sleep(pollMs, undefined, { signal: this.#signal })) {
      if (this.#child?.connected !== true) throw this.#exited()
      if (this.#quietSince(sinceMs) > stuckMs || performance.now() - sinceMs > waitMsMax)
        throw new InvalidRow(`timed out waiting until ${what}`)
    }
  }

  #quietSince(sinceMs: number): number {
    return performance.now() - Math.max(sinceMs, this.#folder!.tableChangedAtMs)
  }

  /** Waits until no compaction is queued or running, and the store's timers have started none for `forMs`. */
  async settle(forMs = quietMs): Promise<void> {
    const sinceMs = performance.now()
    await this.until('its background work has ended', async () => {
      if (this.#quietSince(sinceMs) < forMs) return false
      const { rangeCompactions, diskBytes } = await this.probe('stats')
      this.#folder!.rescan()
      // The output of a running compaction is on disk before it is part of the engine.
      return rangeCompactions!.pending === 0 && diskBytes === this.tableBytes && this.#quietSince(sinceMs) >= forMs
    })
  }

  /** If `work` restarts the store, the cost is that of the new process. */
  async measure(work: () => Promise<void>): Promise<Cost> {
    const child = this.#child
    const folder = this.#folder!
    folder.rescan()
    const { bytes, tablesCreated, metadataWrittenBytes } = folder
    folder.peakBytes = bytes
    await this.probe('takeStallMs')
    const before = await this.#totals()
    const startedMs = performance.now()
    await work()
    const after = await this.#totals()
    const grown = (name: keyof Totals): number => after[name] - (child === this.#child ? before[name] : 0)
    const stallMs = await this.probe('takeStallMs')
    folder.rescan()
    return {
      readBytes: grown('readBytes'),
      tableReadBytes: grown('tableReadBytes'),
      writtenBytes: grown('writtenBytes') + folder.metadataWrittenBytes - metadataWrittenBytes,
      compactedBytes: grown('compactedBytes'),
      extraDiskBytes: folder.peakBytes - bytes,
      tablesWritten: folder.tablesCreated - tablesCreated,
      cpuSeconds: grown('cpuSeconds'),
      stallMs,
      seconds: (performance.now() - startedMs) / 1_000,
    }
  }

  /** No figure depends on the page cache. `writtenBytes` lacks the engine's metadata, which the folder monitor counts. */
  async #totals(): Promise<Totals> {
    const { tableBytes, tableReads } = await this.probe('stats')
    const { flushed, ingested, compactionWritten } = tableBytes!
    const pid = this.#child!.pid!
    return {
      readBytes: Number(/^rchar: (\d+)/m.exec(readFileSync(`/proc/${pid}/io`, 'utf8'))![1]),
      tableReadBytes: tableReads!.bytes,
      writtenBytes: flushed + ingested + compactionWritten + (await this.probe('logAppendedBytes')),
      compactedBytes: compactionWritten,
      cpuSeconds: cpuSeconds(pid),
    }
  }
}
