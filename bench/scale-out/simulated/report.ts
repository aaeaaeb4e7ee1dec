import { sumOf } from '../../harness/figures.js'
import { fixed, percent, tableOf, type Cells, type Section } from '../../harness/section.js'
import type { Row } from '../rows.js'
import { errorOf, predictedUs, workNames, works, type Charges, type Sample, type Server } from './charges.js'
import { clientPlan } from './cluster.js'
import type { SimulatedSize } from './load.js'
import { syncMs } from './servers.js'

export interface SimulatedRow {
  readonly row: Row
  /** The smallest cluster first. */
  readonly sizes: SimulatedSize[]
}

export interface SimulatedResults {
  charges?: Charges
  /** The loads to which the charges were fitted, and those of the check. */
  fit: readonly Sample[]
  check: Sample[]
  readonly rows: SimulatedRow[]
}

const requiredShare = 0.85
const errorAim = 0.25
/** A size counts if a store was its limit, and if repeated requests do not inflate its rate of requests. */
const validity = { busiestMin: 0.9, refusedMax: 0.01 }

const signed = (share: number): string => `${share < 0 ? '' : '+'}${percent(share)}`
const meanOf = (values: readonly number[]): number => sumOf(values) / values.length

/**
 * The share of linear, in requests, because an operation needs more of them in a larger cluster. Linear is what the smallest cluster's
 * stores serve while they are busy, so an uneven placement of that cluster flatters no other.
 */
function shareOfLinear(base: SimulatedSize, size: SimulatedSize): number {
  const perStore = (base.whole.perSecond * base.whole.requests) / sumOf(base.whole.storeShares)
  return (size.sustained * size.whole.requests) / size.stores / perStore
}

/** The standard deviation of the rounds' rates of requests, as a share of their mean. */
function variationOf({ windows }: SimulatedSize): number {
  const rates = windows.map(window => window.perSecond * window.requests)
  const mean = meanOf(rates)
  return Math.sqrt(sumOf(rates.map(rate => (rate - mean) ** 2)) / (rates.length - 1)) / mean
}

function invalidReason({ whole: all, leaders, failed, firstError, refusedShare }: SimulatedSize): string | undefined {
  const busiest = Math.max(...all.storeShares)
  if (failed > 0) return `${failed} operations failed, the first with: ${firstError}`
  if (all.perSecond === 0) return 'no operation completed'
  if (Math.min(...leaders) < meanOf(leaders) / 2) return `PD left a store with ${Math.min(...leaders)} leaders`
  if (all.splits > 0) return 'a region split'
  if (refusedShare > validity.refusedMax) return `the stores refused ${percent(refusedShare, 1)} of the requests`
  if (busiest < validity.busiestMin) return `the busiest store used ${percent(busiest)} of its core; raise --in-flight`
  return undefined
}

interface Verdict {
  readonly name: string
  /** Of linear, for each size. */
  readonly shares: readonly number[]
  readonly isValid: boolean
  /** By the largest cluster. */
  readonly isMet: boolean
}

export function verdictOf({ row, sizes }: SimulatedRow): Verdict {
  const shares = sizes.map(size => shareOfLinear(sizes[0]!, size))
  const isValid = sizes.every(size => invalidReason(size) === undefined)
  return {
    name: row.name,
    shares,
    isValid,
    isMet: isValid && shares.at(-1)! >= requiredShare,
  }
}

/** The charges, and how well they predict real processes. */
export function chargesSection({ charges, fit, check }: SimulatedResults): Section {
  if (charges === undefined) return { heads: [], rows: [], notes: [], figures: {} }
  const rowOf = (use: string, sample: Sample): Cells => {
    const each = (us: number): string => (sample.operations === 0 ? '' : (us / sample.operations).toFixed(1))
    return {
      use,
      'real load': sample.load,
      stores: sample.stores,
      'in flight': String(sample.inFlight),
      'all threads µs': each(sample.processUs),
      'loop µs': each(sample.loopUs.store),
      predicted: each(predictedUs(charges, 'store', sample.counts)),
      error: signed(errorOf(charges, 'store', sample)),
      'PD error': signed(errorOf(charges, 'pd', sample)),
    }
  }
  const notes = [
    "Times are those of the stores, per operation. The charges predict the event loops' time from the counts of a real cluster.",
    `Charges in µs: ${works.map(work => `${workNames[work]} ${charges[work].toFixed(1)}`).join('; ')}.`,
  ]
  for (const stores of new Set(check.map(sample => sample.stores))) {
    const errorsOf = (server: Server): number[] =>
      check.flatMap(one => (one.stores === stores ? Math.abs(errorOf(charges, server, one)) : []))
    const errors = errorsOf('store')
    const worst = Math.max(...errors)
    notes.push(
      `On ${stores} real stores that were not used for the fit, the stores' error is ${percent(meanOf(errors))} on average, and at ` +
        `most ${percent(worst)} (aim: ${percent(errorAim)}): ${worst <= errorAim ? 'met' : 'MISSED'}. ` +
        `PD's is at most ${percent(Math.max(...errorsOf('pd')))}.`,
    )
  }
  if (check.length === 0) notes.push('These charges have not been checked on other clusters.')
  const rows = [...fit.map(sample => rowOf('fit', sample)), ...check.map(sample => rowOf('check', sample))]
  return { ...tableOf(rows), notes, figures: {} }
}

export function simulatedSection(results: SimulatedResults): Section {
  const rows = results.rows.flatMap(({ row, sizes }) =>
    sizes.map((size, at) => ({
      simulated: at === 0 ? row.about : '',
      stores: size.stores,
      leaders: `${Math.min(...size.leaders)}-${Math.max(...size.leaders)}`,
      peers: size.peers.toFixed(1),
      'window ms': size.roundMs * size.windows.length,
      'ops/s': size.whole.perSecond,
      variation: size.windows.length > 1 ? percent(variationOf(size), 1) : '',
      sustained: size.sustained,
      'of linear': shareOfLinear(sizes[0]!, size).toFixed(2),
      busy: percent(meanOf(size.whole.storeShares)),
      'PD busy': percent(size.pdShare),
      'store µs': size.whole.storeCpuUs.toFixed(1),
      requests: size.whole.requests.toFixed(2),
      messages: size.whole.raftMessages.toFixed(2),
      frames: size.whole.raftFrames.toFixed(3),
      syncs: size.whole.syncs.toFixed(3),
    })),
  )
  const failed = sumOf(results.rows.flatMap(row => row.sizes).map(size => size.failed))
  const verdicts = results.rows.map(verdictOf)
  const notes = rows.length === 0 ? [] : notesOf(results)
  return {
    ...tableOf(rows),
    notes,
    figures: { ...results, failed, verdicts },
    isMet: verdicts.every(verdict => verdict.isMet),
  }
}

function notesOf(results: SimulatedResults): string[] {
  const verdicts = results.rows.flatMap(result => {
    const { row, sizes } = result
    const { shares, isValid, isMet } = verdictOf(result)
    const reasons = sizes.flatMap(size => {
      const reason = invalidReason(size)
      return reason === undefined ? [] : `${row.about}, ${size.stores} simulated stores: INVALID: ${reason}.`
    })
    if (sizes.length === 1) return reasons
    const verdict =
      `${row.about}: ${sizes.at(-1)!.stores} simulated stores reach ${shares.at(-1)!.toFixed(2)} of linear from ${sizes[0]!.stores}, at ` +
      `equal requests for an operation (required: ${requiredShare}): ${isValid ? (isMet ? 'met' : 'MISSED') : 'INVALID'}.`
    return [verdict, ...reasons]
  })
  return [
    ...verdicts,
    ...pdNotes(results),
    '"Variation" is the standard deviation between rounds. "Sustained" is the rate that the stores with the most leaders allow in a long ' +
      'run. The columns from "store µs" on are per operation.',
    `These figures are simulated, on three nodes. Each store and PD member has a virtual core for its event loop. A log ` +
      `sync takes ${syncMs} ms, and ${clientPlan.raw} clients, or ${clientPlan.txn} for transactions, take no CPU time.`,
    'Two choices favour the result. On three nodes, copysets divide the stores into independent triples ("peers" is 2), which share only ' +
      'PD and the clients. And the number of clients is fixed, so their batches do not shrink as the cluster grows.',
    "The simulation leaves out: limits of networks, disks and memory; RocksDB's compactions and cache misses; the other threads; pauses for " +
      'garbage collection; TLS and gRPC; the smaller batches of many clients; skewed keys, failures, and splits and moves under load; ' +
      "PD's work for many stores and regions (karst bench pd).",
  ]
}

/** Only transactions need PD for each operation. The limit is where its charges fill a core. */
function pdNotes({ rows, charges, fit }: SimulatedResults): string[] {
  const largest = rows.find(({ row }) => row.name === 'txn')?.sizes.at(-1)
  if (largest === undefined || charges === undefined || !(charges.tsoRequest * largest.timestamps > 0)) return []
  const requestsPerSecond = (1e6 - charges.pdSecond) / charges.tsoRequest
  const perStore = largest.sustained / largest.stores
  const limit = (requestsPerTxn: number): string => fixed(requestsPerSecond / requestsPerTxn / perStore)
  const real = fit.find(({ load }) => load === 'txn')
  const batched = real && real.counts.tsoRequest / real.operations
  return [
    `By its charges, a saturated PD serves ${fixed(requestsPerSecond)} timestamp requests/s. A simulated store runs ${fixed(perStore)} transactions/s, ` +
      `with ${largest.timestamps.toFixed(1)} timestamps each. If clients batch none, PD becomes the limit at ${limit(largest.timestamps)} stores.` +
      (batched === undefined
        ? ''
        : ` With the batches of the fit's real client, ${batched.toFixed(2)} requests a transaction, it does at ${limit(batched)} stores.`),
    "These limits are upper bounds, because the charge for PD's timers is that of three stores.",
    'Raw puts and gets need no request to PD once the routes are cached.',
  ]
}
