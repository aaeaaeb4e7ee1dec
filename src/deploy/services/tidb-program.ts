/** Which tidb-server the hosts get: the one that the topology names, or the pinned one, which is built on this machine. */
import { createHash } from 'node:crypto'
import { createReadStream } from 'node:fs'
import { posix, resolve } from 'node:path'
import { shellWord } from '../../common/shell.js'
import { CommandError } from '../../runtime/process/command-error.js'
import type { StepContext } from '../executor.js'
import type { ExtensionInput } from '../extension.js'
import type { Facts } from '../probe.js'
import type { Surveyed } from '../steps.js'
import type { Host } from '../topology.js'
import { tidbPaths } from './tidb.js'

export interface TidbProgram {
  /** `pinned-COMMIT` or `sha256-HASH`. */
  readonly origin: string
  /** Builds the pinned one on its first call. @throws CommandError */
  readonly path: () => Promise<string>
}

const elfMachines: Readonly<Record<number, string>> = { 62: 'amd64', 183: 'arm64' }

/** TiDB records its bootstrap version in the database. Check these figures when packaging/tidb/go.mod pins another commit. */
export const pinnedTidb = { commit: 'ec8b81b98edc', label: 'v8.5.0', bootstrapVersion: 239 } as const
const olderRelease = "TiDB 8.5.6's is 227"

/** What an operator must know before the first TiDB server changes to the pinned program, or from it. */
function versionWarning(servers: readonly Surveyed[], named: string | undefined): string | undefined {
  const { commit, label, bootstrapVersion } = pinnedTidb
  const running = servers.map(({ facts }) => originOf(facts) ?? '')
  if (named === undefined && !running.some(origin => origin.startsWith('pinned-'))) {
    return (
      `the TiDB that karst builds calls itself ${label}, but is commit ${commit} of TiDB's master branch. It gives the database the ` +
      `bootstrap version ${bootstrapVersion}, and ${olderRelease}, so a later move to an 8.5 release is a downgrade, which TiDB does ` +
      'not support. For data that you will keep, set tidb.program to the tidb-server of a release now'
    )
  }
  if (named === undefined || !running.includes(`pinned-${commit}`)) return undefined
  return (
    `tidb.program ${named} replaces a commit of TiDB's master branch, whose bootstrap version is ${bootstrapVersion}. ` +
    `${olderRelease}: if the new program is an 8.5 release, this is a downgrade, which TiDB does not support. ` +
    'Move the data to a new cluster instead'
  )
}

export const originOf = (facts: Facts): string | undefined => facts.lines('tidb-origin')[0]?.[0]

async function inspect(path: string): Promise<{ sha256: string; architecture: string | undefined }> {
  const hash = createHash('sha256')
  let start: Buffer | undefined
  for await (const chunk of createReadStream(path, { highWaterMark: 1 << 20 }) as AsyncIterable<Buffer>) {
    start ??= chunk
    hash.update(chunk)
  }
  const isElf = start !== undefined && start.length >= 20 && start.toString('latin1', 0, 4) === '\x7fELF'
  return { sha256: hash.digest('hex'), architecture: isElf ? elfMachines[start!.readUInt16LE(18)] : undefined }
}

async function buildPinned(): Promise<string> {
  try {
    return await (await import('#scripts/install/tidb.mjs')).installTidb()
  } catch (error) {
    throw new CommandError('BuildFailed', `cannot build tidb-server: ${(error as Error).message}`)
  }
}

/**
 * `deploy` follows `tidb.program`. Without that key, only `upgrade` replaces a program, so that a newer karst on the operator's machine
 * does not upgrade TiDB unasked.
 * @param servers  the TiDB hosts that the command may change
 * @returns the program and the hosts that need it, if any do
 */
export async function chooseProgram(
  { folder, command, found }: ExtensionInput,
  servers: readonly Surveyed[],
): Promise<{ readonly program: TidbProgram; readonly hosts: readonly Surveyed[] } | undefined> {
  if (servers.length === 0 || (command !== 'deploy' && command !== 'upgrade')) return undefined
  const { isTidbBuildable, tidbCommit } = await import('#scripts/install/tidb.mjs')
  const named = folder.topology.tidbProgram
  const lacking = servers.filter(({ facts }) => originOf(facts) === undefined)
  let [program, hosts]: [TidbProgram, readonly Surveyed[]] = [
    { origin: `pinned-${tidbCommit()}`, path: buildPinned },
    lacking,
  ]
  let architecture: string | undefined = process.platform === 'linux' ? process.arch.replace('x64', 'amd64') : undefined
  if (named !== undefined) {
    const path = resolve(folder.path, named)
    const file = await inspect(path).catch((error: unknown) => `cannot read tidb.program: ${(error as Error).message}`)
    if (typeof file === 'string') {
      // Another operator's machine need not have the file to repair the cluster.
      if (lacking.length > 0) found.problems.push(file)
      else found.warnings.push(`${file}. The hosts keep their TiDB`)
      return undefined
    }
    program = { origin: `sha256-${file.sha256}`, path: () => Promise.resolve(path) }
    architecture = file.architecture
  }
  const different = servers.filter(({ facts }) => originOf(facts) !== program.origin)
  if (named !== undefined || command === 'upgrade') hosts = different
  else if (lacking.length > 0 && different.length > lacking.length)
    found.problems.push(
      'the other TiDB servers do not run the version that this karst pins: ' +
        'set tidb.program to theirs, or run `karst cluster upgrade` first',
    )
  if (hosts.length === 0) return undefined
  const warning = versionWarning(servers, named)
  if (warning !== undefined) found.warnings.push(warning)
  const what = named === undefined ? 'a tidb-server that this machine builds' : `tidb.program ${named}`
  for (const { host, facts } of hosts.filter(one => one.facts.architecture !== architecture))
    found.refuse(
      host.address,
      `${what} is not a Linux program for ${facts.architecture}: set tidb.program to one that is`,
    )
  if (named === undefined && !isTidbBuildable())
    found.problems.push(
      'building tidb-server needs Go 1.27 or later (https://go.dev/dl): install it, or set tidb.program',
    )
  return { program, hosts }
}

/** Copies the program to PATH.new. */
export async function uploadProgram({ world }: StepContext, host: Host, program: TidbProgram): Promise<void> {
  const path = await program.path()
  const target = `${tidbPaths.program}.new`
  const { sha256 } = await inspect(path)
  const command =
    `umask 022 && mkdir -p ${posix.dirname(target)} && cat > ${target} && ` +
    `echo ${sha256} ${target} | sha256sum --check --quiet && chmod 755 ${target} && sync ${target}`
  await world.remote.upload(host, command, path)
}

/**
 * Lets the program that will run check the configuration that it will get, and then puts the program in place. With
 * `--config-check`, TiDB accepts unknown keys and wrong types. `-V` reports them before it prints the version.
 * @param program  one that was uploaded
 */
export function checkScript(
  user: string,
  hasNewConfig: boolean,
  program: TidbProgram | undefined,
  marker: string,
): string {
  const server = `${tidbPaths.program}${program ? '.new' : ''}`
  const config = `${tidbPaths.config}${hasNewConfig ? '.new' : ''}`
  const withoutStack = String.raw`head -n 3 | sed 's/.*\[error="//; s/"] \[stack=.*//' | cut -c 1-400`
  const check = `result=$(cd / && runuser -u ${user} -- ${server} --config ${config} --config-strict -V 2>&1) ||
  { echo 'TiDB does not accept its configuration:'; printf '%s\\n' "$result" | ${withoutStack}; exit 1; } >&2`
  if (program === undefined) return hasNewConfig ? check : ''
  return `${check}\ntouch ${marker}\nmv ${server} ${tidbPaths.program}\necho ${shellWord(program.origin)} > ${tidbPaths.origin}`
}
