import { BackwardWriter } from '../../kvproto/backward-writer.js'
import { BatchCommandsResponse } from '../../kvproto/generated/field-numbers.js'

/** The most bytes of an id below 2^53, and of the header of the id list. */
const idBytesMax = 8

/** Commands with the same response. */
class Group {
  count = 0
  /** Their ids as varints, up to `#idBytes`. */
  #ids = Buffer.allocUnsafe(1 << 8)
  #idBytes = 0

  constructor(readonly response: Uint8Array) {}

  get ids(): Uint8Array {
    return this.#ids.subarray(0, this.#idBytes)
  }

  add(id: number): void {
    let at = this.#idBytes
    if (at + idBytesMax > this.#ids.length) this.#ids = Buffer.concat([this.#ids], 3 * at)
    const ids = this.#ids
    let rest = id
    for (; rest >= 2 ** 31; rest = Math.floor(rest / 0x80)) ids[at++] = rest | 0x80
    let small = rest | 0
    for (; small >= 0x80; small >>= 7) ids[at++] = small | 0x80
    ids[at] = small
    this.#idBytes = at + 1
    this.count++
  }
}

/** The commands of a stream that were refused on arrival. Only their ids are kept, until all are sent in one message. */
// Hot path: measure changes with bench overload --open-loop.
export class RefusalBatch {
  length = 0
  /** One for each distinct response, of which a stream has few. */
  readonly #groups: Group[] = []

  add(id: number, response: Uint8Array): void {
    const groups = this.#groups
    let at = 0
    while (at < groups.length && groups[at]!.response !== response) at++
    if (at === groups.length) groups.push(new Group(response))
    groups[at]!.add(id)
    this.length++
  }

  /** Empties the batch. @returns its BatchCommandsResponse */
  take(): Uint8Array {
    const groups = this.#groups.splice(0)
    const bytesMax = groups.reduce(
      (sum, { response, count, ids }) => sum + count * response.length + ids.length,
      idBytesMax,
    )
    const writer = new BackwardWriter(bytesMax)
    for (const { ids } of groups) writer.encoded(ids)
    writer.wrap(BatchCommandsResponse.requestIds, bytesMax)
    for (const { response, count } of groups) writer.repeated(response, count)
    this.length = 0
    return writer.written
  }
}
