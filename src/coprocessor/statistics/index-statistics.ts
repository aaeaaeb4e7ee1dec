import type { HeldValues } from '../executors/held-values.js'
import type { MessageWriter } from '../tipb/message-writer.js'
import { DecodeError } from '../types/errors.js'
import { arrayOf, type Bytes } from '../types/values.js'
import type { IndexRequest } from './analyze-request.js'
import type { Collector } from './collector.js'
import { keyDatumEnd } from './datums.js'
import { Heaviest } from './heaviest.js'
import { Histogram } from './histogram.js'
import { hashOf } from './murmur3.js'
import { CmSketch, FmSketch } from './sketches.js'

/** The statistics of keys that arrive in order. */
export class KeyStatistics {
  readonly #histogram: Histogram
  readonly #cm: CmSketch | undefined
  readonly #fm: FmSketch
  readonly #frequent: Heaviest
  #current = ''
  #repeats = 0

  constructor(
    readonly request: IndexRequest,
    held: HeldValues,
  ) {
    const isVersion2 = request.version >= 2
    this.#histogram = new Histogram(request.bucketsMax, isVersion2, held)
    this.#cm = CmSketch.create(request.cm, held)
    this.#fm = new FmSketch(request.fmSizeMax, held)
    this.#frequent = new Heaviest(isVersion2 ? request.frequentMax : 0, held)
  }

  /** Adds one key to the statistics. @param datums  its encoded values, starting with the request's columns */
  add(datums: Bytes): void {
    const bytes = arrayOf(datums)
    let end = 0
    for (let column = 0; column < this.request.columnCount; column++) {
      end = keyDatumEnd(bytes, end)
      // Every prefix is counted, for conditions on the leading columns.
      this.#cm?.add(hashOf(datums, end))
    }
    const value = datums.slice(0, end)
    this.#histogram.add(value)
    if (value !== this.#current) {
      this.#endRun()
      this.#current = value
      this.#fm.add(hashOf(datums, end))
    }
    this.#repeats++
  }

  #endRun(): void {
    if (this.#repeats > 0) this.#frequent.add(this.#repeats, this.#current)
    this.#repeats = 0
  }

  /** Writes a `tipb.AnalyzeIndexResp`. */
  write(out: MessageWriter): void {
    this.#endRun()
    const cm = this.#cm
    for (const { weight, value } of this.#frequent.items()) cm?.extract(value, hashOf(value), weight)
    out.message(1, histogram => this.#histogram.write(histogram))
    if (cm !== undefined) out.message(2, sketch => cm.write(sketch))
    out.message(3, collector => collector.message(4, sketch => this.#fm.write(sketch)))
  }
}

/** Reads the keys of an index, or those of a table with a clustered primary key. */
export function indexCollector(request: IndexRequest, keyKind: 'index' | 'record', held: HeldValues): Collector {
  const statistics = new KeyStatistics(request, held)
  const [marker, prefixBytes] = keyKind === 'index' ? ['_i', 19] : ['_r', 11]
  return {
    scan: { kind: 'pairs' },
    add({ batch, selection }) {
      const keys = batch.column(0, selection).values
      for (let row = 0; row < selection.count; row++) {
        const key = keys[row] as Bytes
        if (key[0] !== 't' || !key.startsWith(marker, 9))
          throw new DecodeError(`a key in the ranges is not a TiDB ${keyKind} key`)
        statistics.add(key.slice(prefixBytes))
      }
    },
    write: out => statistics.write(out),
  }
}
