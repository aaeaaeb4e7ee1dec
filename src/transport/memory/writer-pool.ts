import { limits } from '../../common/flow/limits.js'
import { FrameWriter } from '../../wire/frame-writer.js'

/** The total size of idle buffers: enough for a few that held a page of rows, and many small ones. */
const idleBytesMax = 8 << 20
/** The largest buffer that is kept: a nearly full message plus a page of rows. */
const keptBytesMax = 3 << 20

/**
 * The response buffers that all connections of a server share. A connection holds one only from its first response in an
 * event-loop iteration until the flush, so idle connections hold none.
 */
// Hot path: measure changes with bench put, bench get.
export class WriterPool {
  readonly #idle: FrameWriter[] = []
  #idleBytes = 0

  /** @returns an empty writer */
  take(): FrameWriter {
    const writer = this.#idle.pop()
    if (writer === undefined) return new FrameWriter(limits.frameBytesMax, keptBytesMax)
    this.#idleBytes -= writer.heldBytes
    return writer
  }

  /** Returns a writer whose contents have been sent or are no longer needed. */
  give(writer: FrameWriter): void {
    writer.reset()
    if (this.#idleBytes + writer.heldBytes > idleBytesMax) return
    this.#idleBytes += writer.heldBytes
    this.#idle.push(writer)
  }
}
