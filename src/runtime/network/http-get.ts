import { get, type ClientRequest, type RequestOptions } from 'node:http'
import { get as getTls } from 'node:https'
import type { TlsCredentials } from '../../transport/tls/credentials.js'
import { hostOf } from './advertise.js'

/** A GET to `host:port`, over mutual TLS if there are credentials. */
export function httpGet(
  address: string,
  path: string,
  tls: TlsCredentials | undefined,
  options: RequestOptions = {},
): ClientRequest {
  if (tls === undefined) return get(`http://${address}${path}`, options)
  // Avoid the shared agent, which would reuse a connection that was made with another certificate.
  return getTls(`https://${address}${path}`, {
    ...options,
    ...tls.dialOptions(hostOf(address).replace(/^\[|\]$/g, '')),
    agent: false,
  })
}
