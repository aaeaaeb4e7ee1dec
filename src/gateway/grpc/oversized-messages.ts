import { limits } from '../../common/limits.js'

const messageHeaderBytes = 5

/** Private parts of a grpc-js server call. Its options have only one size limit, for all methods and per message. */
export interface ReceivingCall {
  readonly decoder: { maxReadMessageLength: number; write(data: Buffer): Buffer[] }
  readonly stream: { once(event: 'close', listener: () => void): void }
}

/**
 * Lets chosen calls receive uncompressed messages above the server's usual limit, within one memory budget for all of them. A message
 * counts with the bytes that have arrived, until it is released or its call ends.
 */
export class OversizedMessages {
  readonly #bytesMax: number
  /** Complete messages by their buffer, and incomplete ones by their call. */
  readonly #held = new Map<ArrayBufferLike | ReceivingCall, { readonly call: ReceivingCall; readonly bytes: number }>()

  constructor(bytesMax: number) { this.#bytesMax = bytesMax }

  /** A message that exceeds the budget ends its call with RESOURCE_EXHAUSTED. */
  allow(call: ReceivingCall): void {
    const { decoder } = call
    const write = decoder.write.bind(decoder)
    let partialBytes = 0
    decoder.maxReadMessageLength = this.#bytesMax
    decoder.write = data => {
      const messages = write(data)
      partialBytes += data.length
      this.#held.delete(call)
      for (const message of messages) {
        partialBytes -= message.length
        this.#hold(message.buffer, call, message.length)
      }
      this.#hold(call, call, partialBytes)
      return messages
    }
    call.stream.once('close', () => { for (const [key, held] of this.#held) if (held.call === call) this.#held.delete(key) })
  }

  /** @param part  any part of a received message */
  release(part: Uint8Array): void { this.#held.delete(part.buffer) }

  #hold(key: ArrayBufferLike | ReceivingCall, call: ReceivingCall, framedBytes: number): void {
    const bytes = framedBytes - messageHeaderBytes
    if (bytes <= limits.frameBytesMax) return
    let total = bytes
    for (const held of this.#held.values()) total += held.bytes
    if (total > this.#bytesMax) {
      throw new Error(`messages above ${limits.frameBytesMax} bytes may take ${this.#bytesMax} bytes of this store's memory together: `
        + 'send fewer large values at a time')
    }
    this.#held.set(key, { call, bytes })
  }
}
