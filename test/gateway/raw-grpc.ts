/** gRPC as bytes on HTTP/2, for what a well-behaved client library would not send. */
import { once } from 'node:events'
import {
  connect,
  type ClientHttp2Session,
  type ClientHttp2Stream,
  type IncomingHttpHeaders,
  type OutgoingHttpHeaders,
} from 'node:http2'
import { createServer, type AddressInfo } from 'node:net'
import type { SecureContextOptions } from 'node:tls'
import type { Test } from 'tap'
import type { Env } from '../../src/common/env.js'
import type { GrpcServer } from '../../src/gateway/grpc/grpc-server.js'

/** Real timers, a clock that the test moves, and a record of logged errors. */
export function testEnv(): { readonly env: Env; readonly clock: { nowMs: number }; readonly errors: unknown[] } {
  const clock = { nowMs: 0 }
  const errors: unknown[] = []
  const env: Partial<Env> = {
    clock: { monotonicMs: () => clock.nowMs, wallMs: () => 0 },
    defer: run => {
      setImmediate(run)
    },
    log: (level, event, fields) => {
      if (level === 'error') errors.push([event, fields])
    },
    setTimer: (ms, run) => {
      const timer = setTimeout(run, ms)
      return {
        cancel: () => {
          clearTimeout(timer)
        },
      }
    },
  }
  return { env: env as Env, clock, errors }
}

/** @returns the address */
export async function listen(t: Test, server: GrpcServer): Promise<string> {
  const listener = createServer({ noDelay: true }, socket => {
    server.accept(socket)
  }).listen(0, '127.0.0.1')
  await once(listener, 'listening')
  t.teardown(() => {
    server.close()
    listener.close()
  })
  return `127.0.0.1:${(listener.address() as AddressInfo).port}`
}

export function framed(message: Uint8Array, flag = 0, length = message.length): Buffer {
  const prefix = Buffer.of(flag, 0, 0, 0, 0)
  prefix.writeUInt32BE(length, 1)
  return Buffer.concat([prefix, message])
}

export interface Outcome {
  readonly code: number
  readonly details: string
  readonly messages: readonly Buffer[]
}

export class RawGrpc {
  readonly session: ClientHttp2Session

  constructor(t: Test, address: string, tls?: SecureContextOptions) {
    const options = { maxSessionMemory: 1_000, ...tls }
    this.session = connect(`${tls === undefined ? 'http' : 'https'}://${address}`, options).on('error', () => {})
    t.teardown(() => {
      this.session.destroy()
    })
  }

  open(path: string, headers: OutgoingHttpHeaders = {}): ClientHttp2Stream {
    return this.session
      .request({ ':method': 'POST', ':path': path, 'content-type': 'application/grpc', te: 'trailers', ...headers })
      .on('error', () => {})
  }

  call(path: string, body: Uint8Array, headers: OutgoingHttpHeaders = {}): Promise<Outcome> {
    return outcomeOf(this.open(path, headers).end(body))
  }
}

/** Call it before the response can arrive. */
export async function outcomeOf(stream: ClientHttp2Stream): Promise<Outcome> {
  let status: IncomingHttpHeaders = {}
  const chunks: Buffer[] = []
  for (const event of ['response', 'trailers'])
    stream.on(event, (headers: IncomingHttpHeaders) => {
      status = headers
    })
  await once(
    stream.on('data', (chunk: Buffer) => chunks.push(chunk)),
    'end',
  )
  const messages: Buffer[] = []
  for (let rest = Buffer.concat(chunks); rest.length > 0; rest = rest.subarray(5 + rest.readUInt32BE(1))) {
    messages.push(rest.subarray(5, 5 + rest.readUInt32BE(1)))
  }
  return { code: Number(status['grpc-status']), details: decodeURI(String(status['grpc-message'] ?? '')), messages }
}

export async function until(isTrue: () => boolean | Promise<boolean>): Promise<void> {
  while (!(await isTrue()))
    await new Promise(resolve => {
      setTimeout(resolve, 5)
    })
}
