/** Finds out which numbers of keyspaces have data, on PD's leader. */
import type { ServerError } from '../../common/errors.js'
import { err, ok, type Result } from '../../common/result.js'
import { grantsOf } from '../../meta/grants.js'
import { keyspaceIdMax, keyspaceRanges, keyspacesOf } from '../../meta/keyspaces.js'
import type { MemberNode } from '../../pd/member-node.js'
import type { RegistryService } from './registry-service.js'

/** The search for a free number checks this many at first, and four times as many in each further round. */
const probedFirst = 1
const probedMax = 256
const invalid = (reason: string): Result<never, ServerError> => err({ kind: 'InvalidArgument', reason })
const busy = (reason: string): Result<never, ServerError> => err({ kind: 'ServerIsBusy', reason, backoffMs: 200 })

export class KeyspaceNumbers {
  readonly #node: MemberNode
  readonly #registry: RegistryService
  /** Every lower number has a record, or was taken or had data when this object checked. */
  #lowestFree = 1

  constructor(node: MemberNode, registry: RegistryService) {
    this.#node = node
    this.#registry = registry
  }

  /** Those of the numbers in which a store has a row, an old version or a lock. */
  async used(ids: readonly number[]): Promise<Result<ReadonlySet<number>, ServerError>> {
    const used = new Set<number>()
    for (let at = 0; at < ids.length; at += probedMax) {
      const found = await this.#usedOf(ids.slice(at, at + probedMax))
      if (!found.ok) return found
      for (const id of found.value) used.add(id)
    }
    return ok(used)
  }

  /** The lowest number without a record, a grant or data. Clients may use any number without a name, so only the stores know of data. */
  async free(isTaken: (id: number) => boolean = () => false): Promise<Result<number, ServerError>> {
    const keyspaces = keyspacesOf(this.#node.state.registry)
    const grants = grantsOf(this.#node.state.registry)
    for (let count = probedFirst; ; count = Math.min(probedMax, 4 * count)) {
      const ids: number[] = []
      for (let id = this.#lowestFree; id <= keyspaceIdMax && ids.length < count; id++)
        if (keyspaces.byId(id) === undefined && grants.accessTo(id) === undefined && !isTaken(id)) ids.push(id)
      if (ids.length === 0) return invalid(`all ${keyspaceIdMax} numbers of keyspaces are in use`)
      const used = await this.#usedOf(ids)
      if (!used.ok) return used
      const free = ids.find(id => !used.value.has(id))
      this.#lowestFree = free ?? ids.at(-1)! + 1
      if (free !== undefined) return ok(free)
    }
  }

  /** Queries all stores. The result counts only if the leader of every region of these keyspaces has responded. */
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
