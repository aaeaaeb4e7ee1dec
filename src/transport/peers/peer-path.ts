import type { Env } from '../../common/env.js'
import { Pacer } from '../pacing/pacer.js'

/** The round-trip time is the lowest of this many samples, so that a queue or a busy event loop does not count as distance. */
const rttSamples = 8
/** The lowest of this many shows a new delay sooner, and is still not raised by one late response. */
const recentSamples = 2
/** A path with no more samples than this is new. */
const newSamplesMax = 2
/** A path is local if its round-trip time was ever below `lowestMax` and is now below `recentMax`, which allows for load. */
const localRttMs = { lowestMax: 3, recentMax: 50 } as const
/** The round-trip time from which a client's path counts as far. It is high because the only sample may be a handshake on cold code. */
const farRttMsMin = 15
/** How long a local path counts as slow after its pings were held up behind data. */
const slowMs = 60_000

/** What this node has measured about the network path to one other node. All of its connections to that node share it. */
export class PeerPath {
  /** Bytes written to the connections that this node dialled, and read from them. */
  sentBytes = 0
  receivedBytes = 0
  /** How many more bytes would have been sent without compression. */
  savedBytes = 0
  /** Bytes that were not compressed, because the ones before them did not shrink. */
  incompressibleBytes = 0
  segments = 0
  /** Attempts whose deadline was extended. */
  extensions = 0
  /** The number of connections that have completed their handshake. */
  connections = 0
  isInOtherZone = false
  readonly #rtts: number[] = []
  #rttMs = 0
  #lowestRttMs = Infinity
  #slowUntilMs = -Infinity
  #senders: number | undefined
  #pacer: Pacer | undefined
  readonly #siblings: () => readonly PeerPath[]

  /** @param siblings  returns the other paths to the same zone */
  constructor(siblings = (): readonly PeerPath[] => []) {
    this.#siblings = siblings
  }

  /** The path's round-trip time; 0 until it has been measured. */
  get rttMs(): number {
    return this.#rttMs
  }
  /** At least `rttMs`. */
  get recentRttMs(): number {
    return this.#rtts.length === 0 ? 0 : Math.min(...this.#rtts.slice(-recentSamples))
  }
  get lowestRttMs(): number {
    return this.#lowestRttMs
  }
  /** The size of the send window; 0 until something has been paced. */
  get windowBytes(): number {
    return this.#pacer?.window.bytes ?? 0
  }

  /** Sets how many pairs of nodes may send over the same link as this one. */
  shareAmong(senders: number): void {
    this.#senders = senders
    this.#updateWindow()
  }

  addRtt(ms: number): void {
    if (this.#rtts.push(ms) > rttSamples) this.#rtts.shift()
    this.#rttMs = Math.min(...this.#rtts)
    this.#lowestRttMs = Math.min(this.#lowestRttMs, ms)
    this.#pacer?.window.observeRtt(ms)
    this.#updateWindow()
  }

  markSlow(nowMs: number): void {
    this.#slowUntilMs = nowMs + slowMs
  }

  /** Whether bulk data must be paced. On a fast local path that would only cost time. */
  needsPacing(nowMs: number): boolean {
    return this.#lowestRttMs >= localRttMs.lowestMax || this.#rttMs >= localRttMs.recentMax || this.isFarOrSlow(nowMs)
  }

  /**
   * Whether requests must be paced. It is stricter than `needsPacing`, because a client's connection may have been measured only under
   * load.
   */
  isFarOrSlow(nowMs: number): boolean {
    return this.isInOtherZone || this.#lowestRttMs >= farRttMsMin || nowMs < this.#slowUntilMs
  }

  /** Returns the path's pacer, which is created on first use. Call it only after a round trip has been measured. */
  pacer(env: Env): Pacer {
    if (this.#pacer !== undefined) return this.#pacer
    this.#pacer = new Pacer(env)
    this.#pacer.window.siblings = () => this.#siblings().flatMap(path => path.#pacer?.window ?? [])
    this.#updateWindow()
    this.#pacer.window.observeRtt(this.rttMs)
    return this.#pacer
  }

  /** Within a zone, the delay of a short path comes from busy event loops, so its sender need not make way for others. */
  #updateWindow(): void {
    const window = this.#pacer?.window
    if (window === undefined) return
    const isLocal = !this.isInOtherZone && this.#lowestRttMs < localRttMs.lowestMax && this.#slowUntilMs === -Infinity
    window.senders = isLocal ? 1 : this.#senders
    window.pingRttMs = this.#rttMs
    window.expectedRttMs = this.#rtts.length <= newSamplesMax ? this.#siblingRttMs() : Infinity
  }

  /** Without labels, the siblings include local paths, which say nothing about a slow link. */
  #siblingRttMs(): number {
    const rtts = this.#siblings().map(path => path.#lowestRttMs)
    return Math.min(...rtts.filter(ms => this.isInOtherZone || ms >= farRttMsMin))
  }
}
