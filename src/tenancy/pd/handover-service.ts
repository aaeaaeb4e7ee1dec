/** Moves a name to another number, on PD's leader: at the end of a keyspace's restore, and to undo that (docs/design/keyspaces.md). */
import type { ServerError } from '../../common/errors.js'
import { physicalOf } from '../../common/ids.js'
import type { StoreId, Ts } from '../../common/ids.js'
import { tsZero } from '../../common/keys/ts-codec.js'
import { err, ok } from '../../common/result.js'
import type { Result } from '../../common/result.js'
import { restoreRecordKey } from '../../meta/files/restore-record.js'
import { grantsOf } from '../../meta/grants.js'
import {
  parseKeyspaceRestore,
  restoreChange,
  restoreLengthMax,
  restoresOf,
  unfinishedKeyspaceText,
  unfinishedRestores,
} from '../../meta/keyspace-restores.js'
import type { KeyspaceRestore, UnfinishedRestore } from '../../meta/keyspace-restores.js'
import { keyspaceChange, keyspaceIdMax, keyspacesOf, noKeyspaceText } from '../../meta/keyspaces.js'
import type { Keyspace } from '../../meta/keyspaces.js'
import type { Registry, RegistryChange } from '../../meta/registry.js'
import { beginChanges, exchangeChanges, finishChanges } from '../../pd/core/keyspace-handover.js'
import type { Moment } from '../../pd/core/keyspace-handover.js'
import { configured, nameProblem } from '../../pd/core/keyspace-rules.js'
import type { MemberNode } from '../../pd/member-node.js'
import type { HandlersOf } from '../../transport/api.js'
import type { Requests, RpcResult } from '../../wire/messages.js'
import { KeyspaceNumbers } from './keyspace-numbers.js'
import { awaitsReports } from './registry-service.js'
import type { Delivery, RegistryService } from './registry-service.js'

type Request = Requests['RestoreKeyspace']
type Response = RpcResult<'RestoreKeyspace'>
type Planned = Result<readonly RegistryChange[], ServerError>
/** Plans a handover. @param holder  the keyspace that has the name now */
type Handover = (registry: Registry, holder: Keyspace | undefined, moment: Moment) => Planned | Promise<Planned>

const invalid = (reason: string): Result<never, ServerError> => err({ kind: 'InvalidArgument', reason })
const displaced = invalid('another `karst backup` command has taken over or ended this restore. Run only one at a time')
const needsStores = (name: string, storeIds: readonly StoreId[]): Result<never, ServerError> =>
  invalid(
    `store ${storeIds.join(', ')} does not respond, and could go on serving the present rows of keyspace "${name}". Start it, or ` +
      'remove it from the cluster, and try again',
  )

const ownRestore = (registry: Registry, id: number, run: number): UnfinishedRestore | undefined =>
  unfinishedRestores(registry).find(one => one.id === id && one.run === run)

export class HandoverService {
  readonly #node: MemberNode
  readonly #registry: RegistryService
  readonly #numbers: KeyspaceNumbers

  constructor(node: MemberNode, registry: RegistryService) {
    this.#node = node
    this.#registry = registry
    this.#numbers = new KeyspaceNumbers(node, registry)
  }

  /** Each action may be repeated. */
  readonly handlers: HandlersOf<'RestoreKeyspace'> = {
    RestoreKeyspace: (request, respond) => {
      void this.#serve(request).then(respond)
    },
  }

  async #serve(request: Request): Promise<Response> {
    const { action, id } = request
    const restore = request.restore.length > restoreLengthMax ? undefined : parseKeyspaceRestore(request.restore)
    if (restore?.job === undefined || restore.run <= 0)
      return invalid(`the restore's record is malformed, or has over ${restoreLengthMax} characters`)
    const refusal = await this.#enable()
    if (refusal !== undefined) return err(refusal)
    if (action === 'check') return ok({ id, ts: tsZero })
    if (action === 'begin') return await this.#begin(request, restore)
    if (action === 'resume') return await this.#resume(id, restore)
    if (action === 'advance') return await this.#advance(id, restore)
    if (action === 'finish') return await this.#finish(id, restore)
    return invalid('the action must be check, begin, resume, advance or finish')
  }

  async #enable(): Promise<ServerError | undefined> {
    const { leadership } = this.#node
    if (leadership === undefined) return this.#node.notLeader()
    const refusal = await new Promise<ServerError | undefined>(resolve => {
      leadership.demand('keyspaceRestores', resolve)
    })
    // A store that has yet to report to a new leader is not known to be old.
    return refusal?.kind === 'InvalidArgument' && awaitsReports(this.#node, leadership)
      ? { kind: 'ServerIsBusy', reason: refusal.reason, backoffMs: 200 }
      : refusal
  }

  async #moment(): Promise<Result<Moment, ServerError>> {
    const issued = await this.#registry.timestamp()
    return issued.ok ? ok({ ts: issued.value, now: Math.floor(physicalOf(issued.value) / 1_000) }) : issued
  }

  async #begin({ id: wantedId, config }: Request, restore: KeyspaceRestore): Promise<Response> {
    const begun = { id: 0, ts: tsZero }
    const delivered = await this.#registry.change(async registry => {
      const earlier = unfinishedRestores(registry).find(({ name }) => name === restore.name)
      if (earlier !== undefined) {
        Object.assign(begun, { id: earlier.id, ts: BigInt(earlier.job.beganTs) })
        return earlier.run === restore.run ? ok([]) : invalid(unfinishedKeyspaceText(earlier))
      }
      const checked = configured({}, { config, deletedSettings: [] })
      if (!checked.ok) return invalid(checked.error)
      const obstacle = nameProblem(restore.name) ?? this.#beginObstacle(registry, restore)
      if (obstacle !== undefined) return invalid(obstacle)
      const id = await this.#numberFor(registry, restore.name, wantedId)
      if (!id.ok) return id
      const moment = await this.#moment()
      if (!moment.ok) return moment
      Object.assign(begun, { id: id.value, ts: moment.value.ts })
      return ok(beginChanges(registry, id.value, restore, checked.value, moment.value))
    })
    return delivered.ok ? ok(begun) : delivered
  }

  #beginObstacle(registry: Registry, restore: KeyspaceRestore): string | undefined {
    if ((this.#node.state.etcd.history.get(restoreRecordKey)?.value.length ?? 0) > 0)
      return 'a restore is unfinished: finish or abandon it before you restore a keyspace'
    return holderObstacle(restore, keyspacesOf(registry).byName(restore.name))
  }

  /** Clients may still have a number. So one is kept only if it was that of a keyspace with this name, or was never used. */
  async #numberFor(registry: Registry, name: string, wantedId: number): Promise<Result<number, ServerError>> {
    if (wantedId < 1 || wantedId > keyspaceIdMax) return await this.#numbers.free()
    const owner = keyspacesOf(registry).byId(wantedId)
    if (owner !== undefined) {
      const isKept = owner.name === name && (owner.state === 'removed' || owner.state === 'disabled')
      return isKept ? ok(wantedId) : await this.#numbers.free()
    }
    const used = await this.#numbers.used([wantedId])
    if (!used.ok) return used
    return used.value.size === 0 ? ok(wantedId) : await this.#numbers.free()
  }

  /** The caller takes the restore over, and reads its progress afterwards. */
  async #resume(id: number, { run, job }: KeyspaceRestore): Promise<Response> {
    const delivered = await this.#registry.change(registry => {
      const stored = restoresOf(registry).get(id)
      if (stored?.job?.beganTs !== job!.beganTs || stored.run === 0) return displaced
      return ok([restoreChange(id, { ...stored, run, job: { ...stored.job, location: job!.location } })])
    })
    return delivered.ok ? ok({ id, ts: tsZero }) : delivered
  }

  /** Records the progress, and issues a timestamp. So a command that was displaced has none above those of its successor. */
  async #advance(id: number, restore: KeyspaceRestore): Promise<Response> {
    const change = restoreChange(id, restore)
    const isNew = (registry: Registry): boolean => registry.table('restores').get(change.key) !== change.value
    let ts = tsZero
    const plan = async (registry: Registry): Promise<Planned> => {
      const stored = ownRestore(registry, id, restore.run)
      // An earlier step is that of a delayed request.
      if (stored === undefined || stored.job.steps > restore.job!.steps) return displaced
      const issued = await this.#registry.timestamp()
      if (issued.ok) ts = issued.value
      return issued.ok ? ok(isNew(registry) ? [change] : []) : issued
    }
    // A rebuilt PD takes the progress from the stores.
    const done = await (isNew(this.#node.state.registry) ? this.#registry.change(plan) : this.#registry.commit(plan))
    return done.ok ? ok({ id, ts }) : done
  }

  async #finish(id: number, restore: KeyspaceRestore): Promise<Response> {
    const { name, run } = restore
    const delivered = await this.#handOver(name, id, {
      check: (registry, holder) => {
        const stored = restoresOf(registry).get(id)
        if (stored?.run !== run) return displaced
        const obstacle = stored.job && holderObstacle(stored, holder)
        return obstacle === undefined ? ok(stored.job !== undefined) : invalid(obstacle)
      },
      plan: async (registry, holder, moment) => {
        const own = ownRestore(registry, id, run)!
        const used = holder !== undefined && own.job.mode === 'fill' ? await this.#numbers.used([holder.id]) : undefined
        if (used?.ok === false) return used
        return ok(finishChanges(registry, own, holder && { ...holder, isUnused: used?.value.size === 0 }, moment))
      },
    })
    if (!delivered.ok) return delivered
    const finishedTs = restoresOf(this.#node.state.registry).get(id)?.finishedTs
    return finishedTs === undefined ? displaced : ok({ id, ts: BigInt(finishedTs) as Ts })
  }

  /** Gives the name to the disabled keyspace with this number, which gives its own name to the present holder. */
  async exchange(name: string, id: number): Promise<Result<Delivery, ServerError>> {
    const refusal = await this.#enable()
    if (refusal !== undefined) return err(refusal)
    return await this.#handOver(name, id, {
      check: (registry, holder) => {
        const other = keyspacesOf(registry).byId(id)
        if (holder === undefined) return invalid(noKeyspaceText(name))
        if (holder === other) return ok(false)
        if (other?.state !== 'disabled')
          return invalid(`keyspace "${other?.name ?? id}" must be disabled to take the place of "${name}"`)
        const obstacle = replacementObstacle(holder)
        return obstacle === undefined ? ok(true) : invalid(obstacle)
      },
      plan: (registry, holder, moment) =>
        ok(exchangeChanges(registry, holder!, keyspacesOf(registry).byId(id)!, moment)),
    })
  }

  /**
   * Disables the keyspace that has the name, waits until every store refuses it, and commits the plan. So no client writes to it once
   * its successor is open. If that fails, the keyspace is enabled again.
   * @param check  runs before each change. false: the handover has been made
   */
  async #handOver(
    name: string,
    toId: number,
    {
      check,
      plan,
    }: { check: (...of: [Registry, Keyspace | undefined]) => Result<boolean, ServerError>; plan: Handover },
  ): Promise<Result<Delivery, ServerError>> {
    const service = this.#registry
    const holderIn = (registry: Registry): Keyspace | undefined => keyspacesOf(registry).byName(name)
    const change = (step: Handover): Promise<Result<Delivery, ServerError>> =>
      service.change(async registry => {
        const isDue = check(registry, holderIn(registry))
        if (!isDue.ok || !isDue.value) return isDue.ok ? ok([]) : isDue
        const moment = await this.#moment()
        return moment.ok ? await step(registry, holderIn(registry), moment.value) : moment
      })
    const probed = await change(() => ok([]))
    const first = holderIn(this.#node.state.registry)
    if (!probed.ok || first?.id === toId) return probed
    if (first !== undefined && probed.value.unconfirmed.length > 0) return needsStores(name, probed.value.unconfirmed)
    const pair = first === undefined ? [] : [first.id, toId]
    const isWritable = (registry: Registry): boolean =>
      pair.some(id => grantsOf(registry).accessTo(id) === 'read-write')
    const wasWritable = isWritable(this.#node.state.registry)
    const refusal = wasWritable ? await service.guard(pair) : undefined
    if (refusal !== undefined) return err(refusal)

    let closedId: number | undefined
    const closed = await change((_registry, holder, { now }) => {
      if (holder?.state !== 'enabled') return ok([])
      closedId = holder.id
      return ok([keyspaceChange({ ...holder, state: 'disabled', stateChangedAt: now })])
    })
    if (!closed.ok) return closed
    const moved = await change((registry, holder, moment) => {
      if (holder === undefined) return plan(registry, holder, moment)
      if (closed.value.unconfirmed.length > 0) return needsStores(name, closed.value.unconfirmed)
      const isUnguarded = isWritable(registry) && !wasWritable
      return holder.state === 'enabled' || holder.id !== first?.id || isUnguarded
        ? err({ kind: 'ServerIsBusy', reason: `keyspace "${name}" was changed meanwhile`, backoffMs: 200 })
        : plan(registry, holder, moment)
    })
    if (!moved.ok)
      await service.change(registry => {
        const holder = holderIn(registry)
        const isOurs = holder?.state === 'disabled' && holder.id === closedId
        return ok(isOurs ? [keyspaceChange({ ...holder, state: 'enabled' })] : [])
      })
    return moved
  }
}

function replacementObstacle({ id, name, state }: Keyspace): string | undefined {
  if (id === 0) return `keyspace ${name} cannot be replaced, because its number is fixed. Restore a copy with --as`
  return state === 'tombstone'
    ? `the removal of keyspace "${name}" is unfinished: \`karst ctl keyspace remove ${name}\` finishes it`
    : undefined
}

/** Why a restore cannot take its name from the keyspace that has it. */
function holderObstacle({ name, job }: KeyspaceRestore, holder: Keyspace | undefined): string | undefined {
  if (holder === undefined) return undefined
  if (job!.mode === 'copy') return `keyspace already exists: "${name}"`
  if (job!.mode === 'fill' && holder.state === 'enabled')
    return `keyspace "${name}" is enabled. Disable it, and run the command again`
  return replacementObstacle(holder)
}
