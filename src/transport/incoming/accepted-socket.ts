import type { Connection, ConnectionHandler, Env } from '../../common/env.js'
import type { Identity } from '../../common/roles.js'
import type { Admission, AdmissionState } from './admission.js'

/** A WebSocket close reason holds at most 123 bytes. */
const reasonCharsMax = 120
/** The limit on pongs queued for a connection that has not read the earlier ones. */
const unreadPongBytesMax = 64 << 10

/** The library's socket under an accepted connection: uWebSockets.js or `ws`. It must not be used after it has reported its close. */
export interface LowerSocket {
  send(bytes: Uint8Array): void
  bufferedBytes(): number
  /** Closes the socket, and sends the reason if the other side is still reading. */
  end(code: number, reason: string): void
  pause?(isPaused: boolean): void
}

/** An accepted connection, independent of the WebSocket library. Its handler gets exactly one `onClose`. */
export class AcceptedSocket implements Connection {
  handler: ConnectionHandler | undefined
  isLocal = false
  identity: Identity | undefined
  #admissionState: AdmissionState = 'handshaking'
  readonly #env: Env
  readonly #admission: Admission
  readonly #address: string
  #socket: LowerSocket | undefined
  #isEnded = false
  #unreadPongBytes = 0
  /** Pauses or resumes reading. Defined only if the underlying socket can pause. */
  readonly pause?: (isPaused: boolean) => void

  constructor(
    env: Env,
    socket: LowerSocket,
    admission: Admission,
    address: string,
    readonly remote: string,
  ) {
    this.#env = env
    this.#admission = admission
    this.#address = address
    this.#socket = socket
    if (socket.pause !== undefined)
      this.pause = isPaused => {
        this.#socket?.pause?.(isPaused)
      }
  }

  send(bytes: Uint8Array): boolean {
    if (this.#isEnded || this.#socket === undefined) return false
    this.#socket.send(bytes)
    return true
  }

  bufferedBytes(): number {
    return this.#socket?.bufferedBytes() ?? 0
  }

  admit(isPeer: boolean): void {
    if (this.#isEnded || this.#admissionState !== 'handshaking') return
    this.#admissionState = this.#admission.admit(this.#address, isPeer ? 'peer' : 'client')
    if (this.#admissionState === 'refused') this.#end(1013, 'too many connections')
  }

  close(reason: string): void {
    this.#end(1000, reason)
  }

  #end(code: number, reason: string): void {
    if (this.#isEnded) return
    this.#isEnded = true
    this.#socket?.end(code, reason.substring(0, reasonCharsMax))
    this.#env.defer(() => this.handler?.onClose(reason))
  }

  // ---- events from the underlying socket

  /** Passes a WebSocket message to the handler. @param message  valid only during the call */
  onMessage(message: Uint8Array, isBinary: boolean): void {
    if (this.#isEnded) return
    if (!isBinary) return this.#end(1003, 'binary messages only')
    this.handler?.onMessage(message)
  }

  /** Called after a pong was queued. Nothing else limits unread pongs, so count them here. */
  onPing(bytes: number): void {
    this.#unreadPongBytes = this.bufferedBytes() === 0 ? 0 : this.#unreadPongBytes + bytes + 2
    if (this.#unreadPongBytes > unreadPongBytesMax) this.#end(1008, 'pongs are not being read')
  }

  onDrain(): void {
    if (!this.#isEnded) this.handler?.onDrain?.()
  }

  onGone(reason: string): void {
    this.#admission.onClose(this.#address, this.#admissionState)
    this.#socket = undefined
    if (this.#isEnded) return
    this.#isEnded = true
    this.handler?.onClose(reason)
  }
}
