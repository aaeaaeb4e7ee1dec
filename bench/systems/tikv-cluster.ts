import type { ChildProcess } from 'node:child_process'
import { mkdirSync, readFileSync, writeFileSync } from 'node:fs'
import { totalmem } from 'node:os'
import { join } from 'node:path'
import type { CertificateFiles } from '../../src/security/test-authority.js'
import { freePorts } from '../../src/verify/free-ports.js'
import { BenchError } from '../harness/figures.js'
import { pause, startProcess, stopProcess, temporaryFolder } from '../harness/processes.js'
import { callPd } from './pd-http.js'

export const storeCount = 3
const startMsMax = 120_000
const logLinesShown = 15

/** The block cache of a store, unless a row has its own. karst gets as much for all its caches. */
export const usualCacheMib = 1_024

/**
 * TiKV's defaults assume a machine of its own, so its cache, open files and reserved space are lowered. Load-based splitting is off,
 * as on the karst side, so both systems keep the same regions. The capacity is fixed, because PD adds no replica to a disk that is 80% full.
 * Durability has its default: a majority syncs each write.
 *
 * TiKV would derive its memory limit from the size of the cache, and reject Raft messages near that limit. It gets the limit that goes
 * with its default cache.
 */
export const tikvSettings = (cacheMib: number): string[] => [
  `memory-usage-limit="${Math.floor((0.75 * Math.min(totalmem(), process.constrainedMemory() || Infinity)) / 2 ** 20)}MiB"`,
  `storage.block-cache.capacity="${cacheMib}MiB"`,
  'storage.reserve-space="0"',
  'storage.reserve-raft-space="0"',
  'raftstore.capacity="64GiB"',
  'rocksdb.max-open-files=4096',
  'raftdb.max-open-files=4096',
  'split.qps-threshold=100000000',
  'split.byte-threshold=1000000000000',
  'split.region-cpu-overload-threshold-ratio=0.0',
]

/** The section that turns on mutual TLS. PD and TiKV name the CA differently. */
function securityConfig(caKey: string, tls: CertificateFiles | undefined): string {
  if (tls === undefined) return ''
  const paths = Object.entries({ [caKey]: tls.caPath, 'cert-path': tls.certPath, 'key-path': tls.keyPath })
  return `[security]\n${paths.map(([key, path]) => `${key} = ${JSON.stringify(path)}\n`).join('')}`
}

interface TikvPlan {
  readonly tls?: CertificateFiles | undefined
  readonly cacheMib?: number
  readonly storeEnvironment?: Readonly<Record<string, string>> | undefined
}

/** One `pd-server` and three `tikv-server` processes on loopback, with API V1. */
export class TikvCluster {
  readonly #nodes: { readonly name: string; readonly child: ChildProcess }[] = []
  readonly storeFolders: string[] = []
  readonly #data: { remove(): void }

  private constructor(
    readonly programs: string,
    readonly folder: string,
    readonly pd: readonly [string],
    readonly tls: CertificateFiles | undefined,
  ) {
    mkdirSync(folder, { recursive: true })
    this.#data = temporaryFolder(folder)
  }

  /** Resolves when all stores are up. @param programs  the folder of the two programs */
  static async start(
    programs: string,
    folder: string,
    signal: AbortSignal,
    { tls, cacheMib = usualCacheMib, storeEnvironment }: TikvPlan = {},
  ): Promise<TikvCluster> {
    const [client, peer, ...addresses] = (await freePorts(2 + 2 * storeCount)).map(port => `127.0.0.1:${port}`)
    const cluster = new TikvCluster(programs, folder, [client!], tls)
    try {
      const scheme = tls ? 'https' : 'http'
      const urls = [`--client-urls=${scheme}://${client}`, `--peer-urls=${scheme}://${peer}`]
      cluster.#launch('pd-server', 'pd', ['--name=pd', ...urls], securityConfig('cacert-path', tls))
      await cluster.#waitFor(
        'PD has no leader',
        'members',
        body => (body as { leader?: unknown }).leader !== undefined,
        signal,
      )
      for (let at = 0; at < storeCount; at++) {
        const flags = [
          `--addr=${addresses[2 * at]}`,
          `--status-addr=${addresses[2 * at + 1]}`,
          `--pd-endpoints=${client}`,
        ]
        const config = [...tikvSettings(cacheMib), securityConfig('ca-path', tls)].join('\n')
        cluster.#launch('tikv-server', `tikv-${at}`, flags, config, storeEnvironment)
        cluster.storeFolders.push(join(folder, `tikv-${at}`))
      }
      const areUp = (body: unknown): boolean =>
        (body as { stores?: { store: { state_name: string } }[] }).stores?.filter(
          ({ store }) => store.state_name === 'Up',
        ).length === storeCount
      await cluster.#waitFor(`PD does not list ${storeCount} stores as up`, 'stores', areUp, signal)
    } catch (error) {
      await cluster.stop()
      throw error
    }
    return cluster
  }

  get pids(): readonly number[] {
    return this.#nodes.flatMap(({ child }) => (hasExited(child) ? [] : (child.pid ?? [])))
  }

  /** Kills the processes, because their data is deleted anyway. */
  async stop(): Promise<void> {
    await Promise.all(this.#nodes.map(({ child }) => stopProcess(child, 'SIGKILL')))
    this.#data.remove()
  }

  #launch(
    program: string,
    name: string,
    flags: readonly string[],
    config: string,
    environment?: TikvPlan['storeEnvironment'],
  ): void {
    const configPath = join(this.folder, `${name}.toml`)
    writeFileSync(configPath, config)
    const args = [...flags, `--config=${configPath}`, `--data-dir=${join(this.folder, name)}`]
    this.#nodes.push({
      name,
      child: startProcess(join(this.programs, program), args, join(this.folder, `${name}.log`), environment),
    })
  }

  /** Polls a path of PD's HTTP API. @throws BenchError if a process exits first, or after two minutes */
  async #waitFor(
    failure: string,
    path: string,
    isReady: (body: unknown) => boolean,
    signal: AbortSignal,
  ): Promise<void> {
    for (const untilMs = performance.now() + startMsMax; performance.now() < untilMs; await pause(200)) {
      signal.throwIfAborted()
      const dead = this.#nodes.find(({ child }) => hasExited(child))
      if (dead !== undefined)
        throw new BenchError(`${dead.name} exited; last lines of its log:\n${this.#tail(dead.name)}`)
      const body = await callPd(this.pd[0], path, undefined, this.tls).catch(() => undefined)
      if (body !== undefined && isReady(body)) return
    }
    const { name } = this.#nodes.at(-1)!
    throw new BenchError(
      `${failure} after ${startMsMax / 1_000} s; last lines of the log of ${name}:\n${this.#tail(name)}`,
    )
  }

  #tail(name: string): string {
    return readFileSync(join(this.folder, `${name}.log`), 'utf8')
      .trimEnd()
      .split('\n')
      .slice(-logLinesShown)
      .join('\n')
  }
}

const hasExited = (child: ChildProcess): boolean => child.exitCode !== null || child.signalCode !== null
