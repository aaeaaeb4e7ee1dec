import { join } from 'node:path'
import type { Bench } from '../harness/bench.js'
import { LineProgram } from '../harness/programs.js'
import { findPostgres, startPostgres } from '../systems/postgres.js'

const endOfReply = '--end--'
const settings = [
  'max_parallel_workers_per_gather=0',
  'work_mem=256MB',
  'autovacuum=off',
  'fsync=off',
  'max_wal_size=8GB',
]

/** A temporary server whose queries read only shared buffers, and one psql session. */
export class Postgres {
  /** Of the backend that serves the session. */
  pid = 0
  version = ''

  private constructor(readonly session: LineProgram) {}

  /** @param bufferBytes  enough for all data */
  static async start(bench: Bench, bufferBytes: number): Promise<Postgres> {
    const env = await startPostgres(bench, [...settings, `shared_buffers=${Math.ceil(bufferBytes / 2 ** 20)}MB`])
    const flags = ['-XAtq', '-v', 'ON_ERROR_STOP=1']
    const postgres = new Postgres(new LineProgram(bench, join(findPostgres(), 'psql'), flags, env))
    const [pid, version] = await postgres.send('select pg_backend_pid(); show server_version;\n\\timing on')
    return Object.assign(postgres, { pid: Number(pid), version: version!.split(' ')[0]! })
  }

  /** @returns the lines of the output */
  async send(text: string): Promise<string[]> {
    const lines = [await this.session.request(`${text}\n\\echo ${endOfReply}`)]
    while (lines.at(-1) !== endOfReply) lines.push(await this.session.request())
    return lines.slice(0, -1)
  }

  /** @returns the rows, and the time until psql had received them, which leaves out printing */
  async query(sql: string): Promise<{ readonly rows: string[]; readonly ms: number }> {
    const rows = await this.send(`${sql};`)
    return { ms: Number(/^Time: ([\d.]+) ms/.exec(rows.pop()!)![1]), rows }
  }
}
