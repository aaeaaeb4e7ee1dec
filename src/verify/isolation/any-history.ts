import { HistoryError, type HistoryOrder } from '../linearizability/operations.js'
import { checkBank } from './bank.js'
import { checkExactReads } from './exact-reads.js'
import type { Finding, TxnLine } from './history.js'
import { checkListAppend, type CheckedIsolation } from './list-append.js'
import { checkTimestamps } from './timestamps.js'

/** @returns undefined if the history has no transactions @throws HistoryError */
export function checkTransactions(
  lines: readonly TxnLine[],
  order: HistoryOrder,
  isolation?: CheckedIsolation,
): readonly Finding[] | undefined {
  if (lines.some(({ f }) => f === 'txn'))
    return [...checkListAppend(lines, order, isolation).findings, ...checkExactReads(lines)]
  if (lines.some(({ f }) => f === 'tso')) return checkTimestamps(lines, order)
  return lines.some(({ f }) => f === 'transfer') ? checkBank(lines, rulesOf(lines), order) : undefined
}

/** Infers the accounts from the first successful read, assuming that all started with the same balance. */
function rulesOf(lines: readonly TxnLine[]): Parameters<typeof checkBank>[1] {
  const first = lines.find(({ f, type }) => f === 'read' && type === 'ok')?.value
  if (first === undefined || first === null) throw new HistoryError('the history has no read of the accounts')
  const accounts = Object.keys(first)
  const total = Object.values(first as Record<string, number>).reduce((sum, amount) => sum + amount, 0)
  return { accounts, balance: total / accounts.length }
}
