import { median, sumOf } from '../harness/figures.js'
import { fixed, percent, tableOf, type Section } from '../harness/section.js'
import type { Growth, IdleCost, TsoCeiling } from './extras.js'
import { isValidRound, type StartedOperator, type Window } from './measure.js'
import { growthCapFactor, type Row } from './rows.js'

export interface SizeResult {
  readonly stores: number
  readonly inFlight: number
  /** From the start of the load until every store led half the mean load; undefined if that did not happen. */
  readonly spreadSeconds: number | undefined
  /** When the measurement began: the cluster's regions, and the requests per second that each store led. */
  readonly placement: { readonly regions: number; readonly requests: readonly number[] }
  readonly windows: Window[]
  /** PD's splits and moves during the measurement. */
  readonly operators: readonly StartedOperator[]
}

export interface RowResult {
  readonly row: Row
  /** The small cluster and the large one. */
  readonly sizes: readonly [SizeResult, SizeResult]
}

export interface Results {
  /** Each store's share of a core, and how it is enforced; undefined: no caps. */
  readonly cap: { readonly share: number; readonly method: string } | undefined
  readonly rows: RowResult[]
  idle?: IdleCost
  growth?: Growth
  tso?: TsoCeiling
  /** Over the whole run, including the warm-up and all splits and moves. */
  failed: number
  firstError?: string | undefined
}

/**
 * A row counts only if the small cluster is limited by a store, and the machine limits neither cluster. More than `perStoreMax` times the
 * rate for each store of the large cluster means that something disturbed the small one.
 */
const validity = { busiestMin: 0.9, idleMin: 0.1, perStoreMax: 1.1 }
const ratioMaxOf = ([small, large]: RowResult['sizes']): number => (validity.perStoreMax * large.stores) / small.stores
const idleMax = { mib: 80, cpuPercent: 0.3 }
const timestampsPerTxn = 2

/** The valid ones of these rounds. If there are none, the row is invalid, and shows the figures of all. */
const validOr = <T>(all: readonly T[], isValid: (round: T) => boolean): readonly T[] =>
  all.some(isValid) ? all.filter(isValid) : all
const middleOf = ({ windows }: SizeResult, of: (window: Window) => number): number =>
  median(validOr(windows, isValidRound).map(of))
const busiestOf = (size: SizeResult): number => middleOf(size, window => Math.max(...window.storeShares))
const idleOf = (size: SizeResult): number => Math.min(...size.windows.map(window => window.idleShare))
const rateOf = (size: SizeResult): number => middleOf(size, window => window.perSecond)

export interface Verdict {
  readonly name: string
  /** The median of the valid rounds' ratios. */
  readonly ratio: number
  /** The rounds, counted from 1, in which either cluster had a failed operation or a split. */
  readonly invalidRounds: readonly number[]
  readonly required: number
  readonly isValid: boolean
  readonly isMet: boolean
}

export function verdictOf({ row: { name, required }, sizes: [small, large] }: RowResult): Verdict {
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
  return { name, ratio, invalidRounds, required, isValid, isMet: isValid && ratio >= required }
}

export function sectionOf(results: Results): Section {
  const rows = results.rows.flatMap(result =>
    result.sizes.map((size, at) => {
      const of = (field: Exclude<keyof Window, 'storeShares'>, digits: number): string =>
        middleOf(size, window => window[field]).toFixed(digits)
      return {
        workload: at === 0 ? result.row.about : '',
        stores: size.stores,
        regions: size.placement.regions,
        'spread s': size.spreadSeconds ?? 'never',
        'ops/s': rateOf(size),
        ratio: at === 0 ? '' : verdictOf(result).ratio.toFixed(2),
        'p99 ms': of('p99Ms', 0),
        busiest: percent(busiestOf(size)),
        mean: percent(middleOf(size, window => sumOf(window.storeShares) / size.stores)),
        idle: percent(idleOf(size)),
        'store µs': of('storeCpuUs', 1),
        'PD µs': of('pdCpuUs', 1),
        'client µs': of('clientCpuUs', 1),
        requests: of('requests', 2),
        messages: of('raftMessages', 2),
        frames: of('raftFrames', 3),
        syncs: of('syncs', 3),
      }
    }),
  )
  const verdicts = results.rows.map(verdictOf)
  const isStuck = results.growth !== undefined && results.growth.seconds === undefined
  const isMet = results.failed === 0 && !isStuck && verdicts.every(verdict => verdict.isMet)
  return { ...tableOf(rows), notes: notesOf(results), figures: { ...results, verdicts }, isMet }
}

function notesOf(results: Results): readonly string[] {
  const { cap, rows, idle, growth, tso, failed, firstError } = results
  const unit = cap === undefined ? 'of a core on its event loop' : 'of its cap'
  const notes = rows.map(result => {
    const [{ ratio, required, isValid, isMet }, [small, large]] = [verdictOf(result), result.sizes]
    return (
      `${result.row.about}: ${ratio.toFixed(2)} times (required: ${required.toFixed(1)}; plausible: up to ` +
      `${ratioMaxOf(result.sizes).toFixed(1)}): ${isValid ? (isMet ? 'met' : 'MISSED') : 'INVALID'}. ` +
      `The small cluster's busiest store used ${percent(busiestOf(small))} ${unit} (at least ${percent(validity.busiestMin)}), and the ` +
      `machine was ${percent(Math.min(idleOf(small), idleOf(large)))} idle (at least ${percent(validity.idleMin)}).`
    )
  })
  for (const { row, sizes } of rows) {
    for (const { stores, windows } of sizes) {
      for (const [at, window] of windows.entries()) {
        if (isValidRound(window)) continue
        const { failed: count, splits } = window
        notes.push(
          `${row.about}, ${stores} stores: round ${at + 1} is INVALID: ${count} failed operations, ${splits} splits.`,
        )
      }
    }
    for (const { stores, operators } of sizes.filter(size => size.operators.length > 0)) {
      notes.push(
        `${row.about}, ${stores} stores: operators that PD started during the measurement: ${operators.length}.`,
      )
    }
  }
  if (rows.length > 0)
    notes.push(
      'The columns from "store µs" on are per operation. Messages and frames are Raft\'s, and syncs the Raft log\'s.',
    )
  if (rows.length > 0 || growth !== undefined) {
    notes.push(
      cap === undefined
        ? 'The stores ran without caps.'
        : `Each store had ${cap.share} of a core for all its threads (${cap.method})${
            growth === undefined ? '' : `, and ${Number((growthCapFactor * cap.share).toFixed(3))} for add-node`
          }.`,
    )
    notes.push(
      failed === 0 ? 'No operation failed.' : `${failed} operations FAILED, the first with: ${firstError ?? ''}`,
    )
  }
  if (growth !== undefined) {
    const time =
      growth.seconds === undefined ? 'NOT reached' : `reached ${growth.seconds.toFixed(0)} s after the node's start`
    notes.push(
      `Adding a node, from ${growth.stores.join(' to ')} stores: ${fixed(growth.before)} puts/s before, ${fixed(growth.lowest)} at ` +
        `the lowest and ${fixed(growth.after)} at the end. Half of the possible gain was ${time}.`,
    )
  }
  if (idle !== undefined) {
    notes.push(
      `An idle store: ${idle.pssMib.toFixed(0)} MiB PSS, ${idle.rssMib.toFixed(0)} MiB RSS, and ${idle.cpuPercent.toFixed(2)}% of a ` +
        `core (target: under ${idleMax.mib} MiB PSS and ${idleMax.cpuPercent}%).`,
    )
  }
  return tso === undefined ? notes : [...notes, tsoNote(tso, results)]
}

function tsoNote({ streams, requestsPerSecond, p99Ms, pdShare }: TsoCeiling, { rows, cap }: Results): string {
  const ceiling =
    `PD served ${fixed(requestsPerSecond)} timestamp requests/s on ${streams} gRPC streams, with ${percent(pdShare)} of a core ` +
    `and a p99 of ${p99Ms.toFixed(1)} ms.`
  const large = rows.find(({ row }) => row.name === 'txn')?.sizes[1]
  if (large === undefined) return ceiling
  const perStore = rateOf(large) / large.stores / (cap?.share ?? 1)
  return (
    `${ceiling} A store with a whole core runs ${fixed(perStore)} transactions/s, with ${timestampsPerTxn} timestamps each. If clients ` +
    `batch none, PD limits a cluster of ${fixed(requestsPerSecond / timestampsPerTxn / perStore)} stores; batches of n multiply that by n.`
  )
}
