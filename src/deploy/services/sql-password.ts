/**
 * The password of SQL's root. Only the operator's folder has it, and a host gets its hash.
 *
 * A new password is saved under a temporary name before TiDB gets it, and takes its final name when TiDB has confirmed it. So an
 * interruption loses none, and the folder does not claim one for a database that came with its own, as from a backup.
 */
import { createHash, randomBytes } from 'node:crypto'
import { rmSync } from 'node:fs'
import { join, resolve } from 'node:path'
import { shellWord } from '../../common/shell.js'
import { readFileIfThere } from '../../runtime/files/files.js'
import { CommandError } from '../../runtime/process/command-error.js'
import type { StepContext } from '../executor.js'
import { writeFiles } from '../folder.js'
import { addonNames, tidbPorts } from '../layout.js'
import { header } from '../render.js'
import { adminFiles } from '../state.js'
import { hostsWith, type Host, type Topology } from '../topology.js'
import { bringUp, writeScript } from './daemon.js'
import { adminCommand, tidb, tidbPaths } from './tidb.js'

export const passwordFile = 'sql-root-password'
export const optionFile = 'mysql.cnf'
const unconfirmedFile = `${passwordFile}.unconfirmed`

const sha1 = (data: string | Buffer): Buffer => createHash('sha1').update(data).digest()
/** As mysql_native_password stores it, the one method that every client has. */
export const hashOf = (password: string): string => `*${sha1(sha1(password)).toString('hex').toUpperCase()}`

const readPassword = (folder: string, name: string): string | undefined =>
  readFileIfThere(join(folder, name))?.replace(/\r?\n$/, '') || undefined
const savePassword = (folder: string, path: string, password: string): void =>
  writeFiles(folder, [{ path, text: `${password}\n`, isPrivate: true }])

function unconfirmedPassword(folder: string): string {
  const password = readPassword(folder, unconfirmedFile) ?? randomBytes(20).toString('hex')
  savePassword(folder, unconfirmedFile, password)
  return password
}

/** The options of MySQL's and MariaDB's client, or undefined without TiDB. Without `ssl-mode`, MySQL's accepts any name of the CA. */
export function optionFileText(folder: string, topology: Topology): string | undefined {
  const [server] = hostsWith(topology, 'tidb')
  if (server === undefined) return undefined
  const quoted = (text: string): string => `"${text.replace(/["\\]/g, '\\$&')}"`
  const password = readPassword(folder, passwordFile)
  return [
    header,
    '[client]',
    `host=${server.address}`,
    `port=${tidbPorts.sql}`,
    'user=root',
    ...(password === undefined ? [] : [`password=${quoted(password)}`]),
    ...(topology.tls ? [`ssl-ca=${quoted(resolve(adminFiles(folder).caPath))}`, 'loose-ssl-mode=VERIFY_IDENTITY'] : []),
    '[client-mariadb]',
    'ssl',
    `${topology.tls ? '' : 'skip-'}ssl-verify-server-cert`,
    '',
  ].join('\n')
}

export function writeOptionFile({ world }: StepContext, folder: string, topology: Topology): void {
  const text = optionFileText(folder, topology)
  if (text === undefined) return
  writeFiles(folder, [{ path: optionFile, text, isPrivate: true }])
  world.say(`to connect as root, run: mysql ${shellWord(`--defaults-file=${join(folder, optionFile)}`)}`)
}

/** @returns whose password root has afterwards */
async function offer(
  context: StepContext,
  folder: string,
  host: Host,
  password: string,
  [verb, more = '']: readonly string[],
): Promise<string> {
  const command = `cd / && runuser -u ${addonNames.tidb} -- ${adminCommand} ${verb} '${hashOf(password)}' ${more}`
  const owner = (await context.world.remote.run(host, command)).trim()
  if (!['ours', 'other', 'unknown'].includes(owner))
    throw new CommandError('HostFailed', `${host.address}: cannot tell whether root has a password: ${owner}`)
  if (owner === 'ours') savePassword(folder, passwordFile, password)
  rmSync(join(folder, unconfirmedFile), { force: true })
  return owner
}

/**
 * Gives root a password unless it has one, and then moves the SQL port from loopback to the host's address.
 * @param isFirst  only the first server turns on require_secure_transport, so that adding one does not undo the operator's choice
 */
export async function openSqlPort(
  context: StepContext,
  folder: string,
  host: Host,
  topology: Topology,
  isFirst: boolean,
): Promise<void> {
  const password = readPassword(folder, passwordFile) ?? unconfirmedPassword(folder)
  const owner = await offer(context, folder, host, password, ['secure', isFirst ? 'require-tls' : ''])
  if (owner !== 'ours' && isFirst) context.world.say('warning: root has a password of its own, and keeps it')
  if (owner === 'unknown' && isFirst)
    context.world.say(
      'warning: clients may still connect without TLS. As root, run: SET GLOBAL require_secure_transport = ON',
    )
  const open = { path: tidbPaths.open, text: `${header}\nSQL_HOST=${host.address}\n`, needs: 'restart' } as const
  await context.script(host, writeScript(addonNames.tidb, addonNames.tidb, [open]))
  await bringUp(context, tidb, host, topology)
}

export async function resetPassword(
  context: StepContext,
  folder: string,
  host: Host,
  topology: Topology,
): Promise<void> {
  const owner = await offer(context, folder, host, unconfirmedPassword(folder), ['reset'])
  if (owner === 'other') throw new CommandError('Refused', "the database has no account 'root'@'%'")
  if (owner === 'unknown')
    throw new CommandError(
      'Refused',
      `the database came with its own accounts, and lacks '${addonNames.tidb}'@'localhost'. Change the password with ALTER USER`,
    )
  writeOptionFile(context, folder, topology)
}
