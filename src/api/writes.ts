/** The write call: its checks and writes are one serializable transaction. */
import { Transaction } from '../client/txn/transaction.js'
import type { Ticket } from './admission.js'
import { Budget } from './budget.js'
import { ApiError, failureOf, inPart, statuses } from './errors.js'
import type { IdempotentCall, Outcome } from './idempotency.js'
import { bytesOfJson, plainKey } from './keys.js'
import type { Keyspace } from './keyspaces.js'
import { apiLimits } from './limits.js'
import { Reader } from './reads.js'
import type { Shape } from './schemas.js'

export async function write(
  keyspace: Keyspace,
  request: Shape<'WriteRequest'>,
  ticket: Ticket,
  call: IdempotentCall | undefined,
): Promise<Outcome> {
  const transact = (body: (txn: Transaction) => Promise<Outcome>): Promise<Outcome> =>
    call === undefined
      ? keyspace.client.transact(body, transactOptions)
      : keyspace.records.once(call, body, transactOptions)
  const budget = new Budget(ticket)
  if (call === undefined && onlyCreates(request)) {
    try {
      return await transact(txn => Promise.resolve(create(txn, request, budget)))
    } catch (error) {
      // The usual way finds out which part has failed.
      if (statuses[failureOf(error).code] >= 500) throw error
    }
  }
  try {
    return await transact(async txn => {
      budget.beginAttempt()
      // An upsert or an insert reads all the stored rows that have its keys at once.
      Transaction.meter(txn, budget.countWork)
      return { status: 200, body: await apply(new Reader(keyspace, txn, budget), txn, request) }
    })
  } catch (thrown) {
    const error = failureOf(thrown)
    if (call === undefined || statuses[error.code] !== 409) throw thrown
    // This failure depends on the data. Unless it is recorded too, a delayed copy of the call could apply after its caller saw it fail.
    return await transact(() => Promise.resolve({ status: 409, body: { error } }))
  }
}

const transactOptions = { isolation: 'serializable', withinMs: apiLimits.requestMs } as const

/** Whether the call only puts distinct keys, and its checks only require some of those to be absent. */
function onlyCreates({ checks = [], writes }: Shape<'WriteRequest'>): boolean {
  const keys = new Set<unknown>()
  // Hex could spell the same key in another way.
  for (const one of writes) if (one.type === 'put' && typeof one.key === 'string') keys.add(one.key)
  return (
    checks.length > 0 &&
    keys.size === writes.length &&
    checks.every(check => check.type === 'key' && check.version === null && keys.has(check.key))
  )
}

/** The stores test the checks as they write, so the call needs no read, and one timestamp instead of two. */
function create(txn: Transaction, { checks = [], writes }: Shape<'WriteRequest'>, budget: Budget): Outcome {
  const checked = new Set(checks.map(check => (check as Shape<'KeyCheck'>).key))
  for (const { key, value } of writes as Shape<'Put'>[]) {
    if (checked.has(key)) txn.insert(plainKey(key), bytesOfJson(value))
    else txn.put(plainKey(key), bytesOfJson(value))
  }
  budget.beginAttempt()
  budget.countWork(Transaction.accessOf(txn).bufferedBytes())
  return { status: 200, body: { results: writes.map(() => ({})) } }
}

async function apply(
  reader: Reader,
  txn: Transaction,
  { checks = [], writes }: Shape<'WriteRequest'>,
): Promise<Shape<'WriteResponse'>> {
  const found = await reader.all('checks', checks)
  const failed = checks.findIndex((check, at) => check.version !== found[at]!.version)
  if (failed >= 0) {
    const { type, version } = checks[failed]!
    const state =
      version !== null ? 'is not at that version' : type === 'key' || type === 'row' ? 'exists' : 'is not empty'
    throw new ApiError(
      'CheckFailed',
      `the ${type} of checks[${failed}] ${state}, so nothing was written`,
      `checks[${failed}]`,
    )
  }
  const results: Shape<'WriteResult'>[] = []
  const access = Transaction.accessOf(txn)
  for (const [at, one] of writes.entries()) {
    const before = access.bufferedBytes()
    results.push((await inPart('writes', at, () => applyOne(reader, txn, one))) ?? {})
    // An update of one column buffers the whole row.
    reader.budget.countWork(access.bufferedBytes() - before)
  }
  return { results }
}

async function applyOne(reader: Reader, txn: Transaction, one: Shape<'Write'>): Promise<Shape<'WriteResult'> | void> {
  if (one.type === 'put') return txn.put(plainKey(one.key), bytesOfJson(one.value))
  if (one.type === 'delete') return txn.delete(plainKey(one.key))
  if (one.type === 'add') return { sum: String(await txn.add(plainKey(one.key), BigInt(one.amount))) }
  const json = await reader.table(one.table)
  const { table } = json
  if (one.type === 'deleteRow') await table.delete(txn, json.keyOf(one.key))
  else if (one.type !== 'update')
    await table[one.type](
      txn,
      one.rows.map(row => json.rowOf(row)),
    )
  else if ((await table.update(txn, json.keyOf(one.key), json.rowOf(one.set))) === undefined)
    throw new ApiError('NoSuchRow', `table ${table.name} has no row with this key, so nothing was written`)
}
