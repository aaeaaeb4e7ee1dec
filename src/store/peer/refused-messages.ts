import type { RaftEnvelope } from '../../wire/messages.js'
import type { StoreShared } from '../shared.js'

const logEach = 1_000

/** Counts a Raft message that a replica refused. Few are logged, because a faulty peer may send them without pause. */
export function countRefused(
  { counters, env }: StoreShared,
  { regionId, from, message }: RaftEnvelope,
  mistake: string,
): void {
  if (counters.messagesRefused++ % logEach > 0) return
  const { type, term } = message
  env.log('warn', 'raft.refused', { region: regionId, from: from.peerId, store: from.storeId, type, term, mistake })
}
