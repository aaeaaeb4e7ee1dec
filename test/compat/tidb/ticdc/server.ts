/** One TiCDC server on loopback, driven through its command line and its HTTP API. */
import assert from 'node:assert/strict'
import type { ChildProcess } from 'node:child_process'
import { mkdirSync, readFileSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { fetchPage } from '../../../../bench/harness/fetch-page.js'
import { startProcess, stopProcess } from '../../../../bench/harness/processes.js'
import { commandTls } from '../../../../src/security/command-tls.js'
import type { CertificateFiles } from '../../../../src/security/test-authority.js'
import { freePorts } from '../../../../src/verify/free-ports.js'
import { patienceMs, waitFor } from '../../../../src/verify/waiting.js'
import { runProgram } from '../programs.js'

export interface ChangefeedStatus {
  readonly state: string
  readonly checkpointTs: bigint
  /** The last error or warning, or else empty. */
  readonly error: string
}

/**
 * A server that loses its etcd session starts again from the checkpoint, and records a sync point there although the target may be ahead.
 * The session therefore has to outlast an election of PD on a busy machine.
 */
const serverConfig = 'capture-session-ttl = 60\n'

const urlOf = (address: string, tls: CertificateFiles | undefined): string => `${tls ? 'https' : 'http'}://${address}`
const tlsFlags = (tls: CertificateFiles | undefined): string[] =>
  tls ? [`--ca=${tls.caPath}`, `--cert=${tls.certPath}`, `--key=${tls.keyPath}`] : []

export class TicdcServer {
  private constructor(
    readonly program: string,
    readonly folder: string,
    readonly address: string,
    readonly child: ChildProcess,
    readonly tls: CertificateFiles | undefined,
  ) {}

  static async start(
    program: string,
    folder: string,
    pd: readonly string[],
    tls?: CertificateFiles,
  ): Promise<TicdcServer> {
    mkdirSync(folder)
    const address = `127.0.0.1:${(await freePorts(1))[0]}`
    const config = join(folder, 'server.toml')
    writeFileSync(config, serverConfig)
    const flags = [
      `--pd=${pd.map(one => urlOf(one, tls)).join()}`,
      `--addr=${address}`,
      `--data-dir=${folder}`,
      ...tlsFlags(tls),
    ]
    const child = startProcess(program, ['server', ...flags, `--config=${config}`], join(folder, 'cdc.log'))
    const server = new TicdcServer(program, folder, address, child, tls)
    await server.#waitFor('the TiCDC server', async () => (await server.#get('changefeeds')).includes('"total"'))
    return server
  }

  /** Runs `cdc cli changefeed ACTION` for one changefeed. */
  changefeed(action: string, id: string, ...flags: string[]): Promise<string> {
    const server = [`--server=${urlOf(this.address, this.tls)}`, ...tlsFlags(this.tls)]
    const args = ['cli', 'changefeed', action, ...server, `--changefeed-id=${id}`, ...flags]
    return runProgram(this.program, args, { cwd: this.folder, quiet: true })
  }

  /** @param config  the changefeed's configuration in TOML */
  async create(id: string, sink: string, config = ''): Promise<void> {
    const path = join(this.folder, `${id}.toml`)
    writeFileSync(path, config)
    await this.changefeed('create', id, `--sink-uri=${sink}`, `--config=${path}`, '--no-confirm')
  }

  async status(id: string): Promise<ChangefeedStatus> {
    const text = await this.#get(`changefeeds/${id}`)
    const { state, error } = JSON.parse(text) as { state: string; error?: { message: string } }
    // A timestamp does not fit in a JSON number.
    const checkpointTs = BigInt(/"checkpoint_ts":\s*(\d+)/.exec(text)![1]!)
    return { state, checkpointTs, error: error?.message ?? '' }
  }

  async until(id: string, what: string, isSo: (status: ChangefeedStatus) => boolean): Promise<ChangefeedStatus> {
    await this.#waitFor(what, async () => {
      const status = await this.status(id)
      if (isSo(status)) return true
      throw new Error(`changefeed ${id} is ${status.state} at ${status.checkpointTs} ${status.error}`)
    })
    return await this.status(id)
  }

  async untilCheckpoint(id: string, ts: bigint): Promise<void> {
    await this.until(id, `the checkpoint ${ts}`, ({ checkpointTs }) => checkpointTs >= ts)
  }

  /** TiCDC exits when a stream breaks an invariant, for example with a row below a resolved timestamp. */
  assertRunning(): void {
    if (this.#isRunning) return
    const log = readFileSync(join(this.folder, 'cdc.log'), 'utf8')
    assert.fail(`TiCDC has exited:\n${/^.*(PANIC|FATAL|panic:).*$/m.exec(log)?.[0] ?? log.slice(-2_000)}`)
  }

  stop(): Promise<void> {
    return stopProcess(this.child, 'SIGKILL')
  }

  get #isRunning(): boolean {
    return this.child.exitCode === null && this.child.signalCode === null
  }

  async #waitFor(what: string, isSo: () => Promise<boolean>): Promise<void> {
    await waitFor(what, 3 * patienceMs, async () => !this.#isRunning || (await isSo()) || undefined, 500)
    this.assertRunning()
  }

  #get(path: string): Promise<string> {
    return fetchPage(this.address, `/api/v2/${path}`, this.tls && commandTls(this.tls))
  }
}
