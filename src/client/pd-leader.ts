import type { Env, LogFields, Timer } from '../common/env.js'
import { RoundTrip } from '../common/cluster/round-trip.js'
import { refusesCertificate, type DialRefusal } from '../common/errors.js'
import { memberRefreshMs, type WallSample } from '../pd/api.js'
import {
  anyMember,
  expecting,
  memberRef,
  type CallFailure,
  type CallResult,
  type NodeRef,
  type RpcChannel,
} from '../transport/api.js'
import type { Member, Responses, RpcResult, StoreMeta } from '../wire/messages.js'
import { Detour, type OpenTunnel } from './routing/detour.js'

export interface PdLeaderOptions {
  readonly env: Env
  /** The client addresses of any members, as `host:port` or URLs. The others are discovered. */
  readonly addresses: readonly string[]
  /**
   * Addresses from `onMembers` in an earlier run. They are tried if `addresses` yields no cluster, and trusted only for this cluster id.
   */
  readonly remembered?: { readonly clusterId: bigint; readonly addresses: readonly string[] } | undefined
  /** Called with the client addresses of all members whenever the leader lists them. */
  readonly onMembers?: (addresses: readonly string[]) => void
  /** Called once per address. The client closes the channels that it opened. */
  readonly channelFor: (address: string) => RpcChannel
  /** Lets the client reach the leader through another member. Default: it does not. */
  readonly openTunnel?: OpenTunnel | undefined
  /**
   * The channels prove the cluster secret, so all requests may go through a tunnel. A PD that is too old causes a PdUnavailableError
   * with that refusal, and no UnsupportedError.
   */
  readonly isNode?: boolean
  /** The timeout of a first attempt, beyond the time that the last response took. It doubles on expiry. Default 3 s. */
  readonly attemptMs?: number
  /**
   * Called whenever a leader is found, even the same one as before: it may have restarted and lost its region and liveness
   * state. Stores then send all their heartbeats.
   */
  readonly onLeaderFound?: (address: string) => void
  /** How often an idle client checks its connection, and searches for the leader if it is down. Default: only a request every 5 s. */
  readonly reconnectMs?: number
  /** The highest PD generation seen so far. A PD with a lower one has been replaced, and is ignored. */
  readonly generation?: number
  /** Called when a higher generation is seen, i.e. PD has been rebuilt. */
  readonly onGeneration?: (generation: number) => void
}

/** The timeout of a request to one member, and its limit if the dial or the distance extends it. */
const requestMs = 1_000
export const searchMsMax = 3_000
const requestOptions = { timeoutMs: requestMs, limitMs: searchMsMax }
/**
 * How long a search waits for the other members after the first response, so that a dead one does not delay it. Later responses
 * still count.
 */
const searchGraceMs = 20
/** If requests are pending and the leader has not responded for this long, the other members are asked who leads. */
const silentMsMax = 500
const silentAgainMs = 200
/** The samples needed before the round-trip time to PD is reported, because a process's first requests are slow at any distance. */
const samplesMin = 3
/** PD counts as overloaded for this long after a refusal. */
const overloadMs = 3_000
/** A recurring warning is logged at most this often. */
const warnAgainMs = 30_000

/** `http://host:port/` → `host:port` */
export const addressOf = (url: string): string => url.replace(/^[a-z]+:\/\//, '').replace(/\/.*$/, '')

const ownersOf = (members: readonly Member[], address: string): Member[] =>
  members.filter(({ clientUrls }) => clientUrls.map(addressOf).includes(address))

/** Whom to expect at a client address. One that several members advertise belongs to a load balancer. */
export function memberAt(members: readonly Member[], address: string): NodeRef {
  const owners = ownersOf(members, address)
  return owners.length === 1 ? memberRef(owners[0]!.memberId) : anyMember
}

/** Why an address has not responded as a PD member. */
type Failure = Pick<CallFailure, 'kind' | 'reason' | 'refusal'>

/** @returns undefined if a PD member has responded */
function failureOf(response: CallResult<'GetMembers'>): Failure | undefined {
  if (!response.answered) return response.failure
  return !response.result.ok && response.result.error.kind === 'Unimplemented'
    ? { kind: 'Refused', reason: "it is a peer port of PD: use PD's client port, 2379 by default" }
    : undefined
}

/** A server whose release is too old for this client. */
export interface OldServer {
  readonly address: string
  readonly reason: string
  /** No other address is worth waiting for. */
  readonly isFinal: boolean
}

/** A client's view of PD: the members' addresses, and the current leader. */
export class PdLeader {
  readonly #env: Env
  readonly #options: PdLeaderOptions
  readonly #channels = new Map<string, RpcChannel>()
  readonly #detours = new Map<string, Detour>()
  readonly #roundTrip = new RoundTrip()
  #samples = 0
  forwardedRequests = 0
  historyMark: number | undefined
  wallSample: WallSample | undefined
  /** How long the latest response of the leader took. */
  lastResponseMs = 0
  #addresses: readonly string[]
  #leader: string | undefined
  /** The leader that last failed. It is followed again only if it names itself: other members name a dead leader until an election. */
  #failedLeader: string | undefined
  #clusterId = 0n
  #generation: number
  #warnedOtherAtMs = Number.NEGATIVE_INFINITY
  #search: Promise<boolean> | undefined
  /** The members that responded to the last search, with or without a leader. */
  #answering = new Set<string>()
  /** Set when a member rejected this node's cluster secret or TLS failed, until a member responds. */
  #authFailure: { readonly text: string; readonly refusal: DialRefusal } | undefined
  /** Why each address that is not a responding member failed in the last search. */
  readonly #failures = new Map<string, Failure>()
  #refusal: { readonly reason: string; readonly atMs: number } | undefined
  #hasSearched = false
  #requestsOpen = 0
  #responseCount = 0
  #silenceTimer: Timer | undefined
  #refreshTimer: Timer | undefined
  #reconnectTimer: Timer | undefined
  #isClosed = false

  /** @throws Error if no address is given */
  constructor(options: PdLeaderOptions) {
    this.#options = options
    this.#env = options.env
    this.#generation = options.generation ?? 0
    this.#addresses = [...new Set(options.addresses.map(addressOf))]
    if (this.#addresses.length === 0) throw new Error('no PD address was given')
  }

  get clusterId(): bigint {
    return this.#clusterId
  }
  /** Undefined until `find` has found a leader. */
  get address(): string | undefined {
    return this.#leader
  }
  get #nowMs(): number {
    return this.#env.clock.monotonicMs()
  }

  get isResolving(): boolean {
    return [...this.#channels.values()].some(channel => channel.isResolving === true)
  }
  /** Whether a leader has ever responded to a request. */
  get wasReached(): boolean {
    return this.#responseCount > 0
  }

  get roundTripMs(): number | undefined {
    return this.#samples < samplesMin ? undefined : this.#roundTrip.ms
  }

  get overload(): string | undefined {
    const refusal = this.#refusal
    return refusal !== undefined && this.#nowMs - refusal.atMs < overloadMs ? refusal.reason : undefined
  }

  /** Records that the leader has refused a request for overload. */
  onOverload(reason: string): void {
    this.#refusal = { reason: `ServerIsBusy: ${reason}`, atMs: this.#nowMs }
  }

  /** The code of `whyNone`, if it has one. */
  get dialRefusal(): DialRefusal | undefined {
    return this.#authFailure?.refusal
  }

  get certificateRefusal(): string | undefined {
    return refusesCertificate(this.#authFailure?.refusal) && this.#answering.size === 0
      ? this.#authFailure!.text
      : undefined
  }

  /**
   * Set if no address leads to a usable member, and at least half lead to members that are too old. Fewer may be left over from an
   * upgrade. The others may be restarting, so a client that has known the cluster keeps trying them. One that has not waits only for
   * those that may be slow.
   */
  get oldServer(): OldServer | undefined {
    if (this.#leader !== undefined) return undefined
    const isNew = this.#clusterId === 0n
    const addresses = [...new Set([...this.#addresses, ...((isNew && this.#options.remembered?.addresses) || [])])]
    const failures = addresses.map(address => this.#failures.get(address))
    const old = failures.flatMap((failure, at) => (failure?.refusal === 'TooOld' ? at : []))
    if (2 * old.length < addresses.length || failures.includes(undefined)) return undefined
    const at = old[0]!
    const isFinal = failures.every(failure => failure!.refusal === 'TooOld' || (isNew && failure!.kind !== 'Timeout'))
    return { address: addresses[at]!, reason: failures[at]!.reason, isFinal }
  }

  get whyNone(): string {
    if (this.#authFailure !== undefined) return this.#authFailure.text
    const isAnswered = this.#answering.size > 0
    const causes = this.#addresses.flatMap(address => {
      const failure = this.#failures.get(address)
      return failure === undefined || (isAnswered && failure.refusal !== 'TooOld')
        ? []
        : [`${address}: ${failure.reason}`]
    })
    const summary = isAnswered
      ? `${[...this.#answering].join(', ')} answers, but no member of PD leads`
      : 'no PD member answers'
    return causes.length === 0 ? summary : `${summary} (${causes.join('; ')})`
  }

  #channel(address: string): RpcChannel {
    return this.#detours.get(address)?.channel ?? this.#direct(address)
  }

  #direct(address: string): RpcChannel {
    let channel = this.#channels.get(address)
    if (channel === undefined)
      this.#channels.set(address, (channel = expecting(anyMember, this.#options.channelFor(address))))
    return channel
  }

  /** Searches for a tunnel through the other members to a leader that they name, but that does not respond to this client. */
  #goAround(address: string): void {
    const { openTunnel, isNode } = this.#options
    if (openTunnel === undefined || this.#isClosed) return
    const direct = this.#direct(address)
    const detour =
      this.#detours.get(address) ??
      new Detour({
        env: this.#env,
        direct,
        openTunnel,
        isNode,
        vias: () => this.#addresses.filter(other => other !== address),
        // Pending requests can be resent through the tunnel, because all requests to PD are safe to repeat.
        onFound: () => {
          direct.breakOff?.('it responds through another member')
        },
        onRequest: () => {
          this.forwardedRequests++
        },
      })
    this.#detours.set(address, detour)
    detour.search()
  }

  /** Call it before each request to the leader, and `end` afterwards. */
  begin(address: string): RpcChannel {
    this.#requestsOpen++
    if (this.#silenceTimer === undefined && this.#addresses.length > 1) this.#watchSilence()
    return this.#channel(address)
  }

  end(hasResponded: boolean, sentAtMs: number): void {
    this.#requestsOpen--
    if (!hasResponded) return
    this.#responseCount++
    this.lastResponseMs = this.#nowMs - sentAtMs
    this.#sample(sentAtMs)
  }

  #sample(sentAtMs: number): void {
    this.#samples++
    this.#roundTrip.observe(sentAtMs, this.#nowMs)
  }

  /** A paused or partitioned leader keeps its connections open, so pending requests are failed as soon as another member leads. */
  #watchSilence(afterMs = silentMsMax): void {
    const responseCount = this.#responseCount
    this.#silenceTimer = this.#env.setTimer(
      afterMs,
      () => {
        this.#silenceTimer = undefined
        if (this.#requestsOpen === 0) return
        this.#watchSilence(responseCount === this.#responseCount ? silentAgainMs : silentMsMax)
        const silent = this.#leader
        if (silent === undefined || responseCount !== this.#responseCount) return
        for (const address of this.#addresses) {
          this.#requestMembers(address, named => {
            if (named === address && named !== silent && this.#leader === silent) {
              this.forget(silent)
              this.#follow(named)
              this.#channel(silent).breakOff?.('another member leads')
            }
            if (named === silent && address !== silent && responseCount === this.#responseCount) this.#goAround(silent)
          })
        }
      },
      true,
    )
  }

  /** Refreshes the member list periodically, because all members may be replaced while a client is idle. */
  #refreshLater(): void {
    this.#refreshTimer = this.#env.setTimer(
      memberRefreshMs,
      () => {
        this.#refreshLater()
        const leader = this.#leader
        if (leader === undefined) return void this.find()
        const sentAtMs = this.#nowMs
        this.#requestMembers(leader, named => {
          if (named === leader) this.#sample(sentAtMs)
          if (named === leader || this.#isClosed) return
          this.forget(leader)
          void this.find()
        })
      },
      true,
    )
  }

  #reconnectLater(): void {
    const { reconnectMs } = this.#options
    if (reconnectMs === undefined) return
    this.#reconnectTimer = this.#env.setTimer(
      reconnectMs,
      () => {
        this.#reconnectLater()
        const leader = this.#leader
        if (this.#requestsOpen > 0 || (leader !== undefined && this.#channel(leader).isConnected)) return
        if (leader !== undefined) this.forget(leader)
        void this.find()
      },
      true,
    )
  }

  /** @param done  receives the leader's address according to that member */
  #requestMembers(
    address: string,
    done: (named: string | undefined, response: CallResult<'GetMembers'>) => void,
  ): void {
    const timeoutMs = Math.min(this.#options.attemptMs ?? requestMs, requestMs)
    const channel = this.#channel(address)
    channel.send('GetMembers', {}, { timeoutMs, limitMs: searchMsMax }, response => {
      if (this.#isClosed || !response.answered) return done(undefined, response)
      const { result } = response
      const named = result.ok ? this.#learn(address, result.value) : undefined
      if (this.#isWrongNode(address, channel.remoteId, result))
        channel.redial?.('the address should lead to another node')
      done(named, response)
    })
  }

  /**
   * Whether the node at `address` is not the one that belongs there. The handshake cannot decide that: a load balancer leads to any
   * member, and a new member may have taken the address of an old one. So the node's own list decides. An address that it gives to
   * no member may lead to any, and one that the leader shares with others should lead to the leader.
   */
  #isWrongNode(address: string, remoteId: number | undefined, result: RpcResult<'GetMembers'>): boolean {
    if (!result.ok) return result.error.kind === 'Unimplemented' || (remoteId === 0 && this.#clusterId !== 0n)
    const { clusterId, generation, members } = result.value
    if (clusterId !== this.#clusterId || generation < this.#generation) return true
    // The connection was made before the member knew its id. See `onNotLeader`.
    if (remoteId === 0) return false
    const owners = ownersOf(members, address)
    const leader = owners.find(({ isLeader }) => isLeader)
    return owners.length > 0 && !(leader === undefined ? owners : [leader]).some(one => one.memberId === remoteId)
  }

  /** A member whose Hello had no id may be the wrong one. That shows only when it refuses a request for the leader. */
  onNotLeader(address: string): void {
    const channel = this.#detours.get(address)?.channel ?? this.#channels.get(address)
    if (channel?.remoteId === 0) channel.redial?.('the address should lead to the leader')
  }

  /** Forgets the leader, unless another call has already found a new one. */
  forget(leader: string | undefined): void {
    if (this.#leader !== leader) return
    this.#leader = undefined
    this.#failedLeader = leader
  }

  /** Concurrent callers share one search. @returns true if a leader was found */
  find(): Promise<boolean> {
    this.#search ??= this.#searchLeader().finally(() => {
      this.#search = undefined
    })
    return this.#search
  }

  /** Asks all known members at once, and follows the first leader that is named, subject to `#failedLeader`. */
  async #searchLeader(): Promise<boolean> {
    const remembered = this.#hasSearched && this.#clusterId === 0n ? (this.#options.remembered?.addresses ?? []) : []
    const candidates = [...new Set([...this.#addresses, ...remembered])]
    const answering = (this.#answering = new Set())
    return await new Promise<boolean>(resolve => {
      let left = candidates.length
      let grace: Timer | undefined
      for (const address of candidates) {
        this.#requestMembers(address, (named, response) => {
          const failure = failureOf(response)
          // While the channel waits to dial again, requests time out. That must not hide what answered before.
          const isVague = !response.answered && response.failure.kind === 'Timeout' && this.#failures.has(address)
          if (failure === undefined) {
            answering.add(address)
            this.#failures.delete(address)
          } else if (!isVague) this.#failures.set(address, failure)
          if (response.answered) this.#authFailure = undefined
          else if (response.failure.refusal !== undefined && response.failure.refusal !== 'TooOld')
            this.#authFailure = { text: `${address}: ${response.failure.reason}`, refusal: response.failure.refusal }
          if (named !== undefined && (named !== this.#failedLeader || named === address)) this.#follow(named)
          else if (named !== undefined && this.#leader === undefined) this.#goAround(named)
          if (--left === 0) this.#hasSearched = true
          if (this.#leader !== undefined || left === 0) {
            grace?.cancel()
            resolve(this.#leader !== undefined)
          } else if (response.answered)
            grace ??= this.#env.setTimer(searchGraceMs, () => {
              resolve(false)
            })
        })
      }
    })
  }

  #follow(address: string): void {
    if (this.#leader !== undefined || this.#isClosed) return
    this.#leader = address
    this.#samples = this.lastResponseMs = 0
    this.#roundTrip.reset()
    if (this.#refreshTimer === undefined) this.#refreshLater()
    if (this.#reconnectTimer === undefined) this.#reconnectLater()
    this.#options.onLeaderFound?.(address)
  }

  /** @returns the leader's address, if the response names one */
  #learn(from: string, response: Responses['GetMembers']): string | undefined {
    // A group without an id has not had a leader yet.
    if (response.clusterId === 0n) return undefined
    const ours =
      this.#clusterId !== 0n || this.#addresses.includes(from) ? this.#clusterId : this.#options.remembered?.clusterId
    if (ours !== 0n && ours !== response.clusterId) {
      this.#warnOther(from, 'pd-client.other-cluster', { ours, theirs: response.clusterId })
      return undefined
    }
    if (response.generation < this.#generation) {
      this.#warnOther(from, 'pd-client.older-pd', { ours: this.#generation, theirs: response.generation })
      return undefined
    }
    this.#clusterId = response.clusterId
    this.obey(response.generation)
    this.historyMark = response.historyMark ?? this.historyMark
    this.#learnAddresses(from, response.members)
    const leader = response.members.find(member => member.isLeader)
    if (leader === undefined) return undefined
    const urls = leader.clientUrls.map(addressOf)
    // A sole member without a recorded address is at the address that responded.
    return urls.includes(from) ? from : (urls[0] ?? (response.members.length === 1 ? from : undefined))
  }

  /** Any member's list adds addresses. Only the leader's list removes some, and never the configured ones. */
  #learnAddresses(from: string, members: readonly Member[]): void {
    const listed = members.flatMap(member => member.clientUrls.map(addressOf))
    const isOfLeader = members.some(member => member.isLeader && member.clientUrls.map(addressOf).includes(from))
    this.#addresses = [
      ...new Set([...(isOfLeader ? this.#options.addresses.map(addressOf) : this.#addresses), ...listed]),
    ]
    if (!isOfLeader) return
    for (const [address, channel] of this.#channels) {
      if (this.#addresses.includes(address)) continue
      this.#channels.delete(address)
      this.#failures.delete(address)
      this.#detours.get(address)?.close()
      this.#detours.delete(address)
      channel.close()
    }
    this.#options.onMembers?.(listed)
  }

  /** Rate-limits the warning, because members are polled several times a second while there is no leader. */
  #warnOther(address: string, event: string, fields: LogFields): void {
    const isDue = this.#nowMs - this.#warnedOtherAtMs >= warnAgainMs
    if (isDue) this.#warnedOtherAtMs = this.#nowMs
    this.#env.log(isDue ? 'warn' : 'debug', event, { address, ...fields })
  }

  async answering(clusterId: bigint): Promise<readonly string[]> {
    const responses = await Promise.all(
      this.#addresses.map(async address => {
        const response = await this.#channel(address).call('GetMembers', {}, requestOptions)
        const found = response.answered && response.result.ok ? response.result.value : undefined
        return found?.clusterId === clusterId && found.generation >= this.#generation ? [address] : []
      }),
    )
    return responses.flat()
  }

  async storesOfAnyMember(): Promise<readonly StoreMeta[] | undefined> {
    for (const address of await this.answering(this.#clusterId)) {
      const response = await this.#channel(address).call('GetStores', { allowsFollower: true }, requestOptions)
      if (response.answered && response.result.ok) return response.result.value.stores
    }
    return undefined
  }

  obey(generation: number): void {
    if (generation <= this.#generation) return
    this.#generation = generation
    this.forget(this.#leader)
    this.#options.onGeneration?.(generation)
  }

  close(): void {
    this.#isClosed = true
    this.#silenceTimer?.cancel()
    this.#refreshTimer?.cancel()
    this.#reconnectTimer?.cancel()
    for (const one of [...this.#detours.values(), ...this.#channels.values()]) one.close()
  }
}
