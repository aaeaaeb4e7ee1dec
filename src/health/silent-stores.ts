import type { Connection } from '../client/connect/connection.js'
import { attemptOf, storeRef, type CallFailure } from '../transport/api.js'
import type { StoreMeta } from '../wire/messages.js'

const requestMsMax = 1_500

/**
 * Pings the stores and returns those that do not respond. PD's own view lags, so it is not used.
 * @param failures  receives the reasons, by store id
 */
export async function silentStores(
  connection: Connection,
  stores: readonly StoreMeta[],
  failures?: Map<number, CallFailure>,
): Promise<readonly StoreMeta[]> {
  const polled = stores.filter(store => store.state !== 'tombstone')
  const responses = await Promise.all(
    polled.map(store =>
      connection.channel(store.address, storeRef(store.storeId)).call('Ping', { sentAtMs: 0 }, attemptOf(requestMsMax)),
    ),
  )
  for (const [at, response] of responses.entries())
    if (!response.answered) failures?.set(polled[at]!.storeId, response.failure)
  return polled.filter((_store, at) => responses[at]?.answered !== true)
}
