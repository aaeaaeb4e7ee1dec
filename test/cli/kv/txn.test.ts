/** Transactions from a shell, and what an operator sees of them. */
import { mkdtempSync, rmSync, writeFileSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import t from 'tap'
import { statementsOfLine } from '../../../src/cli/kv/txn-syntax.js'
import { startCluster } from '../../../src/server/cluster.js'
import { patienceMs, waitFor } from '../../../src/verify/waiting.js'
import { useSteadyClock } from '../../steady-clock.js'
import { karst, karstUntil } from '../kit.js'

useSteadyClock()

const cluster = await startCluster()
t.teardown(() => cluster.close())
const client = cluster.client()
const run = (...args: string[]): ReturnType<typeof karst> =>
  karst([...args, '--pd', cluster.pdAddresses.join(), '--timeout', '60s'])

t.test('words and quotes', async t => {
  const wordsOf = (line: string): string[] =>
    statementsOfLine(line)
      .flat()
      .map(word => word.text)
  t.same(wordsOf(' put "two words" x\\y "say \\"hi\\"" '), ['put', 'two words', 'x\\y', 'say "hi"'])
  t.throws(() => wordsOf('put "open'), /not closed/)
})

t.test('kv txn: one line, a file, and what fails is rolled back', async t => {
  const done = await run('kv', 'txn', 'begin; put a 1; put b "two words"; get a; commit; scan')
  t.match(done, { code: 0, err: '' })
  t.match(done.out, /^a\t1\ncommitted at \d+\na\t1\nb\ttwo words\n$/)
  const open = await run('kv', 'txn', 'begin; put a 2')
  t.match(open, { code: 1, err: /before commit/ })
  t.match(await run('kv', 'txn', 'begin; put a 2; insert b 3; commit'), { code: 1, err: /"b" exists/ })
  t.match(await run('kv', 'txn', 'fetch a'), { code: 2, err: /unknown statement fetch/ })

  const folder = mkdtempSync(join(tmpdir(), 'karst-txn-'))
  t.teardown(() => {
    rmSync(folder, { recursive: true, force: true })
  })
  writeFileSync(
    join(folder, 'lines'),
    '# moves a to c\nbegin pessimistic\ngetForUpdate a\ndel a\nput c 1\ncommit\nget a\nget c\n',
  )
  const file = await run('kv', 'txn', '--file', join(folder, 'lines'), '--json')
  t.equal(file.code, 0, file.err)
  const lines = file.out
    .trim()
    .split('\n')
    .map(line => JSON.parse(line) as unknown)
  t.match(lines, [{ key: 'a', value: '1' }, { commitTs: /\d+/ }, { key: 'a', value: null }, { key: 'c', value: '1' }])
})

t.test('ctl mvcc shows the lock, commits and values; ctl lock shows the owners of locks', async t => {
  const txn = client.begin({ pessimistic: true })
  await txn.getForUpdate('row')
  await client.transact(other => {
    other.put('seen', 'x'.repeat(1_100))
  })
  const lock = await run('ctl', 'lock')
  t.equal(lock.code, 0, lock.err)
  t.match(lock.out, new RegExp(`row +PessimisticLock +${txn.startTs} +[\\d.]+ s ago +[\\d.]+ s +row`))
  t.match(await run('ctl', 'mvcc', 'row'), {
    code: 0,
    out: new RegExp(`^row lock Pessimistic start=${txn.startTs} primary=row`),
  })
  t.match(await run('ctl', 'mvcc', 'seen'), {
    code: 0,
    out: /^seen write@\d+ Put start=\d+.*\nseen value@\d+ 1100 bytes\n$/,
  })
  t.match(await run('ctl', 'mvcc', 'nothing'), { code: 0, out: /no records for/ })
  await txn.rollback()
  t.same(JSON.parse((await run('ctl', 'lock', '--json')).out), { locks: [], waits: [] })
})

t.test('ctl lock shows the waiter, the holder, the key and the duration', async t => {
  const holder = client.begin({ pessimistic: true })
  await holder.getForUpdate('hot')
  const waiting = Array.from({ length: 7 }, () => client.begin({ pessimistic: true, timeoutMs: 100_000 }))
  for (const txn of waiting) await txn.get('hot')
  const turns = waiting.map(async txn => {
    await txn.lock(['hot'])
    await txn.rollback()
  })
  interface View {
    readonly waits: readonly { readonly waiting: number; readonly waiters: readonly { readonly waitedMs: number }[] }[]
  }
  // Between two of its requests a client is in no queue.
  const view = (): Promise<View> =>
    waitFor('seven who wait', patienceMs, async () => {
      const found = JSON.parse((await run('ctl', 'lock', '--json')).out) as View
      return found.waits[0]?.waiting === 7 ? found : undefined
    })
  await view()
  await new Promise(resolve => {
    setTimeout(resolve, 1_500)
  })
  const { waits } = await view()
  t.match(waits, [
    {
      key: 'hot',
      lockedBy: String(holder.startTs),
      waiters: waiting.slice(0, 5).map(({ startTs }) => ({ txn: String(startTs) })),
    },
  ])
  t.ok(
    waits[0]!.waiters.every(({ waitedMs }) => waitedMs > 1_400),
    'although clients ask every second',
  )
  const { out } = await karstUntil(['ctl', 'lock', '--pd', cluster.pdAddresses.join()], one =>
    one.out.includes('and 2 more'),
  )
  t.match(
    out,
    new RegExp(
      `hot +${holder.startTs} +[\\d.]+ s ago +${waiting[0]!.startTs} +[\\d.]+ s ago\\n +${waiting[1]!.startTs} `,
    ),
  )
  t.match(out, /and 2 more/)
  await holder.rollback()
  await Promise.all(turns)
})

t.test('an empty answer names its scope on standard error, and --all finds the locks of every keyspace', async t => {
  await run('kv', 'txn', 'put seat/12 taken')
  const raw = / among the raw keys of keyspace 0; other keys need --mode txn\|v1-raw\|v1-txn or --keyspace\n$/
  const txn = / among the transactional keys of keyspace 0; other keys need --mode v1-txn/
  const cases: [string, number, RegExp, RegExp][] = [
    ['kv get seat/12', 1, /^$/, raw],
    ['kv ttl seat/12', 1, /^$/, raw],
    ['kv cas seat/12 a --expect b', 1, /^$/, raw],
    ['kv scan --prefix seat/', 0, /^$/, raw],
    ['kv batch-get seat/12', 1, /^key +value\nseat\/12 +\(absent\)\n$/, raw],
    ['kv get seat/12 --mode v1-txn', 1, /^$/, /keys of API V1; other keys need --mode raw\|txn\|v1-raw\n$/],
    ['kv get seat/12 --json', 1, /^{"found":false,"key":"seat\/12"}\n$/, /^$/],
    ['kv scan --prefix seat/ --mode txn', 0, /^seat\/12\ttaken\n$/, /^$/],
    ['kv txn get seat/13; scan seat/2', 0, /^seat\/13\t\(absent\)\n$/, new RegExp(`^[^\n]*${txn.source}[^\n]*\n$`)],
    ['ctl mvcc seat/13', 0, /^no records for seat\/13\n$/, txn],
    ['ctl lock', 0, /^key +type[^\n]*\n$/, /keyspace 0;.* --all lists all\n$/],
    ['ctl events --kind backup', 0, /^no events\n/, /nothing matches --kind backup;/],
    [`ctl feed --store ${cluster.stores[0]!.storeId}`, 0, /^no subscriptions\n$/, /nothing matches --store \d+;/],
    ['ctl slow --since 1ms', 0, /^no slow requests\n$/, /nothing matches --since 0.001s;/],
    ['ctl operator show --region 999', 0, /^region +by[^\n]*\n$/, /nothing matches --region 999;/],
  ]
  const holder = cluster.client({ keyspace: 7 }).begin({ pessimistic: true })
  await holder.lock(['door'])
  for (const [words, code, out, err] of cases) t.match(await run(...words.split(' ')), { code, out, err }, words)
  t.match(await run('ctl', 'lock', '--all'), { out: /\ndoor \(keyspace 7\) +pessimistic/i, err: /^$/ })
  t.match(JSON.parse((await run('ctl', 'lock', '--all', '--json')).out), {
    locks: [{ key: 'door', mode: 'txn', keyspace: 7 }],
  })
  t.match(await run('ctl', 'lock', '--all', '--keyspace', '7'), { code: 2 })
  await holder.rollback()
  await run('kv', 'txn', 'del seat/12')
})
