/** The limits of one server. docs/reference/data-api.md lists them. */
export const apiLimits = {
  bodyBytesMax: 16 << 20,
  /** The nesting of a body's arrays and objects, and the number of its values. */
  depthMax: 64,
  valuesMax: 100_000,
  readsMax: 100,
  checksMax: 100,
  writesMax: 1_000,
  /** The rows of one insert or upsert. */
  rowsMax: 1_000,
  pageRowsDefault: 100,
  pageRowsMax: 1_000,
  /** A page ends with the key or row that takes it to this size. */
  pageBytes: 4 << 20,
  /** The results of all reads or checks of one request. */
  resultBytesMax: 32 << 20,
  /** What the queries and writes of one request fetch from the stores, and what its transaction buffers. */
  workBytesMax: 128 << 20,
  /** The rows or groups that a query holds in order to sort them. */
  bufferRowsMax: 100_000,
  requestMs: 10_000,
  idempotencyMs: 24 * 3_600_000,
  connectionsMax: 4_096,
  /** The time for a request's headers, and for a TLS handshake. */
  headersMs: 10_000,
  /** The time for a whole request to arrive, and for which a client may read nothing of its response. */
  stallMs: 30_000,
  idleConnectionMs: 65_000,
} as const

/** What all requests together may hold. One caller gets half of each. Watches have their own bytes, so slow ones block no write. */
export const capacities = { requests: 1_024, watches: 512, bytes: 512 << 20, watchBytes: 512 << 20 } as const
export type Capacities = Readonly<Record<keyof typeof capacities, number>>
