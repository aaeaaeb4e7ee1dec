import { once } from 'node:events'
import { readFileSync } from 'node:fs'
import { request as plainRequest, type IncomingMessage, type OutgoingHttpHeaders } from 'node:http'
import { connect } from 'node:http2'
import { request } from 'node:https'
import { text } from 'node:stream/consumers'
import type { LogFields } from '../../src/common/env.js'
import { methodsOf, type Sent } from '../../src/kvproto/proto-codec.js'
import type { CertificateFiles } from '../../src/security/test-authority.js'
import type { LogSink } from '../../src/runtime/process/logging.js'
import { framed, outcomeOf } from '../gateway/raw-grpc.js'

export const roleKeys = {
  'security.admin-cn': 'admin',
  'security.read-write-cn': 'writer',
  'security.read-only-cn': 'reader',
}

/** undefined: plaintext. Without `certPath`: TLS, but no client certificate. */
export type As = Partial<CertificateFiles> | undefined

export const pemOf = ({
  caPath,
  certPath,
  keyPath,
}: Partial<CertificateFiles>): { ca?: Buffer; cert?: Buffer; key?: Buffer } =>
  Object.fromEntries(
    Object.entries({ ca: caPath, cert: certPath, key: keyPath }).flatMap(([part, path]) =>
      path === undefined ? [] : [[part, readFileSync(path)]],
    ),
  )

export function recordedLog(): { readonly log: LogSink; readonly of: (event: string) => LogFields[] } {
  const lines: { event: string; fields: LogFields }[] = []
  return {
    log: (_node, _level, event, fields = {}) => {
      if (/^(security|transport\.tls|gateway)/.test(event)) lines.push({ event, fields })
    },
    of: event => lines.filter(line => line.event === event).map(line => line.fields),
  }
}

export interface HttpOptions {
  readonly method?: string
  readonly body?: unknown
  readonly headers?: OutgoingHttpHeaders
}

export async function http(as: As, address: string, path: string, { body, ...options }: HttpOptions = {}) {
  const sent =
    as === undefined
      ? plainRequest(`http://${address}${path}`, { ...options, agent: false })
      : request(`https://${address}${path}`, { ...options, ...pemOf(as), agent: false })
  sent.on('upgrade', (_response, socket) => {
    socket.destroy()
    sent.emit('error', new Error('the server accepted the upgrade'))
  })
  const [response] = (await once(sent.end(body === undefined ? undefined : JSON.stringify(body)), 'response')) as [
    IncomingMessage,
  ]
  return { status: response.statusCode, body: await text(response) }
}

/** One call with one request, on a connection of its own. @param path  such as `pdpb.PD/GetMembers` */
export async function grpc<Response = unknown>(
  as: As,
  address: string,
  path: string,
  message: object,
  headers: OutgoingHttpHeaders = {},
) {
  const method = methodsOf(path.split('/')[0]!).find(one => one.path === `/${path}`)
  const session = connect(`${as === undefined ? 'http' : 'https'}://${address}`, as && pemOf(as))
  try {
    const refused = new Promise<never>((_, reject) => {
      session.on('error', reject).on('goaway', (_code, _last, reason) => {
        reject(new Error(String(reason)))
      })
    })
    const stream = session.request({
      ':method': 'POST',
      ':path': `/${path}`,
      'content-type': 'application/grpc',
      ...headers,
    })
    const body = framed(method?.request.encode(message as Sent<unknown>) ?? new Uint8Array())
    const {
      code,
      details,
      messages: [first],
    } = await Promise.race([refused, outcomeOf(stream.end(body))])
    return { code, details, response: (first && method?.response.decode(first)) as Response }
  } finally {
    session.destroy()
  }
}
