import { once } from 'node:events'
import { request as plainRequest, type IncomingMessage } from 'node:http'
import { request as tlsRequest } from 'node:https'
import { text } from 'node:stream/consumers'
import { commandTls } from '../../src/security/command-tls.js'
import type { CertificateFiles } from '../../src/security/test-authority.js'
import { BenchError } from '../harness/figures.js'

const replyMsMax = 10_000

/** Calls PD's HTTP API, which karst serves too. With `body`, the request is a POST. @throws BenchError unless the status is 2xx */
export async function callPd(address: string, path: string, body?: object, tls?: CertificateFiles): Promise<unknown> {
  const url = new URL(`${tls ? 'https' : 'http'}://${address}/pd/api/v1/${path}`)
  const request = (tls ? tlsRequest : plainRequest)(url, {
    ...(body && { method: 'POST', headers: { 'content-type': 'application/json' } }),
    ...(tls && commandTls(tls)!.dialOptions(url.hostname)),
    agent: false,
    signal: AbortSignal.timeout(replyMsMax),
  }).on('error', () => {
    /* It also fails the wait for the response, or the reading of its body. */
  })
  const [response] = (await once(request.end(body && JSON.stringify(body)), 'response')) as [IncomingMessage]
  const reply = await text(response)
  const { statusCode = 0 } = response
  if (statusCode < 200 || statusCode >= 300)
    throw new BenchError(`PD at ${address}, ${path}: ${statusCode} ${reply.trim()}`)
  return JSON.parse(reply)
}
