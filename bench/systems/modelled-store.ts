import { createPdClient } from '../../src/client/pd-client.js'
import { ignore } from '../../src/common/assert.js'
import { emptyBytes } from '../../src/common/encoding/bytes.js'
import type { Env } from '../../src/common/env.js'
import { composeTs } from '../../src/common/ids.js'
import { tsZero } from '../../src/common/keys/ts-codec.js'
import { ok } from '../../src/common/result.js'
import { continuousFlushMsDefault as flushMs } from '../../src/config/backup-fields.js'
import { eagerMs, isWanted, noFlush, reportOf, syncMs, tickMs } from '../../src/logbackup/store/log-backup.js'
import type { PdClient } from '../../src/pd/api.js'
import { StorePdAdapter } from '../../src/server/store/store-pd.js'
import type { ModelGroups } from '../../src/sim/pd-model/model-groups.js'
import { keyOf, type ModelRegion } from '../../src/sim/pd-model/model-region.js'
import { reportMs, type ModelStore } from '../../src/sim/pd-model/model-store.js'
import { defaultStoreConfig } from '../../src/store/config.js'
import { MismatchSearch } from '../../src/store/heartbeat/mismatch-search.js'
import { resentPerReport } from '../../src/store/heartbeat/region-heartbeats.js'
import type { RpcHandlers } from '../../src/transport/api.js'
import type { ClusterSecret } from '../../src/transport/auth/handshake.js'
import { listenRpc, type RpcServer } from '../../src/transport/incoming/rpc-server.js'
import { openChannel } from '../../src/transport/outgoing/rpc-channel.js'
import { reportedMax as linksMax } from '../../src/transport/peers/peer-paths.js'
import { ownFeatures, spoken } from '../../src/wire/features.js'
import type { CheckpointSpan } from '../../src/wire/log-backup-messages.js'
import type { Hello, Responses, StoreMeta, StoreStats } from '../../src/wire/messages.js'
import { modelledSurvey } from './modelled-survey.js'

export interface ModelledPlace {
  readonly env: Env
  readonly secret: ClusterSecret
  readonly pdAddresses: readonly string[]
}

/** The incarnation of every modelled store. */
export const incarnation = 1

/** A region's position in the log is this far behind the clock, and a new leader needs as long to get there. */
const resolvedLagMs = 1_000
/** A real `.meta` file's name has six such fields. */
const headFields = '-0123456789abcdef'.repeat(6)

const nothing = (): void => {}

/** A store without Raft and rows. It talks to a real PD through the client and the adapter of a real one. */
export class ModelledStore {
  readonly pd: PdClient
  readonly #place: ModelledPlace
  readonly #groups: ModelGroups
  readonly #adapter: StorePdAdapter
  readonly #hello: () => Hello
  readonly #search = new MismatchSearch(() => this.model.leadersByRecency())
  #server: RpcServer | undefined
  #log: Responses['SyncLogBackup'] | undefined
  #hasLogTask = false
  #isSyncing = false
  #flush = { number: 0, atMs: 0, doneAtMs: 0 }
  #syncedAtMs = 0
  /** When it became the leader of regions whose position may still be the checkpoint. */
  readonly #gainedAtMs = new Map<ModelRegion, number>()
  /** The positions of regions that it no longer leads. A real store reports those too, until the checkpoint has passed them. */
  #ended: { readonly start: number; readonly end: number; readonly atMs: number }[] = []
  #isClosed = false
  /** The lock surveys that it has served. */
  surveys = 0

  constructor(
    place: ModelledPlace,
    groups: ModelGroups,
    readonly model: ModelStore,
    clusterId: bigint,
  ) {
    const { env, secret, pdAddresses } = (this.#place = place)
    const { storeId } = model
    this.#groups = groups
    const hello = (this.#hello = (): Hello => ({
      ...spoken,
      features: ownFeatures,
      clusterId,
      role: 'store',
      nodeId: storeId,
    }))
    this.pd = createPdClient({
      env,
      addresses: pdAddresses,
      channelFor: address => openChannel({ env, address, hello, secret }),
      onLeaderFound: () => {
        this.#adapter.onLeaderFound()
        if (model.reportAtMs === 0) return
        this.#search.onNewLeader()
        for (const region of model.leadersByRecency().slice(0, resentPerReport)) model.changed.add(region)
        this.#send(true)
      },
    })
    this.#adapter = new StorePdAdapter({
      env,
      pd: this.pd,
      storeId,
      incarnation,
      takeTraffic: () => model.takeTraffic(env.clock.monotonicMs()),
      links: () => this.#links(),
      onResponse: ({ hasLogTask }) => {
        this.#hasLogTask = hasLogTask === true
      },
      onStores: nothing,
      onShortOfSpace: nothing,
      onSafePoint: nothing,
      onNewStore: nothing,
      onRefused: error => {
        throw error
      },
    })
  }

  get meta(): StoreMeta {
    const { storeId, labels } = this.model
    return {
      storeId,
      address: this.#server!.address,
      statusAddress: '',
      labels,
      version: '',
      state: 'up',
      startedAtWallMs: 0,
    }
  }

  async listen(address: string): Promise<void> {
    const { env, secret } = this.#place
    this.#server = await listenRpc({ env, address, hello: this.#hello, secret, handlers: this.#handlers() })
  }

  /** Starts its heartbeats. @param phase  from 0 to 1, so that stores are not in step */
  start(phase: number): void {
    this.#every(defaultStoreConfig.storeHeartbeatMs, phase, () => {
      this.#adapter.storeHeartbeat(this.#stats())
    })
    this.#every(tickMs, phase, () => {
      // A real store flushes when its resolved timestamp, which advances once a second, has passed a multiple of the interval.
      if (this.#hasLogTask && !this.#isSyncing) void this.#syncLog(phase * syncMs)
    })
  }

  /** Starts its periodic reports. Call it once PD has its regions. */
  startReports(phase: number): void {
    this.model.reportAtMs = 1
    this.#every(reportMs, phase, () => {
      this.#groups.planReport(this.model)
      this.#send(true)
    })
  }

  onLeading(region: ModelRegion): void {
    if (this.#hasLogTask) this.#gainedAtMs.set(region, this.#place.env.clock.wallMs())
  }

  onFollowing(region: ModelRegion): void {
    const atMs = Math.floor(this.#place.env.clock.wallMs()) - resolvedLagMs
    if (this.#hasLogTask && (this.#gainedAtMs.get(region) ?? 0) <= atMs)
      this.#ended.push({ start: region.start, end: region.end, atMs })
    this.#gainedAtMs.delete(region)
  }

  sendChanges(): void {
    if (this.model.changed.size > 0 && !this.#isClosed) this.#send(false)
  }

  close(): void {
    this.#isClosed = true
    this.#adapter.close()
    this.pd.close()
    this.#server?.close()
  }

  #send(withDigest: boolean): void {
    const { model } = this
    const beats = [...model.changed].map(region => this.#groups.heartbeatOf(region))
    model.changed.clear()
    this.#adapter.regionHeartbeat(
      beats,
      (operators, isKnown) => {
        for (const step of operators) if (step.kind !== 'other') this.#groups.carryOut(model, step)
        const again = isKnown === undefined ? [] : this.#search.onDigest(isKnown)
        for (const region of again) if (model.led.has(region)) model.changed.add(region)
        if (again.length > 0) this.#send(true)
      },
      withDigest ? () => model.digest() : undefined,
    )
  }

  #stats(): StoreStats {
    const stats = this.model.stats(() => 1)
    const lists = { unstableStoreIds: [], inconsistentReplicas: [], conditions: [], stalledReplicaCount: 0 }
    // As for a real store, only a real clock tells how busy the event loop is.
    const busyPercent = this.#place.env.clock.activeMs === undefined ? undefined : 10
    const keptLog = { bytes: 0, bytesMax: 0, indexBytes: 0, indexBytesMax: 0, behind: [] }
    return { ...stats, ...lists, keptLog, load: stats.load && { ...stats.load, busyPercent } }
  }

  #links(): StoreStats['links'] {
    const others = [...this.#groups.stores.values()].filter(one => one !== this.model).slice(0, linksMax)
    const traffic = { rttMs: 1, sentBytes: 1, receivedBytes: 1, savedBytes: 0 }
    return others.map(({ storeId, isAlive }) => ({ storeId, ...traffic, isConnected: isAlive }))
  }

  /** No region has a lock. */
  #handlers(): RpcHandlers {
    const { env } = this.#place
    const noLocks = ok({ errors: [], locks: [], resume: undefined })
    const survey = modelledSurvey(this.model.led, env)
    const { storeId } = this.model
    return {
      SurveyLocks: (...request) => {
        this.surveys++
        survey(...request)
      },
      KvScanLock: (_request, respond) => respond(noLocks),
      Ping: ({ sentAtMs }, respond) => respond(ok({ sentAtMs, wallMs: env.clock.wallMs() })),
      ListLockWaits: (_request, respond) => respond(ok({ queues: [] })),
      StoreVitals: (_request, respond) =>
        respond(ok({ storeId, uptimeMs: env.clock.monotonicMs(), slowThresholdMs: 0, requests: [], slow: [] })),
    }
  }

  async #syncLog(delayMs: number): Promise<void> {
    const { clock } = this.#place.env
    const task = this.#log?.task
    const nowMs = clock.wallMs()
    const atMs = flushMs * Math.floor((nowMs - delayMs) / flushMs)
    const isFlushed = task !== undefined && atMs > this.#flush.atMs
    if (isFlushed) this.#flush = { number: this.#flush.number + 1, atMs, doneAtMs: nowMs }
    const isEager = this.#log?.writesCheckpoint === true && nowMs - this.#flush.doneAtMs < eagerMs
    if (!isFlushed && !isEager && nowMs - this.#syncedAtMs < syncMs) return
    this.#syncedAtMs = nowMs
    const { number } = this.#flush
    const head = `${this.model.storeId}-${String(number).padStart(10, '0')}${headFields}.meta`
    const isNews = number > 0 && isWanted(number, this.#log)
    this.#isSyncing = true
    try {
      this.#log = await this.pd.syncLogBackup({
        incarnation,
        revision: task?.revision ?? 0n,
        startTs: tsZero,
        ...(isNews ? reportOf({ flush: number, spans: this.#flushedSpans(), head }) : noFlush),
        storedTs: this.#log?.writesCheckpoint === true ? (task?.checkpointTs ?? tsZero) : tsZero,
        storedRegistryTs: tsZero,
        wantedTs: tsZero,
        problem: '',
        failure: emptyBytes,
        flushIntervalMs: flushMs,
      })
    } catch (error) {
      ignore(error, 'the next flush is reported instead')
    } finally {
      this.#isSyncing = false
    }
  }

  #flushedSpans(): CheckpointSpan[] {
    const { atMs, doneAtMs } = this.#flush
    const ts = composeTs(atMs, 0)
    const checkpointTs = this.#log?.task?.checkpointTs ?? tsZero
    this.#ended = this.#ended.filter(ended => composeTs(ended.atMs, 0) > checkpointTs)
    for (const [region, gainedAtMs] of this.#gainedAtMs)
      if (gainedAtMs + resolvedLagMs <= doneAtMs) this.#gainedAtMs.delete(region)
    return [...this.model.led, ...this.#ended]
      .sort((left, right) => left.start - right.start)
      .map(span => ({
        start: keyOf(span.start),
        end: keyOf(span.end),
        ts: 'atMs' in span ? composeTs(Math.min(span.atMs, atMs), 0) : this.#gainedAtMs.has(span) ? checkpointTs : ts,
      }))
  }

  /** Keeps its phase, so that a stall of this process does not put all stores in step. Real ones do not stall together. */
  #every(ms: number, phase: number, run: () => void): void {
    const { env } = this.#place
    let dueAtMs = env.clock.monotonicMs() + ms * (phase - 1)
    const repeat = (): void => {
      if (this.#isClosed) return
      run()
      const nowMs = env.clock.monotonicMs()
      dueAtMs += ms * Math.max(1, Math.ceil((nowMs - dueAtMs) / ms))
      env.setTimer(Math.max(0, Math.ceil(dueAtMs - nowMs)), repeat)
    }
    repeat()
  }
}
