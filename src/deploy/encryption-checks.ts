/** Warns of what makes encryption at rest useless: a key beside the data, a key that others can read, and a plaintext backup. */
import { shellWord } from '../common/shell.js'
import { exposingKeyBits } from '../runtime/files/secret-mode.js'
import type { Findings } from './checks.js'
import { encryptionPrefix } from './encryption-section.js'
import type { Extension } from './extension.js'
import { dataPathOf, type Service } from './layout.js'
import { backupDirectoryOf, dataDirsOf } from './render.js'
import { adoptKey } from './start-check.js'
import type { Surveyed, Task } from './steps.js'
import type { Host, Topology } from './topology.js'

interface KeyFile {
  readonly title: 'master key' | 'previous master key' | 'backup key'
  readonly path: string
  /** The folders whose data it opens. */
  readonly folders: readonly string[]
}

const isEncrypted = ({ services, settings }: Host): boolean =>
  services.some(
    service => (settings[service][`${encryptionPrefix}data-encryption-method`] ?? 'plaintext') !== 'plaintext',
  )

function keyFilesOf(host: Host, topology: Topology): KeyFile[] {
  const foldersOf = (service: Service): readonly string[] =>
    service === 'pd' ? [dataPathOf(host.address, 'pd')] : dataDirsOf(host)
  const masters = host.services.flatMap(service =>
    (['master key', 'previous master key'] as const).flatMap(title => {
      const path = host.settings[service][`${encryptionPrefix}${title.replaceAll(' ', '-')}.path`]
      return typeof path === 'string' && path !== '' ? { title, path, folders: foldersOf(service) } : []
    }),
  )
  const { backup, backupKey: path } = topology
  if (backup === undefined || path === undefined || !host.services.includes('pd')) return masters
  return [...masters, { title: 'backup key', path, folders: [backupDirectoryOf(topology) ?? []].flat() }]
}

/** A folder that does not exist yet will be on the file system of its nearest parent. The digest is that of the key's hex digits. */
const probeFunctions = `device() { at=$1; while [ ! -e "$at" ]; do at=$(dirname "$at"); done; stat -L -c %d "$at"; }
keyfile() {
  [ -f "$2" ] || return
  echo "keyfile $1 $(stat -L -c '%a %U %G' "$2") $(head -c 64 "$2" | tr A-F a-f | sha256sum | cut -c 1-16)"
  number=$1 own=$(device "$2"); shift 2
  for folder; do [ "$(device "$folder")" != "$own" ] || echo "keyfile-beside $number"; done
}`

function probe(host: Host, topology: Topology): string {
  const calls = keyFilesOf(host, topology).map(
    ({ path, folders }, at) => `keyfile ${at} ${[path, ...folders].map(shellWord).join(' ')}`,
  )
  return calls.length === 0 ? '' : [probeFunctions, ...calls].join('\n')
}

/** A missing master key is left to the check before a start (start-check.ts). @returns reasons not to deploy */
function check(found: Findings, topology: Topology, hosts: readonly Surveyed[]): string[] {
  const problems = [] as string[]
  const warnings = new Set<string>()
  const backupKeys = new Set<string>()
  for (const { host, facts } of hosts) {
    const files = keyFilesOf(host, topology)
    for (const [at, { title, path }] of files.entries()) {
      const [, mode, owner, group = '', digest = ''] =
        facts.lines('keyfile').find(([number]) => Number(number) === at) ?? []
      const subject = `${host.address}: the ${title} ${path}`
      const bits = parseInt(mode ?? '', 8)
      const isFirst = files.findIndex(other => other.path === path) === at
      if (mode === undefined) {
        if (title === 'backup key' && isFirst) problems.push(`${subject} is missing: put it on every PD host`)
        continue
      }
      if (title === 'backup key') backupKeys.add(digest)
      const isShared = (bits & 0o004) !== 0 || ((bits & 0o040) !== 0 && !['karst', 'root'].includes(group))
      const remedy = `run \`chown karst ${shellWord(path)}; chmod 600 ${shellWord(path)}\` there`
      // The check before a start refuses such a master key, but it does not read the backup key.
      if (isFirst && title === 'backup key' && (bits & exposingKeyBits) !== 0)
        problems.push(`${subject} is open to other users, so every backup would fail: ${remedy}`)
      else if (isFirst && (isShared || (owner !== 'karst' && owner !== 'root')))
        warnings.add(`${subject} can be read by other users: ${remedy}`)
      if (facts.lines('keyfile-beside').some(([number]) => Number(number) === at))
        warnings.add(
          `${subject} is on the file system of the data that it opens, so a stolen disk or a snapshot has both: move it`,
        )
    }
  }
  if (backupKeys.size > 1)
    problems.push(
      `the PD hosts have different keys in ${topology.backupKey}, but the backups need one: ` +
        `set encryption.backup-key to a file that is the same on all`,
    )
  if (topology.backup !== undefined && topology.backupKey === undefined && topology.hosts.some(isEncrypted))
    warnings.add(
      `the cluster is encrypted, but its backups in ${topology.backup.location} are plaintext: set encryption.backup-key`,
    )
  found.warnings.push(...warnings)
  return problems
}

/** The user karst may not have existed when the operator put the file there. */
function adoptBackupKey(topology: Topology, { host, facts }: Surveyed): Task[] {
  const files = keyFilesOf(host, topology)
  const at = files.findIndex(({ title }) => title === 'backup key')
  const [, mode, owner] = facts.lines('keyfile').find(([number]) => Number(number) === at) ?? []
  if (owner !== 'root' || (parseInt(mode ?? '', 8) & 0o044) !== 0) return []
  const { path } = files[at]!
  return [
    {
      kind: 'task',
      host,
      text: `let the user karst read ${path}`,
      run: context => context.script(host, adoptKey(path)),
    },
  ]
}

export const encryptionExtension: Extension = {
  probe,
  plan: ({ command, folder, survey, found }) => {
    if (command === 'deploy' || command === 'reload')
      found.problems.push(...check(found, folder.topology, survey.hosts))
    const tasks = command === 'deploy' ? survey.hosts.flatMap(one => adoptBackupKey(folder.topology, one)) : []
    return tasks.length === 0 ? {} : { after: [tasks] }
  },
  status: ({ folder, hosts, found }) => {
    found.problems.push(...check(found, folder.topology, hosts))
    return Promise.resolve([])
  },
}
