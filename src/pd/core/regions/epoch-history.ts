import type { ByteReader, ByteWriter } from '../../../common/encoding/byte-codec.js'
import type { PdPosition } from '../../../wire/messages.js'

type Bounds = Pick<PdPosition, 'idBound' | 'tsoBoundMs'>

/** One PD leadership, with the bounds that it inherited. */
interface Epoch extends Bounds {
  readonly token: number
}

/** A store that missed more leader changes than this is compared by its bounds alone. */
export const epochsMax = 256

/**
 * The recent PD leaderships, each with a random token; part of PD's replicated state.
 *
 * Bounds alone cannot expose a PD that was restored from an old copy: once started, it reserves the same ids again and moves its
 * timestamps up to the clock. But it cannot draw the same tokens again, nor change the bounds at which an epoch ended.
 */
export class EpochHistory {
  #epochs: Epoch[] = []
  #count = 0
  #isVerified = true

  /** The number of the current epoch; 0: none was recorded yet. */
  get count(): number {
    return this.#count
  }
  get token(): number {
    return this.#epochs.at(-1)?.token ?? 0
  }
  /** False from a cold start of PD until the stores have confirmed its state. */
  get isVerified(): boolean {
    return this.#isVerified
  }

  /** Starts a new epoch. Repeating the current epoch's token changes only `isVerified`. */
  record(token: number, isVerified: boolean, { idBound, tsoBoundMs }: Bounds): void {
    this.#isVerified = isVerified
    if (token === this.token) return
    this.#count++
    this.#epochs = [...this.#epochs.slice(1 - epochsMax), { token, idBound, tsoBoundMs }]
  }

  /** Checks a position that a store has seen. @returns a description of what this history lacks; undefined if it contains the position */
  missing(seen: PdPosition, current: Bounds): string | undefined {
    const at = seen.epoch - (this.#count - this.#epochs.length) - 1
    if (at >= 0 && this.#epochs[at]?.token !== seen.token)
      return `a PD leadership (number ${seen.epoch}) that this data does not contain`
    const end = this.#epochs[Math.max(0, at + 1)] ?? current
    if (seen.idBound > end.idBound) return `ids up to ${seen.idBound}, while this data ended at ${end.idBound}`
    return seen.tsoBoundMs > end.tsoBoundMs
      ? `timestamps ${seen.tsoBoundMs - end.tsoBoundMs} ms above the end of this data`
      : undefined
  }

  write(writer: ByteWriter): void {
    writer.uint(this.#count).u8(Number(this.#isVerified)).uint(this.#epochs.length)
    for (const { token, idBound, tsoBoundMs } of this.#epochs) writer.uint(token).uint(idBound).uint(tsoBoundMs)
  }

  /** @throws StorageError('corruption') */
  read(reader: ByteReader): void {
    this.#count = reader.uint()
    this.#isVerified = reader.u8() === 1
    for (let left = reader.uint(); left > 0; left--) {
      this.#epochs.push({ token: reader.uint(), idBound: reader.uint(), tsoBoundMs: reader.uint() })
    }
  }
}
