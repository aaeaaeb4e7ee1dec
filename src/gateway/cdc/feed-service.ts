/** `cdcpb.ChangeData`, the change feed that TiCDC and Flink follow. */
import type { Env } from '../../common/env.js'
import { overQuota } from '../../common/flow/quota.js'
import type { ChangeDataService } from '../../kvproto/generated/cdcpb.js'
import { CallError, Status, type EncodedHandler, type MessageStream } from '../grpc/call.js'
import type { MethodTable } from '../grpc/method-table.js'
import type { V1Keys } from '../keys/v1-keys.js'
import { FeedCall, type FeedPort } from './feed-call.js'
import { v1FeedKeys, v2FeedKeys } from './feed-keys.js'

export type FeedSource = Pick<FeedPort, 'changes' | 'consumers'>

export interface FeedServiceOptions {
  readonly env: Env
  readonly clusterId: () => bigint
  /** Set if the port serves API V1. */
  readonly v1Keys?: V1Keys | undefined
  /** The V1 view, while its keys are hidden from a port with the V2 view. */
  readonly hiddenKeys?: () => V1Keys | undefined
}

/** The size limit of a request, which is ample for two keys. */
const messageBytesMax = 64 << 10
const multiplexing = 'stream-multiplexing'

/** Reads the `features` header of `EventFeedV2`. @throws CallError */
function isMultiplexed(call: MessageStream): boolean {
  const features = call.metadata('features')?.split(',') ?? []
  const unknown = features.map(feature => feature.trim()).find(feature => feature !== multiplexing)
  if (unknown === undefined) return features.length > 0
  throw new CallError(Status.UNIMPLEMENTED, `the feature "${unknown}" is unknown: karst supports only ${multiplexing}`)
}

export function addFeedService(methods: MethodTable, options: FeedServiceOptions, source: FeedSource): void {
  const { env, clusterId, v1Keys, hiddenKeys = () => undefined } = options
  const keys = v1Keys === undefined ? v2FeedKeys(hiddenKeys) : v1Keys.api === '1' ? v1FeedKeys : undefined
  const port: FeedPort = { ...source, env, clusterId, keys }
  const handler = (readsFeatures: boolean): EncodedHandler => ({
    messageBytesMax,
    serve: call => {
      const isNamed = readsFeatures && isMultiplexed(call)
      const share = port.consumers.admit(call)
      if (share === undefined) {
        const reason = overQuota(call, 'change feed streams', port.consumers.limits.streamsMax)
        throw new CallError(Status.RESOURCE_EXHAUSTED, reason)
      }
      call.receive(new FeedCall(port, call, share, isNamed))
    },
  })
  methods.add<ChangeDataService>('cdcpb.ChangeData', {}, { EventFeed: handler(false), EventFeedV2: handler(true) })
}
