import type { Env } from '../../common/env.js'
import { ok } from '../../common/result.js'
import { memberIdOf } from '../../pd/config.js'
import type { JoinResponse } from '../../pd/members/membership.js'
import { withoutScheme } from '../../runtime/network/advertise.js'
import { attemptOf, type RpcChannel, type RpcHandler } from '../../transport/api.js'
import { wrongSecretHint } from '../../transport/auth/handshake.js'
import type { PdIdentity, PdIdentityKeeper } from '../../datadir/pd-identity.js'
import { StartupError } from '../../runtime/process/startup-error.js'

export interface BootstrapOptions {
  readonly env: Env
  readonly name: string
  readonly keeper: PdIdentityKeeper
  /** The names of all members. A sole member founds its cluster at once. */
  readonly members: readonly string[]
  /** An address of each other member. */
  readonly others: readonly string[]
  /** Join an existing group instead of founding one. */
  readonly isJoining: boolean
  readonly clientUrls: () => readonly string[]
  readonly peerUrls: readonly string[]
  readonly openChannel: (address: string) => RpcChannel
  readonly isStopped: () => boolean
}

const retryMs = 200
/** A waiting member dials the others again after this many rounds, because their names may have led to the wrong nodes. */
const redialRounds = 25
const responseMsMax = 1_000
const logAgainMs = 10_000

/**
 * Decides whether and how an empty data folder becomes a PD member. The danger is a member that has lost its folder, and with
 * it the votes, ids and timestamps that it promised. So a new folder generates a token, persists it before sending it, and
 * takes no part until the others have responded:
 *
 *   all others are new too, or founded the group knowing this token    found the group, and keep all their tokens
 *   the leader awaits this name, or adds it (--join)                   join under the new id
 *   the leader knows another folder under this name                    exit, and explain how to replace the member
 *   anything else, including no response                               wait
 *
 * Why no member votes twice under one id: a founder has heard from every other founder, and keeps their tokens. A vote matters
 * only if it elects a leader, so both voter and leader are founders, and the leader has the voter's token. If the voter's
 * folder is lost, the next one has a different token, and the leader does not accept it. If all folders but one are lost, the
 * survivor refuses all the others. If all are lost, the result is a new cluster, which stores refuse by its id.
 *
 * Founding a group therefore needs all members to be up. Replacing a member needs only the leader.
 */
export class MemberBootstrap {
  readonly #options: BootstrapOptions
  readonly #tokens = new Map<string, number>()
  #token = 0
  /** A connection failed over the cluster secret since the last warning. */
  #isSecretWrong = false
  #loggedAtMs = Number.NEGATIVE_INFINITY

  constructor(options: BootstrapOptions) {
    this.#options = options
  }

  /** The response to JoinMember while this member has no history. The request also reveals the sender's token. */
  readonly handler: RpcHandler<'JoinMember'> = ({ name, token }, respond) => {
    if (this.#token !== 0) this.#tokens.set(name, token)
    respond(
      ok({
        verdict: this.#token === 0 ? 'unsure' : 'fresh',
        reason: '',
        name: this.#options.name,
        token: this.#token,
        memberId: 0,
        members: [],
        founders: [],
      }),
    )
  }

  /** @throws StartupError */
  async run(draft: PdIdentity | undefined): Promise<PdIdentity> {
    const { env, name, members, keeper, others, isJoining } = this.#options
    const token = draft?.token ?? 1 + env.random.below(2 ** 26) * 2 ** 26 + env.random.below(2 ** 26)
    const fresh: PdIdentity = { format: 1, name, memberId: 0, members, token }
    if (others.length === 0 && !isJoining)
      return await this.#born({ ...fresh, memberId: memberIdOf(name), tokens: { [name]: token } })
    if (draft === undefined) await keeper.save(fresh)
    this.#token = token
    const channels = others.map(address => this.#options.openChannel(address))
    try {
      for (let round = 1; ; round++) {
        if (round % redialRounds === 0) for (const channel of channels) channel.redial?.('the members have not agreed')
        const responses = await this.#requestJoin(channels)
        const identity = this.#decide(fresh, responses)
        if (identity !== undefined) return await this.#born(identity)
        // Only the leader can admit this member, and it may not be among the configured addresses.
        const leader = responses
          .flatMap(response => response?.members ?? [])
          .find(member => member.isLeader)
          ?.clientUrls.map(withoutScheme)[0]
        const isNew = isJoining && leader !== undefined && !channels.some(channel => channel.address === leader)
        if (isNew) channels.push(this.#options.openChannel(leader))
        if (this.#options.isStopped())
          throw new StartupError('stopped', 'stopped while waiting for the other PD members')
        await new Promise<void>(resolve => {
          env.setTimer(retryMs, resolve)
        })
      }
    } finally {
      for (const channel of channels) channel.close()
    }
  }

  async #born(identity: PdIdentity): Promise<PdIdentity> {
    await this.#options.keeper.save(identity)
    this.#options.env.log('info', 'pd.member-id', { member: identity.name, id: identity.memberId })
    return identity
  }

  async #requestJoin(channels: readonly RpcChannel[]): Promise<readonly (JoinResponse | undefined)[]> {
    const { name, peerUrls, clientUrls, isJoining } = this.#options
    const request = { name, token: this.#token, peerUrls, clientUrls: clientUrls(), isJoining }
    const responses = await Promise.all(
      channels.map(channel => channel.call('JoinMember', request, attemptOf(responseMsMax))),
    )
    // A founder needs every other member. A joining member needs only one, whatever runs at the other addresses.
    const mayGoOn = isJoining && responses.some(response => response.answered)
    return responses.map((response, at) => {
      if (response.answered) return response.result.ok ? response.result.value : undefined
      const { refusal, reason } = response.failure
      if (refusal === 'TooOld' && !mayGoOn)
        throw new StartupError('clusterTooOld', `at ${channels[at]!.address}, ${reason}`)
      if (refusal === 'WrongSecret') this.#isSecretWrong = true
      return undefined
    })
  }

  #decide(fresh: PdIdentity, responses: readonly (JoinResponse | undefined)[]): PdIdentity | undefined {
    const { isJoining, members, name } = this.#options
    for (const response of responses) {
      if (response?.verdict === 'granted') {
        return {
          ...fresh,
          memberId: response.memberId,
          founderIds: response.founders,
          peers: response.members.map(({ name: other, memberId, peerUrls }) => ({ name: other, memberId, peerUrls })),
        }
      }
      if (response?.verdict === 'refused') throw new StartupError('memberRefused', response.reason)
    }
    for (const response of responses)
      if (response !== undefined && response.token !== 0) this.#tokens.set(response.name, response.token)
    const isAgreed = responses.every(response => response?.verdict === 'fresh' || response?.verdict === 'founder')
    const haveAllResponded = members.every(other => other === name || this.#tokens.has(other))
    if (!isJoining && isAgreed && haveAllResponded) {
      return {
        ...fresh,
        memberId: memberIdOf(name),
        tokens: { ...Object.fromEntries(this.#tokens), [name]: this.#token },
      }
    }
    this.#logWhatIsMissing(responses)
    return undefined
  }

  #logWhatIsMissing(responses: readonly (JoinResponse | undefined)[]): void {
    const { env, others } = this.#options
    const nowMs = env.clock.monotonicMs()
    if (nowMs - this.#loggedAtMs < logAgainMs) return
    // Members are usually started one after another, so the first attempt is not worth a warning.
    const isFirst = this.#loggedAtMs === Number.NEGATIVE_INFINITY
    this.#loggedAtMs = isFirst ? nowMs - logAgainMs + responseMsMax : nowMs
    if (isFirst) return
    const silent = others.filter((_address, at) => responses[at] === undefined)
    const hint = this.#isSecretWrong
      ? wrongSecretHint
      : silent.length > 0
        ? 'a member with an empty data folder waits until every other member has responded: start them'
        : (responses.find(response => response !== undefined && response.reason !== '')?.reason ??
          'the PD cluster already exists, but has no leader to admit this member')
    this.#isSecretWrong = false
    env.log('warn', 'pd.waits-for-members', { silent: silent.join(','), hint })
  }
}
