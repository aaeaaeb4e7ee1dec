/** TiDB locks rows by their number, and gets their values back. The store reads at most 16 MiB for one command. */
import type { ServerError } from '../../common/errors.js'
import { limits } from '../../common/flow/limits.js'
import type { Requests, Responses } from '../../wire/messages.js'
import type { Caller } from '../grpc/call.js'
import { Refused } from './region-errors.js'
import { checkResponseBytes, type StoreCalls } from './store-calls.js'

type Response = Responses['KvPessimisticLock']

const isTooLarge = (refusal: ServerError): boolean =>
  refusal.kind === 'RaftEntryTooLarge' || (refusal.kind === 'LimitExceeded' && refusal.limit === 'frameBytesMax')

/**
 * Locks the keys in order, in parts that the store accepts. After an error the earlier parts stay locked, as the keys of other regions
 * do, until the client rolls back.
 * @throws Refused
 */
export async function lockInParts(
  calls: StoreCalls,
  request: Requests['KvPessimisticLock'],
  caller: Caller,
): Promise<Response> {
  const locked: Response['locked'][number][] = []
  let count = limits.batchKeysMax as number
  let bytes = 0
  do {
    const keys = request.keys.slice(locked.length, locked.length + count)
    let part: Response
    try {
      part = await calls.send('KvPessimisticLock', { ...request, keys }, caller)
    } catch (error) {
      if (keys.length <= 1 || !(error instanceof Refused && isTooLarge(error.refusal))) throw error
      count = Math.ceil(keys.length / 4)
      continue
    }
    if (part.errors.length > 0) return part
    locked.push(...part.locked)
    const valueBytes = part.locked.reduce((sum, { value }) => sum + (value?.length ?? 0), 0)
    checkResponseBytes((bytes += valueBytes), caller, locked.length)
    if (valueBytes < limits.responseBytesMax) count = Math.min(2 * count, limits.batchKeysMax)
  } while (locked.length < request.keys.length)
  return { errors: [], locked }
}
