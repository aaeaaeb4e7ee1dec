import { createHash, timingSafeEqual } from 'node:crypto'
import type { IncomingHttpHeaders } from 'node:http'
import { roles } from '../common/roles.js'
import { isFromLoopback } from '../transport/auth/loopback.js'

/**
 * Why the sender of an HTTP request may do more than read: it is on this machine or an admin host (`loopback`), has the status
 * token, or is a TiDB host.
 * Under TLS it is instead the role of the sender's certificate, which has already been checked against the request.
 */
export const trusts = ['loopback', 'token', 'tidb', 'none', ...roles] as const
export type Trust = (typeof trusts)[number]

const loopbackName = /^(localhost|127(\.\d{1,3}){3}|\[::1\])(:\d+)?$/i

/** A web page can point a name of its own at 127.0.0.1 (DNS rebinding), but the browser then sends that name as the host. */
export const isCalledLoopback = (headers: IncomingHttpHeaders): boolean => loopbackName.test(headers.host ?? '')

/** True if a browser sent this request for a page from another origin. Other programs send neither header. */
export function isCrossSite({ origin, host, 'sec-fetch-site': site }: IncomingHttpHeaders): boolean {
  if (site !== undefined) return site !== 'same-origin' && site !== 'none'
  return origin !== undefined && origin.replace(/^https?:\/\//, '') !== host
}

/** Headers that reveal a browser or a proxy. These are not trusted even on a TiDB host, because they act for other sites or hosts. */
const foreignHeaders = ['origin', 'sec-fetch-site', 'forwarded', 'x-forwarded-for', 'x-real-ip', 'via']

/** @param token  undefined: none is configured */
export function trustOf(
  remoteAddress: string,
  headers: IncomingHttpHeaders,
  token: string | undefined,
  isTidbHost?: (address: string) => boolean,
  isAdminHost?: (address: string) => boolean,
): Trust {
  if (isFromLoopback(remoteAddress, name => name in headers) && isCalledLoopback(headers)) return 'loopback'
  const isDirect = !foreignHeaders.some(name => name in headers)
  if (isDirect && isAdminHost?.(remoteAddress) === true) return 'loopback'
  const shown = /^Bearer (.+)$/i.exec(headers.authorization ?? '')?.[1]
  if (token !== undefined && shown !== undefined && timingSafeEqual(digest(shown), digest(token))) return 'token'
  return isTidbHost?.(remoteAddress) === true && isDirect ? 'tidb' : 'none'
}

/** Digests have a fixed length, so the comparison's timing does not reveal the token's length. */
const digest = (text: string): Uint8Array => createHash('sha256').update(text).digest()
