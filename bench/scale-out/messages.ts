/** Counts the messages on sockets, which no metric of a server does. One message carries a batch of requests or responses. */
import type { Connection, ConnectionHandler } from '../../src/common/env.js'

/** Calls `count` before each message that the connection sends. @returns the same connection */
export function countSent(connection: Connection, count: () => void): Connection {
  const send = connection.send.bind(connection)
  connection.send = bytes => {
    count()
    return send(bytes)
  }
  return connection
}

/** @returns a handler that calls `count` before it passes a message on */
export const countReceived = (handler: ConnectionHandler, count: () => void): ConnectionHandler => ({
  onOpen: () => handler.onOpen?.(),
  onMessage: bytes => {
    count()
    handler.onMessage(bytes)
  },
  onProgress: pendingBytes => handler.onProgress?.(pendingBytes),
  onDrain: () => handler.onDrain?.(),
  onClose: (reason, refusal) => handler.onClose(reason, refusal),
})
