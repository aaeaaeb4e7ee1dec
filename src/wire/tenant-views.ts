/** Removes the keys of others from what a tenant receives. Errors have the same few forms in all responses, so no rule has to name them. */
import { emptyBytes } from '../common/encoding/bytes.js'
import type { ServerError } from '../common/errors.js'
import type { KeyError, LockInfo } from '../common/keys/key-error.js'
import type { Tenant } from '../common/tenant.js'

/**
 * A client with a role can lock a tenant's key in a transaction that spans keyspaces. Its other keys become empty, which every request
 * refuses. Leaving them out would make the tenant decide the transaction from a part of its locks.
 */
export function shownLock(tenant: Tenant, lock: LockInfo): LockInfo {
  const shown = (key: Uint8Array): Uint8Array => (tenant.sees(key) ? key : emptyBytes)
  return {
    ...lock,
    key: shown(lock.key),
    primaryLock: shown(lock.primaryLock),
    secondaries: lock.secondaries.map(shown),
  }
}

export function shownKeyError(tenant: Tenant, error: KeyError): KeyError {
  if (error.kind === 'Deadlock') {
    const waitChain = error.waitChain.filter(({ key }) => tenant.sees(key))
    return { ...error, lock: shownLock(tenant, error.lock), waitChain }
  }
  // The other kinds repeat keys of the request.
  return 'lock' in error ? { ...error, lock: shownLock(tenant, error.lock) } : error
}

export function shownError(tenant: Tenant, error: ServerError): ServerError {
  if (error.kind === 'EpochNotMatch')
    return { ...error, currentRegions: error.currentRegions.flatMap(region => tenant.region(region) ?? []) }
  if (error.kind === 'BucketVersionNotMatch') return { ...error, keys: [] }
  if (error.kind !== 'KeyNotInRegion') return error
  const shown = tenant.region(error)
  if (shown === undefined) return { kind: 'RegionNotFound', regionId: error.regionId }
  return { ...shown, key: tenant.sees(error.key) ? error.key : shown.endKey }
}
