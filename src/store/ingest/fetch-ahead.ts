import { knob, knobValue, type Knobs } from '../../common/knobs.js'
import type { Peer } from '../replica/peer.js'
import type { Fetch, FileFetches } from './file-fetches.js'
import { ingestLimits } from './limits.js'

/** The most entries of a store whose files wait to be fetched early. Later ones are queued when the leader sends them again. */
const queuedEntries = knob('store.fetch-ahead.entries', { usual: 4_096, least: 64 })

/** An entry that a follower has received, but not accepted. */
interface LaterEntry {
  readonly peer: Peer
  readonly term: number
  readonly index: number
  readonly fetch: Fetch
}

/**
 * Fetches the files of later entries while a follower waits at an earlier one. The leader resends a cut append only after a heartbeat, so
 * a follower that has missed an import would otherwise get one file in that time. A failure here is ignored: the entry's turn will come.
 */
export class FetchAhead {
  readonly #fetches: FileFetches
  readonly #queuedMax: number
  readonly #queue = new Set<LaterEntry>()
  /** Each follower's last queued entry, and the term of the leader that sent it. */
  readonly #last = new WeakMap<Peer, LaterEntry>()
  #running = 0
  #isStarting = false

  constructor(fetches: FileFetches, knobs: Knobs | undefined) {
    this.#fetches = fetches
    this.#queuedMax = knobValue(queuedEntries, knobs)
  }

  wants(peer: Peer, term: number, index: number): boolean {
    const last = this.#last.get(peer)
    return this.#queue.size < this.#queuedMax && (last?.term !== term || last.index < index)
  }

  add(entry: LaterEntry): void {
    this.#last.set(entry.peer, entry)
    this.#queue.add(entry)
    this.#start()
  }

  #start(): void {
    // A fetch can end at once.
    if (this.#isStarting) return
    this.#isStarting = true
    for (const entry of this.#queue) {
      if (this.#running >= ingestLimits.preparePagesMax) break
      this.#queue.delete(entry)
      if (entry.peer.isRemoved || entry.peer.node.committed >= entry.index) continue
      this.#running++
      this.#fetches.run(entry.fetch, () => {
        this.#running--
        this.#start()
      })
    }
    this.#isStarting = false
  }
}
