/** The stream on which TiDB requests tokens for its resource groups. PD's leader has the buckets (pd/core/token-bucket.ts). */
import type { PdClient } from '../../pd/api.js'
import type {
  GrantedTokenBucket,
  ResourceManagerService,
  TokenBucketRequest,
} from '../../kvproto/generated/resource_manager.js'
import type { Sent } from '../../kvproto/proto-codec.js'
import { unlimited } from '../../kvproto/group-settings.js'
import type { Responses } from '../../wire/messages.js'
import { CallError, Status, type StreamCalls } from '../grpc/call.js'
import { callErrorOf } from '../pd/pd-calls.js'

type Grant = Responses['AcquireTokens']['grants'][number]

const groupsPerMessageMax = 16_384
/** RequestUnitType.RU, the only type. */
const requestUnits = 0

/** The controller divides by elapsed times, so it can send a value that is not finite. */
const amount = (units = 0): number => (units > 0 ? Math.min(units, Number.MAX_SAFE_INTEGER) : 0)

async function acquire(
  pd: PdClient,
  client: string,
  requests: readonly TokenBucketRequest[],
): Promise<readonly Grant[]> {
  const demands = requests.flatMap(({ resourceGroupName: group, ruItems, consumption }) => {
    const item = ruItems?.items.find(({ type }) => type === requestUnits)
    const consumed = amount(amount(consumption?.rru) + amount(consumption?.wru))
    return item === undefined ? [] : { group, wanted: amount(item.value), consumed }
  })
  try {
    return demands.length === 0 ? [] : (await pd.acquireTokens({ client, demands })).grants
  } catch (error) {
    throw callErrorOf(error)
  }
}

/** Without a grant, the request is met in full, with a burst limit that switches the client's rate limiter off. */
const granted = (wanted: number, grant: Grant | undefined): Sent<GrantedTokenBucket> =>
  grant === undefined
    ? { grantedTokens: { settings: unlimited, tokens: wanted } }
    : {
        // The client adds a fill rate to the trickle, so there is none.
        grantedTokens: { settings: { burstLimit: BigInt(grant.burst) }, tokens: grant.tokens },
        trickleTimeMs: BigInt(grant.trickleMs),
      }

export const tokenStreams = (pd: PdClient): StreamCalls<ResourceManagerService> => ({
  AcquireTokenBuckets: async stream => {
    const { identity, remote } = stream.call
    // TiDB has an admin certificate. Other certificates must not be able to take its share.
    const isCounted = identity === undefined || identity.role === 'admin'
    for await (const { requests, clientUniqueId } of stream) {
      if (requests.length > groupsPerMessageMax) {
        const text = `the message names ${requests.length} resource groups; the limit is ${groupsPerMessageMax}`
        throw new CallError(Status.RESOURCE_EXHAUSTED, text)
      }
      // The id alone is not unique: all TiDB servers with `enable-global-kill = false` have the same.
      const grants = isCounted ? await acquire(pd, `${clientUniqueId}@${remote}`, requests) : []
      const byGroup = new Map(grants.map(grant => [grant.group, grant]))
      await stream.send({
        responses: requests.map(({ resourceGroupName, ruItems }) => ({
          resourceGroupName,
          grantedRuTokens: ruItems?.items
            .filter(({ type }) => type === requestUnits)
            .slice(0, 1)
            .map(({ value }) => granted(amount(value), byGroup.get(resourceGroupName))),
        })),
      })
    }
  },
})
