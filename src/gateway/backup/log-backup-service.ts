/** `logbackup.LogBackup`: a store's flushed checkpoints, for TiDB's advancer. */
import type { Env } from '../../common/env.js'
import type { RegionId } from '../../common/ids.js'
import { tsMax } from '../../common/keys/ts-codec.js'
import { knob, knobValue } from '../../common/knobs.js'
import type { FlushedCheckpoints } from '../../logbackup/store/api.js'
import type { CheckpointSpan } from '../../wire/log-backup-messages.js'
import type {
  FlushEvent,
  LogBackupService,
  RegionCheckpoint,
  RegionIdentity,
} from '../../kvproto/generated/logbackup.js'
import { CallError, Status } from '../grpc/call.js'
import type { GrpcServer } from '../grpc/grpc-server.js'
import type { Sent } from '../../kvproto/proto-codec.js'
import type { V1Keys } from '../keys/v1-keys.js'
import { callErrorOf } from '../pd/pd-calls.js'

export interface LogBackupServiceOptions {
  readonly env: Env
  /** Returns undefined until the store has joined its cluster. If absent, the port does not offer the service. */
  readonly logBackup?: () => FlushedCheckpoints | undefined
  readonly v1Keys?: V1Keys | undefined
}

const subscribersMax = 64
const messageEvents = knob('gateway.log-backup.message-events', { usual: 1_024, least: 1 })

function eventsOf(spans: readonly CheckpointSpan[], v1Keys: V1Keys | undefined): Sent<FlushEvent>[] {
  return spans.flatMap(({ start, end, ts }) => {
    const range = { startKey: start, endKey: end }
    const seen = v1Keys === undefined ? range : v1Keys.region(range)
    return seen === undefined || ts === tsMax ? [] : { startKey: seen.startKey, endKey: seen.endKey, checkpoint: ts }
  })
}

function checkpointOf(log: FlushedCheckpoints, region: RegionIdentity): Sent<RegionCheckpoint> {
  const found = log.checkpointOf(Number(region.id) as RegionId, Number(region.epochVersion))
  if ('ts' in found) return { region, checkpoint: found.ts }
  const err =
    found.error === 'notLeader'
      ? { message: 'this store does not log the region', notLeader: { regionId: region.id } }
      : { message: 'the region has another version', epochNotMatch: {} }
  return { region, err }
}

export function addLogBackupService(server: GrpcServer, { env, logBackup, v1Keys }: LogBackupServiceOptions): void {
  if (logBackup === undefined) return
  const eventsPerMessage = knobValue(messageEvents, env.knobs)
  let subscribers = 0
  const opened = (): FlushedCheckpoints => {
    const log = logBackup()
    if (log === undefined) throw new CallError(Status.UNAVAILABLE, 'the store is starting')
    return log
  }
  server.add<LogBackupService>(
    'logbackup.LogBackup',
    {
      GetLastFlushTSOfRegion: ({ regions }) =>
        Promise.resolve().then(() => ({ checkpoints: regions.map(region => checkpointOf(opened(), region)) })),
      FlushNow: async () => {
        const flushed = await opened()
          .flushNow()
          .catch((error: unknown) => {
            throw callErrorOf(error)
          })
        if (flushed === undefined) return {}
        return { results: [{ taskName: flushed.name, success: flushed.failure === '', errorMessage: flushed.failure }] }
      },
    },
    {
      // Each flush reports all spans, so a slow subscriber only skips flushes.
      SubscribeFlushEvent: async (_request, stream) => {
        const log = opened()
        if (subscribers >= subscribersMax)
          throw new CallError(Status.RESOURCE_EXHAUSTED, `the store has ${subscribersMax} subscribers of flush events`)
        subscribers++
        let wake = (): void => {}
        const onNews = (): void => {
          wake()
        }
        const unsubscribe = log.onFlush(onNews)
        stream.call.signal.addEventListener('abort', onNews, { once: true })
        try {
          while (!stream.call.isEnded) {
            const news = new Promise<void>(resolve => {
              wake = resolve
            })
            const events = eventsOf(log.spans, v1Keys)
            while (events.length > 0) await stream.send({ events: events.splice(0, eventsPerMessage) })
            await news
          }
        } finally {
          subscribers--
          unsubscribe()
        }
      },
    },
  )
}
