import { hostNameOf } from './host-name.js'

/** Names the sender of a request for the event history: its host, after the name of its certificate if it has one. */
export function senderText(from: {
  readonly remote: string
  readonly identity?: { readonly commonName: string } | undefined
}): string {
  // The transport numbers the connections of an address.
  const host = hostNameOf(from.remote.replace(/#.*/, ''))
  return from.identity === undefined ? host : `${from.identity.commonName} (${host})`
}
