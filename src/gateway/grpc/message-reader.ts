import { gunzipSync, inflateSync } from 'node:zlib'
import { limits } from '../../common/limits.js'
import { CallError, Status } from './call.js'
import { smallMessageBytes } from './request-budget.js'
import type { BudgetedCall, RequestBudget } from './request-budget.js'

/** A compression flag and a 32-bit length. */
const prefixBytes = 5
const noBytes = Buffer.alloc(0)

export interface RequestBudgets {
  readonly usual: RequestBudget
  /** For messages above 16 MiB, which only some methods accept. */
  readonly oversized: RequestBudget
}

export interface ReadingCall extends BudgetedCall {
  readonly isEnded: boolean
  metadata(name: string): string | undefined
  deliver(message: Buffer): void
}

/** Splits the bytes of one call into gRPC messages. A message that lies within one chunk is neither copied nor counted. */
export class MessageReader {
  readonly #call: ReadingCall
  readonly #budgets: RequestBudgets
  readonly #bytesMax: number
  /** The start of a prefix that the last chunk cut off. */
  #prefix: Buffer = noBytes
  /** Of the incomplete message. -1: there is none. */
  #length = -1
  #isCompressed = false
  #body: Buffer = noBytes
  #filled = 0
  /** Delivered and not released. */
  #usualBytes = 0
  #oversizedBytes = 0

  constructor(call: ReadingCall, budgets: RequestBudgets, bytesMax: number) {
    this.#call = call
    this.#budgets = budgets
    this.#bytesMax = bytesMax
  }

  get isInsideMessage(): boolean { return this.#length >= 0 || this.#prefix.length > 0 }
  get #budget(): RequestBudget { return this.#length > limits.frameBytesMax ? this.#budgets.oversized : this.#budgets.usual }

  /** @throws CallError */
  push(data: Buffer): void {
    const chunk = this.#prefix.length === 0 ? data : Buffer.concat([this.#prefix, data])
    this.#prefix = noBytes
    for (let at = 0; at < chunk.length && !this.#call.isEnded;) {
      if (this.#length >= 0) at = this.#append(chunk, at)
      else if (chunk.length - at >= prefixBytes) at = this.#begin(chunk, at)
      else {
        this.#prefix = Buffer.from(chunk.subarray(at))
        return
      }
    }
  }

  #begin(chunk: Buffer, at: number): number {
    const flag = chunk[at]!
    const length = chunk.readUInt32BE(at + 1)
    if (flag > 1) throw new CallError(Status.INVALID_ARGUMENT, `a message has the compression flag ${flag}: gRPC allows 0 and 1`)
    const max = flag === 1 ? limits.frameBytesMax : this.#bytesMax
    if (length > max) {
      throw new CallError(Status.RESOURCE_EXHAUSTED, `a message of ${length} bytes exceeds the limit of ${max}: send less at a time`)
    }
    this.#isCompressed = flag === 1
    const start = at + prefixBytes
    if (start + length > chunk.length) {
      this.#length = length
      return start
    }
    this.#deliver(chunk.subarray(start, start + length))
    return start + length
  }

  /** The buffer grows with what has arrived, so that a declared length alone reserves little. */
  #append(chunk: Buffer, at: number): number {
    const end = Math.min(chunk.length, at + this.#length - this.#filled)
    const needed = this.#filled + end - at
    if (needed > this.#body.length) {
      const capacity = Math.min(this.#length, Math.max(smallMessageBytes, 4 * needed))
      this.#budget.take(this.#call, capacity - this.#body.length, this.#length)
      const grown = Buffer.allocUnsafe(capacity)
      this.#body.copy(grown, 0, 0, this.#filled)
      this.#body = grown
    }
    this.#filled += chunk.copy(this.#body, this.#filled, at, end)
    if (this.#filled === this.#length) this.#deliver(this.#takeBody())
    return end
  }

  #takeBody(): Buffer {
    const body = this.#body
    this.#budget.arrived(this.#call)
    if (this.#length > limits.frameBytesMax) this.#oversizedBytes += body.length
    else this.#usualBytes += body.length
    this.#body = noBytes
    this.#length = -1
    this.#filled = 0
    return body
  }

  #deliver(message: Buffer): void { this.#call.deliver(this.#isCompressed ? this.#decompress(message) : message) }

  #decompress(compressed: Buffer): Buffer {
    const message = decompress(this.#call.metadata('grpc-encoding'), compressed)
    this.#budgets.usual.take(this.#call, message.length, message.length)
    this.#budgets.usual.arrived(this.#call)
    this.#usualBytes += message.length
    return message
  }

  release(): void {
    this.#budgets.usual.release(this.#usualBytes)
    this.#budgets.oversized.release(this.#oversizedBytes)
    this.#usualBytes = this.#oversizedBytes = 0
  }

  close(): void {
    if (this.#length >= 0) this.#takeBody()
    this.release()
  }
}

function decompress(encoding: string | undefined, compressed: Buffer): Buffer {
  if (encoding !== 'gzip' && encoding !== 'deflate') {
    throw new CallError(Status.UNIMPLEMENTED, `grpc-encoding "${encoding ?? 'identity'}" cannot be decompressed: use gzip or deflate`)
  }
  try {
    return (encoding === 'gzip' ? gunzipSync : inflateSync)(compressed, { maxOutputLength: limits.frameBytesMax })
  } catch (error) {
    if (!(error instanceof RangeError)) throw new CallError(Status.INVALID_ARGUMENT, `cannot decompress the request: ${String(error)}`)
    throw new CallError(Status.RESOURCE_EXHAUSTED,
      `a decompressed message exceeds the limit of ${limits.frameBytesMax} bytes: send less at a time`)
  }
}
