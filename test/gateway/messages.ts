import { codecOf, type Sent } from '../../src/kvproto/proto-codec.js'

/** A message as a handler receives it, with the default of every field that is not given. It can be spread. */
export function withDefaults<Message extends object>(type: string, given: Sent<Message>): Message {
  const codec = codecOf<Message>(type)
  const message = codec.decode(codec.encode(given))
  return { ...(Object.getPrototypeOf(message) as object), ...message }
}
