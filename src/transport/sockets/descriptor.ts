/** Access to a socket's descriptor and read buffer. Node has no public API for them, so only this file reads a socket's `_handle`. */
import type { Socket } from 'node:net'

interface TcpSocket {
  _handle?: { readonly fd?: number; close(): void; useUserBuffer?(buffer: Uint8Array): void } | null
}

/** A socket's file descriptor, valid until the socket is used again. Negative if it is encrypted or closed, or the platform has none. */
export const descriptorOf = (socket: Socket): number =>
  'encrypted' in socket ? -1 : ((socket as TcpSocket)._handle?.fd ?? -1)

/**
 * All sockets that a thread passes to `readInto` share this memory. Node would allocate a buffer for each read, or for each TLS record.
 * Nothing overwrites it while `onRead` runs, except an empty write to a TLS socket, which makes Node decrypt that socket's next record.
 */
const readMemory = new ArrayBuffer(64 << 10)
const readBuffer = new Uint8Array(readMemory)

/**
 * Gives an open socket the option `onread`, which Node accepts only in a constructor. Does nothing if this version of Node keeps the
 * option elsewhere. The reads then continue to arrive as `data` events.
 * @param onRead  its bytes are valid only during the call. If it returns false, the socket stops reading until its stream wants more.
 */
export function readInto(socket: Socket, onRead: (bytes: Uint8Array) => boolean): void {
  const symbols = Object.getOwnPropertySymbols(socket)
  const [bufferKey, callbackKey] = ['kBuffer', 'kBufferCb'].map(name => symbols.find(key => key.description === name))
  const handle = (socket as TcpSocket)._handle
  if (bufferKey === undefined || callbackKey === undefined || handle?.useUserBuffer === undefined) return
  const callback = (length: number): boolean => onRead(new Uint8Array(readMemory, 0, length))
  Object.assign(socket, { [bufferKey]: readBuffer, [callbackKey]: callback })
  handle.useUserBuffer(readBuffer)
}

/** Closes Node's descriptor after the caller has duplicated it. The socket object stays open until it is destroyed. */
export function detachDescriptor(socket: Socket): void {
  const tcp = socket as TcpSocket
  const handle = tcp._handle
  tcp._handle = null
  handle?.close()
}
