import type { Connection } from '../../common/env.js'
import type { FrameWriter } from '../../wire/frame-writer.js'
import { transportLimits } from '../limits.js'
import type { ServerParts } from './server-parts.js'
import type { Schedulable } from './turns.js'

interface Owner extends Schedulable {
  flush(): void
}
type Parts<C extends Owner> = Pick<ServerParts<C>, 'writers' | 'counters' | 'onDirty'>

/** Collects the frames that a connection writes in one event-loop iteration, so that they are sent as one message. */
export class Outbox<C extends Owner> {
  readonly #parts: Parts<C>
  readonly #owner: C
  #written: FrameWriter | undefined
  #isDirty = false
  #sentBytes = 0

  constructor(parts: Parts<C>, owner: C) {
    this.#parts = parts
    this.#owner = owner
  }

  /** Call `markDirty` after writing to it. */
  get writer(): FrameWriter {
    return (this.#written ??= this.#parts.writers.take())
  }
  get unsentBytes(): number {
    return this.#written?.length ?? 0
  }
  get sentBytes(): number {
    return this.#sentBytes
  }

  /** Has the owner flushed at the end of the event-loop iteration. */
  markDirty(): void {
    if (this.#isDirty) return
    this.#isDirty = true
    this.#parts.onDirty(this.#owner)
  }

  /** Call it when a flush begins. */
  markClean(): void {
    this.#isDirty = false
  }

  /** Has the owner flush now if the message has reached its size limit. */
  flushIfFull(): void {
    if (this.unsentBytes >= transportLimits.messageBytesSoft) this.#owner.flush()
  }

  /** @returns false if nothing was written since the last call */
  sendTo(connection: Connection): boolean {
    const writer = this.#written
    if (writer === undefined) return false
    this.#written = undefined
    const { counters, writers } = this.#parts
    counters.add('transport_sent_bytes_total', writer.length)
    this.#sentBytes += writer.length
    if (writer.length > 0) connection.send(writer.view())
    writers.give(writer)
    return true
  }

  discard(): void {
    if (this.#written !== undefined) this.#parts.writers.give(this.#written)
    this.#written = undefined
  }
}
