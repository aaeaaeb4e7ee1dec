import { HistoryError, type HistoryOrder } from '../linearizability/operations.js'
import { callsOf, type Call, type Finding, type TxnLine } from './history.js'
import { versionsOf, type ListUse, type ListVersions } from './list-versions.js'
import { OrderGraph, type Cycle, type Reason } from './order-graph.js'

export interface IsolationVerdict {
  readonly findings: readonly Finding[]
  /** Transactions that succeeded, plus those with an unknown outcome whose writes were seen. */
  readonly committed: number
  readonly keys: number
}

export const checkedIsolations = ['snapshot', 'serializable'] as const
export type CheckedIsolation = (typeof checkedIsolations)[number]

type Micro = readonly [string, string, unknown]
const findingsMax = 20

/**
 * Checks a list-append history for strict snapshot isolation, by looking for an order of starts and commits that explains all reads.
 *
 * Each transaction is two points in time, with these constraints:
 * - What it reads was committed before its start, and what it does not see was committed after.
 * - A writer of a key starts after the previous writer's commit.
 * - A transaction that begins after another has ended starts after that one's commit.
 *
 * The order exists if and only if the constraints have no cycle. Write skew forms none, so it is allowed. A pessimistic
 * transaction locks the latest version, so its locking reads and its writes count as happening at its commit.
 *
 * For strict serializability, each transaction is one point. Write skew then forms a cycle.
 *
 * @throws HistoryError
 */
export function checkListAppend(
  lines: readonly TxnLine[],
  order: HistoryOrder = 'byTime',
  isolation: CheckedIsolation = 'snapshot',
): IsolationVerdict {
  const calls = callsOf(lines, order).filter(({ f }) => f === 'txn')
  const findings: Finding[] = []
  const find = (finding: Finding): void => {
    if (findings.length < findingsMax) findings.push(finding)
  }
  const uses = new Map<string, ListUse[]>()
  calls.forEach((call, txn) => {
    for (const [key, use] of usesOf(call, txn, find)) {
      const known = uses.get(key)
      if (known === undefined) uses.set(key, [use])
      else known.push(use)
    }
  })
  const versions = new Map([...uses].map(([key, list]) => [key, versionsOf(key, list, txn => calls[txn]!.type, find)]))
  const seen = new Set([...versions.values()].flatMap(({ writers }) => writers.map(({ txn }) => txn)))
  const isIn = calls.map(({ type }, txn) => type === 'ok' || (type === 'info' && seen.has(txn)))
  const graph = new OrderGraph()
  for (const _call of calls) graph.add(graph.point(), graph.point(), 'txn')
  const constraints: Constraints = isolation === 'snapshot' ? graph : atOnePoint(graph, calls.length)
  for (const [key, list] of uses)
    relate(
      constraints,
      key,
      list.filter(({ txn }) => isIn[txn]),
      versions.get(key)!,
      calls,
    )
  addTime(constraints, calls, isIn)
  if (findings.length === 0) for (const finding of circles(graph, calls)) find(finding)
  return { findings, committed: isIn.filter(Boolean).length, keys: uses.size }
}

/** Extracts what a transaction read from others, without its own appends, and reports internal inconsistencies. */
function usesOf(call: Call, txn: number, find: (finding: Finding) => void): ReadonlyMap<string, ListUse> {
  const micros = (call.type === 'ok' ? call.answered : call.requested) as readonly Micro[]
  if (!Array.isArray(micros))
    throw new HistoryError('a transaction is a list of ["r", key, list] and ["append", key, element]')
  const uses = new Map<
    string,
    { txn: number; read: readonly number[] | undefined; isLocking: boolean; appended: number[] }
  >()
  for (const [f, key, value] of micros) {
    const use = uses.get(key) ?? { txn, read: undefined, isLocking: false, appended: [] }
    uses.set(key, use)
    if (f === 'append') use.appended.push(value as number)
    else if (call.type === 'ok') {
      const list = (value ?? []) as readonly number[]
      const others = list.slice(0, list.length - use.appended.length)
      const isOwnThere = use.appended.every((element, at) => list[others.length + at] === element)
      const isSame = use.read === undefined || f === 'rl' || use.read.join() === others.join()
      if (!isOwnThere || !isSame) {
        const known = `had read ${String(use.read)} and appended ${use.appended.join(' ')}`
        find({ kind: 'internal', text: `internal: ${key} was ${list.join(' ')} for a transaction that ${known}` })
      }
      use.read = others
      use.isLocking = f === 'rl'
    }
  }
  return uses
}

const start = (txn: number): number => txn * 2
const end = (txn: number): number => txn * 2 + 1

type Constraints = Pick<OrderGraph, 'add' | 'point'>

/** Moves each transaction's commit to its start. */
function atOnePoint(graph: OrderGraph, txns: number): Constraints {
  const moved = (point: number): number => (point < start(txns) ? point - (point % 2) : point)
  return { point: () => graph.point(), add: (from, to, reason, key) => graph.add(moved(from), moved(to), reason, key) }
}

function relate(
  graph: Constraints,
  key: string,
  uses: readonly ListUse[],
  { writers, unseen }: ListVersions,
  calls: readonly Call[],
): void {
  const writes = (txn: number): number => (calls[txn]!.isPessimistic ? end(txn) : start(txn))
  const last = writers.at(-1)?.txn
  for (let at = 1; at < writers.length; at++) graph.add(end(writers[at - 1]!.txn), writes(writers[at]!.txn), 'ww', key)
  if (last !== undefined) for (const txn of unseen) graph.add(end(last), writes(txn), 'ww', key)
  for (const { txn, read, isLocking } of uses) {
    if (read === undefined) continue
    const point = isLocking ? end(txn) : start(txn)
    const next = writers.findIndex(writer => writer.end > read.length)
    const writer = next < 0 ? writers.at(-1) : writers[next - 1]
    if (read.length > 0 && writer !== undefined && writer.txn !== txn) graph.add(end(writer.txn), point, 'wr', key)
    const later = next < 0 ? unseen : [writers[next]!.txn]
    for (const other of later) if (other !== txn) graph.add(point, end(other), 'rw', key)
  }
}

/** Adds real-time order through a chain of completion points, which needs a linear number of edges instead of one per pair. */
function addTime(graph: Constraints, calls: readonly Call[], isIn: readonly boolean[]): void {
  const events = calls.flatMap(({ begin, end: ended }, txn) =>
    !isIn[txn]
      ? []
      : [{ at: begin, txn, isEnd: false }, ...(ended === Infinity ? [] : [{ at: ended, txn, isEnd: true }])],
  )
  events.sort((left, right) => left.at - right.at || Number(left.isEnd) - Number(right.isEnd))
  let moment: number | undefined
  for (const { txn, isEnd } of events) {
    if (!isEnd) {
      if (moment !== undefined) graph.add(moment, start(txn), 'time')
      continue
    }
    const next = graph.point()
    if (moment !== undefined) graph.add(moment, next, 'time')
    graph.add(end(txn), next, 'time')
    moment = next
  }
}

/** Each level adds a kind of edge. An anomaly is named after the first level that has a cycle. */
const levels: readonly (readonly Reason[])[] = [
  ['txn', 'ww'],
  ['txn', 'ww', 'wr'],
  ['txn', 'ww', 'wr', 'rw'],
  ['txn', 'ww', 'wr', 'rw', 'time'],
]

function circles(graph: OrderGraph, calls: readonly Call[]): readonly Finding[] {
  for (const reasons of levels) {
    const found = graph.cycles(new Set(reasons), 5)
    if (found.length > 0)
      return found.map(cycle => ({ kind: nameOf(cycle), text: `${nameOf(cycle)}: ${describe(cycle, calls)}` }))
  }
  return []
}

function nameOf(cycle: Cycle): string {
  const count = (reason: Reason): number => cycle.filter(step => step.reason === reason).length
  const keys = new Set(cycle.filter(({ key }) => key !== '').map(({ key }) => key))
  const isTimed = count('time') > 0
  const isOfWrites = count('ww') === 1 && count('wr') === 0 && keys.size === 1 && !isTimed
  const unseen = count('rw')
  // Two transactions in a row that did not see the next one. Only the check for serializability has such cycles.
  const isSkew = cycle.some(({ reason }, at) => reason === 'rw' && cycle.at(at - 1)!.reason === 'rw')
  const base =
    unseen > 1
      ? isSkew
        ? 'write-skew'
        : 'G-nonadjacent'
      : unseen === 0
        ? count('wr') > 0
          ? 'G1c'
          : 'G0'
        : isOfWrites
          ? 'lost-update'
          : 'G-single'
  return isTimed ? `${base}-realtime` : base
}

const words: Readonly<Record<Reason, string>> = {
  txn: '',
  ww: 'was overwritten by',
  wr: 'was read by',
  rw: 'did not see',
  time: 'had ended before',
}

function describe(cycle: Cycle, calls: readonly Call[]): string {
  const steps = cycle.filter(({ reason }) => reason !== 'txn')
  return steps
    .flatMap(({ at, reason, key }) => {
      const call = calls[Math.floor(at / 2)]
      // The points of the real-time chain are not transactions.
      if (at >= calls.length * 2 || call === undefined) return []
      return [
        `[${call.begin}–${call.end} ${JSON.stringify(call.answered)}] ${words[reason]}${key === '' ? '' : ` (${key})`}`,
      ]
    })
    .join(' ')
}
