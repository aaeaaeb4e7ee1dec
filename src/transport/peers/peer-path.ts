/** The round-trip time is the lowest of this many samples, so that a queue or a busy event loop does not count as distance. */
const rttSamples = 8

/** What this node has measured about the network path to one other node. All of its connections to that node share it. */
export class PeerPath {
  /** Bytes written to the connections that this node dialled, and read from them. */
  sentBytes = 0
  receivedBytes = 0
  /** How many more bytes would have been sent without compression. */
  savedBytes = 0
  /** The number of connections that have completed their handshake. */
  connections = 0
  readonly #rtts: number[] = []

  /** 0 until it has been measured. */
  get rttMs(): number { return this.#rtts.length === 0 ? 0 : Math.min(...this.#rtts) }

  addRtt(ms: number): void {
    if (this.#rtts.push(ms) > rttSamples) this.#rtts.shift()
  }
}
