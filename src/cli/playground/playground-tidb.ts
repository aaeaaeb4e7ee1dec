import { mkdtempSync, rmSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { loadAddon } from '#first-use'
import type { CertificateFiles } from '../../security/test-authority.js'
import { TidbProcess, tidbProgram } from '../../supervisor/tidb-process.js'

export interface PlaygroundTidbOptions {
  /** The path of tidb-server, or true for the pinned version. */
  readonly tidb?: string | true
  readonly tidbPort: number
  readonly pdPort: number
  readonly dataDir: string
  readonly inMemory?: true
  readonly json?: true
}

/** What the playground prints about its TiDB. */
export interface TidbRow {
  readonly address: string
  readonly statusAddress: string
  readonly pid: number | undefined
  /** A command line that opens a SQL prompt. */
  readonly mysql: string
}

export const defaultTidbPort = 4_000
const defaultStatusPort = 10_080

/** The playground's TiDB server. Without `--tidb` it does nothing. */
export class PlaygroundTidb {
  #process: TidbProcess | undefined
  #isStopping = false

  private constructor(
    readonly options: PlaygroundTidbOptions,
    readonly program: string | undefined,
  ) {}

  /** Finds or builds the program, before any node is started. */
  static async prepare(options: PlaygroundTidbOptions): Promise<PlaygroundTidb> {
    const { tidb } = options
    // TiDB speaks gRPC, which a cluster in memory serves only with the addon.
    if (tidb !== undefined) loadAddon()
    return new PlaygroundTidb(
      options,
      tidb === undefined ? undefined : await tidbProgram(tidb === true ? undefined : tidb),
    )
  }

  async start(pd: readonly string[], tls?: CertificateFiles): Promise<TidbRow | undefined> {
    const {
      program,
      options: { tidbPort, pdPort, json },
    } = this
    if (program === undefined) return undefined
    if (!json) process.stderr.write('starting TiDB …\n')
    const ports =
      pdPort === 0
        ? ([tidbPort === defaultTidbPort ? 0 : tidbPort, 0] as const)
        : ([tidbPort, defaultStatusPort] as const)
    const tidb = (this.#process = await TidbProcess.spawn({ program, pd, ports, tls, folder: this.#folder() }))
    if (this.#isStopping) await tidb.kill()
    await tidb.ready()
    void tidb.exited.then(end => {
      if (!this.#isStopping)
        process.stderr.write(`\nTiDB (pid ${tidb.pid}) exited: ${end}. See ${tidb.logFile}. The nodes keep running.\n`)
    })
    return {
      address: `127.0.0.1:${tidb.port}`,
      statusAddress: `127.0.0.1:${tidb.statusPort}`,
      pid: tidb.pid,
      mysql: tidb.mysqlCommand,
    }
  }

  /** Stops TiDB. Call it while the nodes still run, because TiDB revokes its leases as it stops. */
  async stop(): Promise<void> {
    this.#isStopping = true
    await this.#process?.stop()
  }

  #folder(): string {
    if (!this.options.inMemory) return join(this.options.dataDir, 'tidb')
    const folder = mkdtempSync(join(tmpdir(), 'karst-tidb-'))
    process.once('exit', () => {
      rmSync(folder, { recursive: true, force: true, maxRetries: 3 })
    })
    return folder
  }
}
