import { once } from 'node:events'
import type { ClientRequest, IncomingMessage } from 'node:http'
import { text } from 'node:stream/consumers'
import { httpGet } from '../../src/runtime/network/http-get.js'
import type { TlsCredentials } from '../../src/transport/tls/credentials.js'
import { BenchError } from './figures.js'

const replyMsMax = 60_000

/**
 * Waits for the response to a request that has been sent, and returns its body.
 * @param target  names the request in an error
 * @throws BenchError unless the status is 2xx
 */
export async function readResponse(request: ClientRequest, target: string): Promise<string> {
  request.on('error', () => {
    /* It also fails the wait for the response, or the reading of its body. */
  })
  const [response] = (await once(request, 'response')) as [IncomingMessage]
  const body = await text(response)
  const { statusCode = 0 } = response
  if (statusCode < 200 || statusCode >= 300) throw new BenchError(`${target}: ${statusCode} ${body.trim()}`)
  return body
}

/** The body of a GET, over mutual TLS if there are credentials. @throws BenchError unless the status is 2xx */
export function fetchPage(address: string, path: string, tls: TlsCredentials | undefined): Promise<string> {
  return readResponse(httpGet(address, path, tls, { signal: AbortSignal.timeout(replyMsMax) }), `${address}${path}`)
}
