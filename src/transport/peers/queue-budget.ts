/** What a Raft message carries: no entries, small ones, or large entries or a snapshot. */
export type MessageClass = 'control' | 'small' | 'large'

/** This part of the budget is divided equally, among at least `peersMin` peers. */
const reserved = { share: 1 / 4, peersMin: 16 } as const
/** How much of the budget the queues may use beyond their reserved parts, after they have taken a message of each class. */
const commonShare: Readonly<Record<MessageClass, number>> = { large: 1 / 2, small: 5 / 8, control: 3 / 4 }
/** A queue with no more than this takes a message of any size, because an entry may be larger than a reserved part. */
const idleBytesMax = 64 << 10

export interface BudgetedQueue {
  queuedBytes(): number
}

/**
 * The memory for the Raft queues to all peers. Each queue has a reserved part, so slow or dead peers cannot starve the others. The rest
 * is common. Large messages get it only while their queue uses no more of it than is free, so that slow peers converge to equal parts.
 * The queues together hold at most the budget, plus one message each.
 */
export class QueueBudget {
  /**
   * For each queue, the size of the message that it last took beyond its reserved part while it was idle. A few such messages can exceed
   * the whole budget, so they must not count against heartbeats and small entries.
   */
  readonly #queues = new Map<BudgetedQueue, number>()

  constructor(readonly bytesMax: number) {}

  add(queue: BudgetedQueue): void {
    this.#queues.set(queue, 0)
  }

  /** The bytes that a queue may always hold. */
  get reservedBytes(): number {
    return (reserved.share * this.bytesMax) / Math.max(this.#queues.size, reserved.peersMin)
  }

  /** Whether a queue that holds `heldBytes` may take a message. It must then take it. */
  allows(queue: BudgetedQueue, heldBytes: number, bytes: number, kind: MessageClass): boolean {
    const { reservedBytes } = this
    const ownBytes = heldBytes + bytes - reservedBytes
    if (ownBytes <= 0) return true
    if (heldBytes <= Math.min(idleBytesMax, reservedBytes)) {
      this.#queues.set(queue, bytes)
      return true
    }
    let freeBytes = commonShare[kind] * this.bytesMax - Math.min(bytes, ownBytes)
    for (const [one, exemptBytes] of this.#queues)
      freeBytes -= Math.max(0, one.queuedBytes() - reservedBytes - (kind === 'large' ? 0 : exemptBytes))
    return freeBytes >= (kind === 'large' ? ownBytes : 0)
  }
}
