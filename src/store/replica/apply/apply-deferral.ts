import type { RawNode } from '../../../raft/raw-node.js'
import { MessageType, type Message } from '../../../raft/types.js'
import { storeLimits } from '../../config.js'

/**
 * Lets a follower apply a stream of writes in batches, with one applied index and one engine write for many entries. It waits only
 * while commits arrive together with new entries. Any other message ends the wait: a heartbeat, or the append without entries by which
 * a leader announces a commit that somebody is waiting for.
 */
export class ApplyDeferral {
  readonly #node: RawNode
  /** Entries up to here are applied without delay. */
  #dueIndex = 0
  /** Bytes of entries received since the wait began. */
  #bytes = 0

  constructor(node: RawNode) {
    this.#node = node
  }

  /** Call it after `message` has been stepped. @param isRead  a follower read is waiting */
  // Hot path: measure changes with bench put.
  onMessage({ type, entries }: Message, isRead: boolean): void {
    const node = this.#node
    if (type !== MessageType.Append || entries.length === 0 || isRead || node.role !== 'follower') return this.end()
    for (let at = 0; at < entries.length; at++) this.#bytes += entries[at]!.data.length
    if (
      this.#bytes > storeLimits.deferredApplyBytesMax ||
      node.committed - node.applied > storeLimits.deferredApplyEntriesMax
    )
      this.end()
    else if (node.applied >= this.#dueIndex) node.holdApply(true)
  }

  /** Ends the wait: all committed entries go into the next Ready. */
  end(): void {
    this.#node.holdApply(false)
    this.#dueIndex = this.#node.committed
    this.#bytes = 0
  }
}
