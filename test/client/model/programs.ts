/** Generates programs over the public client API. A program is plain data, so fast-check can shrink and print it. */
import assert from 'node:assert/strict'
import type { Arbitrary } from 'fast-check'
import { clientFields, type ClientOptions } from '../../../src/client/client.js'
import type { ExplainOption } from '../../../src/client/explain.js'
import { lockFields, transactFields } from '../../../src/client/txn/txn-options.js'
import { watchFields } from '../../../src/client/txn/watch.js'
import type {
  CasOptions,
  LargeTxnOptions,
  LockOptions,
  PutOptions,
  ReadOptions,
  ScanOptions,
  SnapshotOptions,
  TransactOptions,
  TxnScanOptions,
  WatchOptions,
} from '../../../src/index.js'
import { fc } from '../../fast-check.js'

/** Few keys, so that operations collide. They start in two regions, split at `n`. */
export const keys = ['a', 'b', 'y', 'z'] as const

type Drawn<A> = A extends Arbitrary<infer T> ? T : never
const pick = <const T>(...values: T[]): Arbitrary<T> => fc.constantFrom(...values)
const rarely = <T>(some: Arbitrary<T>, oneIn: number): Arbitrary<T | undefined> =>
  fc.oneof({ arbitrary: fc.constant(undefined), weight: oneIn - 1 }, { arbitrary: some, weight: 1 })
const weighted = <const A extends readonly (readonly [number, Arbitrary<unknown>])[]>(
  ...choices: A
): Arbitrary<Drawn<A[number][1]>> =>
  fc.oneof(...choices.map(([weight, arbitrary]) => ({ weight, arbitrary }))) as Arbitrary<Drawn<A[number][1]>>
const list = <T>(item: Arbitrary<T>, minLength: number, maxLength: number): Arbitrary<T[]> =>
  fc.array(item, { minLength, maxLength, size: 'max' })

/** @param all  the client's own list of these options, with `false` for those that are not drawn. A new option must be drawn or named there */
function optionsOf<T>(
  fields: { [K in keyof T]-?: Arbitrary<T[K] | undefined> },
  all?: Record<string, boolean>,
): Arbitrary<T> {
  if (all !== undefined)
    assert.deepEqual(
      Object.keys(fields).sort(),
      Object.keys(all)
        .filter(name => all[name])
        .sort(),
    )
  return fc
    .record(fields as Record<string, Arbitrary<unknown>>)
    .map(drawn => Object.fromEntries(Object.entries(drawn).filter(([, value]) => value !== undefined)) as T)
}
/** `signal` and `timeoutMs` of a single call come from its fault. */
type Own<T> = Omit<T, keyof ReadOptions>

const key = pick(...keys)
const someKeys = list(key, 0, 4)
const afterMs = pick(0, 1, 2, 4, 8, 20, 150)

/** What happens to one call. `lost` and `broken` hit its nth request. */
const fault = weighted(
  [3, fc.record({ kind: pick('abort', 'close', 'crash'), afterMs })],
  [1, fc.record({ kind: pick('timeout'), timeoutMs: pick(3, 12, 20, 100) })],
  [2, fc.record({ kind: pick('lost', 'broken'), nth: pick(1, 2, 3) })],
)
export type Fault = Drawn<typeof fault>

const range = weighted(
  [2, fc.constant({})],
  [1, fc.record({ prefix: pick('', ...keys) })],
  [2, fc.record({ start: pick('a', 'b', 'n'), end: pick('', 'y', 'z') })],
) as Arbitrary<{ prefix: string } | { start?: string; end?: string }>
export type Range = Drawn<typeof range>

const scan = fc.record({
  op: pick('scan', 'reverseScan'),
  range,
  consume: pick('toArray', 'pages', 'rows', 'first row'),
  options: optionsOf<Own<ScanOptions & Omit<TxnScanOptions, 'snapshot'>>>({
    limit: rarely(pick(0, 1, 2), 2),
    keysOnly: rarely(pick(true), 4),
    pageRows: rarely(pick(1, 2), 2),
  }),
})
export type ScanOp = Drawn<typeof scan>

const read = weighted(
  [3, fc.record({ op: pick('get'), key, options: optionsOf<ExplainOption>({ explain: rarely(pick(true), 4) }) })],
  [1, fc.record({ op: pick('batchGet'), keys: someKeys })],
  [2, scan],
)
export type ReadOp = Drawn<typeof read>

const lockOptions = optionsOf<Own<LockOptions>>(
  { waitMs: rarely(pick(0, 50), 2) },
  { ...lockFields, signal: false, timeoutMs: false },
)
const lock = weighted(
  [3, fc.record({ op: pick('getForUpdate'), key, options: lockOptions })],
  [1, fc.record({ op: pick('add'), key, options: lockOptions })],
  [1, fc.record({ op: pick('lock'), keys: someKeys, options: lockOptions })],
)
/** One or more writes of the same key in a row. A write that is undone at once is a case of its own for the write buffer. */
const writes: Arbitrary<readonly ('put' | 'insert' | 'delete')[]> = weighted(
  [3, pick(['put'])],
  [2, pick(['insert', 'delete'], ['insert', 'delete'], ['delete', 'insert'])],
  [3, list(pick('put', 'insert', 'delete'), 1, 3)],
)
const write = fc.record({ op: pick('write'), key, how: writes })

const interruption = weighted(
  [1, fc.record({ op: pick('pause'), ms: pick(30, 1_700, 1_700) })],
  [2, fc.record({ op: pick('close', 'close', 'crash', 'abort') })],
)
const event = weighted(
  [6, interruption],
  [3, fc.record({ op: pick('split', 'move leader'), key })],
  [1, fc.record({ op: pick('restart leader'), key })],
)
export type Event = Drawn<typeof event>
/** Another client writes these keys. */
const rival = fc.record({ op: pick('rival'), keys: list(key, 2, 4) })
/** Another client runs a whole step. */
interface Nested {
  readonly op: 'nested'
  readonly step: Step
}
export type Interlude = Event | Drawn<typeof rival> | Nested

export type TxnOp = (ReadOp | Drawn<typeof lock> | Drawn<typeof write> | Interlude) & {
  readonly fault?: Fault | undefined
}

const readFrom = rarely(pick('leader', 'follower', 'nearest'), 3)
const lifetime = {
  lockTtlMs: weighted([1, fc.constant(undefined)], [15, pick(1_000)]),
  idleMs: rarely(pick(1_000), 2),
  timeoutMs: rarely(pick(300), 4),
}
const txnOptions = optionsOf<Omit<TransactOptions, 'signal' | 'onRetry' | 'fence'>>(
  {
    ...lifetime,
    readFrom,
    pessimistic: rarely(pick(true), 2),
    isolation: rarely(pick('snapshot', 'committed'), 4),
    asyncCommit: rarely(pick(false), 4),
    onePc: rarely(pick(false), 4),
    causal: rarely(pick(true), 6),
    priority: rarely(pick('low', 'normal', 'high'), 4),
    withinMs: rarely(pick(1_000, 5_000), 4),
  },
  { ...transactFields, signal: false, onRetry: false, fence: false },
)
const largeOptions = optionsOf<Omit<LargeTxnOptions, 'signal' | 'fence'>>({
  ...lifetime,
  flushBytes: pick(undefined, 1, 150),
})

const putOptions = optionsOf<Own<PutOptions & CasOptions>>({
  ttlSeconds: rarely(pick(0, 3_600), 2),
  retryUndetermined: rarely(pick(true), 3),
})
const rawOp = weighted(
  [3, read],
  [1, fc.record({ op: pick('getTtl'), key })],
  [
    4,
    fc.record({
      op: pick('put', 'delete', 'putIfAbsent', 'compareAndSwap', 'compareAndDelete'),
      key,
      matches: fc.boolean(),
      options: putOptions,
    }),
  ],
  [
    3,
    fc.record({
      op: pick('batchPut', 'batchPut with an oversized pair', 'batchDelete'),
      keys: someKeys,
      options: putOptions,
    }),
  ],
  [
    2,
    fc.record({
      op: pick('deleteRange', 'destroyRange', 'destroyKeys'),
      start: pick('a', 'b'),
      end: pick('y', 'zz'),
      options: putOptions,
    }),
  ],
)
export type RawOp = Drawn<typeof rawOp> & { readonly fault?: Fault | undefined }

export interface TxnStep {
  readonly step: 'begin' | 'transact' | 'beginLarge'
  readonly options: TransactOptions & LargeTxnOptions
  readonly hasSignal: boolean
  readonly ops: readonly TxnOp[]
  /** The program catches the errors of its operations and continues. */
  readonly catches: boolean
  /** `return` lets `transact` commit. */
  readonly end: 'return' | 'commit' | 'commit without await' | 'rollback' | 'throw'
  readonly endFault: Fault | undefined
  /** What the body of `transact` does from its second attempt on. */
  readonly retry: 'the same' | 'no writes' | 'nothing'
  readonly retryEnd: TxnStep['end']
  readonly afterError: 'continue' | 'close' | 'crash'
}

export interface SnapshotStep {
  readonly step: 'snapshot'
  /** At the timestamp of the commit so many commits ago. */
  readonly commitsAgo: number | undefined
  readonly options: SnapshotOptions
  readonly ops: readonly ((ReadOp | Interlude) & { readonly fault?: Fault | undefined })[]
}

export interface WatchStep {
  readonly step: 'watch'
  readonly range: Range | { readonly key: string }
  readonly start: 'now' | 'withState' | 'from a timestamp' | 'from a change'
  readonly commitsAgo: number
  readonly withOldValues?: boolean
  readonly meanwhile: readonly Interlude[]
  readonly exit: 'return' | 'return at once' | 'abort' | 'close'
}
/** The field of WatchStep that covers each option of `watch`. */
const watchOptions: Record<keyof WatchOptions, keyof WatchStep> = {
  key: 'range',
  prefix: 'range',
  start: 'range',
  end: 'range',
  from: 'start',
  withState: 'start',
  withOldValues: 'withOldValues',
  onProgress: 'commitsAgo',
  signal: 'exit',
}
assert.deepEqual(Object.keys(watchOptions).sort(), Object.keys(watchFields).sort())

export type Step =
  | TxnStep
  | SnapshotStep
  | WatchStep
  | { readonly step: 'raw'; readonly ops: readonly RawOp[] }
  | { readonly step: 'add'; readonly key: string }
  | { readonly step: 'warmUp' }

const withFault = <T extends object>(op: Arbitrary<T>, oneIn: number): Arbitrary<T & { fault?: Fault }> =>
  fc.tuple(op, rarely(fault, oneIn)).map(([drawn, fault]) => (fault === undefined ? drawn : { ...drawn, fault }))

function stepOf(nested: Arbitrary<Nested> | undefined): Arbitrary<Step> {
  const interlude: Arbitrary<Interlude> = weighted([2, rival], [5, event], [2, nested ?? rival])
  const inOrder = (...parts: Arbitrary<TxnOp[]>[]): Arbitrary<TxnOp[]> => fc.tuple(...parts).map(lists => lists.flat())
  // Uniformly random operations rarely get far, so most transactions have one of three common shapes.
  const anything = list(
    weighted([3, withFault(read, 8)], [3, withFault(lock, 5)], [4, write], [2, interlude]),
    1,
    8,
  ) as Arbitrary<TxnOp[]>
  const blindWrites = list(write, 2, 4)
  const contended = inOrder(list(weighted([4, lock], [1, read]), 2, 3), list(rival, 1, 1), list(write, 0, 2))
  const interrupted = inOrder(list(lock, 1, 2), list(write, 1, 2), list(interruption, 1, 1))
  const txn = (
    step: TxnStep['step'],
    options: Arbitrary<TxnStep['options']>,
    ops: Arbitrary<TxnOp[]>,
  ): Arbitrary<TxnStep> =>
    fc.record({
      step: pick(step),
      options,
      ops,
      hasSignal: fc.boolean(),
      catches: fc.boolean(),
      end: weighted([4, pick('return')], [1, pick('commit', 'commit without await', 'rollback', 'throw')]),
      endFault: rarely(fault, 5),
      retry: weighted([2, pick('the same')], [4, pick('no writes')], [1, pick('nothing')]),
      retryEnd: pick('return', 'rollback', 'throw'),
      afterError: pick('continue', 'close', 'crash', 'crash'),
    })
  const snapshot = fc.record({
    step: pick('snapshot'),
    commitsAgo: rarely(pick(0, 1, 3), 3),
    options: optionsOf<SnapshotOptions>({ readFrom, agoMs: rarely(pick(50, 2_500), 3) }),
    ops: list(weighted([3, withFault(read, 6)], [1, interlude]), 1, 4),
  })
  const watch = fc.record({
    step: pick('watch'),
    range: fc.oneof(range, fc.record({ key })),
    start: pick('now', 'withState', 'from a timestamp', 'from a change'),
    commitsAgo: pick(0, 1, 3),
    meanwhile: list(interlude, 0, 2),
    exit: pick('return', 'return at once', 'abort', 'close'),
  })
  return weighted(
    [24, txn('transact', txnOptions, weighted([3, anything], [3, blindWrites], [5, contended], [3, interrupted]))],
    [8, txn('begin', txnOptions, weighted([3, anything], [3, blindWrites], [1, contended], [1, interrupted]))],
    [4, txn('beginLarge', largeOptions, weighted([3, anything], [1, interrupted]))],
    [2, snapshot],
    [2, watch.map(step => ({ ...step, withOldValues: step.commitsAgo > 0 }))],
    [3, fc.record({ step: pick('raw'), ops: list(withFault(rawOp, 5), 1, 8) })],
    [1, fc.record({ step: pick('add'), key })],
    [1, fc.record({ step: pick('warmUp') })],
  )
}

export interface Program {
  /** 0 turns garbage collection off. */
  readonly gcLifeTimeMs: number
  readonly client: ClientOptions
  readonly steps: readonly Step[]
}

export const programs: Arbitrary<Program> = fc.record({
  gcLifeTimeMs: pick(0, 1_500),
  client: optionsOf<ClientOptions>(
    {
      keyspace: rarely(pick(7), 3),
      allowV1Keys: fc.constant(undefined),
      timeoutMs: pick(400),
      readFrom,
      // `karst sim scenario serializable` has the model of the third level.
      isolation: rarely(pick('snapshot'), 3),
      labels: fc.constant({ zone: 'z1' }),
    },
    clientFields,
  ),
  // About 64 steps. Several short lists vary less in total length than a long one, and shrink as well.
  steps: list(list(stepOf(fc.record({ op: pick('nested'), step: stepOf(undefined) })), 0, 16), 8, 8).map(lists =>
    lists.flat(),
  ),
})
