/** Access control, limits, overload and the stop. */
import { once } from 'node:events'
import { maxHeaderSize, type IncomingMessage } from 'node:http'
import { connect } from 'node:net'
import { text } from 'node:stream/consumers'
import t from 'tap'
import { Access, digestOfToken } from '../../src/api/access.js'
import { Admission } from '../../src/api/admission.js'
import { Budget } from '../../src/api/budget.js'
import { apiLimits, capacities } from '../../src/api/limits.js'
import { lockKeys } from '../../src/client/fencing/records.js'
import { openTable } from '../../src/client/table/index.js'
import { catalogKey } from '../../src/client/table/keys.js'
import { TxnLostError } from '../../src/client/txn/errors.js'
import { Transaction } from '../../src/client/txn/transaction.js'
import { toHex } from '../../src/common/encoding/bytes.js'
import { startCluster } from '../../src/server/cluster.js'
import { patienceMs, waitFor } from '../../src/verify/waiting.js'
import { useSteadyClock } from '../steady-clock.js'
import { callers, key, outcomeOf, put, replyOf, serveApi, type Caller, type Reply } from './kit.js'

useSteadyClock()
const cluster = await startCluster({ stores: 1 })
t.teardown(() => cluster.close())
const { api, client } = await serveApi(t, cluster)
for (const name of ['shop', 'mail']) await client.pd.changeKeyspace({ action: 'create', name })
const definition = { name: 'notes', columns: { id: 'integer', text: 'text' }, primaryKey: ['id'] } as const
const reads = { reads: [key('k')] }

const untilMetric = (caller: Caller, line: string): Promise<boolean> =>
  waitFor(line, patienceMs, async () => (await caller.send('/metrics')).text.includes(`karst_${line}\n`) || undefined)

/** Starts a write whose last byte is held back. @returns a function that sends it */
function heldWrite(caller: Caller, name = 'held'): () => Promise<Reply> {
  const request = caller.start('POST', 'write')
  const response = once(request, 'response') as Promise<[IncomingMessage]>
  request.write(JSON.stringify({ writes: [put(name)] }).slice(0, -1))
  return async () => {
    request.end('}')
    return await replyOf((await response)[0])
  }
}

await t.test('every path but the health pages needs a token', async t => {
  for (const caller of [api.as(null), api.as('wrong'), api.as(digestOfToken('app'))]) {
    for (const path of ['watch', 'tables', '/metrics', '/openapi.json'])
      t.equal(outcomeOf(await caller.send(path)), '401 Unauthenticated')
    for (const path of ['read', 'write']) t.equal(outcomeOf(await caller.send(path, '{')), '401 Unauthenticated')
  }
  for (const path of ['/live', '/ready']) t.equal((await api.as(null).send(path)).status, 200)
  t.notMatch((await api.send('/metrics')).text, 'Not described')
  t.equal(outcomeOf(await api.send('/pd/api/v1/stores')), '404 NotFound')
  t.match(await api.send('write'), { status: 405, headers: { allow: 'POST' } })
  t.equal(
    (await replyOf(((await once(api.start('HEAD', 'watch').end(), 'response')) as [IncomingMessage])[0])).status,
    405,
  )
})

await t.test("neither of two tenants reaches the other's row", async t => {
  const tenants = [api.as('app', 'shop'), api.as('other', 'mail')]
  const read = { type: 'row', table: 'notes', key: { id: 1 } }
  for (const tenant of tenants) {
    await openTable(await client.keyspace(tenant.keyspace), definition)
    await tenant.write([{ type: 'insert', table: 'notes', rows: [{ id: 1, text: tenant.keyspace }] }], [], 'same-key')
  }
  for (const [at, tenant] of tenants.entries()) {
    t.equal((await tenant.read(read)).row?.['text'], tenant.keyspace)
    for (const keyspace of [tenants[1 - at]!.keyspace, '1', '2', 'absent']) {
      const crossing = tenant.as(tenant.token, keyspace)
      const replies = [
        crossing.send('read', { reads: [read] }),
        crossing.write([put('k')]),
        crossing.send('watch'),
        crossing.send('tables'),
      ]
      t.strictSame((await Promise.all(replies)).map(outcomeOf), Array(4).fill('403 PermissionDenied'))
    }
  }
  t.equal((await api.as('reader').send('read', reads)).status, 200)
  t.equal(outcomeOf(await api.as('reader').write([put('k')])), '403 PermissionDenied')
})

await t.test('a keyspace is found once it exists, and again after it was removed and created', async t => {
  const later = api.as('app', 'later')
  t.equal(outcomeOf(await later.send('read', reads)), '400 InvalidArgument')
  await client.pd.changeKeyspace({ action: 'create', name: 'later' })
  t.equal((await later.write([put('k')])).status, 200)
  for (const action of ['disabled', 'beginRemoval', 'finishRemoval', 'create'] as const)
    await client.pd.changeKeyspace({ action, name: 'later' })
  await later.send('read', reads)
  t.strictSame(await later.read(key('k')), { version: null })
})

await t.test("keys do not reach tables, locks or the server's own records", async t => {
  await openTable(client, definition)
  await using _lock = await client.lock('held')
  await api.write([put('\x01'), put('t'), put('u')], [], 'makes-a-record')
  for (const reserved of [Buffer.from(catalogKey('notes'), 'latin1'), lockKeys.range().start]) {
    const hex = { hex: toHex(reserved) }
    for (const write of [put(hex), { type: 'delete', key: hex }, { type: 'add', key: hex, amount: 1 }])
      t.equal(outcomeOf(await api.write([write])), '403 PermissionDenied writes[0]')
    t.equal(outcomeOf(await api.send('read', { reads: [key(hex)] })), '403 PermissionDenied reads[0]')
    t.strictSame((await api.read({ type: 'range', prefix: hex })).entries, [])
  }
  for (const reverse of [false, true]) {
    const keys = (await api.read({ type: 'range', reverse })).entries!.map(entry => entry.key)
    t.strictSame(keys.filter(one => typeof one !== 'string' || !/^[a-s]/.test(one)).sort(), ['\x01', 't', 'u'])
  }
  const table = 'karst.idempotency'
  t.equal(outcomeOf(await api.send('read', { reads: [{ type: 'query', table }] })), '403 PermissionDenied reads[0]')
  t.equal(outcomeOf(await api.write([{ type: 'deleteRow', table, key: {} }])), '403 PermissionDenied writes[0]')
  t.equal(outcomeOf(await api.send(`watch?table=${table}`)), '403 PermissionDenied')
  t.notMatch((await api.send('tables')).text, table)
})

await t.test('web pages of other origins are refused', async t => {
  for (const headers of [{ Origin: 'https://example.com' }, { Origin: 'null' }, { 'Sec-Fetch-Site': 'same-site' }])
    t.equal(outcomeOf(await api.send('read', reads, headers)), '403 PermissionDenied')
  t.equal((await api.send('read', reads, { Origin: api.url, 'Sec-Fetch-Site': 'same-origin' })).status, 200)
})

await t.test('an access file with a mistake is refused, and its error shows no token', async t => {
  const digests = { 'token-sha256': [digestOfToken('a')] }
  const mistakes: [object, RegExp][] = [
    [{ a: { 'read-write': ['shop'] } }, /a needs token-sha256 or certificates/],
    [{ a: digests, b: digests }, /b: the digest .* is listed twice/],
    [{ a: { ...digests, 'read-only': ['shop'], 'read-write': ['shop'] } }, /shop is listed twice/],
    [{ a: { ...digests, readonly: ['shop'] } }, /a\.readonly: unknown field/],
    [{ a: { 'token-sha256': ['secret'] } }, /^(?!.*secret).*64 hex digits/],
    [{ a: { 'token-sha256': 'secret' } }, /^(?!.*secret).*64 hex digits/],
  ]
  for (const [file, message] of mistakes) t.throws(() => new Access(file), { message })
})

await t.test('bad bodies are refused', async t => {
  const bodies: [unknown, string][] = [
    ['', '400 InvalidArgument'],
    ['{"reads":[],"reads":[]}', '400 InvalidArgument'],
    [Buffer.from('{"reads":[{"type":"key","key":"\xff"}]}', 'latin1'), '400 InvalidArgument'],
    [{ reads: Array(apiLimits.readsMax + 1).fill(key('k')) }, '400 InvalidArgument reads'],
    [{ reads: [{ type: 'range', limit: apiLimits.pageRowsMax + 1 }] }, '400 InvalidArgument reads[0].limit'],
    ['['.repeat(apiLimits.depthMax + 1), '413 LimitExceeded'],
    [Array(apiLimits.valuesMax + 1).fill(0), '413 LimitExceeded'],
    [{ reads: [key(`\\"${'['.repeat(100)}\\`)] }, '200'],
    [`\ufeff${JSON.stringify(reads)}`, '200'],
  ]
  for (const [body, outcome] of bodies) t.equal(outcomeOf(await api.send('read', body)), outcome)
  t.equal(outcomeOf(await api.write([put('k')], [key('k')])), '400 InvalidArgument checks[0].version')
  t.equal(outcomeOf(await api.send('read?limit=1', reads)), '400 InvalidArgument')
  const declared = api.start('POST', 'write', { 'Content-Length': String(apiLimits.bodyBytesMax + 1) })
  declared.flushHeaders()
  const chunked = api.start('POST', 'write')
  chunked.write(Buffer.alloc(apiLimits.bodyBytesMax + 1))
  for (const [response] of await Promise.all(
    [declared, chunked].map(one =>
      once(
        one.on('error', () => {}),
        'response',
      ),
    ),
  ))
    t.equal(outcomeOf(await replyOf(response as IncomingMessage)), '413 LimitExceeded')
})

await t.test(
  'malformed HTTP gets the JSON form, unless that could pass for the response to an earlier request',
  async t => {
    const exchange = (sent: string): Promise<string> => {
      const socket = connect(Number(new URL(api.url).port), '127.0.0.1')
      socket.write(sent)
      return text(socket)
    }
    const start = 'POST /v1/keyspaces/DEFAULT/write HTTP/1.1\r\nHost: x\r\nAuthorization: Bearer app\r\n'
    const requests: [string, number, string][] = [
      ['not HTTP\r\n\r\n', 400, 'InvalidArgument'],
      ['GET /live HTTP/1.1\r\nConnection: close\r\n\r\n', 400, 'InvalidArgument'],
      [`${start}Transfer-Encoding: chunked\r\n\r\nzz\r\n`, 400, 'InvalidArgument'],
      [`${start}X: ${'x'.repeat(maxHeaderSize)}\r\n\r\n`, 413, 'LimitExceeded'],
    ]
    for (const [sent, status, code] of requests) {
      const [head, body] = (await exchange(sent)).split('\r\n\r\n')
      t.match(head, new RegExp(`^HTTP/1.1 ${status} [^]*Content-Type: application/json`, 'i'))
      t.has(JSON.parse(body!), { error: { code, isUndetermined: false } })
    }
    const write = JSON.stringify({ writes: [put('before-garbage')] })
    t.notMatch(
      await exchange(`${start}Content-Length: ${write.length}\r\n\r\n${write}not HTTP\r\n\r\n`),
      /isUndetermined/,
    )
  },
)

await t.test('a request that arrives too slowly gets a 408 in the JSON form', async t => {
  const limits = apiLimits as { headersMs: number; stallMs: number }
  const { headersMs, stallMs } = limits
  t.teardown(() => Object.assign(limits, { headersMs, stallMs }))
  Object.assign(limits, { headersMs: 50, stallMs: 100 })
  const { api: own } = await serveApi(t, cluster)
  const start = 'POST /v1/keyspaces/DEFAULT/write HTTP/1.1\r\nHost: x\r\nAuthorization: Bearer app\r\n'
  const responses = [start, `${start}Content-Length: 2\r\n\r\n{`].map(sent => {
    const socket = connect(Number(new URL(own.url).port), '127.0.0.1')
    socket.write(sent)
    return text(socket)
  })
  for (const response of await Promise.all(responses)) t.match(response, /^HTTP\/1.1 408 [^]*"code":"RequestTimeout"/)
})

await t.test("overload is refused at once, and one caller cannot take the others' share", async t => {
  const { api: small } = await serveApi(t, cluster, { capacities: { ...capacities, requests: 2, bytes: 2_000 } })
  const first = heldWrite(small)
  await untilMetric(small, 'api_requests_in_progress 1')
  t.match(await small.send('read', reads), { status: 429, headers: { 'retry-after': '1' } })
  const second = heldWrite(small.as('other'))
  await untilMetric(small, 'api_requests_in_progress 2')
  t.match(await small.as('reader').send('read', reads), { status: 503, headers: { 'retry-after': '1' } })
  t.same([(await first()).status, (await second()).status], [200, 200])
  await api.write([put('big', 'x'.repeat(1_001))])
  await untilMetric(small, 'api_requests_in_progress 0')
  t.equal((await small.send('read', { reads: [key('big')] })).status, 429)
  t.equal((await small.as('other').write([put('big', 'x'.repeat(1_001))])).status, 429)
  await untilMetric(small, 'api_held_bytes 0')
})

await t.test('what a request holds for a small response counts too', async t => {
  await openTable(client, { ...definition, name: 'wide', columns: { ...definition.columns, mark: 'integer?' } })
  const rows = [1, 2, 3, 4].map(id => ({ id, text: String(id).repeat(4_000) }))
  await api.write([{ type: 'insert', table: 'wide', rows }])
  const { api: small } = await serveApi(t, cluster, { capacities: { ...capacities, bytes: 20_000 } })
  const query = { type: 'query', table: 'wide' }
  const sorted = { ...query, select: ['id'], orderBy: [{ column: 'text' }] }
  const grouped = { ...query, groupBy: ['text'], aggregates: [{ name: 'n', op: 'count' }], limit: 1 }
  for (const read of [sorted, grouped]) {
    t.equal(outcomeOf(await small.send('read', { reads: [read] })), '429 TooManyRequests reads[0]')
    t.equal(outcomeOf(await small.write([put('k')], [{ ...read, version: null }])), '429 TooManyRequests checks[0]')
  }
  const updates = rows.map(({ id }) => ({ type: 'update', table: 'wide', key: { id }, set: { mark: 1 } }))
  t.match(outcomeOf(await small.write(updates)), /^429 TooManyRequests/)
  t.equal(outcomeOf(await small.write(updates.slice(0, 1))), '200')
  t.equal(outcomeOf(await small.send('read', { reads: [{ ...query, select: ['id'] }] })), '200')
  await untilMetric(small, 'api_held_bytes 0')
})

await t.test('the stored rows that an upsert or an insert reads count too', async t => {
  await openTable(client, { ...definition, name: 'replaced' })
  const rowsOf = (text: string, ids = [1, 2, 3, 4]): object[] => ids.map(id => ({ id, text }))
  await api.write([{ type: 'insert', table: 'replaced', rows: rowsOf('x'.repeat(4_000)) }])
  const { api: small } = await serveApi(t, cluster, { capacities: { ...capacities, bytes: 20_000 } })
  for (const type of ['insert', 'upsert'])
    t.equal(
      outcomeOf(await small.write([{ type, table: 'replaced', rows: rowsOf('') }])),
      '429 TooManyRequests writes[0]',
    )
  t.equal(outcomeOf(await small.write([{ type: 'upsert', table: 'replaced', rows: rowsOf('', [1]) }])), '200')
  await untilMetric(small, 'api_held_bytes 0')
})

await t.test('a request that could never get its bytes is refused for good', async t => {
  const { bodyBytesMax, resultBytesMax, workBytesMax } = apiLimits
  const ticket = new Admission(capacities).ticket('app')
  const budget = new Budget(ticket)
  ticket.take('bytes', bodyBytesMax)
  budget.countResult(resultBytesMax)
  budget.countWork(workBytesMax)
  t.throws(() => budget.countWork(1), { code: 'LimitExceeded' })
})

await t.test('the attempts of a transaction reuse their bytes', async t => {
  await api.write([put('retried', 'x'.repeat(4_000))])
  const check = { ...key('retried'), version: (await api.read(key('retried'))).version }
  const { api: small } = await serveApi(t, cluster, { capacities: { ...capacities, bytes: 20_000 } })
  const { commit } = Transaction.prototype
  t.capture(Transaction.prototype, 'commit', function (this: Transaction) {
    return this.attempt < 4 ? Promise.reject(new TxnLostError(1n, 'a test')) : commit.call(this)
  })
  t.equal(outcomeOf(await small.write([put('k')], [check])), '200')
})

await t.test('a connection that closes gives back all that its requests held', async t => {
  const { api: own } = await serveApi(t, cluster)
  const head = (line: string, length: number): string =>
    `${line} HTTP/1.1\r\nHost: x\r\nAuthorization: Bearer app\r\nContent-Length: ${length}\r\n\r\n`
  const watch = 'GET /v1/keyspaces/DEFAULT/watch'
  const read = 'POST /v1/keyspaces/DEFAULT/read'
  const socket = connect(Number(new URL(own.url).port), '127.0.0.1').resume()
  // The responses to these are queued behind the first, which never ends.
  socket.write(`${head(watch, 0)}${head(watch, 0)}${head(read, 2)}{}${head(read, 2)}{`)
  await untilMetric(own, 'api_requests_in_progress 2')
  await untilMetric(own, 'api_watches 2')
  socket.destroy()
  for (const line of ['api_requests_in_progress 0', 'api_watches 0', 'api_held_bytes 0'])
    t.ok(await untilMetric(own, line))
})

await t.test('a reload replaces the callers, and a stop lets a running write finish', async t => {
  const { api: own, server } = await serveApi(t, cluster)
  server.reload({ access: new Access({ app: callers.app }) })
  t.equal((await own.as('other').send('read', reads)).status, 401)
  const finish = heldWrite(own, 'last')
  await untilMetric(own, 'api_requests_in_progress 1')
  const closed = server.close()
  await t.rejects(own.send('/ready'), { code: 'ECONNREFUSED' })
  t.equal((await finish()).status, 200)
  await closed
  t.ok(await client.snapshot().get('last'))
})
