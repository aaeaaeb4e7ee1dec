import { spawn, type ChildProcess } from 'node:child_process'
import { once } from 'node:events'
import { accessSync, closeSync, constants, openSync, readFileSync, statSync, writeFileSync } from 'node:fs'
import type { IncomingMessage } from 'node:http'
import { join, resolve } from 'node:path'
import { makePrivateFolder, tighten } from '../runtime/files/private-files.js'
import { setTimeout as sleep } from 'node:timers/promises'
import { TlsCredentials } from '../transport/tls/credentials.js'
import { httpGet } from '../runtime/network/http-get.js'
import { loopbackPorts } from '../runtime/network/loopback-ports.js'
import type { CertificateFiles } from '../security/test-authority.js'
import { StartupError } from '../runtime/process/startup-error.js'

export interface TidbOptions {
  /** The path of tidb-server. */
  readonly program: string
  /** PD's client addresses. Without them TiDB runs on unistore, its embedded store, in memory. */
  readonly pd?: readonly string[]
  /** The folder for TiDB's logs and temporary files. */
  readonly folder: string
  /** The preferred SQL port and status port. A port that is taken, or 0, is replaced by a free one. */
  readonly ports?: readonly [number, number]
  readonly flags?: readonly string[]
  /** Lines of TOML for the top level of TiDB's configuration file. */
  readonly settings?: string
  /** The certificates for the cluster and for TiDB's status port. The SQL port stays in plaintext. */
  readonly tls?: CertificateFiles | undefined
}

const readyMsMax = 300_000
const stopMsMax = 20_000

/** @param chosen  a path, or undefined for KARST_TIDB or else the pinned version, which is built on first use */
export async function tidbProgram(chosen: string | undefined = process.env['KARST_TIDB']): Promise<string> {
  if (chosen === undefined) return await (await import('#scripts/install/tidb.mjs')).installTidb()
  try {
    accessSync(chosen, constants.X_OK)
    if (!statSync(chosen).isFile()) throw new Error('it is not a file')
  } catch (error) {
    throw new StartupError('config', `${chosen} cannot be run as tidb-server: ${(error as Error).message}`)
  }
  return resolve(chosen)
}

/** @returns the path of the file */
function writeConfig(folder: string, { tls, settings = '' }: TidbOptions): string {
  const path = join(folder, 'tls.toml')
  const lines = Object.entries<string>(tls ? { ca: tls.caPath, cert: tls.certPath, key: tls.keyPath } : {}).map(
    ([part, file]) => `cluster-ssl-${part} = ${JSON.stringify(resolve(file))}\n`,
  )
  writeFileSync(path, `${settings}[security]\n${lines.join('')}`)
  return path
}

/** One tidb-server on loopback. It ends with this process, even if this process is killed. */
export class TidbProcess {
  readonly #child: ChildProcess
  /** Resolves with the signal or the exit code. */
  readonly exited: Promise<string>
  #end: string | undefined
  readonly logFile: string

  private constructor(
    readonly options: TidbOptions,
    readonly port: number,
    readonly statusPort: number,
  ) {
    const folder = resolve(options.folder)
    makePrivateFolder(folder)
    tighten(folder)
    this.logFile = join(folder, 'tidb.log')
    const store =
      options.pd === undefined ? ['--store=unistore', '--path='] : ['--store=tikv', `--path=${options.pd.join(',')}`]
    const args = [
      ...store,
      '--host=127.0.0.1',
      '--status-host=127.0.0.1',
      `-P=${port}`,
      `--status=${statusPort}`,
      '--socket=',
      `--temp-dir=${folder}`,
      `--log-file=${this.logFile}`,
      ...((options.tls ?? options.settings) === undefined ? [] : [`--config=${writeConfig(folder, options)}`]),
      ...(options.flags ?? []),
    ]
    // Start-up errors and panics bypass TiDB's logger.
    const log = openSync(this.logFile, 'a')
    // A separate process group shields TiDB from Ctrl-C, so that it can be stopped before the stores that it uses.
    const env = { ...process.env, TMPDIR: folder }
    this.#child = spawn(options.program, args, { cwd: folder, env, stdio: ['ignore', log, log], detached: true })
    closeSync(log)
    const killAtEndOfInput = 'read -r _; kill -KILL "$0"'
    const guard = spawn('/bin/sh', ['-c', killAtEndOfInput, String(this.pid)], {
      stdio: ['pipe', 'ignore', 'ignore'],
      detached: true,
    })
    this.exited = new Promise<string>(done => {
      this.#child.once('error', error => {
        done(error.message)
      })
      this.#child.once('exit', (code, signal) => {
        done(signal ?? `exit code ${code}`)
      })
    }).then(end => {
      guard.kill('SIGKILL')
      return (this.#end = end)
    })
  }

  /** Starts tidb-server without waiting until it accepts connections; see `ready`. */
  static async spawn(options: TidbOptions): Promise<TidbProcess> {
    const [port = 0, statusPort = 0] = await loopbackPorts(options.ports ?? [0, 0])
    return new TidbProcess(options, port, statusPort)
  }

  get pid(): number | undefined {
    return this.#child.pid
  }
  get mysqlCommand(): string {
    return `mysql --host 127.0.0.1 --port ${this.port} --user root test`
  }

  /** Waits until TiDB accepts SQL connections. @throws StartupError with the end of its log */
  async ready(): Promise<this> {
    const untilMs = performance.now() + readyMsMax
    const tls = this.options.tls && new TlsCredentials(this.options.tls)
    const isHealthy = (): Promise<boolean> => {
      const request = httpGet(`127.0.0.1:${this.statusPort}`, '/status', tls, {
        signal: AbortSignal.timeout(5_000),
      }).on('error', () => {})
      return once(request, 'response').then(
        ([response]) => (response as IncomingMessage).resume().statusCode === 200,
        () => false,
      )
    }
    while (!(await isHealthy())) {
      const problem = this.#end ?? (performance.now() > untilMs ? `not ready after ${readyMsMax / 1_000} s` : undefined)
      if (problem !== undefined) {
        const tail = readFileSync(this.logFile, 'utf8')
          .trimEnd()
          .split('\n')
          .slice(-3)
          .map(line => line.substring(0, 400))
        throw new StartupError('tidb', `TiDB did not start (${problem}); see ${this.logFile}\n${tail.join('\n')}`)
      }
      await sleep(100)
    }
    return this
  }

  async stop(): Promise<void> {
    const limit = setTimeout(() => {
      void this.kill()
    }, stopMsMax)
    this.#child.kill('SIGTERM')
    await this.exited
    clearTimeout(limit)
  }

  async kill(): Promise<void> {
    this.#child.kill('SIGKILL')
    await this.exited
  }
}
