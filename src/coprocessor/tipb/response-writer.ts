import { ByteWriter } from './byte-writer.js'

/** The width of a length that is written after its content. Protobuf allows a varint to be padded. */
const lengthBytes = 5

/** Writes a protobuf response front to back. A small one stays in the buffer in which it was started. */
export class ResponseWriter {
  out: ByteWriter
  readonly #parts: Uint8Array[] = []
  #partsBytes = 0
  /** The memory of the finished parts, and how much of all memory `endChunk` has reported. */
  #partsMemory = 0
  #reported = 0

  /**
   * @param lent  memory to start in, which `finish` may return a view of
   * @param partBytes  a buffer takes no further chunks beyond this size, so that a large response is not copied each time it grows
   */
  constructor(
    readonly allocate: (bytes: number) => void,
    readonly lent: Buffer | undefined,
    readonly partBytes: number,
  ) {
    this.out = new ByteWriter(allocate, lent)
  }

  get #length(): number {
    return this.#partsBytes + this.out.length
  }

  /** Writes an integer field with a number below 16. The value must not be negative. */
  int(field: number, value: number): void {
    this.out.byte(field << 3)
    this.out.varint(value)
  }

  /** Starts a nested message or a bytes field, with a number below 16. @returns the position to pass to `close` */
  open(field: number): number {
    this.out.byte((field << 3) | 2)
    this.out.reserve(lengthBytes)
    return this.#length
  }

  close(start: number): void {
    let length = this.#length - start
    let buffer: Uint8Array = this.out.buffer
    let at = start - lengthBytes - this.#partsBytes
    for (let part = this.#parts.length - 1; at < 0; part--) {
      buffer = this.#parts[part]!
      at += buffer.length
    }
    for (const last = at + lengthBytes - 1; at < last; length = Math.floor(length / 0x80))
      buffer[at++] = (length & 0x7f) | 0x80
    buffer[at] = length
  }

  /** Call it after each chunk of rows; it may replace `out`. @returns the memory that the response has taken since the last call */
  endChunk(): number {
    const { buffer, length } = this.out
    const memory = this.#partsMemory + (buffer === this.lent ? length : buffer.length)
    const added = memory - this.#reported
    this.#reported = memory
    if (length < this.partBytes) return added
    this.#parts.push(this.out.written)
    this.#partsBytes += length
    this.#partsMemory = memory
    this.out = new ByteWriter(this.allocate)
    return added
  }

  /** @returns the start of the lent memory, or bytes that own their `ArrayBuffer` */
  finish(): Uint8Array {
    if (this.out.buffer === this.lent) return this.out.written
    const bytes = Buffer.allocUnsafeSlow(this.#length)
    let at = 0
    for (const part of [...this.#parts, this.out.written]) {
      bytes.set(part, at)
      at += part.length
    }
    return bytes
  }
}
