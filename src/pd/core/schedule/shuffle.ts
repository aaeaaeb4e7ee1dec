/** shuffle-leader, shuffle-region and random-merge: random moves for tests. They obey placement rules and limits, but not cooldowns. */
import { keyBytes } from '../key-text.js'
import type { RegionRecord } from '../regions/region-record.js'
import type { Decisions } from './decisions.js'
import { busyRefusal } from './filters.js'
import type { Move } from './moves.js'
import type { Round, Scheduler } from './round.js'

const intervalMs = 1_000
const reason = 'chosen at random'

const pick = <T>({ cluster }: Round, all: readonly T[]): T | undefined => all[cluster.random.below(all.length)]

/** @param attempt  returns the reason if it starts nothing */
function atRandom(
  attempt: (round: Round, decisions: Decisions, region: RegionRecord) => string | undefined,
): Scheduler {
  let dueAtMs = -Infinity
  return {
    run(round, decisions) {
      if (round.nowMs < dueAtMs) return decisions.verdict
      dueAtMs = round.nowMs + intervalMs
      const store = pick(
        round,
        round.serving.filter(one => one.leaders > 0),
      )
      const region = store && pick(round, round.sample(store, 'led', 8))
      return region === undefined
        ? 'no region has a leader'
        : `region ${region.regionId}: ${attempt(round, decisions, region) ?? reason}`
    },
  }
}

export const shuffle = (move: Move): Scheduler =>
  atRandom((round, decisions, region) => {
    const from = move.of === 'leader' ? round.leaderOf(region) : round.stores.get(pick(round, region.peers())!.storeId)
    const others =
      move.of === 'leader'
        ? round.followersOf(region)
        : round.serving.filter(one => region.peerOn(one.storeId) === undefined)
    const to = pick(round, others)
    if (from === undefined || to === undefined) return 'there is no other store for it'
    const refusal =
      move.regionRefusal(round, region) ??
      round.cluster.labels.scheduleRefusal(region) ??
      move.refusal(round, region, from, to) ??
      move.delay(round, from, 'remove') ??
      move.delay(round, to, 'add')
    const plan = refusal === undefined ? move.plan(round, region, from, to) : undefined
    if (plan !== undefined) round.start(decisions, region, plan, reason)
    return refusal
  })

export const randomMerge = (): Scheduler =>
  atRandom((round, decisions, region) => {
    const { tree, operators, mergePlan } = round.cluster
    if (operators.all().some(pending => pending.name === 'mergeRegion')) return 'another merge is under way'
    const left = region.start === '' ? undefined : tree.previous(keyBytes(region.start))
    const right = region.end === '' ? undefined : tree.byKey(keyBytes(region.end))
    const target = pick(
      round,
      [left, right].filter(one => one !== undefined),
    )
    if (target === undefined) return 'it has no neighbour'
    const plan = busyRefusal(round, region) ?? busyRefusal(round, target) ?? mergePlan(region, target)
    if (typeof plan === 'string') return plan
    round.start(decisions, region, plan, reason)
    return undefined
  })
