import { limits } from '../../common/flow/limits.js'
import type { NamedMethod } from '../methods.js'

/**
 * TiDB sends up to 25,000 ranges, whose two bounds may each hold an index key of 3,072 bytes. Its bulk DML flushes at 128 MiB at the
 * latest.
 */
export const largeRequestBytesMax = 192 << 20

/** The limit on the request of a unary method, alone or in a batch. */
export const requestBytesMaxOf = (method: NamedMethod | undefined): number =>
  method?.isLarge === true ? largeRequestBytesMax : limits.frameBytesMax
