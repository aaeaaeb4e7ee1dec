/** Finds every socket that a machine of the check listens on, and tries to get something from it with and without a credential. */
import assert from 'node:assert/strict'
import { once } from 'node:events'
import { request as plainRequest, type IncomingMessage } from 'node:http'
import { connect as connectHttp2, type IncomingHttpHeaders } from 'node:http2'
import { request as tlsRequest } from 'node:https'
import { createConnection, type ConnectionOptions } from 'mysql2/promise'
import type { Machine } from './machines.js'
import { account } from './sql-load.js'

/** A client's certificate and key, or neither. Undefined: plaintext. */
export type Credential = { readonly cert?: string; readonly key?: string } | undefined

const paths = ['/', '/metrics', '/status', '/pd/api/v1/stores']
/** TiDB exits if a client that its status port accepts calls a method of tikvpb that it lacks. */
export const harmlessMethods = ['/pdpb.PD/GetMembers']
const allMethods = [...harmlessMethods, '/tikvpb.Tikv/RawGet']
/** Go responds to plaintext on a TLS port with 400. */
const refusals = ['400', '401', '403', 'grpc 7', 'grpc 16']
const patienceMs = 20_000

/** The TCP ports beyond loopback, but for that of sshd. The tool's services have no reason for UDP, or for a wildcard address. */
export async function openPorts(host: Machine): Promise<number[]> {
  const lines = (await host.must('ss --no-header --listening --tcp --udp --numeric --processes')).split('\n')
  return lines
    .map(line => line.split(/\s+/))
    .filter(([, , , , local = '', , owner = '']) => !/^(127\.|\[::1])/.test(local) && !owner.includes('"sshd"'))
    .map(([protocol, , , , local = '']) => {
      assert.equal(`${protocol} ${local.replace(/:\d+$/, '')}`, `tcp ${host.address}`)
      return Number(local.replace(/.*:/, ''))
    })
    .sort((left, right) => left - right)
}

/** A connection that fails gives no status. */
async function httpStatus(host: string, port: number, path: string, credential: Credential): Promise<string[]> {
  const options = { host, port, path, agent: false, signal: AbortSignal.timeout(patienceMs) }
  const request = credential
    ? tlsRequest({ ...options, ...credential, rejectUnauthorized: false })
    : plainRequest(options)
  try {
    const [response] = (await once(request.on('error', () => {}).end(), 'response')) as [IncomingMessage]
    return [String(response.statusCode)]
  } catch {
    return []
  } finally {
    request.destroy()
  }
}

async function grpcStatus(host: string, port: number, path: string, credential: Credential): Promise<string[]> {
  const session = connectHttp2(`${credential ? 'https' : 'http'}://${host}:${port}`, {
    ...credential,
    rejectUnauthorized: false,
  })
  const stream = session
    .on('error', () => {})
    .request({ ':method': 'POST', ':path': path, 'content-type': 'application/grpc' })
  let headers: IncomingHttpHeaders = {}
  for (const event of ['response', 'trailers'])
    stream.on(event, (more: IncomingHttpHeaders) => (headers = { ...headers, ...more }))
  const timer = setTimeout(() => session.destroy(), patienceMs)
  await new Promise(done =>
    stream
      .on('error', () => {})
      .on('close', done)
      .end(Buffer.alloc(5))
      .resume(),
  )
  clearTimeout(timer)
  session.destroy()
  if (headers['grpc-status'] !== undefined) return [`grpc ${String(headers['grpc-status'])}`]
  return headers[':status'] === undefined ? [] : [String(headers[':status'])]
}

/** The responses to HTTP and gRPC requests that are not refusals. */
export async function servedTo(
  credential: Credential,
  { address }: Machine,
  port: number,
  methods = allMethods,
): Promise<string[]> {
  const statuses = await Promise.all([
    ...paths.map(path => httpStatus(address, port, path, credential)),
    ...methods.map(path => grpcStatus(address, port, path, credential)),
  ])
  return statuses.flat().filter(status => !refusals.includes(status))
}

/** @returns `ok`, or the error's message */
export async function sqlLogin({ address }: Machine, options: ConnectionOptions): Promise<string> {
  try {
    ;(await createConnection({ ...options, host: address, port: account.port })).destroy()
    return 'ok'
  } catch (error) {
    return (error as Error).message
  }
}

export async function checkSqlPort(host: Machine, ca: string): Promise<void> {
  assert.equal(await sqlLogin(host, { ...account, ssl: { ca } }), 'ok')
  assert.match(await sqlLogin(host, account), /insecure transport/)
  for (const user of ['root', 'karst-tidb', ''])
    assert.match(await sqlLogin(host, { user, ssl: { ca } }), /Access denied/)
}
