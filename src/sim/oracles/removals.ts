import type { LogIndex, RegionId } from '../../common/ids.js'
import type { LogOp } from '../../engine/log-records.js'
import { decodeConfChange } from '../../raft/confchange/conf-change.js'
import { EntryType, MessageType, type Message } from '../../raft/types.js'
import { OracleFailure } from '../failure.js'
import type { LogView } from './raft-safety.js'

const file = 'sim/oracles/removals.ts'

interface Removal {
  readonly peer: number
  readonly index: LogIndex
  readonly term: number
}

/**
 * Checks that a leader persists the commit of a removal before the removed peer learns of it. That peer then destroys itself,
 * so a leader that lost the commit in a crash would wait for its vote forever.
 */
export class RemovalOracle {
  readonly #removals = new Map<RegionId, Removal[]>()

  onLog(ops: readonly LogOp[]): void {
    for (const op of ops) {
      if (op.kind !== 'entries' || op.regionId === 0) continue
      for (const { type, data, index, term } of op.entries) {
        const change = type === EntryType.Normal ? undefined : decodeConfChange(type, data)
        for (const one of change?.changes ?? [])
          if (one.type === 'removeNode') this.#add(op.regionId, { peer: one.nodeId, index, term })
      }
    }
  }

  #add(regionId: RegionId, removal: Removal): void {
    const known = this.#removals.get(regionId)
    if (known === undefined) this.#removals.set(regionId, [removal])
    else if (!known.some(one => one.index === removal.index && one.term === removal.term)) known.push(removal)
  }

  /**
   * @param log  the sender's log
   * @param durable  what the sender would have after a crash now
   */
  onSent(node: string, regionId: RegionId, message: Message, log: LogView, durable: LogView): void {
    if (message.type !== MessageType.Append && message.type !== MessageType.Heartbeat) return
    for (const { peer, index, term } of this.#removals.get(regionId) ?? []) {
      if (peer !== message.to || message.commit < index || log.term(regionId, index) !== term) continue
      const kept = durable.region(regionId)
      if (Math.max(kept?.hardState?.commit ?? 0, kept?.truncatedIndex ?? 0) >= index) continue
      throw new OracleFailure(
        'a removal is proven before the removed hears of it',
        file,
        `region ${regionId}: ${node} tells peer ` +
          `${peer} that index ${index}, its removal, is committed; durable is commit ${kept?.hardState?.commit ?? 0}`,
        [regionId],
      )
    }
  }
}
