/** The checks of `npm run compat -- everything` accept right data and reject wrong data. */
import assert from 'node:assert/strict'
import { mkdirSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import t from 'tap'
import { folder } from '../../bench/harness/cli-service.js'
import { ClosedError, InvalidArgumentError } from '../../src/client/errors.js'
import { encodeBytes } from '../../src/common/encoding/memcomparable.js'
import type { PeerInfo } from '../../src/wire/messages.js'
import { assertDeleted, Lifetimes } from './expiry.js'
import { CountedKey, outcomeOfWrite } from './http.js'
import { documentOf, Ledger, md5, openingBalance, receiptsKept, type Rows } from './ledger.js'
import { assertCleanLog, assertNoPlaintext, Copy, keptEntriesText, missedWrites, Registers } from './oracles.js'
import { optionsOf, partNames, roundsOf, stepNames, twoPointsOf } from './plan.js'
import { bankRange, storedSecretText } from './tenant.js'
import { diskMib, memoryMib, openFiles, trendsOf } from './usage.js'
import { isTransient, TransientError, Workers } from './workers.js'

/** A bank that applies transfers one by one, as the tellers do. */
function bankAfter(counts: readonly number[]): { ledger: Ledger; rows: Rows } {
  const ledger = new Ledger('bank', 7, { accounts: 20, tellers: 2, editor: 1 })
  const stored = ledger.rowsAfter([0, 0])
  const add = (key: string, amount: number): unknown => stored.set(key, String(Number(stored.get(key)) + amount))
  for (const [teller, count] of counts.entries()) {
    for (let number = 1; number <= count; number++) {
      const { payer, payee, amount } = ledger.transfer(teller, number)
      add(`teller/${teller}`, 1)
      add(`account/${payer}`, -amount)
      add(`account/${payee}`, amount)
      stored.set(`receipt/${teller}/${number}`, String(amount)).delete(`receipt/${teller}/${number - receiptsKept}`)
      if (teller === 1) stored.set(`document/${number % 12}`, md5(documentOf(number % 12, number)))
    }
    ledger.possible[teller] = count
  }
  return { ledger, rows: [...stored] }
}

t.test('a ledger accepts only the rows that its counts determine', async t => {
  const { ledger, rows } = bankAfter([50, 14])
  const without = (name: string): Rows => rows.filter(([key]) => key !== name)
  const rejects = (wrong: Rows, message: RegExp): void => {
    t.throws(() => ledger.check('audit', wrong), message)
  }
  t.strictSame(ledger.check('audit', rows, [50, 13]), [50, 14])
  rejects([...without('account/3'), ['account/3', '-1']], /account\/3 is -1, and should be \d+/)
  const unmoved = rows.map(([key, value]) => [key, key.startsWith('account') ? `${openingBalance}` : value] as const)
  rejects(unmoved, /account\/\d+ is 1000/)
  rejects([...without('teller/0'), ['teller/0', '49']], /account\/\d+ is/)
  rejects(without('teller/0'), /has NaN transfers/)
  rejects(without('receipt/0/50'), /receipt\/0\/50 is missing/)
  rejects([...rows, ['receipt/0/30', '5']], /receipt\/0\/30 is 5, and should be absent/)
  rejects([...rows, rows[4]!], /is repeated/)
  rejects([...without('document/3'), ['document/3', md5(documentOf(3, 0))]], /document\/3 is/)
  t.throws(() => ledger.check('audit', rows, [51, 0]), /has 50 transfers, but 51 were acknowledged/)
  t.doesNotThrow(() => ledger.checkEqual('restore', rows, [50, 14]))
  t.throws(() => ledger.checkEqual('restore', rows, [50, 13]), /teller\/1 is 14, and should be 13/)
  ledger.possible[0] = 49
  rejects(rows, /has 50 transfers, but only 49 can have committed/)
  t.equal(ledger.rowsAfter([900, 300]).size, ledger.rowsAfter([20, 20]).size, 'the data has a fixed size')
})

t.test("a feed's copy notices a missed, a repeated and a late change", async t => {
  const bytes = (text?: string): Buffer | undefined => (text === undefined ? undefined : Buffer.from(text))
  const event = (commitTs: bigint, old?: string, value?: string, type = 'commit') => ({
    type,
    commitTs,
    changes: [{ key: bytes('k')!, value: bytes(value), oldValue: bytes(old) }],
  })
  const copyAfter = (...events: ReturnType<typeof event>[]): Copy => {
    const copy = new Copy('bank')
    for (const one of [event(1n, undefined, 'a', 'state'), ...events]) copy.apply(one)
    return copy
  }
  t.strictSame([...copyAfter(event(2n, 'a', 'b')).rows], [['6b', md5(bytes('b')!)]])
  t.equal(copyAfter(event(2n, 'a', 'b'), event(3n, 'b')).rows.size, 0)
  t.throws(() => copyAfter(event(3n, 'b', 'c')), /old value of 6b/)
  t.throws(() => copyAfter(event(3n, undefined, 'c')), /old value of 6b/)
  t.throws(() => copyAfter(event(2n, 'a', 'a'), event(2n, 'a', 'a')), /at 2 follows 2/)
  t.throws(() => copyAfter(event(3n, 'a', 'b'), event(2n, 'b', 'c')), /at 2 follows 3/)
})

t.test('a key has its last acknowledged value, or one whose outcome is unknown', async t => {
  const registers = new Registers()
  registers.record('k', '1', 'unknown')
  registers.record('k', '2', 'acknowledged')
  registers.record('k', '3', 'acknowledged')
  const check = (stored: Record<string, string>) => () => registers.check(new Map(Object.entries(stored)))
  for (const k of ['1', '3']) t.doesNotThrow(check({ k }))
  for (const k of ['2', '4']) t.throws(check({ k }), /last acknowledged write was 3/)
  t.throws(check({}), /k is absent/)
  t.throws(check({ k: '3', refused: '1' }), /refused is 1/)
})

t.test('a replica must catch up from the log if it has missed writes, and its region is unchanged', async t => {
  const replica = (id: number, index: number, { peerId = id, version = 1, confVer = 1 } = {}): PeerInfo =>
    ({ region: { regionId: id, epoch: { version, confVer } }, peerId, committed: index, lastIndex: index }) as PeerInfo
  const before = [1, 2, 3, 4, 5, 6].map(id => replica(id, 10))
  const others = [replica(1, 11), replica(2, 10), ...[3, 4, 5].map(id => replica(id, 20))]
  const changed = [replica(3, 20, { version: 2 }), replica(4, 20, { confVer: 2 }), replica(5, 20, { peerId: 9 })]
  t.strictSame(missedWrites(before, others, [replica(1, 11), replica(2, 10), ...changed]), [1])
})

t.test('plaintext in any file, and a logged bug, are found', async t => {
  const root = folder(t)
  t.throws(() => assertNoPlaintext(root, 'secret'), /has no files/)
  mkdirSync(join(root, 'db'))
  writeFileSync(join(root, 'db/1.sst'), documentOf(3, 0))
  t.equal(assertNoPlaintext(root, 'secret'), 1)
  t.equal(diskMib([root, join(root, 'absent')]), 1)
  writeFileSync(join(root, 'db/2.sst'), 'a secret row')
  t.throws(() => assertNoPlaintext(root, 'secret'), /2\.sst has "secret"/)
  writeFileSync(join(root, 'db/3.sst'), encodeBytes(Buffer.from(`x\0\0\x01${bankRange.prefix}account/4`)))
  t.throws(() => assertNoPlaintext(root, storedSecretText), /3\.sst has/, "a tenant's key as it is stored")
  t.throws(() => assertCleanLog('node', ''), /is empty/)
  t.throws(() => assertCleanLog('node', 'error gateway.call-failed call=KvGet\n'), /call=KvGet/)
  t.doesNotThrow(() => assertCleanLog('node', 'warn store.disk-slow\n'))
  t.throws(() => assertCleanLog('node', 'info node.ready\nerror request.exception kind=Get\n'), /exception kind=Get/)
})

t.test("the last quarter's peak may be 1.2 times the second quarter's", async t => {
  const isLevel = (...quarters: number[][]): boolean =>
    trendsOf(quarters.flatMap((values, at) => values.map(mib => ({ quarter: at + 1, figures: { mib } }))))[0]!.isLevel
  t.ok(isLevel([500], [100, 10], [500], [10, 120]))
  t.notOk(isLevel([500], [100, 100], [500], [10, 121, 10]))
  t.notOk(isLevel([1], [], [1], [1]), 'without samples')
  t.notOk(isLevel([1], [1], [1], []))
  const absentPid = 2 ** 30
  t.ok(memoryMib([process.pid, absentPid]) > 0 && openFiles([process.pid, absentPid]) >= 3)
})

t.test('each round has every step once, and a seed repeats the plan', async t => {
  const hour = roundsOf(optionsOf([], 1))
  const short = roundsOf(optionsOf(['--short'], 1))
  t.strictSame(
    [...hour, ...short].map(({ leastMs }) => leastMs),
    [900_000, 900_000, 900_000, 900_000, 0],
  )
  for (const [round, { steps, leastMs }] of [...hour, ...short].entries()) {
    const wanted = stepNames.filter(name => name !== 'reboot' || round === 2 || round === 4)
    t.strictSame(steps.map(({ name }) => name).sort(), wanted.sort())
    t.ok(steps.every(({ host, atMs }) => host > 0 && host < 3 && atMs <= leastMs))
  }
  t.strictSame(roundsOf(optionsOf(['--seed', '1'], 2)), hour)
  t.notSame(roundsOf(optionsOf([], 2)), hour)
  for (let seed = 0; seed < 20; seed++)
    t.match(twoPointsOf([...'abcde'], seed, point => 'bce'.includes(point)).join(''), /^[ab][ce]$/)
  t.throws(() => twoPointsOf(['a'], 1, () => true), /two points are needed/)
})

t.test('the logs are emptied at the same time in the compared quarters, and a reboot has its time', async t => {
  for (let seed = 0; seed < 20; seed++) {
    const hour = roundsOf(optionsOf([], seed)).map(({ steps }) => steps)
    t.strictSame(new Set(hour.map(steps => steps.at(-1)!.name)), new Set(['rotate-keys']))
    t.equal(hour[1]!.at(-1)!.atMs, hour[3]!.at(-1)!.atMs)
    const [reboot, next] = hour[2]!.slice(hour[2]!.findIndex(({ name }) => name === 'reboot'))
    t.ok(next!.atMs > reboot!.atMs + reboot!.forMs)
  }
  const downMs = (...args: string[]): number[] =>
    roundsOf(optionsOf([...args, '--only', 'reboot'], 1)).flatMap(({ steps }) => steps.map(({ forMs }) => forMs))
  t.strictSame(
    [downMs(), downMs('--minutes', '120'), downMs('--minutes', '12'), downMs('--short')],
    [[300_000], [300_000], [60_000], [25_000]],
  )
})

t.test("a neighbour's errors count until its next success", async t => {
  const workers = new Workers((_, error) => t.error(error))
  const failing = { neighbour: 1, other: 0 }
  for (const name of ['neighbour', 'other'] as const)
    workers.repeat(name, 0, () => (failing[name]-- > 0 ? Promise.reject(new ClosedError()) : Promise.resolve()))
  await workers.progress()
  const during = (more: object): Promise<string[]> =>
    workers.errorsDuring(['neighbour'], async () => void Object.assign(failing, more))
  t.strictSame(await during({ other: 1 }), [])
  t.match(await during({ neighbour: 1 }), { length: 1, 0: /^neighbour: ClosedError/ })
  await workers.stop()
})

t.test('options', async t => {
  t.strictSame(optionsOf([], 5), { minutes: 60, seed: 5, regions: 0, cdc: undefined, parts: partNames })
  t.equal(optionsOf(['--regions', '2000'], 5).regions, 2_000)
  t.strictSame(optionsOf(['--only', 'gc,overload'], 5).parts, ['overload', 'gc'])
  for (const [args, message] of [
    [['--minutes', '0'], /from 1 to 1440, not "0"/],
    [['--regions', '10001'], /from 0 to 10000, not "10001"/],
    [['--seed', '1.5'], /--seed must be/],
    [['--short', '--minutes', '5'], /not both/],
    [['--only', 'kill'], /no part "kill"/],
    [['--long'], /Unknown option/],
  ] as const)
    t.throws(() => optionsOf(args, 5), message)
})

t.test('a worker outlasts the errors of faults, and reports wrong results', async t => {
  const sqlError = (errno: number): Error => Object.assign(new Error(`error ${errno}`), { errno, sqlState: 'HY000' })
  t.strictSame([sqlError(9005), new ClosedError(), new TransientError()].map(isTransient), [true, true, true])
  t.notOk([sqlError(8223), new InvalidArgumentError('key'), new TypeError('bug')].some(isTransient))
  const failures: string[] = []
  const workers = new Workers((name, error) => failures.push(`${name}: ${(error as Error).message}`))
  let calls = 0
  workers.repeat('teller', 3_600_000, () => (++calls < 3 ? Promise.reject(sqlError(9005)) : Promise.resolve()))
  workers.repeat('audit', 0, async () => assert.fail('wrong balance'), false)
  await workers.progress()
  await workers.stop()
  t.strictSame([calls, [...workers.errors], failures], [3, [['Error: error N', 2]], ['audit: wrong balance']])
})

t.test('a check that had nothing to check fails', async t => {
  t.throws(() => keptEntriesText(0), /not exercised/)
  t.match(keptEntriesText(5), /^a log of 5 bytes kept/)
  t.throws(() => keptEntriesText(NaN), /does not report/)
  t.throws(() => twoPointsOf([...'abcd'], 1, point => point === 'a'), /not exercised/)
})

t.test('a row is read until it is due, and is then deleted', async t => {
  const row = (id: number, ms: number): { id: number; until: Date } => ({ id, until: new Date(ms) })
  const model = new Lifetimes()
  for (const one of [row(1, 100), row(2, 100), row(2, 300)]) model.record(one, 'acknowledged')
  for (const one of [row(1, 400), row(3, 400)]) model.record(one, 'unknown')
  model.check([row(1, 100), row(2, 300)], 50, 60)
  model.check([row(1, 100), row(2, 300)], 99, 100)
  model.check([row(2, 300)], 99, 100)
  model.check([row(1, 400), row(2, 300), row(3, 400)], 200, 210)
  t.throws(() => model.check([row(1, 100), row(2, 300)], 100, 110), /row 1 was read at least 0 ms after it was due/)
  t.throws(() => model.check([row(2, 300)], 90, 99), /row 1 is missing at least 1 ms before/)
  t.throws(() => model.check([], 200, 210), /row 2 is missing/, 'a renewed row is deleted at its earlier time')
  t.throws(() => model.check([row(1, 100), row(2, 100)], 50, 60), /row 2 expires at 100/, 'a renewal is lost')
  t.throws(() => model.check([row(4, 400)], 350, 360), /row 4 expires at 400/, 'a refused insert is stored')
  assertDeleted([row(1, 101)], 100)
  t.throws(() => assertDeleted([row(1, 101), row(2, 100)], 100), /1 due rows are still stored, such as row 2/)
})

t.test('each acknowledged HTTP write applies once, and no refused one', async t => {
  const model = new CountedKey('k')
  model.check(undefined, 0)
  model.record('a', 'acknowledged')
  model.record('b', 'refused')
  model.record('c', 'unknown', true)
  model.check('a', 1)
  t.throws(() => model.check(undefined, 0), /should be a after 1/, 'a lost write')
  t.throws(() => model.check('a', 2), /should be a after 1/, 'a write applied twice')
  for (const value of 'bc') t.throws(() => model.check(value, 2), /should be a after 1/, 'a refused write')
  t.throws(() => model.record('d', 'acknowledged', true), /stale version/)
  t.throws(() => model.record('d', 'conflict'), /no write can have changed/)
  for (const value of 'ef') model.record(value, 'unknown')
  model.check('a', 1)
  model.record('g', 'conflict')
  model.check('e', 2)
  t.throws(() => model.check('f', 3), /should be e after 2/, 'two writes that checked the same version')

  const outcomeOf = (...statuses: number[]): string =>
    outcomeOfWrite(
      statuses.map(status => ({
        status,
        text: String(status),
        body: { error: { code: 'Timeout', message: '', isUndetermined: status === 504 } },
      })),
    )
  t.strictSame(
    [outcomeOf(200, 503), outcomeOf(504, 200), outcomeOf(504, 409), outcomeOf(504, 503), outcomeOf(503, 429)],
    ['acknowledged', 'acknowledged', 'conflict', 'unknown', 'refused'],
  )
  t.throws(() => outcomeOf(200, 409), /a repeated call got 409/)
  t.throws(() => outcomeOf(500), /a write got 500/)
})
