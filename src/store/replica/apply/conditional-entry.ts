import { emptyBytes } from '../../../common/encoding/bytes.js'
import { PackedKeys } from '../../../common/encoding/packed-keys.js'
import type { StorageError } from '../../../common/errors.js'
import { BatchOp, Cf, type Engine, type ReadDone, type ValuesPage } from '../../../engine/api.js'
import { readBatch, type BatchRecord } from '../../../engine/batch-writer.js'
import { decodeIngestNote } from '../../../meta/files/ingest-history.js'
import type { Entry } from '../../../raft/types.js'
import { ApplyOp, type ApplyEvaluator } from '../../api.js'
import { entryHeaderBytes } from './entry.js'
import { Overlay } from './overlay.js'

/** The limits of one read from the disk. A larger value is read alone. */
const fetchKeysMax = 256
const fetchBytesMax = 1 << 20

interface Ports {
  readonly engine: Engine
  readonly evaluator: ApplyEvaluator
}

/**
 * Evaluates a conditional entry. Reads see the earlier entries in the engine, and this entry's own writes in an overlay. At a row that is
 * in no cache it pauses, until a read thread has fetched that row and the following ones. The rows cannot change meanwhile, because the
 * region applies nothing else. The results are only collected here, so the entry stays atomic.
 */
export class ConditionalEntry {
  /** The puts and deletes that the entry amounts to. */
  readonly writes: BatchRecord[] = []
  /** One list for each request. */
  readonly results: Uint8Array[][] = []
  readonly notes: ReturnType<typeof decodeIngestNote>[] = []
  readonly #ports: Ports
  readonly #wallMs: number
  readonly #mayBlock: boolean
  readonly #records: readonly BatchRecord[]
  readonly #overlay = new Overlay()
  #at = 0
  /** The engine's values for the next records. */
  #fetched: Map<BatchRecord, Uint8Array | undefined> | undefined
  #isFetching = false
  #failure: StorageError | undefined

  /** @param mayBlock  read the disk on this thread, as recovery does */
  constructor(
    ports: Ports,
    readonly entry: Entry,
    wallMs: number,
    mayBlock: boolean,
  ) {
    this.#ports = ports
    this.#wallMs = wallMs
    this.#mayBlock = mayBlock
    this.#records = [...readBatch(entry.data.subarray(entryHeaderBytes))]
  }

  /**
   * @param onFetched  runs when it is worth calling again
   * @returns whether the evaluation is complete
   * @throws StorageError
   */
  advance(onFetched: () => void): boolean {
    if (this.#failure !== undefined) throw this.#failure
    if (this.#isFetching) return false
    for (; this.#at < this.#records.length; this.#at++) {
      const record = this.#records[this.#at]!
      const current = this.#readsRow(record) ? this.#overlay.get(record.key, () => this.#stored(record)) : undefined
      if (current === 'cold') {
        this.#fetch(onFetched)
        return false
      }
      this.#evaluate(record, current)
    }
    return true
  }

  #readsRow({ op }: BatchRecord): boolean {
    const isRowOp = op > BatchOp.DeleteRange && op !== ApplyOp.Section && op !== ApplyOp.NoteIngest
    return isRowOp && !this.#ports.evaluator.isBlind(op)
  }

  #stored(record: BatchRecord): Uint8Array | undefined | 'cold' {
    if (this.#fetched?.has(record) === true) return this.#fetched.get(record)
    const { engine } = this.#ports
    return this.#mayBlock ? engine.get(Cf.Default, record.key) : engine.tryGet(Cf.Default, record.key)
  }

  #fetch(onFetched: () => void): void {
    const records = this.#records.slice(this.#at, this.#at + fetchKeysMax).filter(record => this.#readsRow(record))
    const keys = PackedKeys.of(records.map(({ key }) => key))
    const done: ReadDone<ValuesPage> = result => {
      this.#isFetching = false
      if (result.ok) this.#fetched = new Map(result.value.values.map((value, at) => [records[at]!, value]))
      else this.#failure = result.error
      onFetched()
    }
    this.#isFetching = this.#ports.engine.multiGetLater(Cf.Default, keys, fetchBytesMax, done, true) !== undefined
  }

  #evaluate(record: BatchRecord, current: Uint8Array | undefined): void {
    const { op, key, value } = record
    if (op === ApplyOp.Section) this.results.push([])
    else if (op === ApplyOp.NoteIngest) this.notes.push(decodeIngestNote(value))
    else if (op <= BatchOp.DeleteRange) this.#write(record)
    else {
      const { effect, bytes, result } = this.#ports.evaluator.evaluate(op, key, value, current, this.#wallMs)
      if (effect === 'put') this.#write({ op: BatchOp.Put, cf: Cf.Default, key, value: bytes })
      else if (effect === 'delete') this.#write({ op: BatchOp.Delete, cf: Cf.Default, key, value: emptyBytes })
      this.results[this.results.length - 1]!.push(result)
    }
  }

  #write(record: BatchRecord): void {
    const { op, cf, key, value } = record
    this.writes.push(record)
    if (cf !== Cf.Default) return
    if (op === BatchOp.DeleteRange) this.#overlay.deleteRange(key, value)
    else this.#overlay.set(key, op === BatchOp.Put ? value : undefined)
  }
}
