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
  isReplacedName,
  originOf,
  parseKeyspaceRestore,
  pointOf,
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
import { beginChanges, exchangeChanges, finishChanges, reopenChanges } from '../../pd/core/keyspace-handover.js'
import type { Moment } from '../../pd/core/keyspace-handover.js'
import { configured, nameProblem } from '../../pd/core/keyspace-rules.js'
import type { MemberNode } from '../../pd/member-node.js'
import type { HandlersOf } from '../../transport/api.js'
import type { Requests, RpcResult } from '../../wire/messages.js'
import { KeyspaceNumbers } from './keyspace-numbers.js'
import type { Delivery, RegistryService } from './registry-service.js'

type Request = Requests['RestoreKeyspace']
type Response = RpcResult<'RestoreKeyspace'>
type Planned = Result<readonly RegistryChange[], ServerError>
/** Plans a handover. @param holder  the keyspace that has the name now */
type Handover = (registry: Registry, holder: Keyspace | undefined, moment: Moment) => Planned | Promise<Planned>

interface Steps {
  /** Runs before each change. false: the handover has been made */
  readonly check: (registry: Registry, holder: Keyspace | undefined) => Result<boolean, ServerError>
  /** @returns changes to commit with the disabling of the holder */
  readonly onClose: (registry: Registry, holderId: number) => RegistryChange[]
  readonly plan: Handover
}

/** For this long after a restore, a command with a relative point is taken for a repetition of it. */
const repeatMs = 3_600_000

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
    if (action === 'check') return await this.#check(restore)
    if (action === 'begin') return await this.#begin(request, restore)
    if (action === 'resume') return await this.#resume(id, restore)
    if (action === 'advance') return await this.#advance(id, restore)
    if (action === 'finish') return await this.#finish(id, restore)
    return invalid('the action must be check, begin, resume, advance or finish')
  }

  /** Refuses a new restore that could not begin, or could not finish as things are. It changes nothing. */
  async #check(restore: KeyspaceRestore): Promise<Response> {
    const { name, job } = restore
    const probed = await this.#registry.change(registry => {
      const obstacle = job!.mode === 'fill' ? undefined : this.#beginObstacle(registry, restore)
      return obstacle === undefined ? ok([]) : invalid(obstacle)
    })
    if (!probed.ok) return probed
    const holder = keyspacesOf(this.#node.state.registry).byName(name)
    const { unconfirmed } = probed.value
    return job!.mode === 'replace' && holder !== undefined && unconfirmed.length > 0
      ? needsStores(name, unconfirmed)
      : ok({ id: 0, ts: tsZero })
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
      const obstacle = this.#beginObstacle(registry, restore)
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
    const holder = keyspacesOf(registry).byName(restore.name)
    const nowMs = this.#node.leadership?.timestamps.clockMs ?? 0
    return (
      nameProblem(restore.name) ??
      (holder && repetitionText(registry, restore, holder, nowMs)) ??
      holderObstacle(restore, holder)
    )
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
      const isWritten = stored.run === run && stored.job.isWritten === true
      const resumed = { ...stored, run, job: { ...stored.job, location: job!.location, flags: job!.flags, isWritten } }
      // The last step closes the present keyspace again, and may be minutes away.
      return ok(reopenChanges(registry, id, resumed))
    })
    return delivered.ok ? ok({ id, ts: tsZero }) : delivered
  }

  /** Records the progress, and issues a timestamp. So a command that was displaced has none above those of its successor. */
  async #advance(id: number, restore: KeyspaceRestore): Promise<Response> {
    const changeIn = (registry: Registry): RegistryChange =>
      restoreChange(id, { ...restore, closedId: restoresOf(registry).get(id)?.closedId })
    const isNew = (registry: Registry): boolean =>
      registry.table('restores').get(String(id)) !== changeIn(registry).value
    let ts = tsZero
    const plan = async (registry: Registry): Promise<Planned> => {
      const stored = ownRestore(registry, id, restore.run)
      // An earlier step is that of a delayed request.
      if (stored === undefined || stored.job.steps > restore.job!.steps) return displaced
      if (stored.job.isWritten === true && restore.job!.isWritten !== true) return displaced
      const issued = await this.#registry.timestamp()
      if (issued.ok) ts = issued.value
      return issued.ok ? ok(isNew(registry) ? [changeIn(registry)] : []) : issued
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
      onClose: (registry, closedId) => [restoreChange(id, { ...restoresOf(registry).get(id)!, closedId })],
      plan: async (registry, holder, moment) => {
        const own = ownRestore(registry, id, run)!
        const used = holder !== undefined && own.job.mode === 'fill' ? await this.#numbers.used([holder.id]) : undefined
        if (used?.ok === false) return used
        return ok(finishChanges(registry, own, holder && { ...holder, isUnused: used?.value.size === 0 }, moment))
      },
    })
    if (!delivered.ok) {
      // An earlier leader may have disabled it.
      await this.#registry.change(registry => {
        const stored = restoresOf(registry).get(id)
        return ok(stored?.run === run && stored.closedId !== undefined ? reopenChanges(registry, id, stored) : [])
      })
      return delivered
    }
    const finishedTs = restoresOf(this.#node.state.registry).get(id)?.finishedTs
    return finishedTs === undefined ? displaced : ok({ id, ts: BigInt(finishedTs) as Ts })
  }

  /** Gives the name to the disabled keyspace with this number, which gives its own name to the present holder. */
  async exchange(name: string, id: number): Promise<Result<Delivery, ServerError>> {
    let closedId: number | undefined
    const delivered = await this.#handOver(name, id, {
      check: (registry, holder) => {
        const other = keyspacesOf(registry).byId(id)
        if (holder === undefined) return invalid(noKeyspaceText(name))
        if (holder === other) return ok(false)
        // A backup lacks the records of restores, so at a restored site only the name shows what was replaced.
        const isNamedSo = other !== undefined && isReplacedName(registry, other.name, name)
        if (other === undefined || (originOf(registry, id) !== originOf(registry, holder.id) && !isNamedSo))
          return invalid(
            `keyspace "${other?.name ?? id}" is not an earlier or later version of "${name}", so the clients of "${name}" must not get ` +
              'its rows. An exchange only undoes or redoes `karst backup restore --replace`',
          )
        if (other.state !== 'disabled')
          return invalid(`keyspace "${other.name}" must be disabled to take the place of "${name}"`)
        const obstacle = replacementObstacle(holder)
        return obstacle === undefined ? ok(true) : invalid(obstacle)
      },
      onClose: (_registry, holderId) => {
        closedId = holderId
        return []
      },
      plan: (registry, holder, moment) =>
        ok(exchangeChanges(registry, holder!, keyspacesOf(registry).byId(id)!, moment)),
    })
    if (!delivered.ok && closedId !== undefined)
      await this.#registry.change(registry => {
        const holder = keyspacesOf(registry).byName(name)
        const isOurs = holder?.state === 'disabled' && holder.id === closedId
        return ok(isOurs ? [keyspaceChange({ ...holder, state: 'enabled' })] : [])
      })
    return delivered
  }

  /**
   * Disables the keyspace that has the name, waits until every store refuses it, and commits the plan. So no client writes to it once
   * its successor is open. If that fails, the caller must enable the keyspace again.
   */
  async #handOver(name: string, toId: number, { check, onClose, plan }: Steps): Promise<Result<Delivery, ServerError>> {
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
    if (!probed.ok || first?.id === toId) return this.#settled(probed)
    if (first !== undefined && probed.value.unconfirmed.length > 0) return needsStores(name, probed.value.unconfirmed)
    const pair = first === undefined ? [] : [first.id, toId]
    const isWritable = (registry: Registry): boolean =>
      pair.some(id => grantsOf(registry).accessTo(id) === 'read-write')
    const wasWritable = isWritable(this.#node.state.registry)
    const refusal = wasWritable ? await service.guard(pair) : undefined
    if (refusal !== undefined) return err(refusal)

    const closed = await change((registry, holder, { now }) =>
      ok(
        holder?.state === 'enabled'
          ? [keyspaceChange({ ...holder, state: 'disabled', stateChangedAt: now }), ...onClose(registry, holder.id)]
          : [],
      ),
    )
    if (!closed.ok) return closed
    const moved = await change((registry, holder, moment) => {
      if (holder === undefined) return plan(registry, holder, moment)
      if (closed.value.unconfirmed.length > 0) return needsStores(name, closed.value.unconfirmed)
      const isUnguarded = isWritable(registry) && !wasWritable
      return holder.state === 'enabled' || holder.id !== first?.id || isUnguarded
        ? err({ kind: 'ServerIsBusy', reason: `keyspace "${name}" was changed meanwhile`, backoffMs: 200 })
        : plan(registry, holder, moment)
    })
    return this.#settled(moved)
  }

  /** Makes the caller repeat its request until the stores have the new history. */
  #settled(delivered: Result<Delivery, ServerError>): Result<Delivery, ServerError> {
    if (!delivered.ok) return delivered
    const { leadership } = this.#node
    if (leadership === undefined) return err(this.#node.notLeader())
    const awaited = this.#registry.awaitedStores(leadership, delivered.value.unconfirmed)
    const reason = `store ${awaited.join(', ')} has not confirmed the keyspace's new number`
    return awaited.length === 0 ? delivered : err({ kind: 'ServerIsBusy', reason, backoffMs: 200 })
  }
}

/** A command that was interrupted after its last step is run again. A second replacement would take back the commits since. */
function repetitionText(
  registry: Registry,
  { name, job }: KeyspaceRestore,
  holder: Keyspace,
  nowMs: number,
): string | undefined {
  const { finishedTs, point, replacedId } = restoresOf(registry).get(holder.id) ?? {}
  if (finishedTs === undefined || job!.mode !== 'replace' || job!.isAgain) return undefined
  const finishedMs = physicalOf(BigInt(finishedTs) as Ts)
  const isSame = point === pointOf(job!)
  if (!isSame && !(job!.isRelative && nowMs - finishedMs < repeatMs)) return undefined
  const replaced = replacedId === undefined ? undefined : keyspacesOf(registry).byId(replacedId)
  const undo =
    replaced?.state === 'disabled' ? `, and \`karst ctl keyspace exchange ${name} ${replaced.name}\` undoes it` : ''
  return (
    `a restore of keyspace "${name}"${isSame ? ' to this point' : ''} has already finished, ` +
    `${Math.max(0, Math.round((nowMs - finishedMs) / 1_000))} s ago${undo}. Nothing was changed. To replace the keyspace once more, ` +
    'with all that was written since, add --again'
  )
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
