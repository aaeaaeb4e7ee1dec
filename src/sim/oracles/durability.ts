import type { RegionId } from '../../common/ids.js'
import { type Message, MessageType } from '../../raft/types.js'
import { OracleFailure } from '../failure.js'
import type { LogView } from './raft-safety.js'

const file = 'sim/oracles/durability.ts'

/** Checks that state is durable before a response promises it (Ongaro §3.8), against what would survive a crash at the time of sending. */
export function checkPromise(node: string, regionId: RegionId, message: Message, durable: LogView): void {
  if (message.reject) return
  const { type, term } = message
  if (type !== MessageType.AppendResponse && type !== MessageType.VoteResponse) return
  const kept = durable.region(regionId)
  const hard = kept?.hardState
  const fail = (facts: string): never => {
    throw new OracleFailure('persisted before promised', file, `region ${regionId}: ${node} ${facts}`, [regionId])
  }
  if (hard === undefined || hard.term < term) {
    fail(`answers in term ${term}, durable is ${hard === undefined ? 'nothing' : `term ${hard.term}`}`)
    return
  }
  // A later term has superseded the promise, so the response is late but not wrong.
  if (hard.term > term) return
  if (type === MessageType.VoteResponse && hard.vote !== message.to) {
    fail(`votes for ${message.to} in term ${term}, durable is a vote for ${hard.vote}`)
  }
  if (type === MessageType.AppendResponse && (kept?.lastIndex ?? 0) < message.index) {
    fail(`acknowledges index ${message.index} in term ${term}, durable is ${kept?.lastIndex ?? 0}`)
  }
}
