import { execFileSync, spawn } from 'node:child_process'
import { randomBytes } from 'node:crypto'
import { chownSync, existsSync, mkdtempSync, readdirSync, writeFileSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { freePorts } from '../../src/verify/free-ports.js'
import type { Owner } from '../harness/cli-service.js'
import { BenchError } from '../harness/figures.js'
import { stopProcess, temporaryFolder } from '../harness/processes.js'

const installed = '/usr/lib/postgresql'

/** @returns the folder of the newest installed server's programs */
export function findPostgres(): string {
  const folders = (existsSync(installed) ? readdirSync(installed) : []).sort(
    (left, right) => Number(right) - Number(left),
  )
  const found = folders
    .map(version => join(installed, version, 'bin'))
    .find(folder => existsSync(join(folder, 'postgres')))
  if (found === undefined) throw new BenchError(`this benchmark needs PostgreSQL in ${installed} (Debian: postgresql)`)
  return found
}

/** PostgreSQL refuses to run as root. */
function serverUser(): { uid?: number; gid?: number } {
  const idOf = (flag: string): number => Number(execFileSync('id', [flag, 'nobody'], { encoding: 'utf8' }))
  return process.getuid?.() === 0 ? { uid: idOf('-u'), gid: idOf('-g') } : {}
}

/** Starts a temporary server on loopback. @param settings  as `key=value` @returns the environment in which its clients find it */
export async function startPostgres(owner: Owner, settings: readonly string[]): Promise<NodeJS.ProcessEnv> {
  const programs = findPostgres()
  const user = serverUser()
  const [port] = await freePorts(1)
  const password = randomBytes(16).toString('hex')
  // Not under --dir, which another user may be unable to enter.
  const folder = mkdtempSync(join(tmpdir(), 'karst-postgres-'))
  const temporary = temporaryFolder(folder)
  const data = join(folder, 'data')
  const passwordFile = join(folder, 'password')
  writeFileSync(passwordFile, password, { mode: 0o600 })
  if (user.uid !== undefined) for (const path of [folder, passwordFile]) chownSync(path, user.uid, user.gid!)
  const access = ['--username=bench', '--auth=scram-sha-256', `--pwfile=${passwordFile}`]
  const flags = [`--pgdata=${data}`, ...access, '--no-sync', '--no-locale', '--encoding=UTF8']
  execFileSync(join(programs, 'initdb'), flags, { ...user, cwd: folder, stdio: 'pipe' })
  const all = ['listen_addresses=127.0.0.1', `port=${port!}`, 'unix_socket_directories=', ...settings]
  const server = spawn(join(programs, 'postgres'), ['-D', data, ...all.flatMap(one => ['-c', one])], {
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
  const connection = { PGHOST: '127.0.0.1', PGPORT: String(port), PGUSER: 'bench', PGDATABASE: 'postgres' }
  // PGHOSTADDR or PGSERVICE would lead the clients to another server.
  const inherited = Object.entries(process.env).filter(([name]) => !name.startsWith('PG'))
  return { ...Object.fromEntries(inherited), ...connection, PGPASSWORD: password, LC_ALL: 'C' }
}
