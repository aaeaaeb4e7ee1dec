import type { Ts } from '../../common/ids.js'
import { metaFileOf, type MetaFile } from '../../logbackup/format/continuous.js'

/** The numbers in a file's name: its store, its sequence number, four timestamps and two hashes. */
const wordsPerFile = 8
const minTsWord = 2
const filesPerPage = 4_096

const hashText = (word: bigint): string => word.toString(16).padStart(16, '0')

/** The names of `.meta` files, by their oldest timestamp. There can be millions, so each takes only 68 bytes, outside the heap. */
export class MetaList implements Iterable<MetaFile> {
  readonly #pages: readonly BigUint64Array[]
  /** The files' places in the pages. */
  readonly #order: Uint32Array

  private constructor(pages: readonly BigUint64Array[], order: Uint32Array) {
    this.#pages = pages
    this.#order = order
  }

  /** Files with the same oldest timestamp keep their order. */
  static async of(batches: AsyncIterable<readonly MetaFile[]>): Promise<MetaList> {
    const pages: BigUint64Array[] = []
    let count = 0
    for await (const files of batches) {
      for (const { storeId, sequence, minTs, maxTs, earlierMaxTs, checkpointTs, hash, previousHash } of files) {
        if (count % filesPerPage === 0) pages.push(new BigUint64Array(filesPerPage * wordsPerFile))
        const hashes = [BigInt(`0x${hash}`), BigInt(`0x${previousHash}`)]
        const words = [BigInt(storeId), BigInt(sequence), minTs, maxTs, earlierMaxTs, checkpointTs, ...hashes]
        pages.at(-1)!.set(words, (count++ % filesPerPage) * wordsPerFile)
      }
    }
    const list = new MetaList(
      pages,
      new Uint32Array(count).map((_zero, at) => at),
    )
    list.#order.sort((left, right) => {
      const one = list.#word(left, minTsWord)
      const other = list.#word(right, minTsWord)
      return one < other ? -1 : one > other ? 1 : left - right
    })
    return list
  }

  #word(place: number, word: number): bigint {
    return this.#pages[Math.floor(place / filesPerPage)]![(place % filesPerPage) * wordsPerFile + word]!
  }

  get length(): number {
    return this.#order.length
  }

  at(index: number): MetaFile | undefined {
    const place = this.#order[index]
    if (place === undefined) return undefined
    const tsAt = (word: number): Ts => this.#word(place, word) as Ts
    return metaFileOf({
      storeId: Number(this.#word(place, 0)),
      sequence: Number(this.#word(place, 1)),
      minTs: tsAt(minTsWord),
      maxTs: tsAt(3),
      earlierMaxTs: tsAt(4),
      checkpointTs: tsAt(5),
      hash: hashText(this.#word(place, 6)),
      previousHash: hashText(this.#word(place, 7)),
    })
  }

  /** A view of the files from index `start` to below `end`. */
  slice(start: number, end: number): MetaList {
    return new MetaList(this.#pages, this.#order.subarray(start, end))
  }

  /** A view of the files whose oldest timestamp is at least `ts`. */
  from(ts: bigint): MetaList {
    const first = this.#order.findIndex(place => this.#word(place, minTsWord) >= ts)
    return this.slice(first === -1 ? this.length : first, this.length)
  }

  *[Symbol.iterator](): Generator<MetaFile, void> {
    for (let at = 0; at < this.length; at++) yield this.at(at)!
  }
}
