/** The client's side of gRPC on the simulated network. */
import { utf8 } from '../../common/encoding/bytes.js'
import type { Connection, Env } from '../../common/env.js'
import { decodeFrame, encodeFrame } from './frames.js'

/** A call ended without a response. The server may have run it. */
export class CallFailed extends Error {
  override readonly name = 'CallFailed'

  /** @param status  undefined: the connection was lost */
  constructor(
    readonly status: number | undefined,
    message: string,
  ) {
    super(message)
  }
}

interface Receiver {
  onMessage(message: Uint8Array): void
  /** Called once. The status is OK if the server finished the call. */
  onEnd(status: CallFailed): void
}

/** One connection. A client replaces it once it has closed. */
export class GrpcConnection {
  state: 'dialling' | 'open' | 'closed' = 'dialling'
  /** Resolves when the dial has ended, with whether it succeeded. */
  readonly dialled: Promise<boolean>
  readonly #connection: Connection
  readonly #calls = new Map<number, Receiver>()
  #lastCallId = 0

  constructor(env: Env, address: string) {
    let onDialled: (isOpen: boolean) => void
    this.dialled = new Promise(resolve => (onDialled = resolve))
    this.#connection = env.network.dial(address, {
      onOpen: () => {
        this.state = 'open'
        onDialled(true)
      },
      onMessage: borrowed => {
        const { kind, callId, number, bytes } = decodeFrame(borrowed)
        if (kind === 'message') this.#calls.get(callId)?.onMessage(bytes)
        else this.#end(callId, new CallFailed(number, bytes.toString()))
      },
      onClose: reason => {
        this.state = 'closed'
        onDialled(false)
        for (const callId of [...this.#calls.keys()]) this.#end(callId, new CallFailed(undefined, reason))
      },
    })
    this.#connection.sendWhole?.()
  }

  /** Opens a call. The connection must be open. @returns a function that sends a message, or half-closes without one */
  open(path: string, receiver: Receiver, timeoutMs = 0): (message?: Uint8Array) => void {
    const callId = ++this.#lastCallId
    this.#calls.set(callId, receiver)
    this.#connection.send(encodeFrame({ kind: 'open', callId, number: Math.ceil(timeoutMs), bytes: utf8(path) }))
    return bytes => {
      this.#connection.send(encodeFrame(bytes ? { kind: 'message', callId, bytes } : { kind: 'halfClose', callId }))
    }
  }

  /** @throws CallFailed */
  unary(path: string, request: Uint8Array, timeoutMs: number): Promise<Uint8Array> {
    return new Promise((resolve, reject) => {
      if (this.state !== 'open') throw new CallFailed(undefined, 'the connection has closed')
      const send = this.open(path, { onMessage: resolve, onEnd: reject }, timeoutMs)
      send(request)
      send()
    })
  }

  close(reason: string): void {
    this.#connection.close(reason)
  }

  #end(callId: number, status: CallFailed): void {
    const receiver = this.#calls.get(callId)
    this.#calls.delete(callId)
    receiver?.onEnd(status)
  }
}
