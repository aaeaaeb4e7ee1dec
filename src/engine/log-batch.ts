import { assert } from '../common/assert.js'
import { copyBytes } from '../common/encoding/bytes.js'
import type { LogIndex, RegionId, Term } from '../common/ids.js'
import type { Entry, HardState } from '../raft/types.js'
import type { LogBatch, LogStateKind } from './api.js'
import { encodedEntryBytes, recordBytes, type LogOp } from './log-records.js'

/** The LogBatch of both log implementations. It stores the operations as objects, and the native log packs them on append. */
export class OpBatch implements LogBatch {
  readonly ops: LogOp[] = []
  #bytes = 0
  #used = false

  get isEmpty(): boolean {
    return this.ops.length === 0
  }
  /** The size of the batch on disk. */
  get bytes(): number {
    return this.#bytes
  }

  /** The entries are not copied, so their data must never change. */
  entries(regionId: RegionId, entries: readonly Entry[]): void {
    if (entries.length === 0) return
    const first = entries[0]!.index
    for (let i = 0; i < entries.length; i++) {
      assert(entries[i]!.index === first + i, 'entries of one call are consecutive')
      this.#bytes += encodedEntryBytes(entries[i]!)
    }
    this.ops.push({ kind: 'entries', regionId, entries })
  }

  hardState(regionId: RegionId, hardState: HardState): void {
    this.#add({ kind: 'hardState', regionId, hardState }, 8)
  }

  state(regionId: RegionId, stateKind: LogStateKind, bytes: Uint8Array): void {
    this.#add({ kind: 'state', regionId, stateKind, bytes: copyBytes(bytes) }, bytes.length)
  }

  compact(regionId: RegionId, index: LogIndex, term: Term): void {
    this.#add({ kind: 'compact', regionId, index, term }, 0)
  }

  reset(regionId: RegionId, index: LogIndex, term: Term): void {
    this.#add({ kind: 'reset', regionId, index, term }, 0)
  }

  remove(regionId: RegionId): void {
    this.#add({ kind: 'remove', regionId }, 0)
  }

  /** Hands the operations to the log. It may be called only once. */
  take(): readonly LogOp[] {
    assert(!this.#used, 'a log batch is appended once')
    this.#used = true
    return this.ops
  }

  #add(op: LogOp, payloadBytes: number): void {
    assert(!this.#used, 'a log batch is not reused')
    this.ops.push(op)
    this.#bytes += recordBytes(payloadBytes)
  }
}
