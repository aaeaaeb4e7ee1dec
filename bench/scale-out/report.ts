/** What `karst bench chart` reads from the `--json` file of a scale-out run on real processes. */
import { median } from '../harness/figures.js'
import type { Window } from './simulated/load.js'

interface SizeResult {
  readonly stores: number
  readonly windows: readonly (Window & { readonly idleShare: number })[]
}

interface RowResult {
  readonly row: { readonly about: string }
  /** The small cluster and the large one. */
  readonly sizes: readonly [SizeResult, SizeResult]
}

export interface Results {
  /** Each store's share of a core; undefined: no caps. */
  readonly cap: { readonly share: number } | undefined
  readonly rows: readonly RowResult[]
}

/**
 * A row counts only if the small cluster is limited by a store, and the machine limits neither cluster. More than `perStoreMax` times the
 * rate for each store of the large cluster means that something disturbed the small one.
 */
const validity = { busiestMin: 0.9, idleMin: 0.1, perStoreMax: 1.1 }
const ratioMaxOf = ([small, large]: RowResult['sizes']): number => (validity.perStoreMax * large.stores) / small.stores
const isValidRound = ({ failed = 0, splits = 0 }: Partial<Window>): boolean => failed === 0 && splits === 0

/** The valid ones of these rounds. If there are none, the row is invalid, and shows the figures of all. */
const validOr = <T>(all: readonly T[], isValid: (round: T) => boolean): readonly T[] =>
  all.some(isValid) ? all.filter(isValid) : all
const middleOf = ({ windows }: SizeResult, of: (window: Window) => number): number =>
  median(validOr(windows, isValidRound).map(of))
const busiestOf = (size: SizeResult): number => middleOf(size, window => Math.max(...window.storeShares))
const idleOf = (size: SizeResult): number => Math.min(...size.windows.map(window => window.idleShare))

export function verdictOf({ sizes: [small, large] }: RowResult): { readonly ratio: number; readonly isValid: boolean } {
  const rounds = [...large.windows.keys()]
  const isClean = (round: number): boolean => isValidRound(small.windows[round]!) && isValidRound(large.windows[round]!)
  const invalidRounds = rounds.flatMap(round => (isClean(round) ? [] : round + 1))
  const ratio = median(
    validOr(rounds, isClean).map(round => large.windows[round]!.perSecond / small.windows[round]!.perSecond),
  )
  const isValid =
    2 * invalidRounds.length < rounds.length &&
    busiestOf(small) >= validity.busiestMin &&
    Math.min(idleOf(small), idleOf(large)) >= validity.idleMin &&
    ratio <= ratioMaxOf([small, large])
  return { ratio, isValid }
}
