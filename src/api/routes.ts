/** The table of routes. The server, the OpenAPI document and the reference page all follow from it. */
import type * as v from 'valibot'
import type { Right } from './access.js'
import { WatchParameters, type namedSchemas } from './schemas.js'

export interface Route {
  readonly method: 'GET' | 'POST'
  readonly path: string
  readonly summary: string
  /** What the caller needs: a right in the path's keyspace, only to be in the access file, or nothing. */
  readonly needs: Right | 'any caller' | 'nothing'
  readonly query?: v.GenericSchema
  readonly headers?: Readonly<Record<string, { readonly about: string; readonly pattern: RegExp }>>
  readonly body?: keyof typeof namedSchemas
  /** A schema's name, or a media type. */
  readonly response: keyof typeof namedSchemas | `${string}/${string}`
}

const keyspace = '/v1/keyspaces/{keyspace}'

export const routes = {
  read: {
    method: 'POST',
    path: `${keyspace}/read`,
    summary: 'Reads keys, ranges, rows and queries at one snapshot.',
    needs: 'read-only',
    body: 'ReadRequest',
    response: 'ReadResponse',
  },
  write: {
    method: 'POST',
    path: `${keyspace}/write`,
    summary: 'Applies all writes if all checks hold, in one serializable transaction.',
    needs: 'read-write',
    headers: {
      'Idempotency-Key': {
        about: 'Makes a repeated call apply once. It has 1 to 255 printable ASCII characters, without spaces.',
        pattern: /^[!-~]{1,255}$/,
      },
    },
    body: 'WriteRequest',
    response: 'WriteResponse',
  },
  watch: {
    method: 'GET',
    path: `${keyspace}/watch`,
    summary: 'Streams the changes of keys or rows as server-sent events.',
    needs: 'read-only',
    query: WatchParameters,
    headers: { 'Last-Event-ID': { about: 'Resumes after the event with this id.', pattern: /^[!-~]*$/ } },
    response: 'text/event-stream',
  },
  tables: {
    method: 'GET',
    path: `${keyspace}/tables`,
    summary: 'Lists the tables with their columns and indexes.',
    needs: 'read-only',
    response: 'TablesResponse',
  },
  openapi: {
    method: 'GET',
    path: '/openapi.json',
    summary: 'Returns the OpenAPI document.',
    needs: 'any caller',
    response: 'application/json',
  },
  metrics: {
    method: 'GET',
    path: '/metrics',
    summary: "Returns the server's metrics in Prometheus' format.",
    needs: 'any caller',
    response: 'text/plain',
  },
  live: {
    method: 'GET',
    path: '/live',
    summary: 'Succeeds while the process runs.',
    needs: 'nothing',
    response: 'text/plain',
  },
  ready: {
    method: 'GET',
    path: '/ready',
    summary: 'Succeeds if PD responds within 2 s, and the server is not stopping.',
    needs: 'nothing',
    response: 'text/plain',
  },
} as const satisfies Record<string, Route>

export type RouteName = keyof typeof routes
