/**
 * A store reaches S3 as BR does: through the host's proxy, and with the host's CAs. Only the test's proxy knows the
 * name s3.test.
 */
import { once } from 'node:events'
import { mkdirSync, copyFileSync, readFileSync, writeFileSync } from 'node:fs'
import http from 'node:http'
import https from 'node:https'
import { connect, createServer, type AddressInfo, type Socket } from 'node:net'
import { join } from 'node:path'
import t from 'tap'
import { proxyFor } from '../../src/runtime/aws/proxies.js'
import { awsAgent } from '../../src/runtime/aws/agents.js'
import { storeStorages } from '../../src/backup/external/store-storages.js'
import { testCertificate } from '../../src/security/test-authority.js'
import { accessKeyOf, bucket, errorReply, isolateProcess, S3Server } from './s3-server.js'

isolateProcess()
const folder = t.testdir()
const { caPath, certPath, keyPath } = await testCertificate(folder, 's3', { hosts: ['127.0.0.1', 's3.test'] })
const identity = { cert: readFileSync(certPath), key: readFileSync(keyPath) }
const s3 = await S3Server.start()
t.teardown(() => {
  s3.close()
})

async function listen(server: http.Server | https.Server): Promise<number> {
  await once(server.listen(0, '127.0.0.1'), 'listening')
  t.teardown(() => {
    server.close().closeAllConnections()
  })
  return (server.address() as AddressInfo).port
}
const tlsPort = await listen(https.createServer(identity, s3.handle))

/** The method, target and credentials of each request to a proxy. */
const proxied: string[] = []
const refusals: number[] = []
function startProxy(server: http.Server | https.Server): Promise<number> {
  const record = ({ method, url, headers }: http.IncomingMessage): void => {
    proxied.push(`${method} ${url} ${atob(headers['proxy-authorization']?.replace('Basic ', '') ?? '')}`.trim())
  }
  server.on('request', record).on('request', s3.handle)
  server.on('connect', (request: http.IncomingMessage, client: Socket) => {
    record(request)
    client.on('error', () => {})
    if (refusals.length > 0) return void client.end(`HTTP/1.1 ${refusals.shift()} No\r\n\r\n`)
    client.write('HTTP/1.1 200 OK\r\n\r\n')
    client.pipe(connect(tlsPort, '127.0.0.1').on('error', () => client.destroy())).pipe(client)
  })
  return listen(server)
}
const proxyPort = await startProxy(http.createServer())
const tlsProxyPort = await startProxy(https.createServer(identity))

const storages = storeStorages({ allowedLocations: [], usesNodeCredentials: false, ownFiles: [] }, undefined, () => [])
const bytes = Buffer.alloc(300_000, 'abcdefg')

const unset = { prefix: '', region: '', sessionToken: '', storageClass: '', sse: '', sseKmsKeyId: '', acl: '' }
const locationAt = (endpoint: string) =>
  ({
    ...unset,
    kind: 's3',
    bucket,
    endpoint,
    isPathStyle: true,
    accessKey: 'key-4711',
    secretAccessKey: 's3cret',
  }) as const

/** Writes and reads a file with these variables set. */
async function roundTrip(
  endpoint: string,
  variables: Readonly<Record<string, string>>,
  signal = new AbortController().signal,
): Promise<boolean> {
  const before = process.env
  process.env = { ...before, SSL_CERT_FILE: '/dev/null', SSL_CERT_DIR: '/dev/null', ...variables }
  proxied.length = 0
  const storage = await storages.open(locationAt(endpoint))
  try {
    await storage.write('a.sst', bytes, signal)
    return bytes.equals(await storage.read('a.sst', bytes.length, signal))
  } finally {
    storage.close()
    process.env = before
  }
}

await t.test('a private CA is trusted where BR or Node would trust it', async t => {
  const endpoint = `https://127.0.0.1:${tlsPort}`
  await t.rejects(roundTrip(endpoint, {}), { message: /certificate/ })
  mkdirSync(join(folder, 'roots'))
  copyFileSync(caPath, join(folder, 'roots', 'private.crt'))
  for (const name of ['AWS_CA_BUNDLE', 'SSL_CERT_FILE', 'NODE_EXTRA_CA_CERTS'])
    t.ok(await roundTrip(endpoint, { [name]: caPath }), name)
  t.ok(await roundTrip(endpoint, { SSL_CERT_DIR: `${folder}/absent:${folder}/roots` }))
})

await t.test('a CA that is installed later is trusted without a restart', async t => {
  const endpoint = `https://127.0.0.1:${tlsPort}`
  const variables = { SSL_CERT_FILE: join(folder, 'later.pem') }
  let nowMs = performance.now()
  t.capture(performance, 'now', () => nowMs)
  const fails = (what: string) => t.rejects(roundTrip(endpoint, variables), { message: /certificate/ }, what)
  await fails('before it is installed')
  copyFileSync(caPath, variables.SSL_CERT_FILE)
  nowMs += 9_000
  await fails('failures do not load the CAs each time')
  nowMs += 1_001
  t.ok(await roundTrip(endpoint, variables))
})

await t.test("an open location follows a rotation of the credentials in the node's profile", async t => {
  const file = join(folder, 'credentials')
  let validKey = ''
  let nowMs = performance.now()
  t.capture(performance, 'now', () => nowMs)
  const rotate = (key: string): void =>
    writeFileSync(file, `[default]\naws_access_key_id = ${(validKey = key)}\naws_secret_access_key = s3cret\n`)
  process.env['AWS_SHARED_CREDENTIALS_FILE'] = file
  s3.fault = ({ request }, usual) => (accessKeyOf(request) === validKey ? usual : errorReply(403, 'InvalidAccessKeyId'))
  t.teardown(() => {
    s3.fault = undefined
    isolateProcess()
  })
  const own = storeStorages({ allowedLocations: [], usesNodeCredentials: true, ownFiles: [] }, undefined, () => [])
  const open = async () => {
    const storage = await own.open({ ...locationAt(s3.endpoint), accessKey: '', secretAccessKey: '' })
    t.teardown(() => storage.close())
    return () => storage.write('a.sst', bytes, new AbortController().signal).then(() => true)
  }
  rotate('first')
  const write = await open()
  t.ok(await write())
  rotate('second')
  t.ok(await (await open())(), 'a new request has the new key at once')
  const fails = (afterMs: number, what: string) => {
    nowMs += afterMs
    return t.rejects(write(), what)
  }
  for (const afterMs of [0, 59_000]) await fails(afterMs, 'failures do not search for credentials each time')
  await fails(1_001, 'this one does')
  t.ok(await write())

  const refusing = s3.fault
  s3.fault = () => errorReply(409, 'InvalidBucketState')
  writeFileSync(file, '')
  await fails(60_001, 'a failure of another kind')
  s3.fault = refusing
  t.ok(await write(), 'keeps the credentials')

  // With this section and no key, the SDK can cache credentials that are not valid.
  writeFileSync((process.env['AWS_CONFIG_FILE'] = join(folder, 'config')), '[default]\nregion = us-east-1\n')
  validKey = 'third'
  for (const afterMs of [60_001, 0]) await fails(afterMs, 'while the file is empty')
  rotate('third')
  await write().catch(() => (nowMs += 60_001))
  await write().catch(() => {})
  t.ok(await write(), 'after the file has been repaired')
})

await t.test('requests go through HTTP and HTTPS proxies', async t => {
  for (const proxy of [`me:p%40ss@127.0.0.1:${proxyPort}`, `https://me:p%40ss@127.0.0.1:${tlsProxyPort}`]) {
    t.ok(await roundTrip('http://s3.test:9000', { http_proxy: proxy, SSL_CERT_FILE: caPath }))
    t.same(
      proxied,
      ['PUT', 'GET'].map(method => `${method} http://s3.test:9000/backups/a.sst me:p@ss`),
    )
    t.ok(await roundTrip('https://s3.test', { HTTPS_PROXY: proxy, SSL_CERT_FILE: caPath }))
    t.same([...new Set(proxied)], ['CONNECT s3.test:443 me:p@ss'])
    t.notOk(s3.seen.at(-1)!.request.headers['proxy-authorization'], "S3 does not see the proxy's credentials")
  }
  const variables = { HTTPS_PROXY: `http://me:p%40ss@127.0.0.1:${proxyPort}`, SSL_CERT_FILE: caPath }
  await t.rejects(roundTrip('https://other.test', variables), { message: /does not match/ })
  refusals.push(503, 407)
  await t.rejects(roundTrip('https://s3.test', variables), {
    message: /^(?!.*p%40ss).*the proxy 127\S+ responds with HTTP 407/,
  })
  t.ok(await roundTrip(`https://127.0.0.1:${tlsPort}`, variables))
  t.same(proxied, [], 'loopback is reached directly')
})

await t.test('a tunnel that cannot be opened fails with a code that says whether to retry', async t => {
  let onRequest = (_client: Socket): unknown => undefined
  let received = ''
  const clientsClosed: Promise<unknown>[] = []
  const proxy = createServer(client => {
    clientsClosed.push(new Promise(resolve => client.on('error', () => {}).on('close', resolve)))
    client.once('data', data => {
      received = String(data)
      onRequest(client)
    })
  })
  await once(proxy.listen(0, '127.0.0.1'), 'listening')
  const before = process.env
  t.teardown(() => {
    proxy.close()
    process.env = before
  })
  process.env = { ...before, HTTPS_PROXY: `http://me:100%@127.0.0.1:${(proxy.address() as AddressInfo).port}` }
  const failure = async (
    act: (client: Socket, agent: https.Agent) => unknown,
    silenceMs = 120_000,
  ): Promise<unknown> => {
    const agent = awsAgent(true, { silenceMs, retryMs: 1_000 }) as https.Agent
    onRequest = client => act(client, agent)
    const [error] = (await once(https.get({ host: '2001:db8::1', agent }), 'error')) as [NodeJS.ErrnoException]
    return { name: error.name, code: error.code ?? 'none', message: error.message }
  }
  const responding = (text: string) => failure(client => client.write(text))
  t.match(await responding('HTTP/1.1 502 No\r\n\r\n'), { code: 'ECONNREFUSED', message: /responds with HTTP 502$/ })
  t.match(received, /^CONNECT \[2001:db8::1]:443 HTTP\/1\.1\r\n/)
  t.match(received, `Basic ${btoa('me:100%')}\r\n`)
  t.match(await responding('HTTP/1.1 403 No\r\n\r\n'), { code: 'none', message: /responds with HTTP 403$/ })
  // In each of these cases the proxy keeps the connection open, and the client must not wait for more.
  const atOnce = (text: string) => failure(client => client.write(text), 3_000)
  const notHttp = { code: 'none', message: /does not respond in HTTP$/ }
  for (const text of [
    'SSH-2.0-server\r\n',
    'ICY 200 OK\r\n\r\n',
    'HTTP/1.1 200 OK\n\n',
    'HTTP/1.1 200 OK\r\nx\r\n\r\n',
  ])
    t.match(await atOnce(text), notHttp, JSON.stringify(text))
  const headOf = (bytes: number): string => `${'HTTP/1.1 403 No\r\nx: '.padEnd(bytes - 4, 'x')}\r\n\r\n`
  const tooLong = { code: 'none', message: /response head of more than 16384 bytes$/ }
  t.match(await atOnce(headOf(16_384) + 'body\n'.repeat(20_000)), { message: /responds with HTTP 403$/ })
  // Node's parser does not count the separators.
  t.match(await atOnce(headOf(16_420)), tooLong)
  t.match(await atOnce(headOf(100_000).trimEnd()), tooLong, 'a head without an end')
  t.match(await failure(client => client.end()), { code: 'ECONNRESET' })
  t.match(await failure(() => undefined, 50), { code: 'ETIMEDOUT' })
  t.match(await failure((_, agent) => agent.destroy()), { name: 'AbortError' })
  await Promise.all(clientsClosed)
})

await t.test("an HTTPS proxy's response head has the same limit", async t => {
  const proxy = https.createServer(identity).on('connect', (_, client: Socket) => {
    client.on('error', () => {}).end(`HTTP/1.1 200 OK\r\nx: ${'x'.repeat(100_000)}`)
  })
  await once(proxy.listen(0, '127.0.0.1'), 'listening')
  const before = process.env
  t.teardown(() => {
    proxy.close()
    process.env = before
  })
  const { port } = proxy.address() as AddressInfo
  process.env = { ...before, HTTPS_PROXY: `https://127.0.0.1:${port}`, SSL_CERT_FILE: caPath }
  const agent = awsAgent(true, { silenceMs: 120_000, retryMs: 1_000 }) as https.Agent
  t.match(await once(https.get({ host: 's3.test', agent }), 'error'), [{ message: /more than 16384 bytes$/ }])
})

await t.test("an HTTPS proxy's CA that is installed later is trusted without a restart", async t => {
  const file = join(folder, 'proxy-later.pem')
  const variables = { HTTPS_PROXY: `https://me:secret@127.0.0.1:${tlsProxyPort}`, SSL_CERT_FILE: file }
  let nowMs = performance.now()
  t.capture(performance, 'now', () => nowMs)
  await t.rejects(roundTrip('https://s3.test', variables), { message: /certificate/ })
  t.strictSame(proxied, [], 'the proxy has not received the credentials')
  copyFileSync(caPath, file)
  nowMs += 10_001
  t.ok(await roundTrip('https://s3.test', variables))
})

await t.test('requests go through a SOCKS5 proxy', async t => {
  const received = new Set<string>()
  /** The responses to the greeting, the login and the CONNECT. */
  let script = ['\x05\x02', '\x01\x00', '\x05\x00\x00\x03\x05proxy\x00\x01']
  const proxy = createServer(client => {
    const responses = [...script]
    const respond = (data: Buffer): void => {
      received.add(data.toString('latin1'))
      client.write(responses.shift()!, 'latin1')
      if (responses.length > 0) return
      if (script.length < 3) return void client.off('data', respond).end()
      const port = data.readUInt16BE(data.length - 2) === 443 ? tlsPort : Number(new URL(s3.endpoint).port)
      client
        .off('data', respond)
        .pipe(connect(port, '127.0.0.1').on('error', () => client.destroy()))
        .pipe(client)
    }
    client.on('data', respond).on('error', () => {})
  })
  await once(proxy.listen(0, '127.0.0.1'), 'listening')
  t.teardown(() => proxy.close())
  const url = `socks5://me:p%40ss@127.0.0.1:${(proxy.address() as AddressInfo).port}`
  const variables = { HTTP_PROXY: url, HTTPS_PROXY: url, SSL_CERT_FILE: caPath }
  t.ok(await roundTrip('https://s3.test', variables))
  t.ok(await roundTrip('http://s3.test', variables))
  t.equal(s3.seen.at(-1)!.request.url, '/backups/a.sst')
  const toPort = (port: string): string => `\x05\x01\x00\x03\x07s3.test${port}`
  t.same([...received], ['\x05\x02\x00\x02', '\x01\x02me\x04p@ss', toPort('\x01\xbb'), toPort('\x00\x50')])
  script = ['\x05\x02', '\x01\x01']
  await t.rejects(roundTrip('http://s3.test', variables), { message: /Authentication failed/ })
  script = ['\x05\x00']
  const controller = new AbortController()
  let connections = 0
  proxy.on('connection', () => {
    if (++connections === 3) controller.abort()
  })
  await t.rejects(
    roundTrip('http://s3.test', variables, controller.signal),
    { message: /cancelled/ },
    'a lost connection is retried',
  )
})

await t.test("NO_PROXY follows Go's rules", async t => {
  const cases: readonly (readonly [noProxy: string, direct: string, proxied: string])[] = [
    ['', 'localhost 127.0.0.2 ::1', 'a.test 192.0.2.1'],
    ['x, *', 'a.test 192.0.2.1', ''],
    ['A.test', 'a.test b.a.test', 'ba.test'],
    ['.a.test,*.b.test', 'c.a.test c.b.test', 'a.test b.test'],
    ['a.test:443,b.test:80', 'a.test', 'b.test'],
    ['192.0.2.0/28,2001:db8::/64,1.2.3.4/99', '192.0.2.15 2001:db8::1', '192.0.2.16 2001:db8:1::1 a.test'],
    ['192.0.2.1,[2001:db8::1]:443,2001:db8::2,2.2', '192.0.2.1 2001:db8::1 2001:db8::2', '192.0.2.2'],
  ]
  for (const [noProxy, direct, others] of cases) {
    const isDirect = (host: string): boolean =>
      proxyFor({ isTls: true, host, port: 443 }, { https_proxy: 'proxy.test', no_proxy: noProxy }) === undefined
    t.equal(`${direct} ${others}`.trim().split(' ').filter(isDirect).join(' '), direct, noProxy)
  }
  t.equal(proxyFor({ isTls: true, host: 'a.test', port: 443 }, { HTTP_PROXY: 'proxy.test' }), undefined)
})
