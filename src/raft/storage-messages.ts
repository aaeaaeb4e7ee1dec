import { drain } from './drain.js'
import { draft, localAppendThread, localApplyThread } from './message.js'
import { asIndex, asTerm } from './numbers.js'
import type { Raft } from './raft.js'
import { MessageType, type Entry, type HardState, type Message, type RaftSnapshot } from './types.js'

/** What one Ready requires to be written to the log. */
export interface StorageWrite {
  readonly entries: readonly Entry[]
  readonly snapshot: RaftSnapshot | undefined
  readonly hardState: HardState | undefined
}

/** Whether a StorageAppend is needed. Even an empty one is, if messages depend on earlier writes: it queues them behind those. */
export function needsStorageAppend(raft: Raft, write: StorageWrite): boolean {
  return (
    write.entries.length > 0 ||
    write.snapshot !== undefined ||
    write.hardState !== undefined ||
    raft.messagesAfterAppend.length > 0
  )
}

/**
 * Builds a StorageAppend. Its term, vote and commit are the HardState if that changed, and otherwise zero. Its responses are
 * delivered in order when the write is durable. The node's responses to itself precede the StorageAppendResponse, so that the
 * entries' terms are still in the unstable log when they are handled.
 */
export function storageAppend(raft: Raft, write: StorageWrite): Message {
  const done = storageAppendResponse(raft, write.snapshot)
  if (done !== undefined) raft.messagesAfterAppend.push(done)
  const { hardState } = write
  const request = draft(MessageType.StorageAppend, raft.id, localAppendThread, hardState?.term ?? 0)
  if (hardState !== undefined) {
    request.vote = hardState.vote
    request.commit = hardState.commit
  }
  request.entries = write.entries
  request.snapshot = write.snapshot
  if (raft.messagesAfterAppend.length > 0) request.responses = drain(raft.messagesAfterAppend)
  return request
}

/**
 * Builds the response that confirms that the log ends at (index, logTerm) in this term, and that all writes so far are durable.
 * The node ignores it if the term has changed by then, because of this race:
 *
 *   1. Entry A at index 5 (term 2) is being written.
 *   2. A leader of term 3 replaces it with B. That write is queued.
 *   3. The leader of term 2 returns in term 4 and replaces B with A again. That write is queued as well.
 *   4. The first write completes and reports (index 5, term 2) as durable. This matches the log, but the queued
 *      write of B will still overwrite it. Dropping A from memory now could make the node read B later.
 *
 * An ignored response is never repeated, so every response covers the whole current log, even if its write has no entries.
 * Every term change causes a write, and the response to the last one is not ignored.
 */
export function storageAppendResponse(raft: Raft, snapshot: RaftSnapshot | undefined): Message | undefined {
  const hasUnstable = raft.log.unstable.length > 0
  if (!hasUnstable && snapshot === undefined) return undefined
  const done = draft(MessageType.StorageAppendResponse, localAppendThread, raft.id, raft.term)
  if (hasUnstable) {
    done.index = asIndex(raft.log.lastIndex())
    done.logTerm = asTerm(raft.log.lastTerm())
  }
  done.snapshot = snapshot
  return done
}

/** Builds a StorageApply message. Its term is 0, because committed entries are valid in every term. */
export function storageApply(raft: Raft, entries: readonly Entry[]): Message {
  const request = draft(MessageType.StorageApply, raft.id, localApplyThread, 0)
  request.entries = entries
  request.responses = [storageApplyResponse(raft, entries)]
  return request
}

export function storageApplyResponse(raft: Raft, entries: readonly Entry[]): Message {
  const done = draft(MessageType.StorageApplyResponse, localApplyThread, raft.id, 0)
  done.entries = entries
  return done
}
