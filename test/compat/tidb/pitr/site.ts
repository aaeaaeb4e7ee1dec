/** A cluster with one TiDB, and the steps of BR's log backup on it. */
import { readFileSync } from 'node:fs'
import { join } from 'node:path'
import { installTidb } from '#scripts/install/tidb.mjs'
import type { TidbProcess } from '../../../../src/supervisor/tidb-process.js'
import { connectSql, scalar, type Testbed } from '../kit.js'
import { runProgram } from '../programs.js'

/** BR retries some failures for ever. */
const runMsMax = 300_000

export class Site {
  #runs = 0

  constructor(
    readonly folder: string,
    readonly pd: string,
    readonly tidb: TidbProcess,
  ) {}

  /** Starts TiDB on a testbed's cluster. */
  static async of(testbed: Testbed): Promise<Site> {
    const tidb = await testbed.startTidb()
    return new Site(testbed.folder, testbed.cluster!.pdAddresses.join(), tidb)
  }

  /** @returns its output @throws with its last warnings */
  async br(...args: string[]): Promise<string> {
    const logFile = join(this.folder, `br-${++this.#runs}.log`)
    const startedMs = performance.now()
    const options = { cwd: this.folder, quiet: true, signal: AbortSignal.timeout(runMsMax) }
    const output = await runProgram(
      await installTidb('br'),
      [...args, '--pd', this.pd, '--log-file', logFile],
      options,
    ).catch((error: Error) => {
      const warnings = readFileSync(logFile, 'utf8')
        .split('\n')
        .filter(line => /\[(WARN|ERROR)\]/.test(line))
      throw new Error([error.message, ...warnings.slice(-12).map(line => line.substring(0, 600))].join('\n'))
    })
    console.log(`# br ${args.slice(0, 2).join(' ')}: ${Math.round(performance.now() - startedMs)} ms`)
    return output
  }

  async query(text: string): Promise<void> {
    const sql = await connectSql(this.tidb)
    await sql.query(text).finally(() => sql.destroy())
  }

  async now(): Promise<bigint> {
    const sql = await connectSql(this.tidb)
    await sql.query('begin')
    return BigInt((await scalar(sql, 'select @@tidb_current_ts').finally(() => sql.destroy()))!)
  }
}
