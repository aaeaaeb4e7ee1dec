import { createHash, timingSafeEqual } from 'node:crypto'
import type { IncomingHttpHeaders } from 'node:http'
import { isFromLoopback } from '../../transport/loopback.js'

/** Why the sender of an HTTP request may do more than read: it is on this machine, or it knows the status token. */
export type Trust = 'loopback' | 'token' | 'none'

const loopbackName = /^(localhost|127(\.\d{1,3}){3}|\[::1\])(:\d+)?$/i

/** A web page can point a name of its own at 127.0.0.1 (DNS rebinding), but the browser then sends that name as the host. */
export const isCalledLoopback = (headers: IncomingHttpHeaders): boolean => loopbackName.test(headers.host ?? '')

/** Did a browser send this for a page that this server has not served? Other programs send neither header. */
export function isCrossSite({ origin, host, 'sec-fetch-site': site }: IncomingHttpHeaders): boolean {
  if (site !== undefined) return site !== 'same-origin' && site !== 'none'
  return origin !== undefined && origin.replace(/^https?:\/\//, '') !== host
}

/** @param token  undefined: none is configured */
export function trustOf(remoteAddress: string, headers: IncomingHttpHeaders, token: string | undefined): Trust {
  if (isFromLoopback(remoteAddress, name => name in headers) && isCalledLoopback(headers)) return 'loopback'
  const shown = /^Bearer (.+)$/i.exec(headers.authorization ?? '')?.[1]
  return token !== undefined && shown !== undefined && timingSafeEqual(digest(shown), digest(token)) ? 'token' : 'none'
}

/** Digests have one length, so the time of a comparison does not tell that of the token. */
const digest = (text: string): Uint8Array => createHash('sha256').update(text).digest()
