import type { Env } from '../../common/env.js'
import { ok } from '../../common/result.js'
import { memberIdOf } from '../../pd/config.js'
import type { JoinAnswer } from '../../pd/group/membership.js'
import { attemptOf } from '../../transport/api.js'
import type { RpcChannel, RpcHandler } from '../../transport/api.js'
import { isSecretMismatch, wrongSecretHint } from '../../transport/auth/handshake.js'
import { withoutScheme } from '../config/fields.js'
import type { PdIdentity, PdIdentityKeeper } from './pd-identity.js'
import { StartupError } from '../process/startup-error.js'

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

const askAgainMs = 200
const answerMsMax = 1_000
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
  readonly #heard = new Map<string, number>()
  #token = 0
  /** A connection failed over the cluster secret since the last warning. */
  #isSecretWrong = false
  #saidAtMs = Number.NEGATIVE_INFINITY

  constructor(options: BootstrapOptions) {
    this.#options = options
  }

  /** The response to JoinMember while this member has no history. The request also reveals the sender's token. */
  readonly answer: RpcHandler<'JoinMember'> = ({ name, token }, respond) => {
    if (this.#token !== 0) this.#heard.set(name, token)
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
      for (;;) {
        const answers = await this.#ask(channels)
        const identity = this.#decide(fresh, answers)
        if (identity !== undefined) return await this.#born(identity)
        // Only the leader can admit this member, and it may not be among the configured addresses.
        const leader = answers
          .flatMap(answer => answer?.members ?? [])
          .find(member => member.isLeader)
          ?.clientUrls.map(withoutScheme)[0]
        const isNew = isJoining && leader !== undefined && !channels.some(channel => channel.address === leader)
        if (isNew) channels.push(this.#options.openChannel(leader))
        if (this.#options.isStopped())
          throw new StartupError('stopped', 'stopped while waiting for the other PD members')
        await new Promise<void>(resolve => {
          env.setTimer(askAgainMs, resolve)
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

  async #ask(channels: readonly RpcChannel[]): Promise<readonly (JoinAnswer | undefined)[]> {
    const { name, peerUrls, clientUrls, isJoining } = this.#options
    const question = { name, token: this.#token, peerUrls, clientUrls: clientUrls(), isJoining }
    return await Promise.all(
      channels.map(async channel => {
        const answer = await channel.call('JoinMember', question, attemptOf(answerMsMax))
        if (!answer.answered && isSecretMismatch(answer.failure.reason)) this.#isSecretWrong = true
        return answer.answered && answer.result.ok ? answer.result.value : undefined
      }),
    )
  }

  #decide(fresh: PdIdentity, answers: readonly (JoinAnswer | undefined)[]): PdIdentity | undefined {
    const { isJoining, members, name } = this.#options
    for (const answer of answers) {
      if (answer?.verdict === 'granted') {
        return {
          ...fresh,
          memberId: answer.memberId,
          founderIds: answer.founders,
          peers: answer.members.map(({ name: other, memberId, peerUrls }) => ({ name: other, memberId, peerUrls })),
        }
      }
      if (answer?.verdict === 'refused') throw new StartupError('memberRefused', answer.reason)
    }
    for (const answer of answers)
      if (answer !== undefined && answer.token !== 0) this.#heard.set(answer.name, answer.token)
    const isAgreed = answers.every(answer => answer?.verdict === 'fresh' || answer?.verdict === 'founder')
    const isEverybodyHeard = members.every(other => other === name || this.#heard.has(other))
    if (!isJoining && isAgreed && isEverybodyHeard) {
      return {
        ...fresh,
        memberId: memberIdOf(name),
        tokens: { ...Object.fromEntries(this.#heard), [name]: this.#token },
      }
    }
    this.#sayWhatIsMissing(answers)
    return undefined
  }

  #sayWhatIsMissing(answers: readonly (JoinAnswer | undefined)[]): void {
    const { env, others } = this.#options
    const nowMs = env.clock.monotonicMs()
    if (nowMs - this.#saidAtMs < logAgainMs) return
    // Members are usually started one after another, so the first attempt is not worth a warning.
    const isFirst = this.#saidAtMs === Number.NEGATIVE_INFINITY
    this.#saidAtMs = isFirst ? nowMs - logAgainMs + answerMsMax : nowMs
    if (isFirst) return
    const silent = others.filter((_address, at) => answers[at] === undefined)
    const hint = this.#isSecretWrong
      ? wrongSecretHint
      : silent.length > 0
        ? 'a member with an empty data folder waits until every other member has responded: start them'
        : (answers.find(answer => answer !== undefined && answer.reason !== '')?.reason ??
          'the PD cluster already exists, but has no leader to admit this member')
    this.#isSecretWrong = false
    env.log('warn', 'pd.waits-for-members', { silent: silent.join(','), hint })
  }
}
