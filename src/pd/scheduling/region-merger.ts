import type { Env } from '../../common/env.js'
import { listText } from '../../common/error-text.js'
import type { ServerError } from '../../common/errors.js'
import type { RegionId, StoreId } from '../../common/ids.js'
import type { Region } from '../../common/cluster/region.js'
import { knob, knobValues, type KnobValues } from '../../common/knobs.js'
import {
  isSmall,
  validateMerge,
  mergePlan,
  missingStores,
  targetFor,
  tenantRefusal,
  type MergeBounds,
  type MergeConfig,
  type MergeOperator,
} from '../core/merge-checker.js'
import { secondVoterRefusal, type NodeOf } from '../core/stores/nodes.js'
import { isBegun, type OperatorPlan } from '../core/operators/operator-steps.js'
import type { Operators, PendingOperator } from '../core/operators/operators.js'
import type { RegionLabels } from '../core/regions/region-labels.js'
import type { RegionRecord } from '../core/regions/region-record.js'
import type { RegionTree } from '../core/regions/region-tree.js'

const knobs = {
  /** Regions checked in one patrol. */
  regionsPerPatrol: knob('pd.merger.regions', { usual: 4_096, least: 1 }),
}

export interface MergerPort {
  readonly env: Env
  readonly config: MergeConfig
  readonly tree: RegionTree
  readonly operators: Operators
  readonly labels: RegionLabels
  /** Takes an id for a new peer. Returns undefined while more ids are being allocated. */
  readonly takeId: () => number | undefined
  readonly bounds: () => MergeBounds
  /** Requests per second; 0 unless the region is among the busiest of its store. */
  readonly requestsOf: (region: RegionRecord) => number
  /** How much of its leader's event loop the region takes; 0 if that is negligible. On a slow store, few requests can take much. */
  readonly busyPercentOf: (region: RegionRecord) => number
  /** True if the store has missed a heartbeat. */
  readonly isOverdue: (store: StoreId) => boolean
  /** Why the store's replicas would not catch up in time for a merge, if it is slow, full or stopping. */
  readonly troubleOf: (store: StoreId) => string | undefined
  readonly nodeOf: NodeOf
}

/** The delay before a failed merge is retried, because each attempt briefly blocks writes. */
const tryAgainMs = 10_000
/** An automatic merge that its store has not begun in time gives up its slot. For a while, other sources then come first. */
const notBegun = { afterMs: 30_000, rememberedMs: 3_600_000 }
/** A region with more requests per second is not merged: it may have been split by load, and would be split again. */
const requestsMax = 500

/** Size limits of a forced merge: a source region larger than `source` must not result in a region larger than `result`. */
const forcedBytesMax = { source: 16 << 20, result: 1 << 30 }

const offText = 'region merge is disabled (schedule.enable-region-merge)'

const invalid = (reason: string): ServerError => ({ kind: 'InvalidArgument', reason })

/**
 * Merges small regions into their neighbours, walking all regions in batches. A merge has the lowest priority: it is cancelled
 * as soon as either region needs another operator or changes.
 */
export class RegionMerger {
  readonly #limits: KnobValues<typeof knobs>
  readonly #port: MergerPort
  /** In order of time. */
  readonly #splitAtMs = new Map<RegionId, number>()
  readonly #triedAtMs = new Map<RegionId, number>()
  readonly #givenUpAtMs = new Map<RegionId, number>()
  readonly #begunAtMs: number
  #after: string | undefined

  constructor(port: MergerPort) {
    this.#limits = knobValues(knobs, port.env.knobs)
    this.#port = port
    this.#begunAtMs = port.env.clock.monotonicMs()
  }

  onSplit(regions: readonly Region[]): void {
    const nowMs = this.#port.env.clock.monotonicMs()
    for (const { regionId } of regions) {
      this.#splitAtMs.delete(regionId)
      this.#splitAtMs.set(regionId, nowMs)
    }
  }

  /** Why a manual merge is refused. */
  refusal(source: RegionRecord, { target }: MergeOperator): ServerError | undefined {
    if (!this.#port.config.enableRegionMerge) return invalid(offText)
    const record = this.#port.tree.byId(target)
    const reason = this.#mistake(source, record)
    if (reason === undefined) return undefined
    const neighbours = this.#port.tree.neighboursOf(source).map(region => region.regionId)
    if (!neighbours.includes(target)) return invalid(`${reason}; its neighbours are ${listText(neighbours)}`)
    // A part of a split reports as soon as it has a leader.
    return record?.term === 0 ? { kind: 'ServerIsBusy', reason, backoffMs: 100 } : invalid(reason)
  }

  #mistake(source: RegionRecord, target: RegionRecord | undefined, isMoving = false): string | undefined {
    return (
      validateMerge(source, target, this.#port.bounds().rules, isMoving) ??
      (target && tenantRefusal(source, target, this.#port.bounds())) ??
      this.#silence(source) ??
      (target && this.#silence(target)) ??
      (target && this.#nodeRefusal(source, target))
    )
  }

  /** The source's replicas move to the target's stores, which may be on too few nodes. */
  #nodeRefusal(source: RegionRecord, target: RegionRecord): string | undefined {
    const refusal = secondVoterRefusal(this.#port.nodeOf, source.peers(), target.peers())
    return refusal && `region ${target.regionId} has several voters on one node`
  }

  /** A merge needs every replica, and PD notices a missed store heartbeat before leaders report a follower as down. */
  #silence(region: RegionRecord): string | undefined {
    const silent = region.peers().find(peer => this.#port.isOverdue(peer.storeId))
    return silent && `store ${silent.storeId} has missed a heartbeat`
  }

  /** The number of peer ids needed to colocate the source with the target. Call it only after `refusal` has passed. */
  newPeersOf(source: RegionRecord, { target }: MergeOperator): number {
    return missingStores(source, this.#port.tree.byId(target)!).length
  }

  /** @returns undefined if either region has changed since the request was checked */
  planFor({ regionId, target: id }: MergeOperator, ids: readonly number[]): OperatorPlan | undefined {
    const source = this.#port.tree.byId(regionId)
    const target = this.#port.tree.byId(id)
    if (source === undefined || target === undefined || this.#mistake(source, target) !== undefined) return undefined
    return missingStores(source, target).length === ids.length ? mergePlan(source, target, ids) : undefined
  }

  /** Explains why the region is or is not being merged. */
  explain(source: RegionRecord): string {
    const target = this.targetOf(source)
    return typeof target === 'string' ? target : `it will merge into region ${target.regionId}`
  }

  /** The region that it will merge into, or why there is none. */
  targetOf(source: RegionRecord): RegionRecord | string {
    const { config, operators } = this.#port
    const nowMs = this.#port.env.clock.monotonicMs()
    if (!config.enableRegionMerge) return offText
    if (config.mergeScheduleLimit === 0 || config.maxMergeRegionBytes === 0) return 'automatic merging is disabled'
    const denial = this.#port.labels.mergeRefusal(source)
    if (denial !== undefined) return denial
    if (!isSmall(source, config, this.#port.bounds())) return 'it is too large to merge, or has not reported yet'
    if (nowMs - this.#begunAtMs < config.splitMergeIntervalMs)
      return 'the PD leader was elected less than split-merge-interval ago'
    if (this.#splitAtMs.has(source.regionId)) return 'it was split less than split-merge-interval ago'
    const load = this.#loadRefusal(source) ?? this.#trouble(source)
    if (load !== undefined) return load
    if (operators.of(source.regionId) !== undefined) return 'another operator is under way'
    const target = targetFor(source, this.#neighbours(source, new Set()), config, this.#port.bounds())
    return this.#silence(source) ?? target
  }

  /** Starts a merge that PD needs, whatever the merge settings and region labels say. @returns why it cannot start now */
  force(source: RegionRecord, target: RegionRecord | undefined, reason: string, nowMs: number): string | undefined {
    const mistake = this.#mistake(source, target)
    if (mistake !== undefined || target === undefined) return mistake
    const unmeasured = [source, target].find(region => !region.isMeasured)
    if (unmeasured !== undefined) return `region ${unmeasured.regionId} has not reported yet`
    const { approximateBytes: bytes } = source
    if (bytes > forcedBytesMax.source && bytes + target.approximateBytes > forcedBytesMax.result) {
      return `a merge into region ${target.regionId} would exceed ${forcedBytesMax.result >> 20} MiB: move the raw keys to another cluster`
    }
    const merging = this.#reconsider()
    if (
      [source, target].some(({ regionId }) => merging.has(regionId) || this.#port.operators.of(regionId) !== undefined)
    ) {
      return 'another operator is under way'
    }
    if (this.#triedAtMs.has(source.regionId) || !this.#merge(source, target, nowMs, reason))
      return 'the merge will be tried again'
    this.#triedAtMs.set(source.regionId, nowMs)
    return undefined
  }

  /** @param isPaused  start no new merges */
  patrol(nowMs: number, isPaused = false): void {
    const { operators, tree, config } = this.#port
    operators.settleMerges(id => tree.byId(id) !== undefined)
    const merging = this.#reconsider()
    for (const [id, atMs] of this.#splitAtMs) {
      if (nowMs - atMs < config.splitMergeIntervalMs) break
      this.#splitAtMs.delete(id)
    }
    for (const [id, atMs] of this.#triedAtMs) if (nowMs - atMs >= tryAgainMs) this.#triedAtMs.delete(id)
    for (const [id, atMs] of this.#givenUpAtMs) if (nowMs - atMs >= notBegun.rememberedMs) this.#givenUpAtMs.delete(id)
    const isByHand = config.mergeScheduleLimit === 0 || config.maxMergeRegionBytes === 0
    const isOff = !config.enableRegionMerge || isByHand
    if (isOff || isPaused || nowMs - this.#begunAtMs < config.splitMergeIntervalMs) return
    this.#findMerges(config.mergeScheduleLimit - merging.size / 2, merging, nowMs)
  }

  /** Cancels merges that are no longer possible. @returns the sources and targets of the remaining ones */
  #reconsider(): Set<RegionId> {
    const { operators, tree, env } = this.#port
    const merging = new Set<RegionId>()
    const nowMs = env.clock.monotonicMs()
    for (const pending of operators.all()) {
      const { steps, operator } = pending
      const merge = steps.at(-1)!
      const source = merge.kind === 'mergeRegion' ? tree.byId(merge.regionId) : undefined
      if (merge.kind !== 'mergeRegion' || source === undefined) continue
      const reason =
        isBegun(operator, source) && operator.kind === 'mergeRegion'
          ? undefined
          : operators.of(merge.target) !== undefined
            ? `region ${merge.target} has another operator`
            : (this.#mistake(source, tree.byId(merge.target), operator.kind !== 'mergeRegion') ??
              this.#giveUpIfLate(pending, nowMs))
      if (reason === undefined) merging.add(merge.regionId).add(merge.target)
      else {
        operators.cancel(merge.regionId, reason)
        env.log('info', 'pd.merge-given-up', { region: merge.regionId, target: merge.target, reason })
      }
    }
    return merging
  }

  #giveUpIfLate({ operator, source, deadlineMs }: PendingOperator, nowMs: number): string | undefined {
    const waitedMs = nowMs - (deadlineMs - this.#port.operators.config.operatorTimeoutMs)
    if (source === 'manual' || operator.kind !== 'mergeRegion' || waitedMs < notBegun.afterMs) return undefined
    this.#givenUpAtMs.set(operator.regionId, nowMs)
    this.#triedAtMs.set(operator.regionId, nowMs)
    return 'its store has not begun it'
  }

  #findMerges(slots: number, merging: Set<RegionId>, nowMs: number): void {
    let left = this.#limits.regionsPerPatrol
    const from = this.#after
    this.#after = undefined
    const small: RegionRecord[] = []
    const bounds = this.#port.bounds()
    this.#port.tree.walkAfter(from, region => {
      if (isSmall(region, this.#port.config, bounds)) small.push(region)
      if (--left > 0 && small.length < this.#limits.regionsPerPatrol / 8) return true
      this.#after = region.start
      return false
    })
    const givenUpAtMs = ({ regionId }: RegionRecord): number => this.#givenUpAtMs.get(regionId) ?? 0
    for (const source of small.sort((one, other) => givenUpAtMs(one) - givenUpAtMs(other))) {
      if (slots <= 0) return
      if (!this.#isFree(source, merging) || this.#triedAtMs.has(source.regionId)) continue
      const target = targetFor(source, this.#neighbours(source, merging), this.#port.config, bounds)
      const reason = `it holds ${Math.round(source.approximateBytes / 1024)} KiB`
      if (typeof target === 'string' || !this.#merge(source, target, nowMs, reason)) continue
      merging.add(source.regionId).add(target.regionId)
      this.#triedAtMs.set(source.regionId, nowMs)
      slots--
    }
  }

  #loadRefusal(region: RegionRecord): string | undefined {
    if (this.#port.requestsOf(region) > requestsMax) return `it serves more than ${requestsMax} requests a second`
    const percent = Math.round(this.#port.busyPercentOf(region))
    return percent === 0 ? undefined : `its requests take ${percent}% of its leader's time`
  }

  /** An automatic merge with a degraded store would move replicas and block writes at each attempt, and then fail. */
  #trouble(region: RegionRecord): string | undefined {
    return region
      .peers()
      .map(peer => this.#port.troubleOf(peer.storeId))
      .find(reason => reason !== undefined)
  }

  #isFree(region: RegionRecord, merging: ReadonlySet<RegionId>): boolean {
    const { regionId } = region
    if (this.#port.labels.mergeRefusal(region) !== undefined) return false
    if ((this.#loadRefusal(region) ?? this.#silence(region) ?? this.#trouble(region)) !== undefined) return false
    return !merging.has(regionId) && !this.#splitAtMs.has(regionId) && this.#port.operators.of(regionId) === undefined
  }

  #neighbours(region: RegionRecord, merging: ReadonlySet<RegionId>): readonly RegionRecord[] {
    return this.#port.tree
      .neighboursOf(region)
      .filter(one => this.#isFree(one, merging) && this.#nodeRefusal(region, one) === undefined)
  }

  #merge(source: RegionRecord, target: RegionRecord, nowMs: number, reason: string): boolean {
    const { operators, takeId, env } = this.#port
    const ids: number[] = []
    for (const _peer of missingStores(source, target)) {
      const id = takeId()
      if (id === undefined) return false
      ids.push(id)
    }
    if (!operators.add(mergePlan(source, target, ids), 'checker', nowMs, reason)) return false
    env.log('info', 'pd.operator', {
      region: source.regionId,
      kind: 'mergeRegion',
      target: target.regionId,
      source: 'checker',
      reason,
    })
    return true
  }
}
