/** Watches in whole transactions, their positions, `close`, and typed values. */
import { fromUtf8 } from '../../src/common/encoding/bytes.js'
import {
  codecs,
  integer,
  txnKeys,
  type Change,
  type StandardSchema,
  type Watch,
  type WatchEvent,
} from '../../src/index.js'
import { engineKey, TxnWorld } from './txn-kit.js'

const world = await TxnWorld.start()
const { test, pause } = world.cluster
const client = world.client()
const writer = world.client()

async function write(rows: Readonly<Record<string, string | undefined>>): Promise<bigint> {
  const txn = writer.begin()
  for (const [key, value] of Object.entries(rows)) {
    if (value === undefined) txn.delete(key)
    else txn.put(key, value)
  }
  return await txn.commit()
}
async function take<T>(items: AsyncIterator<T>, count: number): Promise<T[]> {
  const taken: T[] = []
  while (taken.length < count) taken.push((await items.next()).value as T)
  return taken
}
const textOf = ({ key, value }: Change): string => `${fromUtf8(key)}=${value === undefined ? '-' : fromUtf8(value)}`
const shown = ({ type, changes }: WatchEvent): string => [type, ...changes.map(textOf)].join(' ')
const stored = (position: string | undefined): string => JSON.parse(JSON.stringify(position)) as string

test('the state, its end, and then whole transactions across regions', async t => {
  await world.split('a/2')
  await write({ 'a/1': '5', 'a/2': '5' })
  const watch = client.watch({ prefix: 'a/', withState: true })
  const events = watch.transactions()
  t.same((await take(events, 2)).map(shown), ['state a/1=5', 'state a/2=5'])
  t.equal(watch.position, undefined)
  const [ready] = await take(events, 1)
  t.equal(shown(ready!), 'ready')
  t.equal(watch.position, ready!.position)
  const first = await write({ 'a/1': '4', 'a/2': '6', other: 'x' })
  await write({ 'a/1': undefined, 'a/2': '10' })
  const commits = await take(events, 2)
  t.same(commits.map(shown), ['commit a/1=4 a/2=6', 'commit a/1=- a/2=10'])
  t.equal(commits[0]!.commitTs, first)
  watch.close()
  for (const [at, { position }] of [ready!, commits[0]!].entries()) {
    using resumed = client.watch({ prefix: 'a/', from: stored(position) })
    t.same((await take(resumed.transactions(), 1)).map(shown), [shown(commits[at]!)])
  }
  using empty = client.watch({ prefix: 'empty/', withState: true })
  t.same((await take(empty.transactions(), 1)).map(shown), ['ready'])
})

test('a transaction of several responses arrives whole, or ends the watch just before it', async t => {
  const whole = client.watch({ prefix: 'b/' })
  const limited = client.watch({ prefix: 'b/' })
  const events = limited.transactions({ bytesMax: 1 << 20 })
  await pause(10)
  const before = await write({ 'b/small': '1' })
  const rows = Object.fromEntries(Array.from({ length: 6 }, (_, at) => [`b/${at}`, 'v'.repeat(900_000)]))
  const commitTs = await write(rows)
  t.same(
    (await take(whole.transactions(), 2)).map(({ changes }) => changes.length),
    [1, 6],
  )
  whole.close()
  t.equal((await take(events, 1))[0]!.commitTs, before)
  await t.rejects(events.next(), { code: 'LimitExceeded', max: 1 << 20 })
  using rest = client.watch({ prefix: 'b/', from: limited.position! })
  t.match(await take(rest.transactions(), 1), [{ commitTs, changes: { length: 6 } }])
})

test('a watch does not buffer a large transaction of one region while it waits for another', async t => {
  await world.split('g/2')
  const from = await write({ 'g/1': 'v' })
  await write(Object.fromEntries(Array.from({ length: 30 }, (_, at) => [`g/2/${at}`, 'v'.repeat(300_000)])))
  await pause(100)
  const ahead = (await client.pd.getRegion(engineKey('g/2')))!.region.regionId
  let polls = 0
  let isStuck = true
  const slow = world.client((name, { regionId }) => {
    if (name === 'KvWatch' && regionId === ahead) polls++
    return isStuck && name === 'KvWatch' && regionId !== ahead ? 'deaf' : 'served'
  })
  using watch = slow.watch({ prefix: 'g/', from })
  const events = take(watch.transactions(), 1)
  await pause(2_000)
  t.ok(polls > 0 && polls <= 5, `${polls} responses of about 1 MiB`)
  isStuck = false
  t.match(await events, [{ changes: { length: 30 } }])
})

test('the position of single changes resumes inside a transaction, also if the caller overwrites its change', async t => {
  const from = await write({ 'c/0': '0' })
  const live = client.watch({ prefix: 'c/' })
  await pause(10)
  await write({ 'c/1': '1', 'c/2': '2' })
  const past = client.watch({ prefix: 'c/', from })
  t.equal(past.position, `ts:${from}`)
  for (const watch of [live, past]) {
    for await (const { key } of watch) {
      key.fill(0)
      break
    }
    using rest = client.watch({ prefix: 'c/', from: stored(watch.position) })
    t.same((await take(rest[Symbol.asyncIterator](), 1)).map(textOf), ['c/2=2'])
  }
})

test('close ends a loop without an error, at any stage; an abort rejects', async t => {
  const typed = txnKeys('d', integer).withValues(codecs.text)
  const from = await writer.transact(txn => {
    for (const at of [1, 2]) txn.put(typed.key(at), 'v')
    return txn.commit()
  })
  const { start, end } = typed.range()
  const plain = { start: Uint8Array.from(start), end: Uint8Array.from(end) }
  const ways: [object, (watch: Watch) => AsyncIterator<unknown>][] = [
    [plain, watch => watch[Symbol.asyncIterator]()],
    [plain, watch => watch.transactions()],
    [{ start, end }, watch => watch[Symbol.asyncIterator]()],
  ]
  for (const [range, open] of ways) {
    const early = client.watch(range)
    early.close()
    t.match(await open(early).next(), { done: true })
    const waiting = client.watch(range)
    const next = open(waiting).next()
    await pause(50)
    waiting.close()
    waiting.close()
    t.match(await next, { done: true })
    const buffered = client.watch({ ...range, from: from - 1n })
    const items = open(buffered)
    await items.next()
    buffered.close()
    t.match(await items.next(), { done: true })
    await t.rejects(open(client.watch({ ...range, signal: world.cluster.timeout(50) })).next(), { code: 'Aborted' })
  }
  await pause(100)
  t.same((await client.pd.getGcStatus()).barriers, [])
})

test('typed keys give typed values, also with an asynchronous validator; an invalid value ends the watch', async t => {
  const positive: StandardSchema<number> = {
    '~standard': {
      version: 1,
      validate: value =>
        Promise.resolve(Number(value) > 0 ? { value: Number(value) } : { issues: [{ message: 'low' }] }),
    },
  }
  const unchecked = txnKeys('e', integer)
  const put = (value: string): Promise<void> =>
    writer.transact(txn => {
      txn.put(unchecked.key(1), value)
    })
  for (const codec of [codecs.integer, codecs.json(positive)]) {
    const counts = unchecked.withValues(codec)
    await put('7')
    const whole = client.watch({ ...counts.range(), withState: true, withOldValues: true }).transactions()
    const single = client.watch({ key: counts.key(1) })
    await pause(10)
    await put('8')
    await put('"x"')
    const changes = (await take(whole, 3)).flatMap(event => event.changes)
    const values: (number | undefined)[] = changes.flatMap(({ value, oldValue }) => [value, oldValue])
    t.same(values, [7, undefined, 8, 7])
    t.same(counts.parse(changes[0]!.key), [1])
    await t.rejects(whole.next(), { name: 'InvalidValueError' })
    const items = single[Symbol.asyncIterator]()
    t.match(await take(items, 1), [{ value: 8 }])
    await t.rejects(items.next(), { name: 'InvalidValueError' })
  }
})

test('bad input is refused', async t => {
  for (const from of ['', '12', 'ts:0', 'now', 'ts:12:a', 'ts:12:', 'ts:-1', `ts:${'9'.repeat(20)}`])
    t.throws(() => client.watch({ from }), { code: 'InvalidArgument' }, from)
  using watch = client.watch({ prefix: 'f/' })
  for (const bytesMax of [0, 1.5, NaN]) t.throws(() => watch.transactions({ bytesMax }), { code: 'InvalidArgument' })
  watch.transactions()
  t.throws(() => watch.transactions(), /only once/)
})
