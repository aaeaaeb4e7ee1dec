import type { ServerError } from '../../common/errors.js'
import { type Result, err, ok } from '../../common/result.js'
import type { Client } from '../../common/flow/quota.js'
import type { Member, Requests, Responses } from '../../wire/messages.js'
import { drawMemberId, MemberChanges } from './member-changes.js'
import type { MemberNode } from '../member-node.js'

/**
 * The response to a member that starts with an empty data directory:
 *   fresh     the responder has no history either
 *   founder   the responder has a history, and founded the group together with this same directory
 *   granted   the group awaits the member, under the id in the response
 *   refused   the member cannot join, e.g. its name belongs to another directory; `reason` says what to do
 *   unsure    the responder has a history but cannot decide now; `members` may name the leader
 */
export type JoinVerdict = 'fresh' | 'founder' | 'granted' | 'refused' | 'unsure'
export type JoinResponse = Responses['JoinMember']
export type JoinRequest = Requests['JoinMember']

const activeBackoffMs = 500

const quoted = (urls: readonly string[]): string => urls.map(url => url.replace(/^[a-z]+:\/\//, '')).join(',')

/** Answers join requests and replaces members. Runs on members that already have a history. */
export class Membership {
  readonly #node: MemberNode
  readonly changes: MemberChanges
  /** The directory tokens of the members that this one founded the group with, by name. Empty in directories from older versions. */
  readonly #tokens: ReadonlyMap<string, number>
  readonly #own: { readonly name: string; readonly token: number }

  constructor(
    node: MemberNode,
    own: { readonly name: string; readonly token: number },
    tokens: ReadonlyMap<string, number>,
  ) {
    this.#node = node
    this.changes = new MemberChanges(node)
    this.#own = own
    this.#tokens = tokens
  }

  #verdict(verdict: JoinVerdict, more: Partial<JoinResponse> = {}): JoinResponse {
    return { verdict, reason: '', ...this.#own, memberId: 0, members: [], founders: [], ...more }
  }

  /** @param from  the caller, as described by its Hello */
  join(
    request: JoinRequest,
    respond: (response: Result<JoinResponse, ServerError>) => void,
    from: Client & { readonly features: bigint },
  ): void {
    const node = this.#node
    if (this.#tokens.get(request.name) === request.token) {
      respond(ok(this.#verdict('founder')))
      return
    }
    node.confirmLeadership(result => {
      if (result.ok) this.#admit(request, respond, from)
      else respond(ok(this.#verdict('unsure', { members: this.#reachable() })))
    }, from)
  }

  /** Decides on the leader whether the member may join. */
  #admit(...[request, respond, from]: Parameters<Membership['join']>): void {
    const node = this.#node
    const tooOld = node.leadership?.features.refusal(`member ${request.name}`, from.features, node.state)
    if (tooOld !== undefined) return respond(ok(this.#verdict('refused', { reason: tooOld })))
    const awaited = [...node.state.awaitedMembers.keys()].find(id => node.state.members.get(id)?.name === request.name)
    const member = awaited === undefined ? undefined : node.state.members.get(awaited)
    if (request.isJoining && !node.members().some(one => one.name === request.name)) {
      this.changes.add(request.name, added => {
        if (added.ok) return this.#admit(request, respond, from)
        const { error } = added
        const reason = 'reason' in error ? error.reason : ''
        respond(ok(this.#verdict(error.kind === 'InvalidArgument' ? 'refused' : 'unsure', { reason })))
      })
      return
    }
    if (member === undefined) {
      respond(ok(this.#refusal(request.name)))
      return
    }
    const peerUrls = request.peerUrls.length > 0 ? request.peerUrls : member.peerUrls
    node.propose(
      { kind: 'claimMember', token: request.token, member: { ...member, peerUrls, clientUrls: request.clientUrls } },
      result => {
        if (result === undefined) respond(ok(this.#verdict('unsure')))
        else if (!result.ok) respond(result)
        else if (result.value === 0) respond(ok(this.#refusal(request.name)))
        else
          respond(
            ok(
              this.#verdict('granted', {
                memberId: member.memberId,
                members: this.#reachable(),
                founders: node.founderIds,
              }),
            ),
          )
      },
    )
  }

  /** The members that a joining member may need to contact, even before it is in the Raft configuration. */
  #reachable(): readonly Member[] {
    return this.#node.members().filter(member => !this.#node.state.retiredMembers.has(member.memberId))
  }

  #refusal(name: string): JoinResponse {
    const members = this.#node.members()
    const pd = quoted(members.filter(member => member.name !== name).flatMap(member => member.clientUrls))
    const isKnown = members.some(member => member.name === name)
    const names = members.map(member => member.name).join(', ')
    return this.#verdict('refused', {
      reason: isKnown
        ? `the PD cluster of ${names} has a member ${name}, but that member's Raft state is not in this folder. ` +
          `Replace it:  karst ctl member replace ${name} --pd ${pd}  and start this one again with an empty --data-dir.`
        : `the PD cluster of ${names} (--pd ${pd}) has no member ${name}. To add it, start it with --join.`,
    })
  }

  /** The leader's part of `karst ctl member replace`. Until the replacement starts, repeating the request returns the same id. */
  replace(
    { name, peerUrls }: Requests['ReplaceMember'],
    respond: (response: Result<{ memberId: number }, ServerError>) => void,
  ): void {
    const node = this.#node
    const members = node.members().filter(member => !node.state.retiredMembers.has(member.memberId))
    const old = members.find(member => member.name === name)
    const refuse = (reason: string): void => {
      respond(err({ kind: 'InvalidArgument', reason }))
    }
    if (old === undefined)
      return refuse(`PD has no member ${name}; it has ${members.map(member => member.name).join(', ')}`)
    if (!peerUrls.every(url => /^(https?:\/\/)?[\w.:[\]-]{1,255}:\d{1,5}\/?$/.test(url))) {
      return refuse('a peer URL must be http://host:port')
    }
    if (node.state.awaitedMembers.get(old.memberId) === 0) return respond(ok({ memberId: old.memberId }))
    if (members.length === 1) {
      return refuse(`${name} is the only PD member, so it cannot be replaced`)
    }
    if (old.memberId === node.memberId)
      return refuse(`${name} is the PD leader and has its data. To replace it, stop it first.`)
    if (node.group.isRecentlyActive(old.memberId)) {
      const reason = `${name} is running, or was a moment ago. Stop it first; replacing it discards its Raft state`
      return respond(err({ kind: 'ServerIsBusy', reason, backoffMs: activeBackoffMs }))
    }
    const memberId = drawMemberId(node.env.random)
    const member = { name, memberId, clientUrls: [], peerUrls: peerUrls.length > 0 ? peerUrls : old.peerUrls }
    node.propose({ kind: 'replaceMember', oldId: old.memberId, member }, result => {
      if (result === undefined) respond(err(node.notLeader()))
      else if (!result.ok) respond(result)
      else respond(ok({ memberId }))
    })
  }
}
