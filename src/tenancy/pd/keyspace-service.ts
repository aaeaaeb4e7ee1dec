/** PD's requests for named keyspaces (docs/design/keyspaces.md). The HTTP and gRPC APIs are translations of these. */
import { grantChange, grantedNames } from '../../meta/grants.js'
import { guardChange } from '../../meta/guards.js'
import {
  incarnationOf,
  restoreChange,
  restoresOf,
  unfinishedKeyspaceText,
  unfinishedRestores,
} from '../../meta/keyspace-restores.js'
import { keyspaceChange, keyspacesOf } from '../../meta/keyspaces.js'
import type { Keyspace, Keyspaces } from '../../meta/keyspaces.js'
import type { Registry } from '../../meta/registry.js'
import type { ServerError } from '../../common/errors.js'
import { restoreLost, restoreRecordKey } from '../../meta/files/restore-record.js'
import { err, ok } from '../../common/result.js'
import type { Result } from '../../common/result.js'
import { firstHistory, historyChange } from '../../meta/histories.js'
import { reopenChanges } from '../../pd/core/keyspace-handover.js'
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
const restoringText = 'a restore is unfinished: finish or abandon it before you remove a keyspace'

/** Refuses a step of a removal that comes too late. It notices a restore in between only if the request names an incarnation. */
function lateRefusal(
  { action, name, id, incarnation }: Change,
  registry: Registry,
): Result<never, ServerError> | undefined {
  if (action !== 'beginRemoval' && action !== 'finishRemoval') return undefined
  const refusal = (reason: string): Result<never, ServerError> => err({ ...restoreLost, reason })
  const keyspaces = keyspacesOf(registry)
  const keyspace = id === undefined ? keyspaces.byName(name) : keyspaces.byId(id)
  const finished = `another command has finished the removal of keyspace "${name}"`
  if (keyspace?.state === 'removed') return action === 'beginRemoval' ? refusal(finished) : undefined
  if (keyspace !== undefined && incarnation !== undefined && incarnation !== incarnationOf(registry, keyspace.id))
    return refusal(
      `a restore has changed keyspace "${name}" since this command began, so it was not removed. Another removal would delete the ` +
        'rows that it has now',
    )
  if (action === 'beginRemoval') return undefined
  // `beginRemoval` sets the run of an unfinished restore to 0.
  const restore = keyspace && restoresOf(registry).get(keyspace.id)
  return keyspace?.name === name && keyspace.state === 'tombstone' && (restore?.job === undefined || restore.run === 0)
    ? undefined
    : refusal(`${finished}, or it has not begun`)
}

function pageOf(keyspaces: Keyspaces, { name, startId, limit }: Requests['ListKeyspaces']): Responses['ListKeyspaces'] {
  if (name !== undefined) return { keyspaces: [keyspaces.byName(name) ?? []].flat(), nextId: undefined }
  const rest = keyspaces.all.filter(({ id }) => id >= startId)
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
        respond(result.ok ? ok(pageOf(keyspacesOf(this.#node.state.registry), request)) : result)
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
      const late = lateRefusal(change, registry)
      if (late !== undefined) return late
      const keyspaces = keyspacesOf(registry)
      const planned = await this.#plan(keyspaces, change)
      if (!planned.ok) return planned
      const keyspace = (made.keyspace = planned.value)
      made.isNew = keyspace !== keyspaces.byId(keyspace.id)
      // A restore of the cluster may be filling this keyspace, and begins its history only at the end.
      const isRemoval = change.action === 'beginRemoval' || change.action === 'finishRemoval'
      if (isRemoval && made.isNew && this.#isRestoring) return invalid(restoringText)
      const restore = restoresOf(registry).get(keyspace.id)
      if (change.action === 'beginRemoval' && restore?.job !== undefined)
        return ok(reopenChanges(registry, keyspace.id, { ...restore, run: 0 }))
      // Once the operator has chosen a state, no restore may change it back.
      const released = [...restoresOf(registry)].flatMap(([id, { closedId, ...rest }]) =>
        closedId === keyspace.id && change.action !== 'configure' ? restoreChange(id, rest) : [],
      )
      if (!made.isNew) return ok(released)
      const isNamesake = ({ name }: Keyspace): boolean => name === keyspace.name
      if (change.action === 'create' && change.id === undefined && [...keyspaces.closed.values()].some(isNamesake)) {
        // The consumers of the removed keyspace of this name must not continue here.
        const began = await this.#registry.timestamp()
        if (!began.ok) return began
        return ok([keyspaceChange(keyspace), historyChange(keyspace.id, { ...firstHistory, beganTs: began.value })])
      }
      if (keyspace.state !== 'removed') return ok([keyspaceChange(keyspace), ...released])
      return ok([
        // The number of an abandoned restore stays that of the name which it was to get, so that the next restore can keep it.
        keyspaceChange(restore?.job === undefined ? keyspace : { ...keyspace, name: restore.name }),
        ...grantedNames(registry, keyspace.id).map(name => grantChange(name, keyspace.id, undefined)),
        { ...guardChange(keyspace.id, undefined), value: undefined },
        ...(restore === undefined ? [] : [restoreChange(keyspace.id, undefined)]),
      ])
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

  get #isRestoring(): boolean {
    return (this.#node.state.etcd.history.get(restoreRecordKey)?.value.length ?? 0) > 0
  }

  /** A store that still served the keyspace could write to it behind the deletion. */
  async #removalObstacle(change: Change): Promise<Result<never, ServerError> | undefined> {
    const delivered = await this.#registry.change(registry => {
      const changed = changedKeyspace(keyspacesOf(registry), change, 0)
      return lateRefusal(change, registry) ?? (changed.ok ? ok([]) : invalid(changed.error))
    })
    if (!delivered.ok) return delivered
    if (this.#isRestoring) return invalid(restoringText)
    const { unconfirmed } = delivered.value
    // No store has served the number of an unfinished restore to the clients of its name.
    return unconfirmed.length === 0 || unfinishedRestores(this.#node.state.registry).some(({ id }) => id === change.id)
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
    if (this.#isRestoring) return invalid('a restore is unfinished: finish or abandon it before you create a keyspace')
    const restore = unfinishedRestores(this.#node.state.registry).find(({ name }) => name === change.name)
    if (restore !== undefined) return invalid(unfinishedKeyspaceText(restore))
    const id = change.id === undefined ? await this.#numbers.free() : ok(change.id)
    return id.ok ? ok({ ...created.value, id: id.value }) : id
  }
}
