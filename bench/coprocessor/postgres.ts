import { execFileSync, spawn, type ChildProcessWithoutNullStreams } from 'node:child_process'
import { randomBytes } from 'node:crypto'
import { chownSync, existsSync, mkdtempSync, readdirSync, writeFileSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { freePorts } from '../../src/verify/free-ports.js'
import type { Owner } from '../harness/cli-service.js'
import { BenchError } from '../harness/figures.js'
import { stopProcess, temporaryFolder } from '../harness/processes.js'

const installed = '/usr/lib/postgresql'
const endOfReply = '--end--\n'

/** @returns the folder of the newest installed server's programs */
export function findPostgres(): string {
  const folders = (existsSync(installed) ? readdirSync(installed) : []).sort(
    (left, right) => Number(right) - Number(left),
  )
  const found = folders
    .map(version => join(installed, version, 'bin'))
    .find(folder => existsSync(join(folder, 'postgres')))
  if (found === undefined) throw new BenchError(`--vs postgres needs PostgreSQL in ${installed} (Debian: postgresql)`)
  return found
}

/** PostgreSQL refuses to run as root. */
function serverUser(): { uid?: number; gid?: number } {
  const idOf = (flag: string): number => Number(execFileSync('id', [flag, 'nobody'], { encoding: 'utf8' }))
  return process.getuid?.() === 0 ? { uid: idOf('-u'), gid: idOf('-g') } : {}
}

/** A temporary server on loopback, and one psql session. */
export class Postgres {
  /** Of the backend that serves the session. */
  pid = 0
  version = ''

  private constructor(readonly session: ChildProcessWithoutNullStreams) {}

  /** @param bufferBytes  enough for all data */
  static async start(owner: Owner, bufferBytes: number): Promise<Postgres> {
    const [programs, user, [port], password] = [
      findPostgres(),
      serverUser(),
      await freePorts(1),
      randomBytes(16).toString('hex'),
    ]
    // Not under --dir, which another user may be unable to enter. The queries read only shared buffers.
    const folder = mkdtempSync(join(tmpdir(), 'karst-postgres-'))
    const temporary = temporaryFolder(folder)
    const data = join(folder, 'data')
    const passwordFile = join(folder, 'password')
    writeFileSync(passwordFile, password, { mode: 0o600 })
    if (user.uid !== undefined) for (const path of [folder, passwordFile]) chownSync(path, user.uid, user.gid!)
    const access = ['--username=bench', '--auth=scram-sha-256', `--pwfile=${passwordFile}`]
    const flags = [`--pgdata=${data}`, ...access, '--no-sync', '--no-locale', '--encoding=UTF8']
    execFileSync(join(programs, 'initdb'), flags, { ...user, cwd: folder, stdio: 'pipe' })
    const settings = [
      'listen_addresses=127.0.0.1',
      `port=${port!}`,
      'unix_socket_directories=',
      'max_parallel_workers_per_gather=0',
      `shared_buffers=${Math.ceil(bufferBytes / 2 ** 20)}MB`,
      'work_mem=256MB',
      'autovacuum=off',
      'fsync=off',
      'max_wal_size=8GB',
    ]
    const server = spawn(join(programs, 'postgres'), ['-D', data, ...settings.flatMap(one => ['-c', one])], {
      ...user,
      cwd: folder,
    })
    const kill = (): void => {
      server.kill('SIGQUIT')
    }
    process.prependListener('exit', kill)
    owner.teardown(async () => {
      await stopProcess(server, 'SIGQUIT')
      process.off('exit', kill)
      temporary.remove()
    })
    await new Promise<void>((resolve, reject) => {
      let log = ''
      server.stderr.on('data', (text: Buffer) => {
        if ((log += text.toString()).includes('ready to accept connections')) resolve()
      })
      server.on('exit', () => {
        reject(new BenchError(`PostgreSQL did not start:\n${log}`))
      })
    })
    const session = spawn(
      join(programs, 'psql'),
      ['-XAtq', '-v', 'ON_ERROR_STOP=1', '-h', '127.0.0.1', '-p', String(port), '-U', 'bench', 'postgres'],
      { env: { ...process.env, PGPASSWORD: password, LC_ALL: 'C' } },
    )
    owner.teardown(() => stopProcess(session))
    const postgres = new Postgres(session)
    const [pid, version] = await postgres.send('select pg_backend_pid(); show server_version;\n\\timing on')
    return Object.assign(postgres, { pid: Number(pid), version: version!.split(' ')[0]! })
  }

  /** @returns the lines of the output */
  send(text: string): Promise<string[]> {
    const { session } = this
    return new Promise((resolve, reject) => {
      const parts: string[] = []
      let tail = ''
      let problem = ''
      const onProblem = (more: Buffer): void => {
        problem += more.toString()
      }
      const onClose = (): void => {
        reject(new BenchError(`psql exited: ${problem}`))
      }
      const onData = (more: Buffer): void => {
        parts.push(more.toString())
        if (!(tail = tail.slice(-endOfReply.length) + parts.at(-1)!).endsWith(endOfReply)) return
        session.stdout.off('data', onData)
        session.stderr.off('data', onProblem)
        session.off('close', onClose)
        resolve(parts.join('').split('\n').slice(0, -2))
      }
      session.stdout.on('data', onData)
      session.stderr.on('data', onProblem)
      session.on('close', onClose).stdin.write(`${text}\n\\echo ${endOfReply}`)
    })
  }

  /** @returns the rows, and the time until psql had received them, which leaves out printing */
  async query(sql: string): Promise<{ readonly rows: string[]; readonly ms: number }> {
    const rows = await this.send(`${sql};`)
    return { ms: Number(/^Time: ([\d.]+) ms/.exec(rows.pop()!)![1]), rows }
  }
}
