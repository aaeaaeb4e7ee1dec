/** PD's requests for named keyspaces (docs/design/keyspaces.md). The HTTP and gRPC APIs are translations of these. */
import { unfinishedKeyspaceText, unfinishedOf, unfinishedRestores } from '../../meta/keyspace-restores.js'
import { keyspaceChange, keyspacesOf, type Keyspace, type Keyspaces } from '../../meta/keyspaces.js'
import type { ServerError } from '../../common/errors.js'
import { markOf } from '../../meta/files/restore-record.js'
import { err, ok, type Result } from '../../common/result.js'
import { firstHistory, historyChange } from '../../meta/histories.js'
import type { Registry } from '../../meta/registry.js'
import { lateRemoval, operate } from '../../meta/restore-machine.js'
import { changedKeyspace, createdKeyspace } from '../../pd/core/keyspace-rules.js'
import type { MemberNode } from '../../pd/member-node.js'
import type { HandlersOf } from '../../transport/api.js'
import type { Requests, Responses, RpcResult } from '../../wire/messages.js'
import { senderText } from '../../meta/sender.js'
import type { HandoverService } from './handover-service.js'
import { KeyspaceNumbers } from './keyspace-numbers.js'
import type { RegistryService } from './registry-service.js'

type Change = Requests['ChangeKeyspace']

const pageMax = 1_000
const invalid = (reason: string): Result<never, ServerError> => err({ kind: 'InvalidArgument', reason })

/** A number that a restore has just claimed is listed only once the stores refuse it. */
function pageOf(registry: Registry, { name, startId, limit }: Requests['ListKeyspaces']): Responses['ListKeyspaces'] {
  const keyspaces = keyspacesOf(registry)
  const hidden = unfinishedRestores(registry).flatMap(({ id, phase }) => (phase === 'preparing' ? id : []))
  const isListed = ({ id }: Keyspace): boolean => !hidden.includes(id)
  if (name !== undefined)
    return { keyspaces: [keyspaces.byName(name) ?? []].flat().filter(isListed), nextId: undefined }
  const rest = keyspaces.all.filter(one => one.id >= startId && isListed(one))
  const count = Math.min(limit || pageMax, pageMax)
  return { keyspaces: rest.slice(0, count), nextId: rest[count]?.id }
}

export class KeyspaceService {
  readonly #node: MemberNode
  readonly #registry: RegistryService
  readonly #numbers: KeyspaceNumbers
  readonly #handovers: HandoverService

  constructor(node: MemberNode, registry: RegistryService, handovers: HandoverService) {
    this.#handovers = handovers
    this.#node = node
    this.#registry = registry
    this.#numbers = new KeyspaceNumbers(node, registry)
  }

  readonly handlers: HandlersOf<'ListKeyspaces' | 'ChangeKeyspace'> = {
    ListKeyspaces: (request, respond, context) => {
      this.#node.confirmLeadership(result => {
        respond(result.ok ? ok(pageOf(this.#node.state.registry, request)) : result)
      }, context)
    },
    ChangeKeyspace: (request, respond, context) => {
      void this.#change(request, senderText(context)).then(respond)
    },
  }

  async #change(change: Change, by: string): Promise<RpcResult<'ChangeKeyspace'>> {
    if (change.action === 'exchange') return await this.#exchange(change, by)
    if (change.action === 'beginRemoval') {
      const obstacle = await this.#removalObstacle(change)
      if (obstacle !== undefined) return obstacle
    }
    const made: { keyspace?: Keyspace; isNew?: boolean } = {}
    const delivered = await this.#registry.change(async registry => {
      const late = lateRemoval(registry, change)
      if (late !== undefined) return late
      const keyspaces = keyspacesOf(registry)
      const planned = await this.#plan(keyspaces, change)
      if (!planned.ok) return planned
      const keyspace = (made.keyspace = planned.value)
      made.isNew = keyspace !== keyspaces.byId(keyspace.id)
      // A restore of the cluster may be filling this keyspace, and begins its history only at the end.
      const verb = { create: 'create', beginRemoval: 'remove', finishRemoval: 'remove' }[change.action]
      if (verb !== undefined && (made.isNew || change.action === 'beginRemoval') && markOf(this.#node.state))
        return invalid(`a restore is unfinished: finish or abandon it before you ${verb} a keyspace`)
      const isNamesake = ({ name }: Keyspace): boolean => name === keyspace.name
      if (change.action !== 'create' || change.id !== undefined || ![...keyspaces.closed.values()].some(isNamesake))
        return ok(operate(registry, change.action, keyspace))
      // The consumers of the removed keyspace of this name must not continue here.
      const began = await this.#registry.timestamp()
      if (!began.ok) return began
      return ok([keyspaceChange(keyspace), historyChange(keyspace.id, { ...firstHistory, beganTs: began.value })])
    })
    if (!delivered.ok) return delivered
    const keyspace = made.keyspace!
    const { name, id, state } = keyspace
    if (made.isNew === true) this.#node.env.log('info', 'pd.keyspace-changed', { name, id, state, by })
    return ok({ keyspace, unconfirmedStoreIds: delivered.value.unconfirmed })
  }

  async #exchange({ name, id }: Change, by: string): Promise<RpcResult<'ChangeKeyspace'>> {
    if (id === undefined) return invalid('an exchange needs the number of the keyspace that gets the name')
    const delivered = await this.#handovers.exchange(name, id)
    if (!delivered.ok) return delivered
    const keyspace = keyspacesOf(this.#node.state.registry).byId(id)!
    this.#node.env.log('info', 'pd.keyspace-changed', { name, id, state: keyspace.state, by })
    return ok({ keyspace, unconfirmedStoreIds: delivered.value.unconfirmed })
  }

  /** A store that still served the keyspace could write to it behind the deletion. */
  async #removalObstacle(change: Change): Promise<Result<never, ServerError> | undefined> {
    const delivered = await this.#registry.change(registry => {
      const changed = changedKeyspace(keyspacesOf(registry), change, 0)
      return lateRemoval(registry, change) ?? (changed.ok ? ok([]) : invalid(changed.error))
    })
    if (!delivered.ok) return delivered
    const { unconfirmed } = delivered.value
    // No store has served the number of an unfinished restore to the clients of its name.
    return unconfirmed.length === 0 || unfinishedOf(this.#node.state.registry, change.id ?? 0)
      ? undefined
      : invalid(
          `store ${unconfirmed.join(', ')} has not confirmed that keyspace "${change.name}" is disabled. Start it, or remove it from ` +
            'the cluster, and try again',
        )
  }

  async #plan(keyspaces: Keyspaces, change: Change): Promise<Result<Keyspace, ServerError>> {
    const { leadership } = this.#node
    if (leadership === undefined) return err(this.#node.notLeader())
    // On the clock of timestamps, because stores compare the time of a removal with the checkpoints of feeds.
    const now = Math.floor(leadership.timestamps.clockMs / 1_000)
    if (change.action !== 'create') {
      const changed = changedKeyspace(keyspaces, change, now)
      return changed.ok ? changed : invalid(changed.error)
    }
    const created = createdKeyspace(keyspaces, change, now)
    if (!created.ok) return invalid(created.error)
    if (!this.#node.state.isBootstrapped) return invalid('the cluster has no store yet: start one first')
    const restore = unfinishedRestores(this.#node.state.registry).find(({ name }) => name === change.name)
    if (restore !== undefined) return invalid(unfinishedKeyspaceText(restore))
    const id = change.id === undefined ? await this.#numbers.free() : ok(change.id)
    return id.ok ? ok({ ...created.value, id: id.value }) : id
  }
}
