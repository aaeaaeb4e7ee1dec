import type { LogIndex, RegionId } from '../../common/ids.js'
import type { LogOp } from '../../engine/log-records.js'
import { decodeConfChange } from '../../raft/confchange/conf-change.js'
import { decodeMembersContext } from '../../store/replica/apply/entry.js'

const noContext = { context: new Uint8Array(0) }

interface Change {
  readonly index: LogIndex
  readonly term: number
  /** The configuration version of the members whose quorum is required. */
  readonly confVer: number
}

/**
 * Reports the commit of each membership change at the first message that mentions it. The members change soon afterwards, and a
 * later check could no longer tell which quorum was required.
 */
export class MemberChangeOracle {
  readonly #open = new Map<RegionId, Change[]>()
  readonly #begun = new Map<string, { readonly term: number; readonly atMs: number }>()

  onLog(ops: readonly LogOp[], nowMs: number): void {
    for (const op of ops) {
      if (op.kind !== 'entries' || op.regionId === 0) continue
      for (const { type, data, index, term } of op.entries) {
        const { context } = decodeConfChange(type, data) ?? noContext
        if (context.length === 0) continue
        const { confVer } = decodeMembersContext(type, context)
        this.#add(op.regionId, { index, term, confVer })
        const name = `${op.regionId}/${confVer}`
        if (term > (this.#begun.get(name)?.term ?? 0)) this.#begun.set(name, { term, atMs: nowMs })
      }
    }
  }

  #add(regionId: RegionId, change: Change): void {
    const known = this.#open.get(regionId)
    if (known === undefined) this.#open.set(regionId, [change])
    else if (!known.some(one => one.index === change.index && one.term === change.term)) known.push(change)
  }

  /** When the change from this configuration was first appended to a log. From then on no leader can withdraw it. */
  begunMs(regionId: RegionId, confVer: number): number | undefined {
    return this.#begun.get(`${regionId}/${confVer}`)?.atMs
  }

  /** @returns the changes that the leader of `term` has committed since the last call */
  committed(regionId: RegionId, commit: LogIndex, term: number): readonly Change[] {
    const open = this.#open.get(regionId)
    if (open === undefined) return []
    const committed = open.filter(one => one.index <= commit && one.term === term)
    if (committed.length > 0)
      this.#open.set(
        regionId,
        open.filter(one => one.index > commit),
      )
    return committed
  }
}
