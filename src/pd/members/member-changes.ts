import type { Random } from '../../common/env.js'
import type { ServerError } from '../../common/errors.js'
import { isMajority } from '../../common/quorum.js'
import { err, ok, type Result } from '../../common/result.js'
import type { Empty, Member, Requests } from '../../wire/messages.js'
import type { PdCommand } from '../core/commands.js'
import { priorityMax, priorityMin } from '../core/records.js'
import type { MemberNode } from '../member-node.js'

/** Founding members have 32-bit name hashes as ids. Random ids lie above that range, so the two never collide. */
export const drawMemberId = (random: Random): number =>
  2 ** 32 + random.below(2 ** 20) * 2 ** 30 + random.below(2 ** 30)

/** The member limit: five members, plus two replacements that are joining. */
const membersMax = 7
const namePattern = /^[^\s,=\p{C}]{1,128}$/u

type Respond<T> = (response: Result<T, ServerError>) => void
const invalid = (reason: string): ServerError => ({ kind: 'InvalidArgument', reason })
const busy = (reason: string): ServerError => ({ kind: 'ServerIsBusy', reason, backoffMs: 100 })
const namesOf = (members: readonly Member[]): string => members.map(member => member.name).join(', ')

/**
 * Adds and removes members, one at a time, and transfers leadership. Runs on the leader. A request succeeds only once the
 * change is complete. Until then it fails with ServerIsBusy or NotLeader, and the client's normal retries repeat it.
 */
export class MemberChanges {
  readonly #node: MemberNode
  #isProposing = false

  constructor(node: MemberNode) {
    this.#node = node
  }

  /** Adds a member, which votes once it has started and caught up. Until it starts, repeating the request returns the same id. */
  add(name: string, respond: Respond<{ readonly memberId: number }>): void {
    const members = this.#node.members().filter(member => member.role !== 'leaving')
    const known = members.find(member => member.name === name)
    if (known?.role === 'awaited') return respond(ok({ memberId: known.memberId }))
    if (known !== undefined)
      return respond(err(invalid(`PD has a member ${name} already; names in use: ${namesOf(members)}`)))
    if (!namePattern.test(name))
      return respond(err(invalid('a member name must have 1 to 128 characters, and no space, comma or =')))
    if (members.length >= membersMax)
      return respond(err(invalid(`PD allows ${membersMax} members at most: ${namesOf(members)}`)))
    const obstacle = this.#obstacle(members)
    if (obstacle !== undefined) return respond(err(obstacle))
    const memberId = drawMemberId(this.#node.env.random)
    this.#propose({ kind: 'addMember', member: { name, memberId, clientUrls: [], peerUrls: [] } }, error => {
      respond(error === undefined ? ok({ memberId }) : err(error))
    })
  }

  remove(memberId: number, respond: Respond<Empty>): void {
    const { state, group } = this.#node
    const members = this.#node.members()
    const member = members.find(one => one.memberId === memberId)
    const underWay = busy(`member ${memberId} is being removed`)
    if (state.retiredMembers.has(memberId))
      return respond(member === undefined && group.areMembersSettled ? ok({}) : err(underWay))
    if (member === undefined) return respond(err(this.#unknown(memberId)))
    const others = members.filter(one => one !== member)
    const obstacle =
      this.#obstacle(others) ??
      this.#quorumRefusal(
        member,
        others.filter(one => one.role === 'voter'),
      )
    if (obstacle !== undefined) return respond(err(obstacle))
    if (!member.isLeader)
      return this.#propose({ kind: 'removeMember', memberId }, error => {
        respond(err(error ?? underWay))
      })
    respond(err(this.#handOver(() => true)))
  }

  /** @returns undefined if that member is already the leader */
  transfer(memberId: number): ServerError | undefined {
    const node = this.#node
    if (memberId === node.memberId) return void node.preference.onChosen()
    const member = node.members().find(one => one.memberId === memberId)
    if (member === undefined) return this.#unknown(memberId)
    if (member.role !== 'voter')
      return invalid(`only a voter can lead PD; the role of ${member.name} is: ${member.role}`)
    const degradation = node.preference.degradationOf(memberId)
    if (degradation !== undefined && node.preference.degradationOf(node.memberId) === undefined)
      return busy(`${member.name} cannot lead PD now: ${degradation}`)
    return node.group.isAlive(memberId)
      ? this.#handOver(id => id === memberId)
      : busy(`${member.name} does not respond to the leader`)
  }

  setPriority({ memberId, priority }: Requests['SetLeaderPriority'], respond: Respond<Empty>): void {
    const node = this.#node
    const members = node.members()
    if (!Number.isInteger(priority) || priority < priorityMin || priority > priorityMax) {
      return respond(
        err(invalid(`a leader priority must be a whole number from ${priorityMin} to ${priorityMax}, not ${priority}`)),
      )
    }
    if (!members.some(one => one.memberId === memberId)) return respond(err(this.#unknown(memberId)))
    node.propose({ kind: 'leaderPriority', memberId, priority }, result => {
      if (result?.ok === true) node.preference.onPriorityChanged()
      respond(result === undefined ? err(node.notLeader()) : result.ok ? ok({}) : result)
    })
  }

  /** Hands over if this member is degraded and another is clearly better, or to a more suitable member once that is stable. */
  onTick(): void {
    const { group, preference, memberId, state, env, directory } = this.#node
    const isEligible = (id: number): boolean => !state.retiredMembers.has(id)
    preference.onTick()
    const relief = preference.relief(isEligible)
    if (relief !== undefined) {
      const reason = preference.degradationOf(memberId)
      env.log('warn', 'pd.leader-degraded', { reason, handsOverTo: directory.describe(relief).name })
      this.#handOver(id => id === relief)
      return group.resign()
    }
    const transferee = this.#node.isLeader && !this.#isProposing ? preference.successor() : undefined
    if (transferee === undefined || !isEligible(transferee)) return
    this.#handOver(id => id === transferee)
    preference.onHandOver()
    env.log('info', 'pd.leader-preferred', { member: directory.describe(transferee).name })
  }

  /**
   * Releases the unused TSO window before the transfer. Otherwise each new leader would start at the durable bound, seconds
   * ahead, and many transfers in a row would push timestamps far enough to expire locks and old versions early.
   */
  #handOver(isWanted: (memberId: number) => boolean): ServerError {
    const node = this.#node
    const { leadership } = node
    if (leadership !== undefined) node.propose({ kind: 'tsoRelease', fromMs: leadership.tso.release() }, () => {})
    node.group.handOver(isWanted)
    return node.notLeader()
  }

  #unknown(memberId: number): ServerError {
    return invalid(
      `PD has no member ${memberId}; it has ${this.#node
        .members()
        .map(one => `${one.memberId} (${one.name})`)
        .join(', ')}`,
    )
  }

  /** @param voters  the voters that would remain */
  #quorumRefusal({ name }: Member, voters: readonly Member[]): ServerError | undefined {
    if (voters.length === 0) return invalid(`${name} is the last voter of PD: let another member join first`)
    const silent = voters.filter(one => !this.#node.group.isAlive(one.memberId))
    if (isMajority(voters.length - silent.length, voters.length)) return undefined
    // Retryable: a new leader may not have heard from every member yet.
    return busy(`without ${name} no majority of PD would be reachable: start or remove ${namesOf(silent)} first`)
  }

  #obstacle(members: readonly Member[]): ServerError | undefined {
    const isChanging = this.#isProposing || members.some(one => one.role === 'leaving')
    return isChanging ? busy('another membership change is under way') : undefined
  }

  #propose(command: PdCommand, done: (error: ServerError | undefined) => void): void {
    this.#isProposing = true
    this.#node.propose(command, result => {
      this.#isProposing = false
      done(result === undefined ? this.#node.notLeader() : result.ok ? undefined : result.error)
    })
  }
}
