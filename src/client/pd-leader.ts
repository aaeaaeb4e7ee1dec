import type { Env, LogFields, Timer } from '../common/env.js'
import { memberRefreshMs } from '../pd/api.js'
import type { CallResult, RpcChannel } from '../transport/api.js'
import type { Member, Responses } from '../wire/messages.js'

export interface PdLeaderOptions {
  readonly env: Env
  /** Any members' client addresses, `host:port` or URLs; the rest is learnt from them. */
  readonly addresses: readonly string[]
  /** What `onMembers` told in an earlier life. Asked when nobody answers at `addresses`, and believed for this cluster alone. */
  readonly remembered?: { readonly clusterId: bigint; readonly addresses: readonly string[] } | undefined
  /** The leader has listed the client addresses of all members. */
  readonly onMembers?: (addresses: readonly string[]) => void
  /** One channel per address; the client closes those that it asked for. */
  readonly channelFor: (address: string) => RpcChannel
  /** How long one attempt waits for its answer. Default 3 s. */
  readonly attemptMs?: number
  /**
   * A leader was found, for the first time or after one was lost, also when it is the same as before: it may have
   * restarted and know nothing of regions and of who lives. Stores then send all heartbeats.
   */
  readonly onLeaderFound?: (address: string) => void
  /** How often an idle client checks its connection to the leader, and looks for a leader without one. Absent: every 5 s, by a request. */
  readonly reconnectMs?: number
  /** The highest generation of PD that was obeyed before; a lower one is no PD of this cluster any more. */
  readonly generation?: number
  /** PD was made anew since. */
  readonly onGeneration?: (generation: number) => void
}

export const searchMsMax = 1_000
/** After the first answer of a search, for the others: a dead member must not hold up the next search. Later answers still count. */
const searchGraceMs = 20
/** When requests wait and the leader has answered none for so long, the other members are asked whether it still leads. */
const silentMsMax = 500
const silentAgainMs = 200
/** What goes on happening is said again after so long. */
const warnAgainMs = 30_000

/** `http://host:port/` → `host:port` */
export const addressOf = (url: string): string => url.replace(/^[a-z]+:\/\//, '').replace(/\/.*$/, '')

/** A client's picture of PD: where its members are, and which of them leads. */
export class PdLeader {
  readonly #env: Env
  readonly #options: PdLeaderOptions
  readonly #channels = new Map<string, RpcChannel>()
  #addresses: readonly string[]
  #leader: string | undefined
  /** Believed on its own word only: the others go on naming a dead leader until they elect. */
  #failedLeader: string | undefined
  #clusterId = 0n
  #generation: number
  #warnedOtherAtMs = Number.NEGATIVE_INFINITY
  #search: Promise<boolean> | undefined
  /** Members that answered the last search, whatever they said. */
  #answering = new Set<string>()
  /** Set when a member rejected this node's cluster secret or TLS failed, until a member responds. */
  #authFailure: string | undefined
  #hasSearched = false
  #requestsOpen = 0
  #requestsAnswered = 0
  #silenceTimer: Timer | undefined
  #refreshTimer: Timer | undefined
  #reconnectTimer: Timer | undefined
  #isClosed = false

  /** @throws Error without an address */
  constructor(options: PdLeaderOptions) {
    this.#options = options
    this.#env = options.env
    this.#generation = options.generation ?? 0
    this.#addresses = [...new Set(options.addresses.map(addressOf))]
    if (this.#addresses.length === 0) throw new Error('no PD address was given')
  }

  get clusterId(): bigint { return this.#clusterId }
  /** undefined: it has to be found. */
  get address(): string | undefined { return this.#leader }
  get #nowMs(): number { return this.#env.clock.monotonicMs() }

  get whyNone(): string {
    if (this.#authFailure !== undefined) return this.#authFailure
    return this.#answering.size === 0 ? 'no PD member answers' : `${[...this.#answering].join(', ')} answers, but no member of PD leads`
  }

  #channel(address: string): RpcChannel {
    let channel = this.#channels.get(address)
    if (channel === undefined) this.#channels.set(address, channel = this.#options.channelFor(address))
    return channel
  }

  /** Before each request to the leader; `end` follows. */
  begin(address: string): RpcChannel {
    this.#requestsOpen++
    if (this.#silenceTimer === undefined && this.#addresses.length > 1) this.#watchSilence()
    return this.#channel(address)
  }

  end(isAnswered: boolean): void {
    this.#requestsOpen--
    if (isAnswered) this.#requestsAnswered++
  }

  /** A leader that is paused or cut off keeps its connections. What waits for it is given up as soon as another one leads. */
  #watchSilence(afterMs = silentMsMax): void {
    const answered = this.#requestsAnswered
    this.#silenceTimer = this.#env.setTimer(afterMs, () => {
      this.#silenceTimer = undefined
      if (this.#requestsOpen === 0) return
      this.#watchSilence(answered === this.#requestsAnswered ? silentAgainMs : silentMsMax)
      const silent = this.#leader
      if (silent === undefined || answered !== this.#requestsAnswered) return
      for (const address of this.#addresses) {
        this.#ask(address, named => {
          if (named === address && named !== silent && this.#leader === silent) this.#channel(silent).breakOff?.('another member leads')
        })
      }
    }, true)
  }

  /** All members may be replaced while a client has nothing to ask. */
  #refreshLater(): void {
    this.#refreshTimer = this.#env.setTimer(memberRefreshMs, () => {
      this.#refreshLater()
      const leader = this.#leader
      if (leader === undefined) return void this.find()
      this.#ask(leader, named => {
        if (named === leader || this.#isClosed) return
        this.forget(leader)
        void this.find()
      })
    }, true)
  }

  #reconnectLater(): void {
    const { reconnectMs } = this.#options
    if (reconnectMs === undefined) return
    this.#reconnectTimer = this.#env.setTimer(reconnectMs, () => {
      this.#reconnectLater()
      const leader = this.#leader
      if (this.#requestsOpen > 0 || (leader !== undefined && this.#channel(leader).isConnected)) return
      if (leader !== undefined) this.forget(leader)
      void this.find()
    }, true)
  }

  /** @param done  gets the address of the leader that the member names */
  #ask(address: string, done: (named: string | undefined, answer: CallResult<'GetMembers'>) => void): void {
    const timeoutMs = Math.min(this.#options.attemptMs ?? searchMsMax, searchMsMax)
    this.#channel(address).send('GetMembers', {}, { timeoutMs }, answer => {
      done(!this.#isClosed && answer.answered && answer.result.ok ? this.#learn(address, answer.result.value) : undefined, answer)
    })
  }

  /** Only if it is still the one that failed: somebody may have found a new one meanwhile. */
  forget(leader: string | undefined): void {
    if (this.#leader !== leader) return
    this.#leader = undefined
    this.#failedLeader = leader
  }

  /** One search at a time, for whoever needs it. @returns was one found? */
  find(): Promise<boolean> {
    this.#search ??= this.#searchLeader().finally(() => { this.#search = undefined })
    return this.#search
  }

  /** Asks all known members at once; the first answer that names a leader counts, but for the one that just failed. */
  async #searchLeader(): Promise<boolean> {
    const remembered = this.#hasSearched && this.#clusterId === 0n ? this.#options.remembered?.addresses ?? [] : []
    const asked = [...new Set([...this.#addresses, ...remembered])]
    const answering = this.#answering = new Set()
    return await new Promise<boolean>(resolve => {
      let left = asked.length
      let grace: Timer | undefined
      for (const address of asked) {
        this.#ask(address, (named, answer) => {
          if (answer.answered) answering.add(address)
          if (answer.answered) this.#authFailure = undefined
          else if (/cluster secret|TLS/.test(answer.failure.reason)) this.#authFailure = `${address}: ${answer.failure.reason}`
          if (named !== undefined && (named !== this.#failedLeader || named === address)) this.#follow(named)
          if (--left === 0) this.#hasSearched = true
          if (this.#leader !== undefined || left === 0) {
            grace?.cancel()
            resolve(this.#leader !== undefined)
          } else if (answer.answered) grace ??= this.#env.setTimer(searchGraceMs, () => { resolve(false) })
        })
      }
    })
  }

  #follow(address: string): void {
    if (this.#leader !== undefined || this.#isClosed) return
    this.#leader = address
    if (this.#refreshTimer === undefined) this.#refreshLater()
    if (this.#reconnectTimer === undefined) this.#reconnectLater()
    this.#options.onLeaderFound?.(address)
  }

  /** @returns the leader's address, if the answer names one */
  #learn(from: string, answer: Responses['GetMembers']): string | undefined {
    // A group without an id has not had a leader yet.
    if (answer.clusterId === 0n) return undefined
    const ours = this.#clusterId !== 0n || this.#addresses.includes(from) ? this.#clusterId : this.#options.remembered?.clusterId
    if (ours !== 0n && ours !== answer.clusterId) {
      this.#warnOther(from, 'pd-client.other-cluster', { ours, theirs: answer.clusterId })
      return undefined
    }
    if (answer.generation < this.#generation) {
      this.#warnOther(from, 'pd-client.older-pd', { ours: this.#generation, theirs: answer.generation })
      return undefined
    }
    this.#clusterId = answer.clusterId
    this.obey(answer.generation)
    this.#learnAddresses(from, answer.members)
    const leader = answer.members.find(member => member.isLeader)
    if (leader === undefined) return undefined
    const urls = leader.clientUrls.map(addressOf)
    // A sole member that does not know its own address is where we asked.
    return urls.includes(from) ? from : urls[0] ?? (answer.members.length === 1 ? from : undefined)
  }

  /** Anybody adds to them; only the leader's own list takes some away, and never those that were given. */
  #learnAddresses(from: string, members: readonly Member[]): void {
    const listed = members.flatMap(member => member.clientUrls.map(addressOf))
    const isOfLeader = members.some(member => member.isLeader && member.clientUrls.map(addressOf).includes(from))
    this.#addresses = [...new Set([...isOfLeader ? this.#options.addresses.map(addressOf) : this.#addresses, ...listed])]
    if (!isOfLeader) return
    for (const [address, channel] of this.#channels) {
      if (this.#addresses.includes(address)) continue
      this.#channels.delete(address)
      channel.close()
    }
    this.#options.onMembers?.(listed)
  }

  /** Members are asked several times a second while there is no leader. */
  #warnOther(address: string, event: string, fields: LogFields): void {
    const isDue = this.#nowMs - this.#warnedOtherAtMs >= warnAgainMs
    if (isDue) this.#warnedOtherAtMs = this.#nowMs
    this.#env.log(isDue ? 'warn' : 'debug', event, { address, ...fields })
  }

  async answering(clusterId: bigint): Promise<readonly string[]> {
    const answers = await Promise.all(this.#addresses.map(async address => {
      const answer = await this.#channel(address).call('GetMembers', {}, { timeoutMs: searchMsMax })
      const found = answer.answered && answer.result.ok ? answer.result.value : undefined
      return found?.clusterId === clusterId && found.generation >= this.#generation ? [address] : []
    }))
    return answers.flat()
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
    for (const channel of this.#channels.values()) channel.close()
  }
}
