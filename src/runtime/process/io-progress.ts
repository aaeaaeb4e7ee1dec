/** Tells a long recovery from a hung one. Both block the event loop, but only the first keeps reading and writing. */
import { readFileSync } from 'node:fs'
import { ignore } from '../../common/assert.js'

/** Less I/O than this between two samples is no progress, because idle background threads do a little too. */
const stepBytesMin = 64 << 10

export class IoProgress {
  readonly #pid: number
  #bytes = 0

  constructor(pid: number) {
    this.#pid = pid
  }

  /** True if the process has read or written since the last call. False also if the kernel does not count that. */
  hasAdvanced(): boolean {
    const before = this.#bytes
    try {
      const counters = readFileSync(`/proc/${this.#pid}/io`, 'utf8').matchAll(/^(?:rchar|wchar|read_bytes): (\d+)$/gm)
      this.#bytes = [...counters].reduce((sum, [, bytes]) => sum + Number(bytes), 0)
    } catch (error) {
      ignore(error, 'the time limit then applies to the whole recovery')
    }
    return this.#bytes - before >= stepBytesMin
  }
}
