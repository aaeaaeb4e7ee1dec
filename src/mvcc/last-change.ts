import { ts, type Ts } from '../common/ids.js'
import { tsZero } from '../common/keys/ts-codec.js'

/**
 * Points from a Lock or Rollback record to the newest older Put or Delete, so that a reader can skip thousands of records that
 * change nothing. `versions` is 0 if this is unknown, and `ts` is 0 if there is no such change.
 */
export interface LastChange {
  /** The commit timestamp of that Put or Delete. */
  readonly ts: Ts
  /** The estimated number of records up to and including that Put or Delete. */
  readonly versions: number
}

export const unknownChange: LastChange = { ts: tsZero, versions: 0 }
export const noChange: LastChange = { ts: tsZero, versions: 1 }
export const changeAt = (at: bigint, versions: number): LastChange => ({ ts: ts(at), versions })
