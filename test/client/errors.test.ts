/** What the client's errors tell their reader, in virtual time. */
import t from 'tap'
import { keyText } from '../../src/client/errors.js'
import { PdRefusedError } from '../../src/pd/api.js'
import {
  AbortedError,
  bigInteger,
  boolean,
  bytes,
  codecs,
  double,
  integer,
  KarstError,
  LimitExceededError,
  openTable,
  rawKeys,
  text,
  txnKeys,
  WriteConflictError,
  type Transaction,
  type TxnTicketJson,
} from '../../src/index.js'
import { ObservedClient } from './observed-client.js'
import { TxnWorld } from './txn-kit.js'

const world = await TxnWorld.start()
const { cluster } = world

const failureOf = (work: Promise<unknown>): Promise<KarstError> =>
  work.then(
    () => Promise.reject(new Error('it resolved')),
    (error: unknown) => (error instanceof KarstError ? error : Promise.reject(error as Error)),
  )
const viaJson = (error: unknown): unknown => JSON.parse(JSON.stringify(error))

t.test('a typed key is shown by its parts, and any other key as before', async t => {
  const keys = txnKeys('all', text, integer, bigInteger, double, boolean, bytes)
  const key = keys.key('a"\n', -12, 2n ** 63n, 0.5, false, Uint8Array.of(0, 255))
  t.equal(keyText(key), `all("a\\"\\n", -12, 9223372036854775808, 0.5, false, x'00ff')`)
  t.match(keyText(key.subarray(0, -1)), /^x'02616c6c00/)
  t.equal(keyText(Buffer.from('plain')), '"plain"')
  t.match(keyText(txnKeys('long', text).key('x'.repeat(900))), /^long\("x{154}… \(908 bytes\)$/)
  t.match(new LimitExceededError('entryBytesMax', 2, 1, txnKeys('doc', integer).key(7)).message, /at the key doc\(7\)$/)
})

t.test('an error survives JSON.stringify', async t => {
  const conflict = new WriteConflictError(Uint8Array.of(1, 255), 2n ** 60n, 0n)
  t.same(viaJson(conflict), {
    name: 'WriteConflictError',
    code: 'WriteConflict',
    message: conflict.message,
    stack: conflict.stack,
    isUndetermined: false,
    isRetryable: true,
    attempts: 1,
    key: { hex: '01ff' },
    startTs: '1152921504606846976',
    conflictCommitTs: '0',
  })
  const reason: Record<string, unknown> = { id: 1n, error: new Error('why') }
  reason.self = reason
  t.match(viaJson(new AbortedError({ cause: reason })), { cause: { id: '1', error: { message: 'why' } } })
  t.match(viaJson(new PdRefusedError('Tso', { kind: 'BelowSafePoint', safeTs: 5n } as never)), {
    error: { safeTs: '5' },
  })
})

cluster.test('fateOf takes the JSON of a CommitUndeterminedError', async t => {
  const txn = world.client(name => (name === 'KvPrewrite' ? 'mute' : 'served')).begin()
  txn.put('ticket', 'v')
  const ticket = viaJson(await failureOf(txn.commit({ timeoutMs: 500 }))) as TxnTicketJson
  const client = world.client()
  t.match(await client.fateOf(ticket), { isCommitted: true })
  for (const bad of [undefined, {}, { ...ticket, primary: ticket.primary.hex }])
    await t.rejects(client.fateOf(bad as never), { code: 'InvalidArgument' })
})

cluster.test('the stack of an error names the function that awaited the call', async t => {
  const observed = new ObservedClient(cluster, { timeoutMs: 200 })
  const { client } = observed
  const { raw } = client
  const table = await openTable(client, { name: 't', columns: { id: 'integer' }, primaryKey: ['id'], alterable: true })
  observed.deliver = () => 'broken'
  const typed = rawKeys('k').withValues(codecs.text).key()
  const written = (): Transaction => {
    const txn = client.begin()
    txn.put('k', 'v')
    return txn
  }
  const large = client.beginLarge({ timeoutMs: 200 })
  await large.put('k', 'v')
  const calls: Record<string, () => Promise<unknown>> = {
    get: () => raw.get('k'),
    put: () => raw.put('k', 'v'),
    delete: () => raw.delete('k'),
    getTtl: () => raw.getTtl('k'),
    putIfAbsent: () => raw.putIfAbsent('k', 'v'),
    typedGet: () => raw.get(typed),
    typedPut: () => raw.put(typed, 'v'),
    batchGet: () => raw.batchGet(['k']),
    batchPut: () => raw.batchPut([['k', 'v']]),
    batchDelete: () => raw.batchDelete(['k']),
    deleteRange: () => raw.deleteRange({ prefix: 'k' }),
    scan: () => raw.scan().toArray(),
    rows: () => raw.scan()[Symbol.asyncIterator]().next(),
    destroyKeys: () => client.destroyKeys({ prefix: 'k' }),
    snapshotGet: () => client.snapshot().get('k'),
    snapshotBatchGet: () => client.snapshot().batchGet(['k']),
    snapshotScan: () => client.snapshot().scan().toArray(),
    txnGet: () => client.begin().get('k'),
    txnRows: () => client.begin().scan()[Symbol.asyncIterator]().next(),
    lock: () => client.begin({ pessimistic: true }).lock(['k']),
    commit: () => written().commit(),
    largeCommit: () => large.commit(),
    transact: () => client.transact(txn => txn.get('k'), { withinMs: 5_000 }),
    query: () => table.query().toArray(),
    rowGet: () => table.get(client.snapshot(), { id: 1 }),
    rowInsert: () => table.insert(client.begin(), { id: 1 }),
    addIndex: () => table.addIndex('i', { columns: ['id'] }),
    check: () => table.check(),
    tryLock: () => client.tryLock('l'),
    leader: () => client.election('l').leader(),
    watch: () =>
      client
        .watch({ signal: cluster.timeout(100) })
        [Symbol.asyncIterator]()
        .next(),
    add: () => client.add('k', 1),
    fateOf: () => client.fateOf({ startTs: 1n, primary: Buffer.from('k') }),
  }
  async function theCaller(call: () => Promise<unknown>): Promise<void> {
    await call()
  }
  const stacks = await Promise.all(Object.values(calls).map(async call => (await failureOf(theCaller(call))).stack))
  t.same(
    Object.keys(calls).filter((_, at) => !stacks[at]!.includes('theCaller')),
    [],
  )
  observed.crash()
})

cluster.test('a timeout reports the limit that expired, as the caller gave it', async t => {
  const deaf = world.client(() => 'deaf')
  const options = { withinMs: 1_500, timeoutMs: 60_000 }
  const holder = world.client().begin({ pessimistic: true })
  await holder.lock(['limit'])
  const client = world.client()
  const errors = await Promise.all(
    [
      deaf.transact(txn => txn.get('k'), options),
      deaf.begin(options).batchGet(['k']),
      deaf.begin(options).scan().toArray(),
      deaf.transact(txn => txn.put('k', 'v'), { ...options, onePc: false, asyncCommit: false }),
      deaf.snapshot().get('k', { timeoutMs: 1_500 }),
      deaf.begin({ withinMs: 60_000, timeoutMs: 1_500 }).get('k'),
      client.transact(txn => txn.put('limit', 'v'), options),
      client.transact(txn => txn.lock(['limit']), { ...options, pessimistic: true }),
    ].map(failureOf),
  )
  t.same(
    errors.map(({ message }) => /(?:within|after) (\d+) ms/.exec(message)?.[1]),
    errors.map(() => '1500'),
  )
  await holder.rollback()
})

cluster.test('a commit sends nothing that decides it when the response would come too late', async t => {
  const observed = new ObservedClient(cluster)
  const { client } = observed
  observed.deliver = name => (name === 'KvPrewrite' || name === 'KvCommit' ? { delay: 40 } : 'normal')
  await client.transact(txn => txn.put('late', 'first'))
  // With the delay, a request that is sent now is still on its way at the deadline.
  for (const [leftMs, mode] of [
    [8, {}],
    [30, {}],
    [100, { onePc: false, asyncCommit: false }],
  ] as const) {
    const untilMs = cluster.nowMs + 1_000
    const txn = client.begin({ withinMs: 1_000, ...mode })
    await txn.get('late')
    txn.put('late', 'second')
    await cluster.pause(untilMs - leftMs - cluster.nowMs)
    observed.sent.length = 0
    t.match(await failureOf(txn.commit()), { code: 'Timeout', message: /within 1000 ms: too little time was left/ })
    t.notOk(observed.sent.includes(leftMs === 100 ? 'KvCommit' : 'KvPrewrite'))
  }
  const holder = world.client().begin({ pessimistic: true })
  await holder.lock(['late'])
  for (let timeoutMs = 400; timeoutMs < 560; timeoutMs += 20) {
    const error = await failureOf(client.transact(txn => txn.put('late', 'third'), { timeoutMs }))
    t.match(error, { code: 'Timeout', message: /has "late" locked/ }, `behind a lock for ${timeoutMs} ms`)
  }
  await holder.rollback()
  t.same(await client.snapshot().get('late'), new TextEncoder().encode('first'))
})
