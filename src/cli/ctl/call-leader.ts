import { errorText } from '../../common/error-text.js'
import { peerId, type StoreId } from '../../common/ids.js'
import type { Connection } from '../../client/connect/connection.js'
import { CommandError } from '../../runtime/process/command-error.js'
import type { RegionRoute, RequestContext, Requests, Responses } from '../../wire/messages.js'
import { pause, timeLeftMs } from '../time-limit.js'
import { storeRef } from '../../transport/api.js'

/** Including the pauses between them, the attempts outlast several elections. */
export const attempts = 120
export const pauseMs = 100

/** Some commands call the leader of every region, and the list of stores is long in a large cluster. */
const knownAddresses = new WeakMap<Connection, Map<StoreId, string>>()

/** Sends a request to a region's leader. Looks the region up again and retries while its leader or boundaries change. */
export async function callLeader<
  N extends 'SplitRegion' | 'TransferLeader' | 'KvInspect' | 'KvScanLock' | 'CheckRegion',
>(
  connection: Connection,
  find: () => Promise<RegionRoute | undefined>,
  name: N,
  request: (context: RequestContext) => Requests[N],
  timeoutMs = 5_000,
): Promise<Responses[N]> {
  let reason = 'the region has no leader'
  // With --timeout there is no end time here, because `pause()` throws when the command's time is up.
  const endMs = timeLeftMs() === Infinity ? performance.now() + attempts * pauseMs : Infinity
  for (let attempt = 0; performance.now() < endMs; attempt++) {
    if (attempt > 0) await pause(pauseMs, reason)
    const route = await find()
    const leader = route?.leader
    if (route === undefined || leader === undefined) continue
    const addresses = knownAddresses.getOrInsertComputed(connection, () => new Map())
    if (attempt > 0 || !addresses.has(leader.storeId))
      for (const { storeId, address } of await connection.pd.getStores()) addresses.set(storeId, address)
    const address = addresses.get(leader.storeId)
    if (address === undefined) continue
    const { region } = route
    const context = { regionId: region.regionId, epoch: region.epoch, peerId: peerId(leader.peerId), timeoutMs }
    const response = await connection
      .channel(address, storeRef(leader.storeId))
      .call(name, request(context), { timeoutMs })
    if (!response.answered) reason = `${address}: ${response.failure.reason}`
    else if (response.result.ok) return response.result.value as Responses[N]
    else if (!transient.has(response.result.error.kind)) {
      const { error } = response.result
      throw new CommandError(error.kind, `store ${leader.storeId} rejected the request: ${errorText(error)}`)
    } else reason = 'reason' in response.result.error ? response.result.error.reason : response.result.error.kind
  }
  throw new CommandError('Timeout', `gave up: ${reason}`)
}

const transient = new Set([
  'NotLeader',
  'EpochNotMatch',
  'ServerIsBusy',
  'RegionNotFound',
  'StaleCommand',
  'ReadIndexNotReady',
])
