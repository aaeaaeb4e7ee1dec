/** A store's detectors: pure functions from its measurements to signs of conditions (meta/conditions.ts). */
import type { Sign } from '../../meta/condition-tracker.js'
import type { DiskMonitor } from './disk-monitor.js'

/** What a store has measured at one poll. A latency of 0 is unmeasured. */
export interface Vitals {
  readonly disk: Pick<DiskMonitor, 'isFull' | 'isCritical' | 'shortage'>
  /** How long a log sync has been in progress without any completing. */
  readonly hungMs: number
  /** How long a read of the engine's files has not returned. */
  readonly readMs: number
  readonly syncMs: number
  /** The fastest sync of the last second. Unlike `syncMs`, it falls as soon as the disk has recovered. */
  readonly lastSyncMs: number
  readonly applyMs: number
  /** How long flushes have left the memtables above their limit. */
  readonly unflushedMs: number
  /** The round-trip time to the quorums of most of the store's regions. */
  readonly quorumRttMs: number
  /** How late the most punctual tick since the last poll was. */
  readonly loopDelayMs: number
  readonly isPdUnreachable: boolean
  /** The interval of store heartbeats. */
  readonly heartbeatMs: number
}

type Detector = (vitals: Vitals) => Sign | false

/** A log sync that takes this long means a hung disk. */
export const hungMsMin = 3_000
/** One read of the engine that takes this long means a hung disk. The work of a read is bounded to a small part of it. */
const readsHangMs = 4_000
/** Latencies at which a disk is slow whatever the other stores have. PD detects smaller differences by comparing stores. */
export const slowSyncMs = 500
const slowApplyMs = 3_000
const slowFlushMs = 10_000
/**
 * A leader that is this far from its quorum has no lease, so a transactional write holds its latches for two round trips.
 * A few commands on one key then outlast a client's time limit.
 */
const remoteMs = 700
/** A request needs several event-loop iterations, so with this delay a write takes about a second. */
const slowLoopMs = 200
/** The allowance for polls and reports, when stores compare their states. */
const marginMs = 2_000

const latencies = ({ syncMs, applyMs, unflushedMs }: Vitals): Pick<Sign, 'detail' | 'fields'> => ({
  detail:
    `${syncMs} ms for a sync of its log, ${applyMs} ms for its engine` +
    (unflushedMs >= slowFlushMs ? `, and no flush for ${unflushedMs / 1_000} s` : ''),
  fields: { syncMs, applyMs, unflushedMs },
})

const detectors: readonly Detector[] = [
  ({ disk }) => disk.isFull && { kind: 'disk-full', detail: '', fields: { reason: disk.shortage } },
  ({ disk }) => disk.isCritical && { kind: 'disk-exhausted', detail: '' },
  ({ hungMs: ms }) =>
    ms >= hungMsMin && { kind: 'disk-hung', ms, detail: `a sync of its log has not returned for ${ms / 1_000} s` },
  ({ readMs: ms }) =>
    ms >= readsHangMs && { kind: 'reads-hung', ms, detail: `a read has not returned for ${ms / 1_000} s` },
  vitals => {
    const { hungMs, syncMs, lastSyncMs } = vitals
    if (hungMs < hungMsMin && syncMs < slowSyncMs) return false
    const ms = Math.max(hungMs, Math.min(syncMs, lastSyncMs))
    return { kind: 'disk-slow', ms, ...latencies({ ...vitals, syncMs: Math.max(hungMs, syncMs) }) }
  },
  vitals => {
    const { applyMs, unflushedMs } = vitals
    const isSlow = applyMs >= slowApplyMs || unflushedMs >= slowFlushMs
    return isSlow && { kind: 'engine-slow', ms: Math.max(applyMs, unflushedMs), ...latencies(vitals) }
  },
  // The other stores measure their distance with pings, and their reports travel over the same links.
  ({ quorumRttMs: ms }) =>
    ms >= remoteMs && {
      kind: 'links-slow',
      ms,
      spreadMs: ms,
      detail: `a round trip to its regions' quorums takes ${ms} ms`,
      fields: { rttMs: ms },
    },
  ({ loopDelayMs: ms }) =>
    ms >= slowLoopMs && { kind: 'loop-slow', ms, detail: `its timers are ${ms} ms late`, fields: { delayMs: ms } },
  // Stores notice the beginning and the end of an outage of PD up to a heartbeat interval apart.
  ({ isPdUnreachable, heartbeatMs }) =>
    isPdUnreachable && { kind: 'pd-unreachable', detail: '', spreadMs: heartbeatMs + marginMs },
]

export const signsOf = (vitals: Vitals): Sign[] => detectors.flatMap(detect => detect(vitals) || [])
