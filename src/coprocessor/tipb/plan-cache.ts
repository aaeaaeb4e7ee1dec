import type { IndexScan, TableScan } from '../plan/scan.js'
import { decodeDagRequest, type DagRequest } from './dag-request.js'
import { DecodedCache, type DecodedCacheLimits } from './decoded-cache.js'

/**
 * The decoded plans of one worker. TiDB sends a statement's key ranges and timestamp beside its plan, so most executions of a statement
 * have equal plans. The key is the whole encoded plan, with its flags, time zone, collations and constants. A plan that differs only
 * in its constants still finds its scan, whose column list is most of a short plan.
 *
 * Compiled expressions and executors hold the state of one execution, and are not kept.
 */
export class PlanCache {
  readonly #requests: DecodedCache<DagRequest>
  readonly #scans: DecodedCache<TableScan | IndexScan>

  constructor(limits: DecodedCacheLimits) {
    this.#requests = new DecodedCache(limits)
    this.#scans = new DecodedCache(limits)
  }

  /** @throws PlanError */
  decode(data: Uint8Array): DagRequest {
    const bytes = Buffer.isBuffer(data) ? data : Buffer.from(data.buffer, data.byteOffset, data.length)
    return this.#requests.get(bytes, this.#decode)
  }

  readonly #decode = (data: Buffer): DagRequest => decodeDagRequest(data, this.#scans)
}
