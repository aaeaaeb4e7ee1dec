/**
 * The values of the column `response` in the table of requests.
 *
 * A small read can produce a whole page, so it reserves memory for its response before it starts. Requests that may wait for others, as
 * for a lock, reserve none: those others could be waiting for the same memory. Their values are dropped instead if the memory is
 * exhausted when they complete. transport/memory/response-memory.ts enforces both.
 */
import { limits } from '../common/flow/limits.js'
import type { Requests, Responses, RpcName } from './messages.js'

export interface ResponseSize<N extends RpcName> {
  /** The name of this size in the manual. */
  readonly label: string
  /** The bytes to reserve before the request starts. Absent or 0: it starts at once. */
  reserved?(request: Requests[N]): number
  /** The bytes of the values in a response for which nothing was reserved. */
  valueBytes?(response: Responses[N]): number
  /** The error that replaces the response if memory is exhausted. Absent: it is sent anyway. */
  readonly ifDropped?: 'ServerIsBusy' | 'Undetermined'
}

const pageBytes = limits.responseBytesMax
/** A page is smaller than the largest value, so a get of a few keys needs no more memory than a get of one, and little more time. */
const smallGetKeysMax = 16
const routeBytes = 512
const routesMax = 4_096

/** About as small as the request. */
export const small = { label: 'small' } as const

/** One page of rows, values or locks. */
export const page = { label: 'page', reserved: (): number => pageBytes } as const

/** It may be large, and reserves nothing: the request waits for others, comes from a node, or lists the state of the cluster. */
export const unreserved = { label: 'unreserved' } as const

/** Values or locks of a request that returns the same when it is repeated. */
export const repeatable = { label: 'values', ifDropped: 'ServerIsBusy' } as const

/** The value that a write has replaced, which a retry could not return. */
export const previousValue = { label: 'values', ifDropped: 'Undetermined' } as const

export const rawValue: ResponseSize<'RawGet'> = { ...repeatable, valueBytes: ({ value }) => value?.length ?? 0 }

export const txnValues: ResponseSize<'KvGet'> = {
  ...repeatable,
  label: `values; page above ${smallGetKeysMax} keys`,
  reserved: ({ keys }) => (keys.length > smallGetKeysMax ? pageBytes : 0),
  valueBytes: ({ rows }) => rows.bytes.length,
}

export const routes: ResponseSize<'ScanRegions'> = {
  label: 'page',
  reserved: ({ limit }) => (limit === 0 ? routesMax : Math.min(limit, routesMax)) * routeBytes,
}

export const peers: ResponseSize<'ListPeers'> = {
  label: 'small; page for all regions',
  reserved: ({ regionId }) => (regionId === 0 ? routesMax * routeBytes : 0),
}
