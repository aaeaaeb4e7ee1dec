/** Moves a name to another number, on PD's leader: at the end of a keyspace's restore, and to undo that (docs/design/keyspaces.md). */
import type { ServerError } from '../../common/errors.js'
import { physicalOf, type StoreId, type Ts } from '../../common/ids.js'
import { tsZero } from '../../common/keys/ts-codec.js'
import { err, ok, type Result } from '../../common/result.js'
import { markOf } from '../../meta/files/restore-record.js'
import { grantsOf } from '../../meta/grants.js'
import {
  finishedOf,
  isReplacedName,
  originOf,
  parseKeyspaceRestore,
  pointOf,
  restoreChange,
  restoreLengthMax,
  unfinishedOf,
  unfinishedKeyspaceText,
  unfinishedRestores,
  type UnfinishedRestore,
} from '../../meta/keyspace-restores.js'
import {
  keyspaceChange,
  keyspaceIdMax,
  keyspaceRanges,
  keyspacesOf,
  noKeyspaceText,
  type Keyspace,
} from '../../meta/keyspaces.js'
import type { Registry, RegistryChange } from '../../meta/registry.js'
import * as machine from '../../meta/restore-machine.js'
import type { Planned } from '../../meta/restore-machine.js'
import { configured, nameProblem } from '../../pd/core/keyspace-rules.js'
import type { MemberNode } from '../../pd/member-node.js'
import type { HandlersOf } from '../../transport/api.js'
import type { Requests, RpcResult } from '../../wire/messages.js'
import { KeyspaceNumbers } from './keyspace-numbers.js'
import type { Delivery, RegistryService } from './registry-service.js'

type Request = Requests['RestoreKeyspace']
type Response = RpcResult<'RestoreKeyspace'>
type Delivered = Result<Delivery, ServerError>
type Move = (ts: Ts) => Planned | Promise<Planned>

interface Steps {
  /** Runs before each change. @param holder  has the name now @returns how to move the name; undefined if it has moved */
  readonly check: (registry: Registry, holder: Keyspace | undefined) => Result<Move | undefined, ServerError>
  /** @returns changes to commit with the disabling of the holder */
  readonly onClose: (holderId: number) => RegistryChange[]
}

/** For this long after a restore, a command with a relative point is taken for a repetition of it. */
const repeatMs = 3_600_000

const invalid = (reason: string): Result<never, ServerError> => err({ kind: 'InvalidArgument', reason })
const needsStores = (name: string, storeIds: readonly StoreId[]): Result<never, ServerError> =>
  invalid(
    `store ${storeIds.join(', ')} does not respond, and could go on serving the present rows of keyspace "${name}". Start it, or ` +
      'remove it from the cluster, and try again',
  )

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

  async #serve({ action, id, restore, config }: Request): Promise<Response> {
    if (action === 'probe') return ok({ id, ts: tsZero })
    const sent = restore.length > restoreLengthMax ? undefined : parseKeyspaceRestore(id, restore)
    if (sent?.phase !== 'writing' && sent?.phase !== 'written')
      return invalid(`the restore's record is malformed, or has over ${restoreLengthMax} characters`)
    if (action === 'check') return await this.#check(sent)
    if (action === 'begin') return await this.#begin(sent, config)
    if (action === 'advance') return await this.#advance(sent)
    if (action === 'close' || action === 'finish') return await this.#finish(sent, action)
    if (action !== 'resume' && action !== 'release')
      return invalid('the action must be probe, check, begin, resume, advance, close, release or finish')
    const changed = await this.#registry.change(registry => machine[action](registry, sent))
    const done = action === 'resume' ? await this.#confirm(sent, changed) : changed
    return done.ok ? ok({ id, ts: tsZero }) : done
  }

  /** Refuses a new restore that could not begin, or could not finish as things are. It changes nothing. */
  async #check(sent: UnfinishedRestore): Promise<Response> {
    const { name, job } = sent
    const probed = await this.#registry.change(registry =>
      job.mode === 'fill' ? ok([]) : this.#mayBegin(registry, sent),
    )
    if (!probed.ok) return probed
    const { unconfirmed } = probed.value
    const needsAll = job.mode === 'replace' && keyspacesOf(this.#node.state.registry).byName(name) !== undefined
    return needsAll && unconfirmed.length > 0 ? needsStores(name, unconfirmed) : ok({ id: 0, ts: tsZero })
  }

  /** @param sent  has the number to keep if that is safe, or 0 */
  async #begin(sent: UnfinishedRestore, config: Keyspace['config']): Promise<Response> {
    let begun = { id: 0, ts: tsZero }
    const delivered = await this.#registry.change(async registry => {
      const earlier = unfinishedRestores(registry).find(({ name }) => name === sent.name)
      if (earlier !== undefined) {
        begun = { id: earlier.id, ts: BigInt(earlier.job.beganTs) as Ts }
        return earlier.run === sent.run ? ok([]) : invalid(unfinishedKeyspaceText(earlier))
      }
      const checked = configured({}, { config, deletedSettings: [] })
      if (!checked.ok) return invalid(checked.error)
      const allowed = this.#mayBegin(registry, sent)
      const id = allowed.ok ? await this.#numberFor(registry, sent.name, sent.id) : allowed
      if (!id.ok) return id
      const issued = await this.#registry.timestamp()
      if (!issued.ok) return issued
      begun = { id: id.value, ts: issued.value }
      return machine.begin(registry, { ...sent, id: id.value }, checked.value, issued.value)
    })
    const confirmed = await this.#confirm({ ...sent, id: begun.id }, delivered)
    return confirmed.ok ? ok(begun) : confirmed
  }

  /** A store that lacks the tombstone takes the number for an unnamed one, and would serve a part of the restored rows. */
  async #confirm(sent: UnfinishedRestore, delivered: Delivered): Promise<Delivered> {
    if (machine.phaseOf(this.#node.state.registry, sent.id) !== 'preparing') return delivered
    const tree = this.#node.leadership?.tree
    const regions = keyspaceRanges(sent.id).flatMap(({ start, end }) => tree?.scan(start, end, Infinity) ?? [])
    const settled = this.#settled(
      delivered,
      regions.map(({ leaderStore }) => leaderStore),
    )
    return settled.ok ? await this.#registry.change(registry => ok(machine.confirm(registry, sent))) : settled
  }

  #mayBegin(registry: Registry, sent: UnfinishedRestore): Planned {
    const holder = keyspacesOf(registry).byName(sent.name)
    const nowMs = this.#node.leadership?.timestamps.clockMs ?? 0
    const obstacle =
      (markOf(this.#node.state) && 'a restore is unfinished: finish or abandon it before you restore a keyspace') ??
      nameProblem(sent.name) ??
      (holder && (repetitionText(registry, sent, holder, nowMs) ?? holderObstacle(sent, holder)))
    return obstacle === undefined ? ok([]) : invalid(obstacle)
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

  /** Records the progress, and issues a timestamp. So a command that was displaced has none above those of its successor. */
  async #advance(sent: UnfinishedRestore): Promise<Response> {
    let ts = tsZero
    const plan = async (registry: Registry): Promise<Planned> => {
      const issued = await this.#registry.timestamp()
      if (issued.ok) ts = issued.value
      return issued.ok ? machine.advance(registry, sent) : issued
    }
    const foreseen = machine.advance(this.#node.state.registry, sent)
    // A rebuilt PD takes the progress from the stores.
    const done = await this.#registry[foreseen.ok && foreseen.value.length === 0 ? 'commit' : 'change'](plan)
    return done.ok ? ok({ id: sent.id, ts }) : done
  }

  async #finish(sent: UnfinishedRestore, step: 'close' | 'finish'): Promise<Response> {
    const { id, name } = sent
    const delivered = await this.#handOver(name, id, {
      check: (registry, holder) => {
        const due = machine.toHandOver(registry, sent, step)
        if (!due.ok) return due
        const own = due.value
        if (own === undefined) return ok(undefined)
        const obstacle = holder && holderObstacle(own, holder)
        if (obstacle !== undefined) return invalid(obstacle)
        return ok(async ts => {
          if (step === 'close') return ok([])
          const used = holder && own.job.mode === 'fill' ? await this.#numbers.used([holder.id]) : undefined
          if (used?.ok === false) return used
          return ok(machine.finish(registry, own, holder && { ...holder, isUnused: used?.value.size === 0 }, ts))
        })
      },
      onClose: closedId => [restoreChange({ ...unfinishedOf(this.#node.state.registry, id)!, closedId })],
    })
    if (delivered.ok) return ok({ id, ts: finishedOf(this.#node.state.registry, id)?.finishedTs ?? tsZero })
    // An earlier leader may have disabled it.
    await this.#registry.change(registry => machine.release(registry, sent))
    return delivered
  }

  /** Gives the name to the disabled keyspace with this number, which gives its own name to the present holder. */
  async exchange(name: string, id: number): Promise<Delivered> {
    let closedId: number | undefined
    const delivered = await this.#handOver(name, id, {
      check: (registry, holder) => {
        const other = keyspacesOf(registry).byId(id)
        if (holder === undefined) return invalid(noKeyspaceText(name))
        if (holder === other) return ok(undefined)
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
        return obstacle ? invalid(obstacle) : ok(ts => ok(machine.exchange(registry, holder, other, ts)))
      },
      onClose: holderId => {
        closedId = holderId
        return []
      },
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
  async #handOver(name: string, toId: number, { check, onClose }: Steps): Promise<Delivered> {
    const service = this.#registry
    const holderIn = (registry: Registry): Keyspace | undefined => keyspacesOf(registry).byName(name)
    const change = (step: (registry: Registry, ts: Ts, move: Move) => ReturnType<Move>): Promise<Delivered> =>
      service.change(async registry => {
        const due = check(registry, holderIn(registry))
        if (!due.ok || due.value === undefined) return due.ok ? ok([]) : due
        const issued = await this.#registry.timestamp()
        return issued.ok ? await step(registry, issued.value, due.value) : issued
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

    const closed = await change((registry, ts) => {
      const holder = holderIn(registry)
      const disabled = { state: 'disabled', stateChangedAt: machine.secondsOf(ts) } as const
      return ok(holder?.state === 'enabled' ? [keyspaceChange({ ...holder, ...disabled }), ...onClose(holder.id)] : [])
    })
    if (!closed.ok) return closed
    const moved = await change((registry, ts, move) => {
      const holder = holderIn(registry)
      if (holder === undefined) return move(ts)
      if (closed.value.unconfirmed.length > 0) return needsStores(name, closed.value.unconfirmed)
      const isUnguarded = isWritable(registry) && !wasWritable
      return holder.state === 'enabled' || holder.id !== first?.id || isUnguarded
        ? err({ kind: 'ServerIsBusy', reason: `keyspace "${name}" was changed meanwhile`, backoffMs: 200 })
        : move(ts)
    })
    return this.#settled(moved)
  }

  /** Makes the caller repeat its request until the connected stores, and the `required` ones, have the change. */
  #settled(delivered: Delivered, required: readonly (StoreId | undefined)[] = []): Delivered {
    if (!delivered.ok) return delivered
    const { leadership } = this.#node
    if (leadership === undefined) return err(this.#node.notLeader())
    const { unconfirmed } = delivered.value
    const connected = this.#registry.awaitedStores(leadership, unconfirmed)
    const awaited = unconfirmed.filter(id => connected.includes(id) || required.includes(id))
    const reason = `store ${awaited.join(', ')} has not confirmed the keyspace's new number`
    return awaited.length === 0 ? delivered : err({ kind: 'ServerIsBusy', reason, backoffMs: 200 })
  }
}

/** A command that was interrupted after its last step is run again. A second replacement would take back the commits since. */
function repetitionText(
  registry: Registry,
  sent: UnfinishedRestore,
  holder: Keyspace,
  nowMs: number,
): string | undefined {
  const { name, job } = sent
  const { finishedTs, point, replacedId } = finishedOf(registry, holder.id) ?? {}
  if (finishedTs === undefined || job.mode !== 'replace' || job.isAgain) return undefined
  const finishedMs = physicalOf(finishedTs)
  const isSame = point === pointOf(job)
  if (!isSame && !(job.isRelative && nowMs - finishedMs < repeatMs)) return undefined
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
function holderObstacle({ name, job }: UnfinishedRestore, holder: Keyspace): string | undefined {
  if (job.mode === 'copy') return `keyspace already exists: "${name}"`
  if (job.mode === 'fill' && holder.state === 'enabled')
    return `keyspace "${name}" is enabled. Disable it, and run the command again`
  return replacementObstacle(holder)
}
