import { validateBoundary, txnBoundaryOf } from '../../common/keys/boundary.js'
import { toHex } from '../../common/encoding/bytes.js'
import type { Env } from '../../common/env.js'
import { KeyCodec } from '../../common/keys/key-codec.js'
import { knob, knobValues, type KnobValues } from '../../common/knobs.js'
import { keyBytes, keyText } from '../core/key-text.js'
import { planOf } from '../core/operators/operator-steps.js'
import type { Operators } from '../core/operators/operators.js'
import type { RegionRecord } from '../core/regions/region-record.js'
import type { RegionTree } from '../core/regions/region-tree.js'
import { placeOf } from '../core/schedule/moves.js'
import type { PlacementKeeper } from './placement-keeper.js'
import type { RegionMerger } from './region-merger.js'

const knobs = {
  regionsPerPatrol: knob('pd.boundary-repair.regions', { usual: 4_096, least: 1 }),
}

export interface RepairPort {
  readonly env: Env
  readonly tree: RegionTree
  readonly operators: Operators
  readonly placement: Pick<PlacementKeeper, 'repairKeys'>
  readonly merger: Pick<RegionMerger, 'force'>
}

const repairsPerPatrol = 16
/** A repair that cannot start is logged this often. */
const warnMs = 60_000
const reason = 'transactional clients cannot decode its start key'
const { space } = KeyCodec.v1

/**
 * Removes the region boundaries that transactional API V1 clients cannot decode. It splits at the next key that they can decode, and
 * merges the small region in between into its left neighbour. The caller runs it only while the V1 view holds transactional data.
 */
export class BoundaryRepair {
  readonly #limits: KnobValues<typeof knobs>
  readonly #port: RepairPort
  /** Where the current pass continues; undefined between passes. */
  #next: Uint8Array | undefined
  /** `tree.changes` at the start of the last pass, if that pass has found nothing. */
  #cleanAt: number | undefined
  #warnedAtMs = -Infinity

  constructor(port: RepairPort) {
    this.#limits = knobValues(knobs, port.env.knobs)
    this.#port = port
  }

  patrol(nowMs: number): void {
    const { tree, placement } = this.#port
    // Repair the rules' keys first, or the replica checker would split at such a key again.
    if (!placement.repairKeys()) return
    if (this.#next === undefined) {
      if (this.#cleanAt === tree.changes) return
      this.#cleanAt = tree.changes
    }
    const regions = tree.scan(this.#next ?? space.start, space.end, this.#limits.regionsPerPatrol)
    const last = regions[this.#limits.regionsPerPatrol - 1]
    this.#next = last === undefined || last.end === '' ? undefined : keyBytes(last.end)
    let started = 0
    for (const region of regions) {
      const start = keyBytes(region.start)
      const valid = txnBoundaryOf(start)
      if (valid === start) continue
      this.#cleanAt = undefined
      if (started < repairsPerPatrol && this.#repair(region, valid, nowMs)) started++
    }
  }

  /** @returns whether an operator was added */
  #repair(region: RegionRecord, valid: Uint8Array, nowMs: number): boolean {
    const { env, tree, operators, merger } = this.#port
    if (operators.of(region.regionId) !== undefined) return false
    const fields = { region: region.regionId, key: toHex(keyBytes(region.start.substring(0, 64))) }
    const cut = keyText(valid)
    const obstacle =
      cut > region.start && region.contains(cut) && validateBoundary(valid) === undefined
        ? this.#split(region, valid, nowMs)
        : merger.force(region, tree.previous(keyBytes(region.start)), reason, nowMs)
    if (obstacle === undefined) env.log('warn', 'pd.boundary-repair', { ...fields, reason })
    else if (nowMs - this.#warnedAtMs >= warnMs) {
      this.#warnedAtMs = nowMs
      env.log('warn', 'pd.boundary-repair-waits', { ...fields, reason: obstacle })
    }
    return obstacle === undefined
  }

  #split(region: RegionRecord, key: Uint8Array, nowMs: number): string | undefined {
    if (region.leaderId === 0) return 'it has no leader'
    const plan = planOf({ kind: 'splitRegion', ...placeOf(region), keys: [key] })
    return this.#port.operators.add(plan, 'checker', nowMs, reason) ? undefined : 'another operator is under way'
  }
}
