import type { RegionId } from '../../../common/ids.js'

export type Change = 'leader' | 'replica' | 'split' | 'failure'

const texts = {
  leader: 'its leader changed',
  replica: 'its replicas changed',
  split: 'it was split',
  failure: 'a move of it failed',
}

/** Keeps balancers away from recently changed regions: the change may have been deliberate, and their statistics have not settled. */
export class Cooldowns {
  /** When each region last changed, by kind of change. Each map is in order of time. */
  readonly #changedAtMs: Record<Change, Map<RegionId, number>> = {
    leader: new Map(),
    replica: new Map(),
    split: new Map(),
    failure: new Map(),
  }

  constructor(readonly cooldownMs: number) {}

  changed(region: RegionId, change: Change, nowMs: number): void {
    this.#changedAtMs[change].delete(region)
    this.#changedAtMs[change].set(region, nowMs)
  }

  /** @param share  the fraction of the cooldown that must have passed */
  refusal(region: RegionId, change: Change, nowMs: number, share = 1): string | undefined {
    const agoMs = nowMs - (this.#changedAtMs[change].get(region) ?? -Infinity)
    const leftMs = share * this.cooldownMs - agoMs
    return leftMs <= 0
      ? undefined
      : `${texts[change]} ${Math.round(agoMs / 1_000)} s ago; cooldown ends in ${Math.ceil(leftMs / 1_000)} s`
  }

  expire(nowMs: number): void {
    for (const times of Object.values(this.#changedAtMs)) {
      for (const [region, atMs] of times) {
        if (nowMs - atMs < this.cooldownMs) break
        times.delete(region)
      }
    }
  }
}
