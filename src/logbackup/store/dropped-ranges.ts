/**
 * Reads which ranges TiDB has dropped. The log of `br log` cannot record a range destruction, and needs none for those:
 * it has the schema change that dropped them. TiDB lists them in two system tables, from which its GC destroys them.
 */
import { compareBytes, concatBytes, equalBytes, fromHex, textKey, toHex, utf8 } from '../../common/encoding/bytes.js'
import { decodeBytes } from '../../common/encoding/memcomparable.js'
import type { Env } from '../../common/env.js'
import type { Ts } from '../../common/ids.js'
import type { KeyCodec } from '../../common/keys/key-codec.js'
import type { KeyRange } from '../../common/keys/key-range.js'
import { tsZero, writeU64 } from '../../common/keys/ts-codec.js'
import type { PdClient } from '../../pd/api.js'
import { TidbMeta, type TxnPages } from './tidb-meta.js'

export interface DroppedRangesPorts {
  readonly env: Env
  readonly pd: Pick<PdClient, 'getGcStatus'>
  /** Where TiDB's keys are. */
  readonly codec: () => KeyCodec
  readonly pages: TxnPages
}

/** TiDB's GC moves a row to the second table, and destroys its range once more a day later. */
const tableNames = ['gc_delete_range', 'gc_delete_range_done']
/** One round of TiDB's GC destroys many ranges, each through every store, so a list is reused for this long. */
const freshMs = 10_000
const rangesMax = 1_000_000

/** The first key of a table or of an index, in hex. */
const keyPattern = '(7480[\\da-f]{14}(?:5f69[\\da-f]{16})?)'
/** The columns `start_key` and `end_key`. They are adjacent in row format 2, and four bytes apart in format 1. */
const boundsPattern = new RegExp(`${keyPattern}(?:[^]{4})??${keyPattern}`)

function recordPrefix(tableId: number): Uint8Array {
  const id = new Uint8Array(8)
  writeU64(id, 0, BigInt(tableId) + (1n << 63n))
  return concatBytes(utf8('t'), id, utf8('_r'))
}

export class DroppedRanges {
  readonly #ports: DroppedRangesPorts
  /** The start of each range, by its end. Both are TiDB's keys in hex. */
  #starts = new Map<string, string>()
  #readAtMs = Number.NEGATIVE_INFINITY
  #reading: Promise<void> | undefined

  constructor(ports: DroppedRangesPorts) {
    this.#ports = ports
  }

  /** Whether a request destroys only dropped keys. Its end is that of a dropped range, and its start may be any region's. */
  async has({ start, end }: KeyRange): Promise<boolean> {
    const [{ env }, codec] = [this.#ports, this.#ports.codec()]
    const tidbEnd = codec.toLogical(decodeBytes(end)?.plain ?? end)
    if (!equalBytes(codec.toEngine(tidbEnd), end)) return false
    const isListed = (): boolean => {
      const listed = this.#starts.get(toHex(tidbEnd))
      return listed !== undefined && compareBytes(codec.toEngine(fromHex(listed)!), start) <= 0
    }
    if (env.clock.monotonicMs() - this.#readAtMs < freshMs && isListed()) return true
    await (this.#reading ??= this.#read().finally(() => {
      this.#reading = undefined
    }))
    return isListed()
  }

  /**
   * A range counts if it was dropped before the lowest GC barrier, so that the log has all its versions and TiDB's GC may
   * have reached it, and if `RECOVER TABLE` has not taken it off the list since.
   */
  async #read(): Promise<void> {
    const { env, pd } = this.#ports
    const atMs = env.clock.monotonicMs()
    const { barriers, safePoint, now } = await pd.getGcStatus()
    const heldTs = barriers[0]?.ts ?? safePoint
    const held = heldTs === tsZero ? new Map<string, string>() : await this.#listAt(heldTs)
    const current = await this.#listAt(now)
    for (const [end, start] of held) if (current.get(end) !== start) held.delete(end)
    this.#starts = held
    this.#readAtMs = atMs
  }

  async #listAt(ts: Ts): Promise<Map<string, string>> {
    const starts = new Map<string, string>()
    const meta = new TidbMeta(this.#ports.pages, this.#ports.codec(), ts)
    for (const tableId of await meta.tableIds('mysql', tableNames)) {
      for await (const value of meta.values(recordPrefix(tableId))) {
        const [, start, end] = boundsPattern.exec(textKey(value)) ?? []
        if (start !== undefined && starts.size < rangesMax) starts.set(end!, start)
      }
    }
    return starts
  }
}
