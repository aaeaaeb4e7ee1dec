import { request as plainRequest } from 'node:http'
import { request as tlsRequest } from 'node:https'
import { commandTls } from '../../src/security/command-tls.js'
import type { CertificateFiles } from '../../src/security/test-authority.js'
import { readResponse } from '../harness/fetch-page.js'

const replyMsMax = 10_000

/** Calls PD's HTTP API, which karst serves too. With `body`, the request is a POST. @throws BenchError unless the status is 2xx */
export async function callPd(address: string, path: string, body?: object, tls?: CertificateFiles): Promise<unknown> {
  const url = new URL(`${tls ? 'https' : 'http'}://${address}/pd/api/v1/${path}`)
  const request = (tls ? tlsRequest : plainRequest)(url, {
    ...(body && { method: 'POST', headers: { 'content-type': 'application/json' } }),
    ...(tls && commandTls(tls)!.dialOptions(url.hostname)),
    agent: false,
    signal: AbortSignal.timeout(replyMsMax),
  })
  request.end(body && JSON.stringify(body))
  return JSON.parse(await readResponse(request, `PD at ${address}, ${path}`))
}
