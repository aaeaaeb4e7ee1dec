import dns from 'node:dns'
import { request } from 'node:http'
import { connect } from 'node:net'
import t, { type Test } from 'tap'
import { shareOf } from '../../src/common/flow/quota.js'
import { trustOf } from '../../src/http/http-trust.js'
import { NodeMetrics } from '../../src/metrics/metrics.js'
import {
  bodyBytesMax,
  pagesOpenMax,
  StatusServer,
  type ReadyCheck,
  type StatusPages,
} from '../../src/http/status-http.js'
import { patienceMs, waitFor } from '../../src/verify/waiting.js'

interface Answer {
  readonly code: number
  readonly headers: Record<string, unknown>
  readonly body: string
}

interface Asking {
  readonly method?: string
  readonly host?: string
  readonly headers?: Record<string, string>
  readonly body?: string
}

function ask(address: string, path: string, options: Asking = {}): Promise<Answer> {
  const at = address.lastIndexOf(':')
  return new Promise((resolve, reject) => {
    const headers = { host: options.host ?? address, ...options.headers }
    const sent = request(
      {
        host: address.substring(0, at),
        port: address.substring(at + 1),
        path,
        method: options.method ?? 'GET',
        headers,
        agent: false,
      },
      answer => {
        let body = ''
        answer.setEncoding('utf8').on('data', chunk => {
          body += chunk
        })
        answer.on('end', () => {
          resolve({ code: answer.statusCode ?? 0, headers: answer.headers, body })
        })
      },
    )
    sent.on('error', reject).end(options.body)
  })
}

async function serve(t: Test, checks: () => readonly ReadyCheck[] = () => []): Promise<StatusServer> {
  const metrics = new NodeMetrics({ node: 'n1' })
  metrics.add(() => ({ things_total: 3, depth: 1.5, 'kinds_total{kind="a"}': 2, odd: Number.NaN }))
  const server = await StatusServer.listen('127.0.0.1:0', {
    metrics,
    status: () => ({ big: 12345678901234567890n, bytes: new Uint8Array([1, 255]) }),
    ready: checks,
    config: () => ({ a: 1 }),
    page: ({ path }) => (path === '/boom' ? boom() : path === '/' ? { kind: 'html', body: '<p>hello</p>' } : undefined),
  })
  t.teardown(() => {
    server.close()
  })
  return server
}

function boom(): never {
  throw new Error('a page broke')
}

t.test('status, config and metrics', async t => {
  const { address } = await serve(t)
  const status = await ask(address, '/status')
  t.equal(status.code, 200)
  t.strictSame(JSON.parse(status.body), { big: '12345678901234567890', bytes: '01FF' })
  t.equal((await ask(address, '/config')).body, '{"a":1}\n')
  const { body, headers } = await ask(address, '/metrics')
  t.match(headers['content-type'], /text\/plain; version=0\.0\.4/)
  t.match(body, /# TYPE karst_things_total counter\nkarst_things_total\{node="n1"\} 3\n/)
  t.match(body, /karst_kinds_total\{kind="a",node="n1"\} 2/)
  t.match(body, /karst_depth\{node="n1"\} 1\.5/)
  t.match(body, /karst_event_loop_delay_seconds/)
  t.notMatch(body, /karst_odd\{/)
  t.match((await ask(address, '/metrics')).body, /karst_things_total\{node="n1"\} 3\n/, 'a counter is not added twice')
})

t.test('ready says what is missing', async t => {
  const checks: ReadyCheck[] = [{ name: 'pd', ok: true, detail: 'heard' }]
  const { address } = await serve(t, () => checks)
  t.match(await ask(address, '/ready'), { code: 200, body: 'ready\n' })
  t.equal((await ask(address, '/ready?verbose')).body, 'ready\n[+] pd heard\n')
  checks.push({ name: 'disk', ok: false, detail: 'full' })
  t.match(await ask(address, '/ready'), { code: 503, body: 'not ready\n[+] pd heard\n[-] disk full\n' })
})

t.test('nothing but reading, nothing unknown, nothing that breaks the node', async t => {
  const { address } = await serve(t)
  t.match(await ask(address, '/status', { method: 'POST' }), { code: 405, headers: { allow: 'GET, HEAD' } })
  t.match(await ask(address, '/status', { method: 'DELETE' }), { code: 405 })
  t.equal((await ask(address, '/nothing')).code, 404)
  t.match(await ask(address, '/boom'), { code: 500, body: /a page broke/ })
  t.equal((await ask(address, '//%%')).code, 400)
  const html = await ask(address, '/')
  t.match(html.headers['content-security-policy'], /default-src 'none'/)
  t.equal(html.headers['x-content-type-options'], 'nosniff')
  t.equal(html.headers['x-frame-options'], 'DENY')
})

t.test('a page of the web that points a name at loopback gets nothing', async t => {
  const { address } = await serve(t)
  t.equal((await ask(address, '/status', { host: 'evil.example' })).code, 421)
  t.equal((await ask(address, '/status', { host: `localhost:${address.split(':')[1]}` })).code, 200)
})

t.test('probes and /metrics respond to any host name', async t => {
  const { address } = await serve(t)
  for (const path of ['/live', '/ready', '/ready?verbose', '/metrics']) {
    for (const host of ['db1.example:20180', 'db1'])
      t.equal((await ask(address, path, { host })).code, 200, `${host}${path}`)
  }
  for (const path of ['/config', '/regions', '/pd/api/v1/stores', '/dashboard/../config', '/metrics/x']) {
    t.equal((await ask(address, path, { host: 'db1.example' })).code, 421, path)
  }
})

t.test('a status address whose host name resolves to loopback serves every page under that name', async t => {
  const { lookup } = dns
  t.capture(dns, 'lookup', (_name: string, ...rest: unknown[]) => Reflect.apply(lookup, dns, ['127.0.0.1', ...rest]))
  const server = await StatusServer.listen(
    'Db1.example:0',
    {
      metrics: new NodeMetrics({}),
      status: () => ({}),
      ready: () => [],
      config: () => ({}),
      page: ({ trust }) => ({ kind: 'html', body: trust }),
    },
    'word',
  )
  t.teardown(() => {
    server.close()
  })
  const { address } = server
  const host = address.replace('127.0.0.1', 'db1.EXAMPLE')
  for (const path of ['/status', '/config', '/metrics']) t.equal((await ask(address, path, { host })).code, 200, path)
  t.match(await ask(address, '/x', { host }), { code: 200, body: 'loopback' })
  t.match(await ask(address, '/x', { host, headers: { 'x-forwarded-for': '10.0.0.1' } }), { code: 200, body: 'none' })
  t.match(
    await ask(address, '/x', { host: 'db1.example' }),
    { code: 421 },
    'a proxy on another port is not this machine',
  )
  t.match(await ask(address, '/dashboard/api/overview', { host: 'proxy.example' }), { code: 200, body: 'none' })
  t.match(await ask(address, '/x', { host: 'proxy.example', headers: { authorization: 'Bearer word' } }), {
    code: 200,
    body: 'token',
  })
})

t.test('a taken address is a typed error that says what to do', async t => {
  const server = await serve(t)
  await t.rejects(
    StatusServer.listen(server.address, {
      metrics: new NodeMetrics({}),
      status: () => ({}),
      ready: () => [],
      config: () => ({}),
    }),
    { name: 'StartupError', code: 'addressInUse', message: /taken by another program; choose another --status-addr/ },
  )
})

t.test('a page gets the request with its trust, and no change comes from another site', async t => {
  const server = await StatusServer.listen(
    '127.0.0.1:0',
    {
      metrics: new NodeMetrics({}),
      status: () => ({}),
      ready: () => [],
      config: () => ({}),
      page: ({ method, query, body, trust }) => ({
        kind: 'bytes',
        body: Buffer.from(`${method} ${String(query)} ${body} ${trust}`),
        contentType: 'text/css',
        headers: { 'cache-control': 'max-age=9' },
      }),
    },
    'word',
  )
  t.teardown(() => {
    server.close()
  })
  const post = (headers: Record<string, string>, body = 'é'): Promise<Answer> =>
    ask(server.address, '/x?a=1', { method: 'POST', headers, body })
  t.match(await post({}), {
    body: 'POST a=1 é loopback',
    headers: { 'content-type': 'text/css', 'cache-control': 'max-age=9' },
  })
  t.match(await post({ origin: `http://${server.address}` }), { code: 200 })
  for (const origin of ['http://evil.example', 'http://127.0.0.1:1', 'null'])
    t.match(await post({ origin }), { code: 403 }, origin)
  for (const site of ['cross-site', 'same-site']) t.match(await post({ 'sec-fetch-site': site }), { code: 403 }, site)
  t.match(await post({ 'x-forwarded-for': '10.0.0.1' }), { code: 403, body: /from this machine only/ })
  t.match(await post({ 'x-forwarded-for': '10.0.0.1', authorization: 'Bearer word' }), { body: 'POST a=1 é token' })
  t.match(await post({}, 'x'.repeat(bodyBytesMax + 1)), { code: 413 })
})

t.test('trust needs both the address and the name of loopback, or the token', async t => {
  for (const address of ['127.0.0.1', '::1', '::ffff:127.0.0.1'])
    t.equal(trustOf(address, { host: 'localhost:1' }, undefined), 'loopback')
  t.equal(trustOf('127.0.0.1', { host: 'rebound.example:1' }, undefined), 'none')
  t.equal(trustOf('10.0.0.1', { host: 'localhost:1' }, 'word'), 'none')
  t.equal(trustOf('10.0.0.1', { authorization: 'Bearer wor' }, 'word'), 'none')
  t.equal(trustOf('10.0.0.1', { authorization: 'Bearer undefined' }, undefined), 'none')
  t.equal(trustOf('10.0.0.1', { authorization: 'Bearer word' }, 'word'), 'token')
})

async function servePage(t: Test, page: NonNullable<StatusPages['page']>): Promise<string> {
  const server = await StatusServer.listen('127.0.0.1:0', {
    metrics: new NodeMetrics({}),
    status: () => ({}),
    ready: () => [],
    config: () => ({}),
    page,
  })
  t.teardown(() => {
    server.close()
  })
  return server.address
}

t.test('pieces make one answer, and one that fails breaks it', async t => {
  const address = await servePage(t, ({ path, cursor = '' }) =>
    path === '/broken' && cursor !== ''
      ? { kind: 'json', code: 503, body: {} }
      : {
          kind: 'bytes',
          contentType: 'text/plain',
          body: Buffer.from(cursor),
          cursor: cursor.length < 3 ? `${cursor}${cursor.length}` : '',
        },
  )
  t.equal((await ask(address, '/whole')).body, '001012')
  await t.rejects(fetch(`http://${address}/broken`).then(answer => answer.text()))
})

t.test(
  'a client that pipelines endless responses without reading holds bounded memory, and blocks no administrator',
  async t => {
    const body = new Uint8Array(1 << 20)
    const asked = { first: 0, all: 0 }
    const address = await servePage(t, ({ path, cursor }) => {
      if (path !== '/endless') return { kind: 'html', body: '' }
      asked.all++
      asked.first += Number(cursor === undefined)
      return { kind: 'bytes', contentType: 'text/plain', body, cursor: 'more' }
    })
    const socket = connect(Number(address.split(':')[1]), '127.0.0.1')
    socket.write('GET /endless HTTP/1.1\r\nhost: localhost\r\nvia: proxy\r\n\r\n'.repeat(2 * pagesOpenMax))
    const remoteClientGets = (code: number): Promise<true> =>
      waitFor(
        String(code),
        patienceMs,
        async () => (await ask(address, '/', { headers: { via: 'proxy' } })).code === code || undefined,
      )
    await waitFor('the requests', patienceMs, async () => asked.first >= shareOf(pagesOpenMax) || undefined)
    await remoteClientGets(429)
    t.equal((await ask(address, '/')).code, 200)
    t.equal(asked.first, shareOf(pagesOpenMax))
    t.ok(asked.all < 4 * pagesOpenMax, `${asked.all} pieces`)
    socket.destroy()
    await remoteClientGets(200)
  },
)
