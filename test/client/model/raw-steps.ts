import assert from 'node:assert/strict'
import { toWireKey } from '../../../src/client/arguments.js'
import { limits } from '../../../src/common/flow/limits.js'
import type { RawClient, ReadOptions, Swap } from '../../../src/index.js'
import { engineKeyOf } from '../../../src/rawkv/codec.js'
import type { Value } from './history.js'
import { keys, type RawOp } from './programs.js'
import { checkRead } from './reads.js'
import { take, type Session } from './session.js'

type WriteOp = Extract<RawOp, { options: { retryUndetermined?: boolean; ttlSeconds?: number } }>
/** With a key of one byte, a store refuses it only because of the record's overhead. */
const oversized = new Uint8Array(limits.entryBytesMax - 10)

export async function runRaw(session: Session, ops: readonly RawOp[]): Promise<void> {
  const { model } = session
  const raw = model.coverage.of(session.client.raw)
  for (const op of ops) {
    if (op.op === 'get' || op.op === 'batchGet' || 'consume' in op)
      await checkRead(session, raw, op, key => model.raw.get(key)?.value)
    else if (op.op === 'getTtl') {
      const outcome = await session.call(op.fault, options => raw.getTtl(session.lend(op.key), options))
      if (outcome.kind === 'resolved')
        assert.equal(outcome.value === undefined ? undefined : outcome.value > 0, model.raw.get(op.key)?.hasTtl)
    } else await checkWrite(session, raw, op)
  }
}

/** A program draws the same options for all writes, and each call takes only some of them. */
function ownOptions({ op, options: { ttlSeconds, retryUndetermined } }: WriteOp): object {
  const isSwap = ['putIfAbsent', 'compareAndSwap', 'compareAndDelete'].includes(op)
  const isPut = ['put', 'batchPut', 'putIfAbsent', 'compareAndSwap'].includes(op)
  return { ...(isPut && { ttlSeconds }), ...(!isSwap && { retryUndetermined }) }
}

/** @returns what the operation writes if it succeeds, and the call */
function planOf(
  session: Session,
  raw: RawClient,
  op: WriteOp,
): [[string, Value][], (options: ReadOptions) => Promise<Swap | void>] {
  const { model, lend } = session
  const value = model.nextValue()
  if ('start' in op) {
    const writes = keys.filter(key => key >= op.start && key < op.end).map((key): [string, Value] => [key, undefined])
    if (op.op === 'deleteRange')
      return [writes, options => raw.deleteRange({ start: lend(op.start), end: lend(op.end) }, options)]
    if (op.op === 'destroyKeys') {
      const range = () => ({ start: lend(op.start), end: lend(op.end) })
      return [
        writes,
        ({ timeoutMs }) => session.client.destroyKeys(range(), { only: 'raw', ...(timeoutMs && { timeoutMs }) }),
      ]
    }
    const [start, end] = [op.start, op.end].map(key => engineKeyOf(toWireKey(model.keyspace, key))) as [
      Uint8Array,
      Uint8Array,
    ]
    return [
      writes,
      options => {
        const destroying = session.client.destroyRange({ start, end }, options.timeoutMs)
        for (const bound of [start, end]) take(bound)
        return destroying
      },
    ]
  }
  if ('keys' in op) {
    if (op.op === 'batchDelete')
      return [op.keys.map(key => [key, undefined]), options => raw.batchDelete(op.keys.map(lend), options)]
    const pairs = op.keys.map((key): [string, string] => [key, model.nextValue()])
    const extra = op.op === 'batchPut' ? [] : [{ key: 'x', value: oversized }]
    if (extra.length > 0) session.expected.add('LimitExceeded')
    return [
      pairs,
      options => raw.batchPut([...pairs.map(([key, value]) => [lend(key), lend(value)] as const), ...extra], options),
    ]
  }
  const { key } = op
  const stored = model.raw.get(key)?.value
  const expected = op.matches && stored !== undefined ? stored : 'something else'
  const writeIf = (isMet: boolean, written: Value): [string, Value][] => (isMet ? [[key, written]] : [])
  switch (op.op) {
    case 'put':
      return [[[key, value]], options => raw.put(lend(key), lend(value), options)]
    case 'delete':
      return [[[key, undefined]], options => raw.delete(lend(key), options)]
    case 'putIfAbsent':
      return [writeIf(stored === undefined, value), options => raw.putIfAbsent(lend(key), lend(value), options)]
    case 'compareAndSwap':
      return [
        writeIf(stored === expected, value),
        options => raw.compareAndSwap(lend(key), lend(expected), lend(value), options),
      ]
    case 'compareAndDelete':
      return [
        writeIf(stored === expected, undefined),
        options => raw.compareAndDelete(lend(key), lend(expected), options),
      ]
  }
}

async function checkWrite(session: Session, raw: RawClient, op: WriteOp & Pick<RawOp, 'fault'>): Promise<void> {
  const { model } = session
  const [pairs, run] = planOf(session, raw, op)
  const writes = new Map(pairs)
  const outcome = await session.call(op.fault, options => run({ ...ownOptions(op), ...options }))
  if (outcome.kind === 'resolved' && outcome.value !== undefined && 'key' in op) {
    assert.deepEqual(
      [outcome.value.swapped, take(outcome.value.previous)],
      [writes.size > 0, model.raw.get(op.key)?.value],
    )
  }
  const isOpen =
    outcome.kind === 'crashed' ||
    (outcome.kind === 'rejected' && (outcome.error.isUndetermined || outcome.error.code === 'PartialWrite'))
  if (outcome.kind === 'rejected' && outcome.error.code === 'PartialWrite')
    assert.notEqual((outcome.error.cause as Error).name, 'LimitExceededError')
  // Requests that are still on their way arrive.
  if (outcome.kind !== 'resolved') await model.cluster.pause(300)
  const stored = (await model.auditor.raw.batchGet(keys)).map(take)
  keys.forEach((key, at) => {
    if (writes.has(key) && (outcome.kind === 'resolved' || (isOpen && stored[at] === writes.get(key)))) {
      const value = writes.get(key)
      if (value === undefined) model.raw.delete(key)
      else model.raw.set(key, { value, hasTtl: (op.options.ttlSeconds ?? 0) > 0 })
    }
    assert.equal(stored[at], model.raw.get(key)?.value, `raw key ${key} after a ${op.op} that ${outcome.kind}`)
  })
}
