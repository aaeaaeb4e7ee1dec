/** PD's requests for named keyspaces (docs/design/keyspaces.md). The HTTP and gRPC APIs are translations of these. */
import { grantChange, grantedNames, grantsOf } from '../../meta/grants.js'
import { guardChange } from '../../meta/guards.js'
import { keyspaceChange, keyspaceIdMax, keyspaceRanges, keyspacesOf } from '../../meta/keyspaces.js'
import type { Keyspace, Keyspaces } from '../../meta/keyspaces.js'
import type { ServerError } from '../../common/errors.js'
import { restoreRecordKey } from '../../meta/files/restore-record.js'
import { err, ok } from '../../common/result.js'
import type { Result } from '../../common/result.js'
import { changedKeyspace, createdKeyspace } from '../../pd/core/keyspace-rules.js'
import type { MemberNode } from '../../pd/member-node.js'
import type { HandlersOf } from '../../transport/api.js'
import type { Requests, Responses, RpcResult } from '../../wire/messages.js'
import { senderText } from '../../meta/sender.js'
import type { RegistryService } from './registry-service.js'

type Change = Requests['ChangeKeyspace']

const pageMax = 1_000
/** The search for a free number checks this many at first, and four times as many in each further round. */
const probedFirst = 1
const probedMax = 256
const invalid = (reason: string): Result<never, ServerError> => err({ kind: 'InvalidArgument', reason })
const busy = (reason: string): Result<never, ServerError> => err({ kind: 'ServerIsBusy', reason, backoffMs: 200 })

function pageOf(keyspaces: Keyspaces, { name, startId, limit }: Requests['ListKeyspaces']): Responses['ListKeyspaces'] {
  if (name !== undefined) return { keyspaces: [keyspaces.byName(name) ?? []].flat(), nextId: undefined }
  const rest = keyspaces.all.filter(({ id }) => id >= startId)
  const count = Math.min(limit || pageMax, pageMax)
  return { keyspaces: rest.slice(0, count), nextId: rest[count]?.id }
}

export class KeyspaceService {
  readonly #node: MemberNode
  readonly #registry: RegistryService
  /** Every lower number has a record, or had data when this member looked. */
  #lowestFree = 1

  constructor(node: MemberNode, registry: RegistryService) {
    this.#node = node
    this.#registry = registry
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
    if (change.action === 'beginRemoval') {
      const obstacle = await this.#removalObstacle(change)
      if (obstacle !== undefined) return obstacle
    }
    const made: { keyspace?: Keyspace; isNew?: boolean } = {}
    const delivered = await this.#registry.change(async registry => {
      const keyspaces = keyspacesOf(registry)
      const planned = await this.#plan(keyspaces, change)
      if (!planned.ok) return planned
      const keyspace = (made.keyspace = planned.value)
      made.isNew = keyspace !== keyspaces.byId(keyspace.id)
      if (!made.isNew) return ok([])
      const tenants = keyspace.state === 'removed' ? grantedNames(registry, keyspace.id) : []
      const withdrawn = tenants.map(name => grantChange(name, keyspace.id, undefined))
      const unguarded =
        keyspace.state === 'removed' ? [{ ...guardChange(keyspace.id, undefined), value: undefined }] : []
      return ok([keyspaceChange(keyspace), ...withdrawn, ...unguarded])
    })
    if (!delivered.ok) return delivered
    const keyspace = made.keyspace!
    const { name, id, state } = keyspace
    if (made.isNew === true) this.#node.env.log('info', 'pd.keyspace-changed', { name, id, state, by })
    return ok({ keyspace, unconfirmedStoreIds: delivered.value.unconfirmed })
  }

  get #isRestoring(): boolean {
    return (this.#node.state.etcd.history.get(restoreRecordKey)?.value.length ?? 0) > 0
  }

  /** A store that still served the keyspace could write to it behind the deletion. */
  async #removalObstacle(change: Change): Promise<Result<never, ServerError> | undefined> {
    const delivered = await this.#registry.change(registry => {
      const changed = changedKeyspace(keyspacesOf(registry), change, 0)
      return changed.ok ? ok([]) : invalid(changed.error)
    })
    if (!delivered.ok) return delivered
    if (this.#isRestoring) return invalid('a restore is unfinished: finish or abandon it before you remove a keyspace')
    const { unconfirmed } = delivered.value
    return unconfirmed.length === 0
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
    const obstacle = leadership.obstacleTo('registry')
    if (obstacle !== undefined) return err(obstacle)
    if (this.#isRestoring) return invalid('a restore is unfinished: finish or abandon it before you create a keyspace')
    const id = change.id === undefined ? await this.#freeNumber(keyspaces) : ok(change.id)
    return id.ok ? ok({ ...created.value, id: id.value }) : id
  }

  /** The lowest number without a record, a grant or data. Clients may use any number without a name, so only the stores know of data. */
  async #freeNumber(keyspaces: Keyspaces): Promise<Result<number, ServerError>> {
    const grants = grantsOf(this.#node.state.registry)
    for (let count = probedFirst; ; count = Math.min(probedMax, 4 * count)) {
      const ids: number[] = []
      for (let id = this.#lowestFree; id <= keyspaceIdMax && ids.length < count; id++)
        if (keyspaces.byId(id) === undefined && grants.accessTo(id) === undefined) ids.push(id)
      if (ids.length === 0) return invalid(`all ${keyspaceIdMax} numbers of keyspaces are in use`)
      const used = await this.#usedOf(ids)
      if (!used.ok) return used
      const free = ids.find(id => !used.value.has(id))
      this.#lowestFree = free ?? ids.at(-1)! + 1
      if (free !== undefined) return ok(free)
    }
  }

  /** Asks all stores. The result counts only if the leader of every region of these keyspaces has responded. */
  async #usedOf(ids: readonly number[]): Promise<Result<ReadonlySet<number>, ServerError>> {
    const responses = await this.#registry.callStores('SurveyKeyspaces', { ids, subject: 'use' })
    const { leadership } = this.#node
    if (leadership === undefined) return err(this.#node.notLeader())
    for (const { start, end } of ids.flatMap(keyspaceRanges)) {
      const regions = leadership.tree.scan(start, end, Infinity)
      const isCovered =
        regions.every(({ start: from }, at) => at === 0 || regions[at - 1]!.end === from) &&
        leadership.tree.byKey(start) !== undefined &&
        leadership.tree.previous(end) !== undefined
      if (!isCovered || regions.some(({ leaderStore }) => leaderStore === undefined || !responses.has(leaderStore)))
        return busy(`cannot check that keyspace ${ids[0]} has no data, because a region's leader does not respond`)
    }
    return ok(new Set([...responses.values()].flatMap(({ usedIds }) => usedIds)))
  }
}
