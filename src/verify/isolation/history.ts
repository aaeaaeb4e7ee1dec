import { HistoryError, type HistoryOrder } from '../linearizability/operations.js'

/** One line of a transaction history, from any recorder. */
export interface TxnLine {
  readonly process: number | string
  readonly type: 'invoke' | 'ok' | 'fail' | 'info'
  readonly f: string
  readonly value?: unknown
  readonly time_ns?: string | number
  readonly pessimistic?: boolean
  /** The start timestamp, in decimal. */
  readonly start_ts?: string
  /** The snapshot's timestamp. Default: `start_ts`. */
  readonly read_ts?: string
  readonly commit_ts?: string
}

/** One client operation, from request to response. */
export interface Call {
  readonly f: string
  /** An operation without a response counts as `info`. */
  readonly type: 'ok' | 'fail' | 'info'
  /** The positions of the invoke and the completion. `end` is Infinity if the outcome is unknown. */
  readonly begin: number
  readonly end: number
  readonly requested: unknown
  /** The value in the response, or that of the request (`requested`) if the response has none. */
  readonly answered: unknown
  readonly isPessimistic: boolean
}

export interface Finding {
  readonly kind: string
  readonly text: string
}

interface Begun {
  readonly line: TxnLine
  readonly begin: number
}

/** Pairs each invoke with its completion. @throws HistoryError if the lines are not a valid history */
export function callsOf(lines: readonly TxnLine[], order: HistoryOrder): Call[] {
  const positionOf = order === 'byIndex' ? (_line: TxnLine, at: number): number => at : byTime(lines)
  const open = new Map<string, Begun>()
  const calls: Call[] = []
  lines.forEach((line, at) => {
    if (line.process === 'nemesis') return
    const process = String(line.process)
    const begun = open.get(process)
    if (line.type === 'invoke') {
      if (begun !== undefined) throw new HistoryError(`line ${at + 1}: process ${process} has an operation open`)
      open.set(process, { line, begin: positionOf(line, at) })
      return
    }
    if (begun === undefined)
      throw new HistoryError(`line ${at + 1}: process ${process} has a completion without an invoke`)
    open.delete(process)
    calls.push(callOf(begun, line.type, line.type === 'info' ? Infinity : positionOf(line, at), line))
  })
  for (const begun of open.values()) calls.push(callOf(begun, 'info', Infinity, begun.line))
  return calls
}

const callOf = ({ line, begin }: Begun, type: Call['type'], end: number, last: TxnLine): Call => ({
  f: line.f,
  type,
  begin,
  end,
  requested: line.value,
  answered: last.value ?? line.value,
  isPessimistic: line.pessimistic === true || last.pessimistic === true,
})

/** Equal times are concurrent: a call that ends when another begins does not precede it. */
function byTime(lines: readonly TxnLine[]): (line: TxnLine, at: number) => number {
  const stamps = lines.map(({ time_ns }, at) => {
    if (time_ns === undefined) throw new HistoryError(`line ${at + 1}: no time_ns`)
    return BigInt(time_ns)
  })
  const ranks = new Map(
    [...new Set(stamps)].sort((left, right) => (left < right ? -1 : 1)).map((stamp, rank) => [stamp, rank]),
  )
  return (line, at) => ranks.get(stamps[at]!)! * 2 + (line.type === 'invoke' ? 0 : 1)
}
