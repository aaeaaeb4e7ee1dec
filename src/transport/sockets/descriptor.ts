/** Access to a socket's file descriptor. Node has no public API for it, so this is the only file that reads a socket's `_handle`. */
import type { Socket } from 'node:net'

interface TcpSocket {
  _handle?: { readonly fd?: number; close(): void } | null
}

/** A socket's file descriptor, valid until the socket is used again. Negative if it is encrypted or closed, or the platform has none. */
export const descriptorOf = (socket: Socket): number =>
  'encrypted' in socket ? -1 : ((socket as TcpSocket)._handle?.fd ?? -1)

/** Closes Node's descriptor after the caller has duplicated it. The socket object stays open until it is destroyed. */
export function detachDescriptor(socket: Socket): void {
  const tcp = socket as TcpSocket
  const handle = tcp._handle
  tcp._handle = null
  handle?.close()
}
