/**
 * The events for new keyspaces and for changes of grants. An `EventMonitor` would store a condition for each of them, and there can be
 * tens of thousands. So a leader compares the registry with a copy in its memory, and a change just before its end can go unrecorded.
 */
import { keyspaceOfEntry, keyspacesOf, type Keyspace } from '../../meta/keyspaces.js'
import { Registry } from '../../meta/registry.js'
import { info, type Draft } from './draft.js'

/** One change, such as a restore, must not push all other events out of the history. */
const listedMax = 16

export class RegistryEvents {
  readonly #seen: Registry
  #revision: number

  constructor(registry: Registry) {
    this.#revision = registry.revision
    this.#seen = Registry.of(registry.revision, registry.entries('isBackedUp'))
  }

  /** The events since the last call. */
  take(registry: Registry): Draft[] {
    const seen = this.#seen
    if (this.#revision === registry.revision) return []
    const drafts: Draft[] = []
    for (const { table, key } of registry.since(this.#revision) ?? [...registry.entries(), ...seen.entries()]) {
      const before = seen.table(table).get(key)
      const value = registry.table(table).get(key)
      if ((table !== 'keyspaces' && table !== 'grants') || before === value) continue
      seen.apply([{ table, key, value }])
      const draft =
        table === 'grants'
          ? ofGrant(registry, key, value)
          : ofKeyspace(keyspaceOfEntry(key, before), keyspaceOfEntry(key, value))
      if (draft !== undefined) drafts.push(draft)
    }
    this.#revision = registry.revision
    const rest = drafts.splice(listedMax)
    return rest.length === 0
      ? drafts
      : [...drafts, info(rest[0]!.kind, `${rest.length} more keyspaces or grants were changed`)]
  }
}

function ofGrant(registry: Registry, key: string, access: string | undefined): Draft {
  const id = Number.parseInt(key, 10)
  const name = key.slice(key.indexOf(' ') + 1)
  const keyspace = `keyspace ${keyspacesOf(registry).byId(id)?.name ?? id}`
  return info(
    'config-grant',
    access === undefined
      ? `the grant of ${name} for ${keyspace} was withdrawn`
      : `${name} has ${access} access to ${keyspace}`,
  )
}

/** state-monitors.ts has the changes of a keyspace's state. */
function ofKeyspace(before: Keyspace | undefined, after: Keyspace | undefined): Draft | undefined {
  if (after === undefined || after.state === 'removed') return undefined
  const subject = `keyspace ${after.name} (${after.id})`
  if (before === undefined || before.state === 'removed') return info('config-keyspace', `${subject} was created`)
  if (before.name !== after.name) return info('config-keyspace', `${subject} got its name, in place of ${before.name}`)
  return JSON.stringify(before.config) === JSON.stringify(after.config)
    ? undefined
    : info('config-keyspace', `the config of ${subject} was changed`)
}
