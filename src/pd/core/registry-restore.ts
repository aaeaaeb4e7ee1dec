/** What a restore adds to the registry, and what a rebuilt PD takes over from the stores' copies. */
import { keyspaceOfEntry, keyspacesOf, type Keyspaces } from '../../meta/keyspaces.js'
import { Registry, type RegistryChange } from '../../meta/registry.js'
import type { RequestError } from '../../common/errors.js'
import { err, ok, type Result } from '../../common/result.js'

/** A rebuilt registry starts this far above the newest copy, and so above the copies of stores that did not respond. */
const revisionMargin = 1 << 20
const warningsMax = 20

export const singlyAdvice = 'Restore into a cluster without that keyspace, or one keyspace at a time with --keyspace'

/** Why a backup's keyspace does not fit into the target: its rows would be found under another name, or never. */
function conflictOf(target: Keyspaces, { key, value }: RegistryChange): string | undefined {
  const keyspace = keyspaceOfEntry(key, value)
  if (keyspace === undefined) return `the backup's record of keyspace ${JSON.stringify(key)} is not valid`
  const { id, name, state } = keyspace
  if (state === 'removed') return undefined
  const sameId = target.byId(id)
  const sameName = target.byName(name)
  const ours = `the backup has keyspace "${name}" with the number ${id}`
  if (sameName !== undefined && sameName.id !== id) return `${ours}, and the target has it with ${sameName.id}`
  if (sameId === undefined) return undefined
  // The clients of a removed keyspace may still have its number.
  if (sameId.name !== name)
    return `${ours}, which the target has given to ${sameId.state === 'removed' ? 'the removed keyspace ' : ''}"${sameId.name}"`
  if (sameId.state === 'removed') return undefined
  // The target keeps its own state. A tombstone can never be enabled, and a backup may have only some of the rows of one.
  if (sameId.state === 'tombstone' && state !== 'tombstone')
    return `${ours}, whose removal from the target is unfinished: \`karst ctl keyspace remove ${name}\` finishes it`
  if (state === 'tombstone' && sameId.state !== 'tombstone')
    return `${ours} as a tombstone, which may lack rows, and the target has it ${sameId.state}`
  return undefined
}

/** The entries of a backup that the target lacks. An entry that the target has is kept, so a repeated restore changes nothing. */
export function planRestore(
  target: Registry,
  backup: Registry,
): Result<{ readonly changes: readonly RegistryChange[]; readonly warnings: readonly string[] }, RequestError> {
  const changes: RegistryChange[] = []
  const warnings: string[] = []
  const keyspaces = keyspacesOf(target)
  for (const entry of backup.entries('isBackedUp')) {
    const { table, key, value } = entry
    const present = target.table(table).get(key)
    if (table === 'keyspaces') {
      const conflict = conflictOf(keyspaces, entry)
      if (conflict !== undefined) return err({ kind: 'InvalidArgument', reason: `${conflict}. ${singlyAdvice}` })
      const { id, state } = keyspaceOfEntry(key, value)!
      const own = keyspaces.byId(id)
      if (own === undefined || (own.state === 'removed' && state !== 'removed')) changes.push(entry)
    } else if (present === undefined) changes.push(entry)
    else if (present !== value && warnings.length < warningsMax)
      warnings.push(`${table}: the target's entry "${key}" differs from the backup's, and was kept`)
  }
  return ok({ changes, warnings })
}

/** @param copies  the stores' encoded copies @throws StorageError('corruption') */
export function rebuiltRegistry(copies: readonly (Uint8Array | undefined)[]): Registry {
  const [newest] = copies
    .flatMap(copy => (copy === undefined ? [] : [Registry.decode(copy)]))
    .sort((left, right) => right.revision - left.revision)
  return newest === undefined
    ? new Registry()
    : Registry.of(newest.revision + revisionMargin, newest.entries('survivesRebuild'))
}
