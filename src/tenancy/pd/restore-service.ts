/** Puts a backup's keyspaces and grants into the registry, and records the histories that a restore begins. It runs on PD's leader. */
import { StorageError, type ServerError } from '../../common/errors.js'
import type { Ts } from '../../common/ids.js'
import { err, ok, type Result } from '../../common/result.js'
import { grantChange, grantsOf } from '../../meta/grants.js'
import { guardedSince } from '../../meta/guards.js'
import { firstHistory, historyChange, historyStartOf } from '../../meta/histories.js'
import { keyspaceChange, keyspaceOfEntry, keyspacesOf } from '../../meta/keyspaces.js'
import { Registry, type RegistryChange } from '../../meta/registry.js'
import { planRestore, singlyAdvice } from '../../pd/core/registry-restore.js'
import { keyspacesInTheWay, mergedKeyspace, moveChanges, type Incoming, type Move } from '../../pd/core/renumbering.js'
import type { MemberNode } from '../../pd/member-node.js'
import type { HandlersOf } from '../../transport/api.js'
import type { Requests, RpcResult } from '../../wire/messages.js'
import { KeyspaceNumbers } from './keyspace-numbers.js'
import type { RegistryPlan, RegistryService } from './registry-service.js'

/** A restore commits this many entries at a time. */
const restoredPerCommand = 512
const listedMovesMax = 20
const invalid = (reason: string): Result<never, ServerError> => err({ kind: 'InvalidArgument', reason })
const busy = (reason: string): Result<never, ServerError> => err({ kind: 'ServerIsBusy', reason, backoffMs: 200 })

/** Limits a plan to the leadership in which its request arrived. */
type InTerm = (plan: RegistryPlan) => RegistryPlan

interface Renumbering {
  readonly moves: readonly Move[]
  readonly changes: readonly RegistryChange[]
}

const movesText = (moves: readonly Move[]): string =>
  'keyspaces without data got other numbers, and kept their grants: ' +
  moves
    .slice(0, listedMovesMax)
    .map(({ from, toId }) => `"${from.name}" ${toId} instead of ${from.id}`)
    .join(', ') +
  `${moves.length > listedMovesMax ? `, and ${moves.length - listedMovesMax} more` : ''}. Restart the clients that are connected to them`

/**
 * Gives each removed number that returns a new history, so that a late removal is refused even if the restore begins none. It is one tick
 * after the old one, so any history of the restore is later.
 */
function withRevivals(registry: Registry, changes: readonly RegistryChange[]): RegistryChange[] {
  const revived = changes.flatMap(({ table, key, value }) => {
    const keyspace = table === 'keyspaces' ? keyspaceOfEntry(key, value) : undefined
    if (keyspace === undefined || keyspace.state === 'removed') return []
    if (keyspacesOf(registry).byId(keyspace.id)?.state !== 'removed') return []
    const start = historyStartOf(registry, keyspace.id)
    return historyChange(keyspace.id, { ...firstHistory, beganTs: (start.beganTs + 1n) as Ts })
  })
  return [...revived, ...changes]
}

export class RestoreService {
  readonly #node: MemberNode
  readonly #registry: RegistryService

  constructor(node: MemberNode, registry: RegistryService) {
    this.#node = node
    this.#registry = registry
  }

  readonly handlers: HandlersOf<'RestoreRegistry'> = {
    RestoreRegistry: (request, respond) => {
      void this.#restore(request).then(respond)
    },
  }

  async #restore(request: Requests['RestoreRegistry']): Promise<RpcResult<'RestoreRegistry'>> {
    let backup: Registry
    try {
      backup = Registry.decode(request.registry)
    } catch (error) {
      if (!(error instanceof StorageError)) throw error
      return invalid(error.message)
    }
    const { leadership } = this.#node
    if (leadership === undefined) return err(this.#node.notLeader())
    // Under another leader, another command may have taken the restore over.
    const inTerm: InTerm = plan => registry =>
      this.#node.leadership === leadership ? plan(registry) : err(this.#node.notLeader())
    const incoming = { backup, unnamed: new Set(request.unnamedIds) }
    const checked = await this.#check(incoming, request.renumbers === true)
    if (!checked.ok) return checked
    const { moves, changes } = checked.value
    const renumbered = moves.length
    if (request.isCheck) return ok({ warnings: [], renumbered })
    const refusal = changes.length > 0 ? await this.#renumber(incoming, moves, inTerm) : undefined
    if (refusal !== undefined) return err(refusal)
    const added = await this.#add(backup, inTerm)
    if (!added.ok) return added
    const histories = backup.entries().filter(({ table }) => table === 'histories')
    const delivered = await this.#registry.change(
      inTerm(registry => ok(histories.filter(({ key, value }) => registry.table('histories').get(key) !== value))),
    )
    if (!delivered.ok) return delivered
    const awaited = histories.length > 0 ? this.#registry.awaitedStores(leadership, delivered.value.unconfirmed) : []
    if (awaited.length > 0) return busy(`store ${awaited.join(', ')} has not confirmed the new history`)
    return ok({ warnings: [...(moves.length > 0 ? [movesText(moves)] : []), ...added.value], renumbered })
  }

  /** Plans the whole restore, and changes nothing. */
  async #check(incoming: Incoming, renumbers: boolean): Promise<Result<Renumbering, ServerError>> {
    let renumbering: Renumbering = { moves: [], changes: [] }
    const checked = await this.#registry.commit(async target => {
      const planned = renumbers ? await this.#plan(target, incoming) : ok(renumbering)
      if (!planned.ok) return planned
      renumbering = planned.value
      const rest = planRestore(Registry.of(1, [...target.entries(), ...renumbering.changes]), incoming.backup)
      return rest.ok ? ok([]) : rest
    })
    return checked.ok ? ok(renumbering) : checked
  }

  async #plan(target: Registry, incoming: Incoming): Promise<Result<Renumbering, ServerError>> {
    const numbers = new KeyspaceNumbers(this.#node, this.#registry)
    const wanted = keyspacesOf(incoming.backup)
    const inTheWay = keyspacesInTheWay(target, incoming)
    // A keyspace that has the right number by chance gets the backup's state and config too.
    const updated = keyspacesOf(target).all.flatMap(own => {
      const restored = wanted.byName(own.name)
      if (restored?.id !== own.id || own.state === 'tombstone') return []
      const merged = mergedKeyspace(own, restored)
      return keyspaceChange(merged).value === keyspaceChange(own).value ? [] : [merged]
    })
    const used = await numbers.used([...inTheWay, ...updated].map(({ id }) => id))
    if (!used.ok) return used
    const taken = new Set(incoming.unnamed)
    const moves: Move[] = []
    for (const from of inTheWay) {
      const restoredId = wanted.byName(from.name)?.id
      if (used.value.has(from.id)) {
        const conflict =
          restoredId === undefined ? 'other rows need that number' : `that name needs the number ${restoredId}`
        return invalid(
          `keyspace "${from.name}" (${from.id}) has data or old versions, and ${conflict}. ${singlyAdvice}`,
        )
      }
      const toId =
        restoredId === undefined
          ? await numbers.free(id => taken.has(id) || wanted.byId(id) !== undefined)
          : ok(restoredId)
      if (!toId.ok) return toId
      taken.add(toId.value)
      moves.push({ from, toId: toId.value })
    }
    const updates = updated.filter(({ id }) => !used.value.has(id)).map(keyspaceChange)
    // The moves must not hide a keyspace whose removal is unfinished.
    const blocked = moves.map(({ toId }) => keyspacesOf(target).byId(toId)).find(one => one?.state === 'tombstone')
    if (blocked !== undefined)
      return invalid(`the number ${blocked.id} is needed: finish \`karst ctl keyspace remove ${blocked.name}\` first`)
    return ok({ moves, changes: [...moveChanges(target, incoming, moves), ...updates] })
  }

  async #renumber(incoming: Incoming, moves: readonly Move[], inTerm: InTerm): Promise<ServerError | undefined> {
    const grants = grantsOf(this.#node.state.registry)
    const writable = moves.filter(({ from }) => grants.accessTo(from.id) === 'read-write').map(({ toId }) => toId)
    const refusal = await this.#registry.guard(writable)
    if (refusal !== undefined) return refusal
    const committed = await this.#registry.commit(
      inTerm(async target => {
        const planned = await this.#plan(target, incoming)
        if (!planned.ok) return planned
        // A new history makes clients look their keyspace's name up again.
        const began = await this.#registry.timestamp()
        if (!began.ok) return began
        const start = { ...firstHistory, beganTs: began.value }
        const { changes, moves: made } = planned.value
        return ok([...withRevivals(target, changes), ...made.map(({ from }) => historyChange(from.id, start))])
      }),
    )
    return committed.ok ? undefined : committed.error
  }

  /** Adds the entries that the target lacks. @returns warnings */
  async #add(backup: Registry, inTerm: InTerm): Promise<Result<readonly string[], ServerError>> {
    const writable = grantsOf(backup).all.filter(({ access }) => access === 'read-write')
    const refusal = await this.#registry.guard(writable.map(({ keyspace }) => keyspace))
    // The caller repeats the request after any other error, such as a change of leader.
    if (refusal !== undefined && refusal.kind !== 'InvalidArgument') return err(refusal)
    // A restore must not need every store. A read-write grant that did not work would look complete, also to `karst cluster deploy`.
    const narrowed = writable.filter(({ keyspace }) => guardedSince(this.#node.state.registry, keyspace) === undefined)
    backup.apply(narrowed.map(({ name, keyspace }) => grantChange(name, keyspace, 'read-only')))
    const narrowing =
      refusal && `${narrowed.length} of the backup's read-write grants became read-only: ${refusal.reason}`
    for (;;) {
      const step = { warnings: [] as readonly string[], isLast: true }
      const committed = await this.#registry.commit(
        inTerm(registry => {
          const planned = planRestore(registry, backup)
          if (!planned.ok) return planned
          step.warnings = planned.value.warnings
          step.isLast = planned.value.changes.length <= restoredPerCommand
          const changes = planned.value.changes.slice(0, restoredPerCommand)
          return ok(withRevivals(registry, changes))
        }),
      )
      if (!committed.ok) return committed
      if (step.isLast) return ok(narrowing === undefined ? step.warnings : [...step.warnings, narrowing])
    }
  }
}
