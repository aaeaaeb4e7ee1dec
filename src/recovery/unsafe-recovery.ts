import { compareBytes, emptyBytes, toHex } from '../common/encoding/bytes.js'
import type { Env } from '../common/env.js'
import { regionId, type RegionId, type StoreId } from '../common/ids.js'
import type { Region } from '../common/cluster/region.js'
import { announceRecovery } from '../logbackup/announce-recovery.js'
import { PdRefusedError, PdUnavailableError, type PdClient } from '../pd/api.js'
import {
  planRecovery,
  type Loss,
  type RecoveryPlan,
  type RecoveryStep,
  type Survivor,
} from '../pd/core/recovery-plan.js'
import { attemptOf, storeRef, type NodeRef, type RpcChannel } from '../transport/api.js'
import type { RegionRoute, Requests, Responses, StoreMeta } from '../wire/messages.js'
import { RegionPool } from './region-pool.js'

export interface RecoveryOptions {
  readonly env: Env
  readonly pd: PdClient
  /** Opens a channel to a store, authenticated with the cluster secret. */
  readonly channel: (address: string, node?: NodeRef) => RpcChannel
  readonly failed: readonly StoreId[]
  /** Whether the caller has aborted; checked between steps. */
  readonly isAborted?: () => boolean
  /** Called as soon as a range is recovered, in case the run is killed before its final report. */
  readonly onRecovered?: (loss: RecoveredLoss) => void
}

/** `regionId` is the region that now holds these keys, or undefined if none is known. */
export interface RecoveredLoss extends Loss {
  readonly regionId?: RegionId | undefined
}

export interface RecoveryReport {
  readonly outcome: 'planned' | 'finished' | 'aborted' | 'stuck'
  /** The ranges that this run has recovered and those that remain, in key order. */
  readonly losses: readonly RecoveredLoss[]
  /** Descriptions of what blocks progress. */
  readonly obstacles: readonly string[]
}

/** The state of the stores contradicts the request, or a store has refused it. */
export class RecoveryRefusedError extends Error {
  override readonly name = 'RecoveryRefusedError'
}

const callMsMax = 30_000
const knockMsMax = 2_000
const roundPauseMs = 250
const stepsAtOnce = 128
/** The run is stuck after this long without completing a step, and this many surveys. In a large cluster one survey takes minutes. */
const stuckMs = 90_000
const stuckSurveys = 3

const nameOf = ({ action, replica, losses }: RecoveryStep): string =>
  [
    action,
    replica?.storeId,
    replica?.peerId,
    replica?.lastIndex,
    ...losses.flatMap(one => [one.startKey, one.endKey].map(toHex)),
  ].join()

/**
 * Restores service for keys whose majority was on permanently lost stores (docs/design/recovery.md). It surveys the stores,
 * executes the plan, and repeats. A second run needs no state from the first.
 */
export class UnsafeRecovery {
  readonly #options: RecoveryOptions
  #living: readonly StoreMeta[] = []
  /**
   * Requested repairs that have not been observed yet, by start key. A response may be lost, and the region may split before
   * the next survey.
   */
  readonly #requested = new Map<string, { readonly loss: Loss; readonly version: number }>()
  readonly #recovered: RecoveredLoss[] = []
  #obstacles: string[] = []
  #isAnnounced = false
  /** Every connected store has confirmed the time of the recovery. */
  #isBreakKept = false

  constructor(options: RecoveryOptions) {
    this.#options = options
  }

  /** Reports what recovery would do, without changing anything. @throws RecoveryRefusedError, PdUnavailableError */
  async plan(): Promise<RecoveryReport> {
    await this.#failedStores()
    return this.#report('planned', await this.#plan())
  }

  /** @throws RecoveryRefusedError, PdUnavailableError, but only before any replica has been changed */
  async run(): Promise<RecoveryReport> {
    const { env, pd, isAborted } = this.#options
    const failed = await this.#failedStores()
    let plan = await this.#plan()
    if (isAborted?.() === true) return this.#report('aborted', plan)
    // This sets the time of the recovery, which the stores must have before the first step.
    if (plan.losses.length > 0) await this.#endLogBackup()
    // Tombstone the lost stores first, so that one that returns cannot serve alongside its replacement.
    for (const store of failed.filter(one => one.state !== 'tombstone')) {
      for (const state of ['offline', 'tombstone'] as const) await pd.putStore({ ...store, state }, true)
    }
    for (let [movedAtMs, surveys] = [env.clock.monotonicMs(), 1]; ; surveys++) {
      await new Promise<void>(resolve => {
        env.setTimer(roundPauseMs, resolve)
      })
      const before = new Set(plan.steps.map(nameOf))
      this.#obstacles = []
      const next = await this.#plan().catch((error: unknown) => {
        this.#noteObstacle(error)
      })
      plan = next ?? plan
      if (plan.isDone) return this.#report('finished', plan)
      if (isAborted?.() === true) return this.#report('aborted', plan)
      // Only steps found in two consecutive surveys are run. Stores are surveyed at different times, so a moving region can be missed once.
      const steps = plan.steps.filter(step => before.has(nameOf(step)))
      if (steps.length < before.size) [movedAtMs, surveys] = [env.clock.monotonicMs(), 0]
      const isStuck = surveys >= stuckSurveys && env.clock.monotonicMs() - movedAtMs > stuckMs
      if (next !== undefined && (await this.#mayCarryOut(steps))) await this.#carryOut(steps, next.version)
      if (isStuck) return this.#report('stuck', plan)
    }
  }

  async #endLogBackup(): Promise<void> {
    await announceRecovery(this.#options.pd).catch((cause: unknown) => {
      if (!(cause instanceof PdRefusedError)) throw cause
      throw new RecoveryRefusedError(`PD cannot record the recovery: ${cause.message}`, { cause })
    })
    this.#isAnnounced = true
  }

  /** No region is created until every connected store has the time of the recovery (break-record.ts). */
  async #mayCarryOut(steps: readonly RecoveryStep[]): Promise<boolean> {
    if (this.#isBreakKept || steps.every(({ losses }) => losses.length === 0)) return true
    try {
      if (!this.#isAnnounced) await this.#endLogBackup()
      const { recoveredMs } = await this.#options.pd.controlLogBackup({})
      // A store that is cut off from PD cannot get the time, and must not stop the recovery of other stores' regions.
      const cutOff = (await this.#options.pd.getHealth()).stores.filter(
        ({ liveness }) => liveness === 'disconnected' || liveness === 'down',
      )
      const connected = this.#living.filter(({ storeId }) => !cutOff.some(one => one.storeId === storeId))
      const stores = connected.length > 0 ? connected : this.#living
      await Promise.all(stores.map(store => this.#call(store, 'SyncRegistry', { revision: 0, recoveredMs })))
      this.#isBreakKept = true
    } catch (error) {
      this.#noteObstacle(error)
    }
    return this.#isBreakKept
  }

  async #failedStores(): Promise<readonly StoreMeta[]> {
    const { pd, failed, channel } = this.#options
    const [stores, health] = await Promise.all([pd.getStores(), pd.getHealth()])
    return await Promise.all(
      failed.map(async id => {
        const store = stores.find(one => one.storeId === id)
        if (store === undefined)
          throw new RecoveryRefusedError(`there is no store ${id}; there are ${stores.map(one => one.storeId).join()}`)
        const response =
          store.address === ''
            ? undefined
            : await channel(store.address).call('SurveyReplicas', { afterRegionId: 0 }, attemptOf(knockMsMax))
        // Check who responded, because a new store may have been given the lost store's address.
        if (response?.answered === true && (!response.result.ok || response.result.value.storeId === id)) {
          throw new RecoveryRefusedError(`store ${id} responds at ${store.address}: it is not lost`)
        }
        const reported = health.stores.find(one => one.storeId === id)
        if (reported?.liveness !== 'up') return store
        throw new RecoveryRefusedError(
          `store ${id} reported to PD ${Math.round(reported.silentMs / 1_000)} s ago: ` +
            'wait until it is disconnected',
        )
      }),
    )
  }

  async #plan(): Promise<RecoveryPlan> {
    const stores = await this.#options.pd.getStores()
    const failed = new Set([
      ...this.#options.failed,
      ...stores.filter(store => store.state === 'tombstone').map(store => store.storeId),
    ])
    this.#living = stores.filter(store => !failed.has(store.storeId))
    if (this.#living.length === 0) throw new RecoveryRefusedError('no store would be left: start an empty one first')
    const pool = new RegionPool()
    const survivors = (await Promise.all(this.#living.map(store => this.#survey(store, pool)))).flat()
    if (this.#requested.size > 0) for (const { region } of survivors) this.#onSeen(region)
    return planRecovery({ failed, survivors, routes: await this.#routes(pool) })
  }

  async #survey(store: StoreMeta, pool: RegionPool): Promise<readonly Survivor[]> {
    const all: Survivor[] = []
    for (;;) {
      const { storeId, replicas } = await this.#call(store, 'SurveyReplicas', {
        afterRegionId: all.at(-1)?.region.regionId ?? 0,
      })
      if (storeId !== store.storeId)
        throw new RecoveryRefusedError(`store ${storeId} responds at the address of store ${store.storeId}`)
      if (replicas.length === 0) return all
      all.push(...replicas.map(replica => ({ ...replica, region: pool.share(replica.region), storeId })))
    }
  }

  async #routes(pool: RegionPool): Promise<readonly RegionRoute[]> {
    const all: RegionRoute[] = []
    for (;;) {
      const page = await this.#options.pd.scanRegions(all.at(-1)?.region.endKey ?? emptyBytes, emptyBytes, 0)
      all.push(...page.map(route => ({ ...route, region: pool.share(route.region) })))
      if ((page.at(-1)?.region.endKey.length ?? 0) === 0) return all
    }
  }

  async #carryOut(steps: readonly RecoveryStep[], version: number): Promise<void> {
    // Always fill holes on the same store, because a store refuses to fill a hole twice.
    const filler = this.#living.find(store => store.state === 'up') ?? this.#living[0]!
    for (let at = 0; at < steps.length && this.#options.isAborted?.() !== true; at += stepsAtOnce) {
      await Promise.all(
        steps.slice(at, at + stepsAtOnce).map(async ({ action, replica, losses }) => {
          for (const loss of losses)
            this.#requested.set(toHex(loss.startKey), { version, ...this.#requested.get(toHex(loss.startKey)), loss })
          await this.#call(this.#living.find(store => store.storeId === replica?.storeId) ?? filler, 'Salvage', {
            action,
            regionId: replica?.region.regionId ?? regionId(0),
            lastIndex: replica?.lastIndex ?? 0,
            version,
            bounds: losses.flatMap(loss => [loss.startKey, loss.endKey]),
          }).then(
            ({ regions }) => {
              for (const region of regions) this.#onSeen(region)
            },
            (error: unknown) => {
              this.#noteObstacle(error)
            },
          )
        }),
      )
    }
  }

  #onSeen({ regionId: id, epoch, startKey }: Region): void {
    const key = toHex(startKey)
    const { loss, version = 0 } = this.#requested.get(key) ?? {}
    if (loss === undefined || epoch.version < version) return
    this.#requested.delete(key)
    this.#recovered.push({ ...loss, regionId: id })
    this.#options.onRecovered?.({ ...loss, regionId: id })
  }

  async #call<N extends 'SurveyReplicas' | 'Salvage' | 'SyncRegistry'>(
    store: StoreMeta,
    name: N,
    request: Requests[N],
  ): Promise<Responses[N]> {
    const response = await this.#options
      .channel(store.address, storeRef(store.storeId))
      .call(name, request, attemptOf(callMsMax))
    const who = `store ${store.storeId} at ${store.address}`
    if (!response.answered)
      throw new RecoveryRefusedError(
        `${who} does not respond (${response.failure.reason}): start it, or name it as lost`,
      )
    if (response.result.ok) return response.result.value as Responses[N]
    const { error } = response.result
    throw new RecoveryRefusedError(`${who}: ${'reason' in error ? error.reason : error.kind}`)
  }

  #noteObstacle(error: unknown): void {
    if (!(error instanceof RecoveryRefusedError || error instanceof PdUnavailableError)) throw error
    this.#obstacles.push(error.message)
  }

  #report(outcome: RecoveryReport['outcome'], { losses, waiting }: RecoveryPlan): RecoveryReport {
    const done = new Set(this.#recovered.map(loss => toHex(loss.startKey)))
    const open = losses.filter(loss => !done.has(toHex(loss.startKey)))
    return {
      outcome,
      losses: [...this.#recovered, ...open].sort((left, right) => compareBytes(left.startKey, right.startKey)),
      obstacles: [
        ...this.#obstacles,
        ...waiting.map(id => `region ${id} still has a majority, but does not serve all its keys yet`),
      ],
    }
  }
}
