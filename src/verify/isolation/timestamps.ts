import type { HistoryOrder } from '../linearizability/operations.js'
import { callsOf, type Finding, type TxnLine } from './history.js'

const findingsMax = 20

/** Checks that each timestamp is unique, and greater than all that were received before it was requested. Values are decimal strings. */
export function checkTimestamps(lines: readonly TxnLine[], order: HistoryOrder = 'byTime'): readonly Finding[] {
  const given = callsOf(lines, order)
    .filter(({ f, type }) => f === 'tso' && type === 'ok')
    .map(({ begin, end, answered }) => ({ begin, end, ts: BigInt(answered as string) }))
  const findings: Finding[] = []
  const find = (kind: string, text: string): void => {
    if (findings.length < findingsMax) findings.push({ kind, text: `${kind}: ${text}` })
  }
  const seen = new Set<bigint>()
  for (const { ts } of given) {
    if (seen.has(ts)) find('ts-twice', `${ts} was issued twice`)
    seen.add(ts)
  }
  const byEnd = given.toSorted((left, right) => left.end - right.end)
  let latest = 0n
  let known = 0
  for (const { begin, ts } of given.toSorted((left, right) => left.begin - right.begin)) {
    for (; known < byEnd.length && byEnd[known]!.end < begin; known++)
      if (byEnd[known]!.ts > latest) latest = byEnd[known]!.ts
    if (ts <= latest) find('ts-back', `${ts} was issued after ${latest}`)
  }
  return findings
}
