import { KeyCodec } from '../../common/keys/key-codec.js'
import { isInSharedSpace } from '../../common/keys/row-kinds.js'
import { Cf, type Engine } from '../../engine/api.js'
import type { HandlersOf } from '../../transport/api.js'

const families = [Cf.Write, Cf.Lock] as const

/**
 * Whether the V1 view holds transactional data, in which case its regions may meet only at encoded keys (docs/design/key-views.md).
 * Each store reports what its own engine holds, and PD responds with the result for the cluster.
 */
export class V1Transactions {
  readonly #engine: Pick<Engine, 'scanLater'>
  readonly #onChange: () => void
  /** This store has a lock or a commit record in the view. */
  isHere = false
  /** Whether the cluster has API V1 transactions, as PD last reported. */
  isInCluster = false
  #isProbing = false
  #isClosed = false

  /** @param onChange  `isHere` has changed, and PD should learn of it at once */
  constructor(engine: Pick<Engine, 'scanLater'>, onChange: () => void) {
    this.#engine = engine
    this.#onChange = onChange
  }

  get exist(): boolean {
    return this.isHere || this.isInCluster
  }

  close(): void {
    this.#isClosed = true
  }

  /** Looks for a row, off the event loop. This finds what came by replication or ingest, and notices when all rows are deleted. */
  probe(): void {
    if (this.#isProbing) return
    this.#isProbing = true
    this.#find(this.isHere, 0, KeyCodec.v1.space.start)
  }

  /** Reports the first prewrite without waiting for a probe: a client may split regions right after it. */
  watching({ KvPrewrite: prewrite }: HandlersOf<'KvPrewrite'>): HandlersOf<'KvPrewrite'> {
    return {
      KvPrewrite: (request, respond, rpc) => {
        if (this.isHere || !isInSharedSpace(request.primary)) return prewrite(request, respond, rpc)
        prewrite(
          request,
          result => {
            if (result.ok && result.value.errors.length === 0) this.#set(true)
            respond(result)
          },
          rpc,
        )
      },
    }
  }

  /** @param before  `isHere` when the probe began. A read that fails changes nothing. */
  #find(before: boolean, family: number, start: Uint8Array): void {
    const [cf, { end }] = [families[family]!, KeyCodec.v1.space]
    this.#engine.scanLater({ cf, start, end, rowsMax: 1, bytesMax: 1, valueTailBytes: 0, isOnce: true }, page => {
      if (this.#isClosed) return
      if (page.ok && page.value.rows.length === 0) {
        if (page.value.resume !== undefined) return this.#find(before, family, page.value.resume)
        if (family + 1 < families.length) return this.#find(before, family + 1, KeyCodec.v1.space.start)
      }
      this.#isProbing = false
      if (page.ok && this.isHere === before) this.#set(page.value.rows.length > 0)
    })
  }

  #set(isHere: boolean): void {
    if (isHere === this.isHere) return
    this.isHere = isHere
    this.#onChange()
  }
}
