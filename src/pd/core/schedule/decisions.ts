import type { RegionId, StoreId } from '../../../common/ids.js'
import type { Rejection } from '../../../wire/schedule-messages.js'

const decisionsMax = 256
const rejectionsMax = 16

export interface Decision {
  readonly scheduler: string
  readonly atMs: number
  readonly text: string
  /** The region that was moved; 0 if none was. */
  readonly regionId: RegionId | 0
  readonly storeIds: readonly StoreId[]
  readonly rejected: readonly Rejection[]
}

/** One scheduler's latest moves and what its last run concluded, each with the candidates that were rejected on the way. */
export class Decisions {
  readonly #moves: Decision[] = []
  #verdict: Decision | undefined
  #rejected: Rejection[] = []

  constructor(readonly scheduler: string) {}

  get verdict(): string {
    return this.#verdict?.text ?? 'it has not run yet'
  }
  get all(): readonly Decision[] {
    return this.#verdict === undefined ? this.#moves : [...this.#moves, this.#verdict]
  }

  /** Records the reason against a candidate, if there is one. @returns true if there is none */
  accepts(regionId: RegionId | 0, storeId: StoreId | 0, reason: string | undefined): boolean {
    if (reason === undefined) return true
    const isNoted = (one: Rejection): boolean => one.regionId === regionId && one.reason === reason
    if (this.#rejected.length < rejectionsMax && !this.#rejected.some(isNoted))
      this.#rejected.push({ regionId, storeId, reason })
    return false
  }

  moved(regionId: RegionId, storeIds: readonly StoreId[], text: string, atMs: number): void {
    const { scheduler } = this
    if (this.#moves.push({ scheduler, atMs, text, regionId, storeIds, rejected: this.#rejected }) > decisionsMax)
      this.#moves.shift()
    this.#rejected = []
  }

  concluded(text: string, atMs: number): void {
    this.#verdict = { scheduler: this.scheduler, atMs, text, regionId: 0, storeIds: [], rejected: this.#rejected }
    this.#rejected = []
  }
}
