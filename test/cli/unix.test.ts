/** The CLI with files, terminals, pipes and every kind of key. */
import { spawnSync, spawn } from 'node:child_process'
import { once } from 'node:events'
import { writeFileSync } from 'node:fs'
import { join } from 'node:path'
import t from 'tap'
import { encodeBytes } from '../../src/common/encoding/memcomparable.js'
import { startCluster } from '../../src/server/cluster.js'
import { useSteadyClock } from '../steady-clock.js'
import { folder, karst, karstUntil, program } from './kit.js'

useSteadyClock()

const cluster = await startCluster({ stores: 1, pdConfig: { 'replication.max-replicas': 1 } })
t.teardown(() => cluster.close())
const client = cluster.client()
const dir = folder(t)
const pd = ['--pd', cluster.pdAddresses.join(), '--timeout', '60s']
const run = (...args: string[]): ReturnType<typeof karst> => karst([...args, ...pd])
const asTerminal = '--import=data:text/javascript,process.stdout.isTTY=process.stderr.isTTY=true'
const onTerminal = (...args: string[]): ReturnType<typeof karst> =>
  karst([...args, ...pd], { env: { ...process.env, NODE_OPTIONS: asTerminal } })

function file(name: string, content: string | Buffer): string {
  writeFileSync(join(dir, name), content)
  return join(dir, name)
}

t.test('transaction scripts', async t => {
  const script = '\ufeff# 3.5" disks\r\nput s/a "C:\\data";\r\nput s/Zürich 90;\r\nscan s/\r\nfetch a\r\n'
  t.match(await run('kv', 'txn', '--file', file('utf16.txt', Buffer.from(script, 'utf16le'))), {
    code: 2,
    out: /^s\/Zürich\t90\ns\/a\tC:\\data\n$/,
    err: /utf16.txt:5: unknown statement fetch/,
  })
  t.match(
    await run('kv', 'txn', '--file', file('ansi.txt', Buffer.from('put s/first 1\nput s/b Zürich\n', 'latin1'))),
    { code: 2, err: /ansi.txt:2: .*Windows-1252/ },
  )
  t.equal(await client.snapshot().get('s/first'), undefined, 'nothing of that file ran')
  t.match(await run('kv', 'txn', '--file', join(dir, 'absent')), {
    code: 2,
    err: /absent cannot be read: there is no such file/,
  })
})

t.test('an argument that is not UTF-8 is refused', async t => {
  const { status, stderr } = spawnSync('sh', [
    '-c',
    '"$0" "$1" kv put "$(printf \'M\\374ller\')" a --pd 127.0.0.1:1',
    process.execPath,
    program,
  ])
  t.match({ status, err: stderr.toString() }, { status: 2, err: /not valid UTF-8.*--hex/ })
})

t.test('a terminal gets no control character, and a pipe gets the text unchanged', async t => {
  await client.raw.batchPut([
    ['e/\x1b[2J', 'one\ntwo\x9b'],
    [Buffer.from('e/\xff', 'latin1'), 'binary'],
  ])
  await client.transact(txn => {
    txn.put('e/\n', '\x1b')
  })
  t.equal((await run('kv', 'scan', '--prefix', 'e/')).out, "e/\x1b[2J\tone\ntwo\x9b\nx'652fff'\tbinary\n")
  t.equal(
    (await onTerminal('kv', 'scan', '--prefix', 'e/')).out,
    "x'652f1b5b324a'\tone\\x0atwo\\u{9b}\nx'652fff'\tbinary\n",
  )
  t.equal(
    (await onTerminal('kv', 'batch-get', 'e/\x1b[2J', "x'652fff'")).out,
    "key              value\nx'652f1b5b324a'  one\\x0atwo\\u{9b}\nx'652fff'        binary\n",
  )
  t.match(
    (await onTerminal('kv', 'watch', '--prefix', 'e/', '--state', '--limit', '1')).out,
    /^\d+\tput\tx'652f0a'\t\\x1b\n$/,
  )
  t.match((await onTerminal('ctl', 'mvcc', "x'652f0a'")).out, /^x'652f0a' write@\d+ Put start=\d+ value=x'1b'/)
  await client.pd.setGcBarrier({
    owner: 'evil\x1b[2J\nowner',
    ts: await client.pd.tso(1),
    ttlMs: 600_000,
    reason: 'why\x07',
  })
  t.match((await onTerminal('ctl', 'gc')).out, /\nevil\\x1b\[2J\\x0aowner .* why\\x07\n/)
})

t.test('kv watch prints old values on request', async t => {
  const from = String(await client.pd.tso(1))
  for (const words of [
    ['put', 'w/1', 'a'],
    ['put', 'w/1', 'b'],
    ['delete', 'w/1'],
  ])
    t.match(await run('kv', ...words, '--mode', 'txn'), { code: 0 })
  const watch = ['kv', 'watch', 'w/1', '--from', from, '--old-values', '--limit', '3']
  t.match((await run(...watch)).out, /^\d+\tput\tw\/1\ta\n\d+\tput\tw\/1\tb\ta\n\d+\tdel\tw\/1\t\tb\n$/)
  t.same(
    (await run(...watch, '--json')).out.match(/"oldValue": ?[^,}\n]+/g)?.map(one => one.replace(' ', '')),
    ['"oldValue":null', '"oldValue":"a"', '"oldValue":"b"'],
  )
})

t.test('raw, transactional and API V1 keys', async t => {
  const modes = ['raw', 'txn', 'v1-raw', 'v1-txn']
  for (const mode of modes)
    t.match(await run('kv', 'batch-put', 'm/1', mode, 'm0', 'beyond', '--mode', mode), { code: 0 })
  t.same(
    await cluster
      .client({ keyspace: 0xff_fffe, allowV1Keys: true })
      .snapshot()
      .get(encodeBytes(Buffer.from('m/1'))),
    Buffer.from('v1-txn'),
  )
  for (const mode of modes) {
    t.strictSame(JSON.parse((await run('kv', 'scan', '--prefix', 'm/', '--mode', mode, '--json')).out), {
      rows: [{ key: 'm/1', value: mode }],
      count: 1,
      more: false,
    })
  }
  t.match(await run('kv', 'cas', 'm/1', 'new', '--expect', 'v1-txn', '--mode', 'v1-txn'), { code: 0 })
  t.match(await run('kv', 'del-range', '--start', 'm0', '--unbounded', '--mode', 'v1-txn'), { code: 0 })
  t.match(await run('kv', 'txn', 'scan m', '--mode', 'v1-txn'), { out: /^m\/1\tnew\n$/ })
  t.match(await run('ctl', 'mvcc', 'm/1', '--mode', 'v1-txn'), { out: /^m\/1 write@\d+ Put start=\d+ value=new/ })
  t.match(await run('ctl', 'region', 'split', '--key', 'm/1', '--mode', 'txn', '--keyspace', '5'), {
    out: /m\/1 \(txn, keyspace 5\)/,
  })
  t.match(await run('ctl', 'region', 'scatter', '--mode', 'v1-txn', '--split-at', "x'6dff'"), { code: 0 })
  const found = await karstUntil(['ctl', 'region', '--key', 'n', '--mode', 'v1-txn', ...pd], ({ out }) =>
    out.includes('v1-txn'),
  )
  t.match(found.out, /x'6dff' \(v1-txn\) +∞/)
})

t.test('a scan ends when its reader exits', async t => {
  await client.raw.batchPut(Array.from({ length: 40 }, (_, at) => [`big/${at}`, 'x'.repeat(50_000)] as const))
  const child = spawn(process.execPath, [program, 'kv', 'scan', '--prefix', 'big/', '--limit', '39', ...pd])
  let err = ''
  child.stderr.on('data', (chunk: Buffer) => {
    err += chunk.toString()
  })
  child.stdout.once('data', () => child.stdout.destroy())
  t.strictSame([await once(child, 'close'), err], [[0, null], ''], 'it does not get as far as the note about --limit')
})

t.test('placement set reads the output of placement show, and names the line of a syntax error', async t => {
  const { out } = await run('ctl', 'placement', 'show', '--json')
  const rule = { group_id: 'g', id: 'r', role: 'learner', count: 1 }
  const groups = [...(JSON.parse(out) as { groups: object[] }).groups, { group_id: 'g', rules: [rule] }]
  t.match(await run('ctl', 'placement', 'set', file('rules.json', `\ufeff${JSON.stringify({ groups })}`)), {
    code: 0,
    out: /check --pd 127/,
  })
  t.match(await client.pd.getPlacement(), /"id":"r"/)
  t.match(
    await run('ctl', 'placement', 'set', file('delete.json', '[{"group_id":"g","id":"r"},{"id":"g","index":3}]')),
    { code: 0 },
  )
  t.match((JSON.parse(await client.pd.getPlacement()) as object[])[1], {
    group_id: 'g',
    group_index: 3,
    rules: { length: 0 },
  })
  t.match(await run('ctl', 'placement', 'set', file('bad.json', '[\n{"id": "a"},\n{"id": oops}\n]\n')), {
    code: 1,
    err: /bad.json:3: invalid JSON/,
  })
})
