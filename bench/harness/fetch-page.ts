import { once } from 'node:events'
import type { IncomingMessage } from 'node:http'
import { text } from 'node:stream/consumers'
import { httpGet } from '../../src/runtime/network/http-get.js'
import type { TlsCredentials } from '../../src/transport/tls/credentials.js'
import { BenchError } from './figures.js'

const replyMsMax = 60_000

/** The body of a GET, over mutual TLS if there are credentials. @throws unless the status is 200 */
export async function fetchPage(address: string, path: string, tls: TlsCredentials | undefined): Promise<string> {
  const request = httpGet(address, path, tls, { signal: AbortSignal.timeout(replyMsMax) }).on('error', () => {
    /* It also fails the wait for the response, or the reading of its body. */
  })
  const [response] = (await once(request, 'response')) as [IncomingMessage]
  const body = await text(response)
  if (response.statusCode !== 200) throw new BenchError(`${address}${path}: ${response.statusCode} ${body.trim()}`)
  return body
}
