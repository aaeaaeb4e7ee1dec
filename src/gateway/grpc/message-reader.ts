import { createGunzip, createInflate, gunzipSync, inflateSync, type Gunzip, type Inflate } from 'node:zlib'
import { limits } from '../../common/flow/limits.js'
import { CallError, Status } from './call.js'
import { smallMessageBytes, type BudgetedCall, type RequestBudget } from './request-budget.js'

/** A compression flag and a 32-bit length. */
const prefixBytes = 5
const noBytes = Buffer.alloc(0)

export interface RequestBudgets {
  readonly usual: RequestBudget
  /** The budget for messages above 16 MiB, which only some methods accept. */
  readonly oversized: RequestBudget
}

export interface ReadingCall extends BudgetedCall {
  finish(error: unknown): void
  readonly isEnded: boolean
  metadata(name: string): string | undefined
  deliver(message: Buffer): void
  deliverIn(chunk: Buffer, start: number, end: number): void
  /** Pauses or resumes input. While it is paused, the reader gets neither bytes nor the end of the request. */
  holdInput(isHeld: boolean): void
}

/** Splits the bytes of one call into gRPC messages. A message that lies within one chunk is neither copied nor counted. */
export class MessageReader {
  readonly #call: ReadingCall
  readonly #budgets: RequestBudgets
  readonly #bytesMax: number
  /** The start of a prefix that the last chunk cut off. */
  #prefix: Buffer = noBytes
  /** The length of the incomplete message. -1: there is none. */
  #length = -1
  #isCompressed = false
  #body: Buffer = noBytes
  #filled = 0
  /** The bytes of ordinary messages that were delivered and not yet released. */
  #usualBytes = 0
  #oversizedBytes = 0
  /** The oversized message that is being decompressed, and the input behind it. */
  #inflation: { readonly stream: Gunzip | Inflate; bytes: number; rest: Buffer } | undefined

  constructor(call: ReadingCall, budgets: RequestBudgets, bytesMax: number) {
    this.#call = call
    this.#budgets = budgets
    this.#bytesMax = bytesMax
  }

  get isInsideMessage(): boolean {
    return this.#length >= 0 || this.#prefix.length > 0
  }
  get #budget(): RequestBudget {
    return this.#length > limits.frameBytesMax ? this.#budgets.oversized : this.#budgets.usual
  }

  /** @throws CallError */
  push(data: Buffer): void {
    const chunk = this.#prefix.length === 0 ? data : Buffer.concat([this.#prefix, data])
    this.#prefix = noBytes
    for (let at = 0; at < chunk.length && !this.#call.isEnded;) {
      if (this.#inflation !== undefined) {
        this.#inflation.rest = Buffer.from(chunk.subarray(at))
        return
      }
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
    if (flag > 1)
      throw new CallError(Status.INVALID_ARGUMENT, `a message has the compression flag ${flag}: gRPC allows 0 and 1`)
    const max = this.#bytesMax
    if (length > max) {
      throw new CallError(
        Status.RESOURCE_EXHAUSTED,
        `a message of ${length} bytes exceeds the limit of ${max}: send less at a time`,
      )
    }
    this.#isCompressed = flag === 1
    const start = at + prefixBytes
    if (start + length > chunk.length) {
      this.#length = length
      return start
    }
    if (this.#isCompressed) this.#deliver(chunk.subarray(start, start + length))
    else this.#call.deliverIn(chunk, start, start + length)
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

  #deliver(received: Buffer): void {
    if (!this.#isCompressed) return this.#call.deliver(received)
    const encoding = encodingOf(this.#call.metadata('grpc-encoding'))
    const message = decompress(encoding, received)
    if (message === undefined) return this.#inflate(encoding, received)
    this.#budgets.usual.take(this.#call, message.length, message.length)
    this.#budgets.usual.arrived(this.#call)
    this.#usualBytes += message.length
    this.#call.deliver(message)
  }

  /** Decompresses an oversized message on another thread, because it may take seconds. */
  #inflate(encoding: Encoding, compressed: Buffer): void {
    if (this.#bytesMax <= limits.frameBytesMax) throw tooLarge(this.#bytesMax)
    const stream = (encoding === 'gzip' ? createGunzip : createInflate)({ chunkSize: 1 << 20 })
    const inflation = (this.#inflation = { stream, bytes: 0, rest: noBytes })
    const pieces: Buffer[] = []
    const guarded = (step: () => void): void => {
      try {
        if (this.#inflation === inflation) step()
      } catch (error) {
        this.#call.finish(error)
      }
    }
    this.#call.holdInput(true)
    stream.on('error', error => {
      this.#call.finish(undecodable(error))
    })
    stream.on('data', (piece: Buffer) =>
      guarded(() => {
        const bytes = inflation.bytes + piece.length
        if (bytes > this.#bytesMax) throw tooLarge(this.#bytesMax)
        this.#budgets.oversized.take(this.#call, piece.length, bytes)
        inflation.bytes = bytes
        pieces.push(piece)
      }),
    )
    stream.on('end', () =>
      guarded(() => {
        this.#endInflation()
        this.#call.holdInput(false)
        this.#call.deliver(Buffer.concat(pieces.splice(0)))
        this.push(inflation.rest)
      }),
    )
    stream.end(compressed)
  }

  #endInflation(): void {
    if (this.#inflation === undefined) return
    this.#inflation.stream.destroy()
    this.#budgets.oversized.arrived(this.#call)
    this.#oversizedBytes += this.#inflation.bytes
    this.#inflation = undefined
  }

  release(): void {
    this.#budgets.usual.release(this.#call, this.#usualBytes)
    this.#budgets.oversized.release(this.#call, this.#oversizedBytes)
    this.#usualBytes = this.#oversizedBytes = 0
  }

  close(): void {
    if (this.#length >= 0) this.#takeBody()
    this.#endInflation()
    this.release()
  }
}

type Encoding = 'gzip' | 'deflate'

function encodingOf(name: string | undefined): Encoding {
  if (name === 'gzip' || name === 'deflate') return name
  throw new CallError(
    Status.UNIMPLEMENTED,
    `grpc-encoding "${name ?? 'identity'}" cannot be decompressed: use gzip or deflate`,
  )
}

const undecodable = (error: unknown): CallError =>
  new CallError(Status.INVALID_ARGUMENT, `cannot decompress the request: ${String(error)}`)
const tooLarge = (max: number): CallError =>
  new CallError(
    Status.RESOURCE_EXHAUSTED,
    `a decompressed message exceeds the limit of ${max} bytes: send less at a time`,
  )

/** @returns undefined: the message is oversized */
function decompress(encoding: Encoding, compressed: Buffer): Buffer | undefined {
  try {
    return (encoding === 'gzip' ? gunzipSync : inflateSync)(compressed, { maxOutputLength: limits.frameBytesMax })
  } catch (error) {
    if (error instanceof RangeError) return undefined
    throw undecodable(error)
  }
}
