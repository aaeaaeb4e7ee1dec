import { HistoryError, type HistoryOrder } from '../linearizability/operations.js'
import { callsOf, type Finding, type TxnLine } from './history.js'

export interface BankRules {
  readonly accounts: readonly string[]
  /** The initial balance of each account. */
  readonly balance: number
}

interface Transfer {
  readonly from: string
  readonly to: string
  readonly amount: number
}
type Balances = Readonly<Record<string, number>>

/** The final balances are checked against all combinations of up to this many transfers with unknown outcomes. */
const openMax = 16
const findingsMax = 20

/**
 * Checks that every read of all accounts sees the correct total, and that a read after the last transfer reflects all acknowledged ones.
 */
export function checkBank(
  lines: readonly TxnLine[],
  { accounts, balance }: BankRules,
  order: HistoryOrder = 'byTime',
): readonly Finding[] {
  const calls = callsOf(lines, order)
  const findings: Finding[] = []
  const total = accounts.length * balance
  const reads = calls
    .filter(({ f, type }) => f === 'read' && type === 'ok')
    .sort((left, right) => left.begin - right.begin)
  for (const { answered, begin } of reads) {
    if (answered === null || typeof answered !== 'object')
      throw new HistoryError('a bank read must be an object of balances')
    const mistake = mistakeIn(answered as Balances, accounts, total)
    if (mistake === undefined || findings.length >= findingsMax) continue
    findings.push({ kind: 'bank', text: `bank: ${mistake} in ${JSON.stringify(answered)} (read at ${begin})` })
  }
  const transfers = calls.filter(({ f }) => f === 'transfer')
  const last = reads.at(-1)
  const isLast = last !== undefined && transfers.every(({ type, end }) => type === 'info' || end < last.begin)
  if (findings.length === 0 && isLast) {
    const of = (type: string): Transfer[] =>
      transfers.filter(one => one.type === type).map(({ requested }) => requested as Transfer)
    const missing = new Map(accounts.map(account => [account, (last.answered as Balances)[account]! - balance]))
    for (const transfer of of('ok')) take(missing, transfer, 1)
    const open = of('info')
    if (open.length <= openMax && !explains(missing, open, 0)) {
      const text = [...missing]
        .filter(([, amount]) => amount !== 0)
        .map(([account, amount]) => `${account} ${amount}`)
        .join(', ')
      const more = `${text} too much, with ${open.length} transfers of unknown outcome`
      findings.push({ kind: 'bank-end', text: `bank-end: the final balances do not match the transfers: ${more}` })
    }
  }
  return findings
}

function mistakeIn(balances: Balances, accounts: readonly string[], total: number): string | undefined {
  const absent = accounts.find(account => balances[account] === undefined)
  if (absent !== undefined) return `account ${absent} is missing`
  const strange = Object.keys(balances).find(name => !accounts.includes(name))
  if (strange !== undefined) return `${strange} is not an account`
  const poor = accounts.find(account => !(balances[account]! >= 0))
  if (poor !== undefined) return `${poor} is below 0`
  const sum = accounts.reduce((all, account) => all + balances[account]!, 0)
  return sum === total ? undefined : `${sum} instead of ${total}`
}

function take(missing: Map<string, number>, { from, to, amount }: Transfer, times: number): void {
  missing.set(from, missing.get(from)! + amount * times)
  missing.set(to, missing.get(to)! - amount * times)
}

/** True if some subset of the unknown transfers accounts for the remaining differences. */
function explains(missing: Map<string, number>, open: readonly Transfer[], at: number): boolean {
  if (at === open.length) return [...missing.values()].every(amount => amount === 0)
  if (explains(missing, open, at + 1)) return true
  take(missing, open[at]!, 1)
  const found = explains(missing, open, at + 1)
  take(missing, open[at]!, -1)
  return found
}
