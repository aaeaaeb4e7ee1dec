/** The CPU time that a server's event loop is charged for each kind of work, and its fit to real processes. It does no I/O. */
import { sumOf } from '../../harness/figures.js'

/** The kinds of work, with their names in the report. */
export const workNames = {
  get: 'a raw get',
  put: 'a raw put',
  txnRequest: 'a request of a transaction',
  clientMessage: 'a socket message from or to a client',
  raftMessage: 'a Raft message',
  frame: 'a frame to another server',
  sync: 'a log sync',
  storeSecond: "a second of a store's timers",
  tsoRequest: 'a timestamp request',
  pdRequest: 'another request to PD',
  pdWake: "a wake-up of PD's event loop",
  pdSecond: "a second of PD's timers",
} as const
export type Work = keyof typeof workNames
export const works = Object.keys(workNames) as readonly Work[]

export type Counts = Record<Work, number>
/** Microseconds for each unit of work. */
export type Charges = Readonly<Counts>

export type Server = 'store' | 'pd'
const pdWorks: readonly Work[] = ['tsoRequest', 'pdRequest', 'pdWake', 'pdSecond']
const worksOf: Readonly<Record<Server, readonly Work[]>> = {
  store: works.filter(work => !pdWorks.includes(work)),
  pd: pdWorks,
}

export const countsBy = (count: (work: Work) => number): Counts =>
  Object.fromEntries(works.map(work => [work, count(work)])) as Counts
export const requestsIn = ({ get, put, txnRequest }: Counts): number => get + put + txnRequest

/** @returns undefined for a request that the loads do not cause directly. It is charged only for its frames. */
export function workOfRequest(server: Server, kind: string): Work | undefined {
  if (server === 'pd') return kind === 'Tso' ? 'tsoRequest' : 'pdRequest'
  if (kind === 'RawGet') return 'get'
  if (kind === 'RawPut') return 'put'
  return kind.startsWith('Kv') ? 'txnRequest' : undefined
}

const storeCounters = new Map<string, Work>([
  ['transport_raft_envelopes_sent_total', 'raftMessage'],
  ['transport_raft_frames_sent_total', 'frame'],
  ['raft_log_syncs_total', 'sync'],
])

/** The work that servers have counted themselves. @param metrics  names without `karst_`, with their labels, and values */
export function countsIn(server: Server, metrics: Iterable<readonly [string, number]>): Counts {
  const counts = countsBy(() => 0)
  for (const [series, value] of metrics) {
    const name = series.split('{', 1)[0]!
    const kind = name === 'request_seconds_count' ? /kind="(\w+)"/.exec(series)?.[1] : undefined
    const counter = server === 'store' ? storeCounters.get(name) : undefined
    const work = kind === undefined ? counter : workOfRequest(server, kind)
    if (work !== undefined) counts[work] += value
  }
  return counts
}

/** What a real cluster did under one load. */
export interface Sample {
  readonly load: string
  readonly stores: number
  readonly inFlight: number
  readonly operations: number
  readonly counts: Counts
  /** The CPU time of the stores' event loops together, and that of PD's. */
  readonly loopUs: Readonly<Record<Server, number>>
  /** The stores' CPU time with all their threads. */
  readonly processUs: number
}

export const predictedUs = (charges: Charges, server: Server, counts: Counts): number =>
  sumOf(worksOf[server].map(work => charges[work] * counts[work]))

/** The error of the prediction, as a share of the measured time. It is positive if the charges are too high. */
export const errorOf = (charges: Charges, server: Server, { counts, loopUs }: Sample): number =>
  predictedUs(charges, server, counts) / loopUs[server] - 1

/** Finds the charges with the least squared relative error, so that a light load counts as much as a heavy one. */
export function fitCharges(samples: readonly Sample[]): Charges {
  const charges = countsBy(() => 0)
  for (const server of ['store', 'pd'] as const) {
    const used = samples.filter(({ loopUs }) => loopUs[server] > 0)
    const columns = worksOf[server].map(work => used.map(({ counts, loopUs }) => counts[work] / loopUs[server]))
    const solution = nonNegativeLeastSquares(
      columns,
      used.map(() => 1),
    )
    for (const [at, work] of worksOf[server].entries()) charges[work] = solution[at]!
  }
  return charges
}

/**
 * Frames and syncs rise and fall almost together, so noise alone would give their whole cost to one of them. This small penalty on
 * large terms (ridge regression) makes them share it, and lowers a prediction by about its own value.
 */
const ridge = 0.002
const sweeps = 5_000

/** Coordinate descent: each step sets one factor to its best value that is not negative. The problem is convex, so that converges. */
function nonNegativeLeastSquares(columns: readonly (readonly number[])[], target: readonly number[]): number[] {
  const factors = columns.map(() => 0)
  const residuals = [...target]
  const dot = (left: readonly number[], right: readonly number[]): number =>
    left.reduce((sum, value, at) => sum + value * right[at]!, 0)
  for (let sweep = 0; sweep < sweeps; sweep++) {
    for (const [at, column] of columns.entries()) {
      const square = dot(column, column)
      if (square === 0) continue
      const factor = Math.max(0, (factors[at]! + dot(column, residuals) / square) / (1 + ridge))
      for (const [row, value] of column.entries()) residuals[row]! -= (factor - factors[at]!) * value
      factors[at] = factor
    }
  }
  return factors
}
