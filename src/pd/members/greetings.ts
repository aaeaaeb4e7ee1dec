import { storeId, type StoreId } from '../../common/ids.js'
import { ConditionTracker } from '../../meta/condition-tracker.js'
import { knownConditions, type Condition } from '../../meta/conditions.js'
import { ok } from '../../common/result.js'
import { anyMember, expecting, type RpcChannel, type RpcHandler } from '../../transport/api.js'
import type { Requests, Responses } from '../../wire/messages.js'
import type { MemberNode } from '../member-node.js'
import { roundTripMsMax } from '../group/raft-group.js'

const greetMs = 1_000
/** How long a member counts as reachable after a store's search. A store stops searching once it has a tunnel to the leader. */
const reachedMs = 30_000
/** A member without a leader logs that after this long, and then repeatedly. */
const isolationMs = { first: 15_000, again: 60_000 }
const silent = 'does not respond'
const displaced = 'has left its address to another member'

function seenText(response: Responses['GreetMember'] | undefined, expectedId: number, ownId: number): string {
  if (response === undefined) return silent
  if (response.memberId !== expectedId) return displaced
  return response.members.some(({ memberId }) => memberId === ownId) ? 'responds' : 'does not list this member'
}

/**
 * A message that members exchange once a second outside Raft. It carries what Raft cannot: a member's new address, that a
 * member was removed while it was down, and that stores cannot reach the leader although its followers can. It also
 * measures the distance to each member, and whether the connection is stable.
 */
export class Greetings {
  readonly #node: MemberNode
  readonly #openChannel: ((url: string) => RpcChannel) | undefined
  readonly #channels = new Map<number, { readonly url: string; readonly channel: RpcChannel }>()
  readonly #searching = new Set<StoreId>()
  /** When each member last reported that stores ask it for the leader. */
  readonly #reachedAtMs = new Map<number, number>()
  /** The outcome of the last greeting to each member. */
  readonly #lastSeen = new Map<number, string>()
  /** Since when this member has had no leader, and when that is logged next. */
  #isolation: { readonly sinceMs: number; dueMs: number } | undefined
  readonly #detect: () => readonly Condition[]
  readonly #conditions = new ConditionTracker()
  #dueMs = 0
  /** The monotonic time at which this member learned that it was removed. */
  removedAtMs: number | undefined

  /** @param openChannel  if undefined, this member answers greetings but sends none */
  constructor(
    node: MemberNode,
    openChannel: ((url: string) => RpcChannel) | undefined,
    detect: () => readonly Condition[] = () => [],
  ) {
    this.#node = node
    this.#detect = detect
    this.#openChannel = openChannel
  }

  get #nowMs(): number {
    return this.#node.env.clock.monotonicMs()
  }

  /** Called when a store asks this member for the leader. */
  onSearch(nodeId: number, isForwarded = false): void {
    const { leadership, state } = this.#node
    if (!state.stores.has(storeId(nodeId))) return
    if (leadership === undefined) this.#searching.add(storeId(nodeId))
    else leadership.lockout.onContact(storeId(nodeId), this.#nowMs, isForwarded)
  }

  readonly handler: RpcHandler<'GreetMember'> = ({ peerUrls, searchingStoreIds }, respond, { nodeId }) => {
    const { memberId, state, group, directory, isLeader, preference } = this.#node
    const members = this.#node.members()
    const isRetired = state.retiredMembers.has(nodeId)
    const isOut = isRetired && !members.some(member => member.memberId === nodeId)
    if (!isOut && nodeId !== memberId) directory.setPeerUrls(nodeId, peerUrls)
    const machineNames = directory.machineNames.get(memberId)
    respond(
      ok({
        memberId,
        members,
        machineNames,
        conditions: this.#conditions.reported,
        isRemoved: isOut && isLeader && group.areMembersSettled,
        ...preference.report(),
      }),
    )
    if (!isRetired) this.#onSearches(nodeId, searchingStoreIds)
  }

  #onSearches(at: number, stores: readonly StoreId[]): void {
    const { leadership, state, group, env, preference } = this.#node
    if (leadership === undefined) return
    const { lockout } = leadership
    for (const store of stores) if (state.stores.has(store)) lockout.searches(store, this.#nowMs)
    if (stores.length > 0) this.#reachedAtMs.set(at, this.#nowMs)
    const isReached = (id: number): boolean => this.#nowMs - (this.#reachedAtMs.get(id) ?? -Infinity) < reachedMs
    if (!lockout.isMajority(this.#nowMs) || !group.handOver(isReached)) return
    preference.onLockedOut()
    env.log('warn', 'pd.stores-locked-out', { stores: lockout.count(this.#nowMs), handsOverTo: group.transferee })
  }

  onTick(): void {
    if (this.#nowMs < this.#dueMs) return
    this.#dueMs = this.#nowMs + greetMs
    const { memberId, directory, preference } = this.#node
    preference.sampleEventLoop()
    this.#conditions.poll(this.#detect(), greetMs)
    directory.conditions.set(memberId, this.#conditions.reported)
    const others = new Set([...this.#node.members().map(member => member.memberId), ...directory.listedIds])
    others.delete(memberId)
    for (const id of this.#channels.keys()) if (!others.has(id)) this.#hangUp(id)
    const request = { peerUrls: directory.describe(memberId).peerUrls, searchingStoreIds: [...this.#searching] }
    this.#searching.clear()
    for (const id of others) this.#greet(id, request)
    this.#reportIsolation(others)
  }

  /**
   * A member cannot learn of its removal if all the members that it knows have left too, or have no leader. It cannot tell that from an
   * outage either, so it keeps running and logs what it sees.
   */
  #reportIsolation(others: ReadonlySet<number>): void {
    const { group, directory, env } = this.#node
    for (const id of this.#lastSeen.keys()) if (!others.has(id)) this.#lastSeen.delete(id)
    if (group.leaderId !== 0 || this.#isolation === undefined)
      this.#isolation = { sinceMs: this.#nowMs, dueMs: this.#nowMs + isolationMs.first }
    if (this.#nowMs < this.#isolation.dueMs || this.removedAtMs !== undefined) return
    this.#isolation.dueMs = this.#nowMs + isolationMs.again
    const members = [...others].map(
      id =>
        `${directory.describe(id).name} at ${directory.urlOf(id) ?? 'no address'} ${this.#lastSeen.get(id) ?? silent}`,
    )
    env.log('warn', 'pd.member-isolated', {
      seconds: Math.round((this.#nowMs - this.#isolation.sinceMs) / 1_000),
      members: members.join('; '),
      hint: 'it has no leader. If `karst ctl member` on the running cluster does not list it, it was removed: stop it',
    })
  }

  #greet(id: number, request: Requests['GreetMember']): void {
    const { directory, preference, group, env } = this.#node
    const url = directory.urlOf(id)
    const channel = this.#dial(id)
    if (url === undefined || channel === undefined) return
    const sentAtMs = this.#nowMs
    // A late response counts as an interruption, but is still awaited: it shows that the distance has grown.
    const late = env.setTimer(greetMs + group.slackMs, () => {
      preference.onLost(id)
    })
    channel.send('GreetMember', request, { timeoutMs: roundTripMsMax }, response => {
      late.cancel()
      const value = response.answered && response.result.ok ? response.result.value : undefined
      if (value?.memberId === id) preference.onResponse(id, this.#nowMs - sentAtMs, value)
      else preference.onLost(id)
      this.#lastSeen.set(id, seenText(value, id, this.#node.memberId))
      if (!response.answered) return directory.failed(id, url)
      if ((value?.memberId ?? channel.remoteId) !== id) channel.redial?.(`the address should lead to member ${id}`)
      // The member is reachable, but it is still starting.
      if (!response.result.ok) return
      const { memberId, members, isRemoved } = response.result.value
      // A later member may have taken the address. Its list still counts: it may be our only way to find the current members.
      if (memberId !== id) directory.failed(id, url)
      else {
        directory.machineNames.set(id, response.result.value.machineNames ?? [])
        directory.conditions.set(id, knownConditions(response.result.value.conditions))
      }
      if (members.some(member => member.isLeader)) directory.listed(members)
      else directory.mentioned(members)
      if (!isRemoved || this.removedAtMs !== undefined) return
      this.removedAtMs = this.#nowMs
      env.log('warn', 'pd.member-removed', { by: directory.describe(memberId).name, hint: 'it exits in a few seconds' })
    })
  }

  /** A channel to the member's current best-known address, unless another member responded there last. */
  channelTo(id: number): RpcChannel | undefined {
    return this.#lastSeen.get(id) === displaced ? undefined : this.#dial(id)
  }

  /** The channel accepts any member, because a later one at the address can list the current members. */
  #dial(id: number): RpcChannel | undefined {
    const url = this.#node.directory.urlOf(id)
    if (this.#channels.get(id)?.url !== url) {
      this.#hangUp(id)
      if (url !== undefined && this.#openChannel !== undefined)
        this.#channels.set(id, { url, channel: expecting(anyMember, this.#openChannel(url)) })
    }
    return this.#channels.get(id)?.channel
  }

  #hangUp(id: number): void {
    this.#channels.get(id)?.channel.close()
    this.#channels.delete(id)
  }

  close(): void {
    for (const id of this.#channels.keys()) this.#hangUp(id)
  }
}
