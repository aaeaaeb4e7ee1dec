import { execFile, spawn } from 'node:child_process'
import { once } from 'node:events'
import { readdirSync, readFileSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { promisify } from 'node:util'
import t from 'tap'
import { bytes, double, integer, listTables, openTable, startCluster, text, txnKeys } from '../../../src/index.js'
import { patienceMs, waitFor } from '../../../src/verify/waiting.js'
import { useSteadyClock } from '../../steady-clock.js'
import { folder, karst, program, type Run } from '../kit.js'

useSteadyClock()

const cluster = await startCluster({ stores: 1 })
t.teardown(() => cluster.close())
const client = cluster.client({ timeoutMs: 120_000 })
const flags = ['--pd', cluster.pdAddresses.join(), '--timeout', '60s']
const table = (...args: string[]): Promise<Run> => karst(['table', ...args, ...flags])
const scratch = folder(t)

function file(name: string, content: string): string {
  writeFileSync(join(scratch, name), content)
  return join(scratch, name)
}

const users = {
  columns: { id: 'integer', email: 'text' },
  primaryKey: ['id'],
  indexes: { byEmail: { columns: ['email'], unique: true } },
} as const
const createUsers = ['--create', file('users.json', JSON.stringify(users))]
const rowsOf = async (name: string): Promise<unknown[]> =>
  (await openTable(client, name)).query().orderBy('id').toArray()

void t.test('every type goes through each format and back', async t => {
  const columns = {
    id: 'bigint',
    n: 'integer?',
    d: 'double?',
    s: 'text?',
    b: 'bytes?',
    f: 'boolean?',
    at: 'timestamp?',
    j: 'json?',
  } as const
  const source = await openTable(client, { name: 'all', columns, primaryKey: ['id'] })
  await client.transact(txn =>
    source.insert(txn, [
      { id: -(2n ** 63n) },
      { id: 0n, n: 0, d: 5e-324, s: '', b: new Uint8Array(), f: false, at: new Date(-8.64e15), j: '' },
      {
        id: 2n ** 63n - 1n,
        n: -1,
        d: 0.1,
        s: '=1\r\n',
        b: Uint8Array.of(0, 255),
        f: true,
        at: new Date(1),
        j: { a: [null] },
      },
    ]),
  )
  const create = ['--create', file('all.json', (await table('describe', 'all', '--json')).out)]
  for (const [name = '', ...more] of [['a.jsonl'], ['b.csv', '--bom'], ['c.csv', '--no-escape'], ['d.tsv']]) {
    t.strictSame(await table('export', 'all', join(scratch, name), ...more), {
      code: 0,
      out: 'exported 3 rows\n',
      err: '',
    })
    t.strictSame(await table('import', name, join(scratch, name), ...create), {
      code: 0,
      out: 'imported 3 rows\n',
      err: '',
    })
    t.strictSame(await rowsOf(name), await rowsOf('all'), name)
  }
  t.equal((await table('export', 'all')).out, readFileSync(join(scratch, 'a.jsonl'), 'utf8'))
  t.match(await table('export', 'all', join(scratch, 'a.jsonl')), { code: 2, err: /exists: pass --force/ })
  t.match(await table('export', 'all', join(scratch, 'no/a.jsonl')), { code: 1, err: /cannot be written: ENOENT/ })
  t.strictSame(
    readdirSync(scratch).filter(name => name.endsWith('.partial')),
    [],
  )
})

void t.test('an export fails if the file of its standard output takes only a part of the last rows', async t => {
  const long = await openTable(client, { name: 'long', columns: users.columns, primaryKey: ['id'] })
  await client.transact(txn => long.insert(txn, { id: 1, email: 'e'.repeat(5_000) }))
  const command = [process.execPath, program, 'table', 'export', 'long', ...flags]
  const run = promisify(execFile)('sh', ['-c', 'ulimit -f 2; exec "$@" > "$0"', join(scratch, 'cut'), ...command])
  await t.rejects(run, { code: 1, stderr: /standard output cannot be written: EFBIG/ })
})

void t.test('get, scan, set and delete', async t => {
  const columns = { shop: 'text', id: 'integer', 'a=b': 'text?', price: 'double' } as const
  await openTable(client, { name: 'goods', columns, primaryKey: ['shop', 'id'] })
  t.match(await table('set', 'goods', 'shop=x', 'id=1'), { code: 2, err: /a new one also needs price/ })
  t.equal((await table('set', 'goods', 'shop=x', 'id=1', 'price=5', 'a=b=NULL')).out, 'inserted\n')
  t.equal((await table('set', 'goods', 'shop=x', 'id=2', 'price=7', 'a=b=')).out, 'inserted\n')
  t.equal((await table('set', 'goods', 'shop=x', 'id=1', 'price=9')).out, 'updated\n')
  t.equal((await table('get', 'goods', 'id=1', 'shop=x')).out, 'shop   x\nid     1\na=b    "NULL"\nprice  9\n')
  await table('set', 'goods', 'shop=x', 'id=1', '--null', 'a=b')
  const scan = async (...args: string[]): Promise<string> =>
    (await table('scan', 'goods', '--columns', 'id,a=b', ...args)).out
  t.equal(await scan('--order-by', 'price'), 'id  a=b\n2   ""\n1   NULL\n')
  t.equal(await scan('--where', 'price >= 8', '--where', 'a=b is null'), 'id  a=b\n1   NULL\n')
  t.equal(await scan('--reverse', '--limit', '1', '--json'), '{"rows":[{"id":2,"a=b":""}],"count":1,"more":true}\n')
  t.match(await table('scan', 'goods', '--where', 'cost>1'), { code: 2, err: /no column "cost"/ })
  t.match(await table('delete', 'goods', 'shop=x'), { code: 2, err: /add id=VALUE/ })
  t.match(await table('delete', 'goods', 'shop=x', 'id=1', 'price=1'), {
    code: 2,
    err: /price is not in the primary key/,
  })
  t.equal((await table('delete', 'goods', 'shop=x', 'id=1')).out, 'deleted\n')
  t.match(await table('get', 'goods', 'shop=x', 'id=1'), { code: 1, err: /has no row with shop "x", id 1/ })
  t.match(await table('get', 'goods', 'id=1', '--keyspace', '5', '--json'), { code: 1, out: /"NoSuchTable"/ })
  t.match((await table('list')).out, /\ngoods +4 +shop, id\n/)
})

void t.test('an import overwrites only with --replace, and names the line of a conflict', async t => {
  const load = (rows: string, ...args: string[]): Promise<Run> =>
    table('import', 'conflicts', file('conflicts.csv', `id,email\n${rows}`), ...createUsers, ...args)
  t.match(await load('1,a\n2,b\n1,a\n'), { code: 0, out: 'imported 2 rows, and skipped 1 ' })
  t.match(await load('1,a\n2,c\n'), { code: 1, err: /csv:3: column email: .*--replace/ })
  t.match(await load('1,a\n3,c\n4,b\n'), {
    code: 1,
    err: /csv:4: column email: .*unique index byEmail.*No row was written/,
  })
  t.match(await load('5,e\n5,f\n'), { code: 1, err: /csv:3: column email: .*earlier line/ })
  t.match(await load(`6,${'e'.repeat(9_000)}\n`), { code: 1, err: /csv:2: keyBytesMax/ })
  t.match(await load('2,x\n2,y\n2,z\n', '--replace'), { code: 0 })
  t.strictSame(await rowsOf('conflicts'), [
    { id: 1, email: 'a' },
    { id: 2, email: 'z' },
    { id: 5, email: 'e' },
  ])
})

void t.test('--check lists the bad rows and writes nothing, and a bad file creates no table', async t => {
  const path = file('checked.csv', 'id,email\n1,other\nx,b\n3,c\n4,a\n')
  const badLines = async (...args: string[]): Promise<number[]> => {
    const { out } = await table('import', 'checked', path, '--json', ...args)
    return [...out.matchAll(/"line":(\d+)/g)].map(match => Number(match[1]))
  }
  t.strictSame(await badLines(...createUsers, '--check'), [3])
  t.strictSame(await badLines(...createUsers), [3])
  t.notOk((await listTables(client)).some(({ name }) => name === 'checked'))
  await table('import', 'checked', file('one.jsonl', '{"id":1,"email":"a"}'), ...createUsers)
  t.strictSame(await badLines('--check'), [2, 3, 5])
  t.strictSame(await rowsOf('checked'), [{ id: 1, email: 'a' }])
  t.match(await table('import', 'checked', file('many.jsonl', 'x\n'.repeat(200)), '--check'), {
    code: 1,
    err: /jsonl:100: .*\nkarst: stopped after 100 bad rows\n$/,
  })
  const misspelled = file('misspelled.json', JSON.stringify({ ...users, indices: {} }))
  t.match(await table('import', 'checked', path, '--create', misspelled, '--check'), { code: 2, err: /indices/ })
})

void t.test('an import writes while it reads, and can be repeated after a kill', async t => {
  const lines = Array.from({ length: 2_500 }, (_, id) => `{"id":${id},"email":"${id}@example.com"}\n`)
  const killed = await openTable(client, { ...users, name: 'killed' })
  const child = spawn(process.execPath, [program, 'table', 'import', 'killed', '-', ...flags], { stdio: 'pipe' })
  t.teardown(() => void child.kill('SIGKILL'))
  await new Promise(resolve => child.stdin.write(lines.slice(0, 500).join(''), resolve))
  await waitFor('the first batch', patienceMs, async () => (await killed.query().count()) > 0 || undefined)
  child.kill('SIGKILL')
  await once(child, 'exit')
  const { out } = await table('import', 'killed', file('killed.jsonl', lines.join('')), '--json')
  t.strictSame(JSON.parse(out), { ok: true, rows: 2_500, written: 2_167, unchanged: 333 })
  t.equal(await killed.query().count(), 2_500)
})

void t.test('kv scan finds and shows typed keys, and --typed reads them back', async t => {
  const kv = (...args: string[]): Promise<Run> => karst(['kv', ...args, '--mode', 'txn', ...flags])
  const sessions = txnKeys('session', text, integer)
  await client.transact(txn => {
    txn.put(sessions.key('a, "b"', 7), '1')
    txn.put(sessions.key('c', -1), '2')
    txn.put(sessions.key('c\0', 1), '3')
    txn.put(txnKeys('sessions', double, bytes).key(5, Uint8Array.of(0, 255)), '4')
    txn.put('session/x', '5')
  })
  const keys = [
    'session("a, \\"b\\"", 7)',
    'session("c", -1)',
    'session("c\\u0000", 1)',
    "sessions(5.0, x'00ff')",
    'session/x',
  ]
  const scan = async (...args: string[]): Promise<string[]> =>
    (await kv('scan', '--keys-only', '--prefix', ...args)).out.trimEnd().split('\n')
  t.strictSame(await scan('session'), keys)
  t.strictSame(await scan('sess', '--reverse', '--limit', '2'), keys.slice(3).toReversed())
  t.strictSame(await scan('session("c")'), [keys[1]])
  t.match(await kv('scan', '--prefix', 'sessions', '--json'), { out: `"typedKey":"${keys[3]!}"` })
  for (const [at, key] of keys.slice(0, 4).entries()) t.equal((await kv('get', key, '--typed')).out, `${at + 1}\n`, key)
  t.match(await kv('get', keys[1]!), { code: 1, err: /add --typed/ })
  t.match(await kv('get', 'session(c)', '--typed'), { code: 2, err: /not a typed key/ })
  await kv('del-range', '--prefix', 'session("c")', '--typed')
  t.strictSame(await scan('session'), keys.toSpliced(1, 1))

  const leftNote = /^karst: typed keys were not deleted, such as session\("a, .*--typed --prefix 'session\(\)'\n$/
  t.match(await kv('del-range', '--prefix', 'session'), { code: 0, err: leftNote })
  t.strictSame(JSON.parse((await kv('del-range', '--prefix', 'sessions', '--json')).out), {
    ok: true,
    typedKeyLeft: keys[3],
  })
  t.match(await kv('del-range', '--prefix', 'session("c\\u0000")'), { err: /--typed --prefix 'session\("c\\u0000"\)'/ })
  t.match(await kv('del', keys[0]!), { code: 0, err: /not deleted.*add --typed/ })
  t.match(await kv('batch-del', 'other', keys[0]!), { code: 0, err: /not deleted.*add --typed/ })
  t.strictSame(await scan('session'), [keys[0], keys[2], keys[3]])
  const quiet = { code: 0, out: 'ok\n', err: '' }
  t.strictSame(await kv('del', keys[1]!), quiet)
  t.strictSame(await kv('del-range', '--prefix', 'session/'), quiet)
  t.strictSame(await kv('del-range', '--typed', '--prefix', 'session()'), quiet)
  t.strictSame(await scan('session'), [keys[3]])
})
