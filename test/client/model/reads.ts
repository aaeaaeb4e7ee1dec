import assert from 'node:assert/strict'
import type { KeyRangeInput, ReadOptions, ScanOptions, TxnScan } from '../../../src/index.js'
import type { Row } from '../../../src/common/encoding/rows.js'
import type { Value } from './history.js'
import { keys, type Fault, type Range, type ReadOp, type ScanOp } from './programs.js'
import { take, type Outcome, type Session } from './session.js'

type Scan = Pick<TxnScan, 'toArray' | 'pages' | typeof Symbol.asyncIterator>

/** The read methods that the raw client, snapshots and both kinds of transaction share. */
export interface Reader {
  get(key: Uint8Array, options?: ReadOptions): Promise<unknown>
  batchGet(keys: readonly Uint8Array[], options?: ReadOptions): Promise<(Uint8Array | undefined)[]>
  scan(range: KeyRangeInput<Uint8Array>, options: ScanOptions): Scan
  reverseScan(range: KeyRangeInput<Uint8Array>, options: ScanOptions): Scan
}

export const isIn = (range: Range, key: string): boolean =>
  'prefix' in range ? key.startsWith(range.prefix) : key >= (range.start ?? '') && (!range.end || key < range.end)

export const lendRange = (session: Session, range: object): KeyRangeInput<Uint8Array> =>
  Object.fromEntries(
    Object.entries(range as Record<string, string>).map(([name, bound]) => [name, session.lend(bound)]),
  )

async function rowsOf(scan: Scan, consume: ScanOp['consume']): Promise<Value[][]> {
  const rows: Value[][] = []
  const add = ({ key, value }: Row): void => {
    rows.push([take(key), take(value)])
  }
  if (consume === 'toArray') (await scan.toArray()).forEach(add)
  else if (consume === 'pages') {
    for await (const page of scan.pages()) {
      assert.ok(page.length > 0, 'a page is empty')
      page.forEach(add)
    }
  } else {
    for await (const row of scan) {
      add(row)
      if (consume === 'first row') break
    }
  }
  return rows
}

/** Runs a read. @param expected  is asked after the read has resolved */
export async function checkRead(
  session: Session,
  reader: Reader,
  op: ReadOp & { readonly fault?: Fault | undefined },
  expected: (key: string) => Value,
): Promise<Outcome<unknown>> {
  const { lend, model } = session
  session.observed.lastReadTs = undefined
  const outcome = await session.call<unknown>(
    op.fault,
    options => {
      if (op.op === 'batchGet') return reader.batchGet(op.keys.map(lend), options).then(values => values.map(take))
      if (op.op !== 'get')
        return rowsOf(
          model.coverage.of(reader[op.op](lendRange(session, op.range), { ...op.options, ...options })),
          op.consume,
        )
      return reader
        .get(lend(op.key), { ...op.options, ...options })
        .then(found => take(found instanceof Uint8Array ? found : (found as { value?: Uint8Array } | undefined)?.value))
    },
    'range' in op ? Infinity : undefined,
  )
  if (outcome.kind !== 'resolved') return outcome
  if (op.op === 'get') assert.equal(outcome.value, expected(op.key))
  else if (op.op === 'batchGet') assert.deepEqual(outcome.value, op.keys.map(expected))
  else {
    const rows: Value[][] = []
    const limit = Math.min(op.options.limit ?? Infinity, op.consume === 'first row' ? 1 : Infinity)
    for (const key of op.op === 'scan' ? keys : [...keys].reverse()) {
      const value = rows.length < limit && isIn(op.range, key) ? expected(key) : undefined
      if (value !== undefined) rows.push([key, op.options.keysOnly === true ? '' : value])
    }
    assert.deepEqual(outcome.value, rows)
  }
  return outcome
}
