import { transportLimits } from './limits.js'

/** Measures how long a connection has read none of its responses. It counts checks, so a local pause is not held against the client. */
export class Stall {
  #readBytes = 0
  #beats = 0

  /** Call it once per check interval. @returns the length of the stall in ms */
  look(sentBytes: number, unreadBytes: number): number {
    const readBytes = sentBytes - unreadBytes
    this.#beats = unreadBytes > 0 && readBytes === this.#readBytes ? this.#beats + 1 : 0
    this.#readBytes = readBytes
    return this.#beats * transportLimits.beatMs
  }
}
