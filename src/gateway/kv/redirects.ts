import type { RegionId } from '../../common/ids.js'
import * as fields from '../../kvproto/generated/field-numbers.js'
import { delimited, varint } from './fast-reader.js'

/** A response, and the commands that get it: those with this first byte, and these bytes from their context's tag to its end. */
interface Redirect {
  readonly tag: number
  readonly context: Uint8Array
  readonly leaderId: number
  readonly response: Uint8Array
}

const contextTag = delimited(fields.GetRequest.context)
const regionIdTag = varint(fields.Context.regionId)
/** They bound the memory of a stream, and the comparisons for a command. */
const regionsMax = 64
const ofRegionMax = 12
/** A full list takes only one of this many new entries. Replacing one for each command would cost more than it saves. */
const evictionEvery = 16

/**
 * Repeats a stream's NotLeader responses without parsing its commands. A client-go program whose deadlines expire sends every call to both
 * followers first (expired-deadlines.ts), so that has to cost far less than a read. A command is redirected only if one of its kind with
 * the very same context has been, and the store still follows the leader that it named then.
 */
// Hot path: measure changes with bench overload --open-loop --deadlines.
export class Redirects {
  readonly #redirect: (regionId: RegionId) => number
  readonly #byRegion = new Map<number, Redirect[]>()
  #missed = 0
  /** The results of `#read`. */
  #regionId = 0
  #contextAt = 0
  #contextEnd = 0

  /** @param redirect  returns the peer id of a region's leader on another store, or 0 */
  constructor(redirect: (regionId: RegionId) => number) {
    this.#redirect = redirect
  }

  /** @returns the response to the tikvpb.BatchedRequest between these positions, if it is known */
  find(bytes: Uint8Array, start: number, end: number): Uint8Array | undefined {
    if (this.#byRegion.size === 0 || !this.#read(bytes, start, end)) return undefined
    const known = this.#byRegion.get(this.#regionId)
    if (known === undefined) return undefined
    for (const { tag, context, leaderId, response } of known) {
      if (tag !== bytes[start] || !this.#hasContext(bytes, context)) continue
      if (this.#redirect(this.#regionId as RegionId) === leaderId) return response
      this.#byRegion.delete(this.#regionId)
      break
    }
    return undefined
  }

  /** Records that a command got a NotLeader that names this peer. */
  remember(command: Uint8Array, leaderId: number, response: Uint8Array): void {
    if (!this.#read(command, 0, command.length)) return
    const byRegion = this.#byRegion
    let known = byRegion.get(this.#regionId)
    if (known === undefined) {
      if (byRegion.size >= regionsMax && ++this.#missed % evictionEvery !== 0) return
      if (byRegion.size >= regionsMax) byRegion.delete(byRegion.keys().next().value!)
      byRegion.set(this.#regionId, (known = []))
    }
    if (known.length >= ofRegionMax && ++this.#missed % evictionEvery !== 0) return
    if (known.length >= ofRegionMax) known.shift()
    const context = Uint8Array.from(command.subarray(this.#contextAt, this.#contextEnd))
    known.push({ tag: command[0]!, context, leaderId, response })
  }

  #hasContext(bytes: Uint8Array, context: Uint8Array): boolean {
    const from = this.#contextAt
    if (this.#contextEnd - from !== context.length) return false
    for (let at = context.length - 1; at >= 0; at--) if (bytes[from + at] !== context[at]) return false
    return true
  }

  /** @returns false unless it is one command of less than 16 KiB, whose first field is a short context that begins with the region */
  #read(bytes: Uint8Array, start: number, end: number): boolean {
    if (end - start < 8) return false
    let at = start
    // A tag below 256 equals its first byte. From 128 on, a byte of 1 follows.
    if (bytes[at++]! >= 0x80 && bytes[at++] !== 1) return false
    let length = bytes[at++]!
    if (length >= 0x80) length += (bytes[at++]! - 1) << 7
    if (at + length !== end || length >= 0x4000 || bytes[at] !== contextTag || bytes[at + 1]! >= 0x80) return false
    this.#contextAt = at
    this.#contextEnd = at + 2 + bytes[at + 1]!
    at += 2
    if (this.#contextEnd > end || bytes[at++] !== regionIdTag) return false
    this.#regionId = 0
    for (let shift = 0, byte = 0x80; byte >= 0x80; shift += 7) {
      if (at >= this.#contextEnd || shift > 21) return false
      byte = bytes[at++]!
      this.#regionId |= (byte & 0x7f) << shift
    }
    return true
  }
}
