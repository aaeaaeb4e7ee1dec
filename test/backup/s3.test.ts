import { randomBytes } from 'node:crypto'
import { writeFileSync } from 'node:fs'
import { join } from 'node:path'
import t from 'tap'
import { newestBackup } from '../../src/backup/catalog.js'
import type { BackupStorage } from '../../src/backup/storage/api.js'
import { EncryptedStorage } from '../../src/backup/storage/encrypted.js'
import { openStorage } from '../../src/backup/storage/open.js'
import { S3Storage } from '../../src/backup/storage/s3.js'
import { karst } from '../cli/kit.js'
import { isLong } from '../long.js'
import { bucket, errorReply, isolateProcess, S3Server, type Fault } from './s3-server.js'

isolateProcess()
const server = await S3Server.start()
t.teardown(() => {
  server.close()
})
t.beforeEach(() => {
  server.objects.clear()
  Object.assign(server, { fault: undefined, pageKeys: 1_000, isLocked: () => false }).seen.length = 0
})
const { environment } = server
const open = (location = 's3://backups/karst', retryMs = 60_000): Promise<BackupStorage> =>
  openStorage(location, { environment, retryMs })
const storage = await open()
const bytes = randomBytes(100_000)

const cutConnection: Fault = (_seen, { status, body }, response) => {
  response
    .writeHead(status, { 'content-length': body.length + 1 })
    .write(body.slice(0, body.length / 2), () => response.destroy())
  return undefined
}
const stalls: Readonly<Record<string, Fault>> = {
  'before the headers': () => undefined,
  'in the body': (_seen, _usual, response) => {
    response.writeHead(200, { 'content-length': 9 }).write('<')
  },
  'in a body that trickles': (_seen, _usual, response) => {
    const timer = setInterval(() => response.write(' '), 10)
    response.writeHead(200).on('close', () => {
      clearInterval(timer)
    })
  },
}
const requests: Readonly<Record<string, (on: BackupStorage) => Promise<unknown>>> = {
  write: on => on.write('a/file', bytes),
  read: on => on.read('a/file'),
  list: on => on.folders(),
}
const once =
  (fault: Fault): Fault =>
  (...args) => {
    server.fault = undefined
    return fault(...args)
  }

await t.test('names are escaped in URLs and in XML, and listings are paged', async t => {
  server.pageKeys = 2
  for (const prefix of ['a b+c&d<e>"f\'', 'é/日本/100%25#x', '...', 'back\\slash']) {
    const odd = await open(`s3://backups/${prefix}/`)
    const names = ['1', '2&amp;', '3 +', '4<', '5é']
    for (const name of names) await odd.write(`${name}/${name}`, Buffer.from(name))
    for (const name of names) await odd.write(`1/${name}`, Buffer.from(name))
    t.same(server.objects.get(`${prefix}/3 +/3 +`), Buffer.from('3 +'))
    t.same(await odd.folders(), names)
    t.same(
      [...(await odd.sizes('1'))],
      names.map(name => [name, Buffer.byteLength(name)]),
    )
    t.same(
      [String(await odd.read('1/2&amp;')), await odd.read('absent'), (await odd.sizes('absent')).size],
      ['2&amp;', undefined, 0],
    )
  }
  t.match(server.seen[0]!.request.headers.authorization, /Credential=test-key\/\d+\/eu-test-1\/s3\//)
})

await t.test('a listing that is cut short is an error', async t => {
  for (const name of ['20260101-000000-000', '20260102-000000-000'])
    server.objects.set(`karst/${name}/manifest.json`, bytes)
  const edits: Readonly<Record<string, readonly [pageKeys: number, edit: (xml: string) => string]>> = {
    'after an entry': [9, xml => xml.slice(0, xml.lastIndexOf('<CommonPrefixes>'))],
    'in a tag': [9, xml => xml.slice(0, -30)],
    'to nothing': [9, () => ''],
    'by a web page': [9, () => '<html><body>Welcome</body></html>'],
    'without IsTruncated': [1, xml => xml.replace(/<IsTruncated>.*\n.*/, '')],
    'without a token': [1, xml => xml.replace(/<NextContinuationToken>.*/, '')],
    'with a token that repeats': [
      1,
      xml =>
        xml.replace(
          'false</IsTruncated>',
          'true</IsTruncated>' + '<NextContinuationToken>1/a+b=&amp;&lt;&apos;1</NextContinuationToken>',
        ),
    ],
  }
  for (const [how, [pageKeys, edit]] of Object.entries(edits)) {
    server.pageKeys = pageKeys
    server.fault = (_seen, { status, body }) => ({ status, body: edit(String(body)) })
    await t.rejects(newestBackup(storage), { code: 'StorageRefused', message: /cannot list .*cut short/ }, how)
  }
})

await t.test('temporary failures are retried', async t => {
  const faults: readonly Fault[] = [
    () => errorReply(503, 'SlowDown'),
    () => errorReply(500, 'InternalError'),
    () => errorReply(400, 'RequestTimeout'),
    () => errorReply(409, 'OperationAborted'),
    () => errorReply(409, 'ConditionalRequestConflict'),
    () => errorReply(400, 'IncompleteBody'),
    () => errorReply(400, 'BadDigest'),
    () => errorReply(400, 'KMS.ThrottlingException'),
    () => errorReply(307, 'TemporaryRedirect'),
    () => ({ status: 408, body: '' }),
    () => ({ status: 502, body: '<html>Bad Gateway' }),
    () => ({ status: 429, body: '' }),
    (_seen, _usual, response) => {
      response.destroy()
    },
    cutConnection,
    ...(isLong ? [stalls['before the headers']!, stalls['in the body']!] : []),
  ]
  const patient = await open(undefined, 30_000)
  for (const fault of faults) {
    server.objects.clear()
    const results: unknown[] = []
    for (const request of Object.values(requests)) {
      server.fault = once(fault)
      results.push(await request(patient))
    }
    t.ok(bytes.equals(results[1] as Buffer))
    t.same(results[2], ['a'])
  }
})

await t.test('an error in the body of a 200 response is retried, unless it is a refusal', async t => {
  const error = String(errorReply(200, 'InternalError').body)
  const bodies = [
    error,
    `${error}\n`,
    `\n  \n${error}`,
    `<ListBucketResult><Name>b</Name>${error.replace(/^.*\n/, '')}`,
  ]
  for (const body of bodies) {
    // The response bypasses the server's own handling, which would store an object for any status 200.
    const fault: Fault = (_seen, _usual, response) => void response.writeHead(200).end(body)
    server.fault = once(fault)
    await storage.write('a/<Error>', Buffer.from(error))
    t.equal(String(await storage.read('a/<Error>')), error, 'an object may have any name and contents')
    server.fault = once(fault)
    t.same([...(await storage.sizes('a')).values()], [error.length])
    server.fault = once(fault)
    await storage.delete(['a/<Error>'])
    t.equal(server.objects.size, 0)
  }
  server.fault = () => errorReply(200, 'AccessDenied')
  await t.rejects(storage.folders(), { code: 'StorageRefused', message: /AccessDenied/ })
})

await t.test("a refusal is reported at once, with the server's reason", async t => {
  // The shared server may still receive a request that another test has given up.
  const server = await S3Server.start()
  t.teardown(() => {
    server.close()
  })
  const storage = await openStorage('s3://backups/karst', { environment: server.environment, retryMs: 60_000 })
  for (const [status, code] of [
    [403, 'AccessDenied'],
    [403, 'SignatureDoesNotMatch'],
    [301, 'PermanentRedirect'],
    [404, 'NoSuchBucket'],
  ] as const) {
    server.fault = () => errorReply(status, code, 'a < b & c.')
    const advice = status === 301 ? 'The bucket is in the region eu-test-1' : 'Check the bucket'
    for (const request of Object.values(requests)) {
      await t.rejects(request(storage), {
        code: 'StorageRefused',
        message: `HTTP ${status} ${code} a < b & c. ${advice}`,
      })
    }
  }
  t.equal(server.seen.length, 12 + 2, 'and a write that is forbidden is tried with a condition, and reads the object')
  server.fault = () => ({ status: 404, body: '<html>Not Found</html>' })
  await t.rejects(
    storage.read('a/file'),
    { code: 'StorageRefused', message: /HTTP 404/ },
    'only NoSuchKey means that a file is absent',
  )
})

await t.test('a retry waits for the time of Retry-After, within the time limit', async t => {
  const slowDown =
    (seconds: number): Fault =>
    () => ({ ...errorReply(503, 'SlowDown'), headers: { 'retry-after': `${seconds}` } })
  server.fault = once(slowDown(1))
  const startMs = performance.now()
  await storage.folders()
  t.ok(performance.now() - startMs >= 900)
  server.fault = slowDown(3_600)
  await t.rejects((await open('s3://backups/hasty', 300)).folders(), { code: 'StorageUnavailable' })
  t.ok(server.seen.filter(({ key }) => key === 'hasty/').length <= 1)
})

await t.test('a bucket that refuses to replace an object takes a write whose first response was lost', async t => {
  server.isLocked = () => true
  for (const [name, on] of Object.entries({
    plain: storage,
    encrypted: new EncryptedStorage(storage, randomBytes(32)),
  })) {
    server.fault = once((seen, _usual, response) => {
      server.store(seen.key, seen.body)
      response.destroy()
    })
    await on.write(name, bytes)
    await t.resolves(on.write(name, bytes), 'and one of a resumed command')
    for (const other of [bytes.subarray(1), bytes.subarray(0, -1), Buffer.concat([bytes, bytes])])
      await t.rejects(on.write(name, other), { code: 'StorageRefused', message: /AccessDenied/ })
    t.same([bytes.equals((await on.read(name))!), server.versions.get(`karst/${name}`)], [true, 1])
  }
})

await t.test('a new object replaces no other, and is written without the condition if the server lacks it', async t => {
  const s3 = (await open()) as S3Storage
  const create = (path: string, text: string): Promise<void> => s3.write(path, Buffer.from(text), undefined, true)
  for (const text of ['one', 'one']) await create('new', text)
  await t.rejects(create('new', 'two'), /HTTP 412/)
  t.same([String(await s3.read('new')), server.versions.get('karst/new')], ['one', 1])
  server.fault = once(() => errorReply(400, 'ExpiredToken'))
  await t.rejects(create('new', 'two'), /ExpiredToken/)
  server.fault = () => errorReply(400, 'InvalidRequest')
  await t.rejects(create('new', 'two'), /InvalidRequest/)
  server.fault = undefined
  await t.rejects(create('new', 'two'), /HTTP 412/, 'a failed write without the condition proves nothing')
  for (const [status, code] of [
    [400, 'NotImplemented'],
    [400, 'InvalidArgument'],
    [400, 'InvalidRequest'],
    [501, 'NotImplemented'],
  ] as const) {
    const other = (await open()) as S3Storage
    const before = server.seen.length
    server.fault = ({ request }, usual) => (request.headers['if-none-match'] ? errorReply(status, code) : usual)
    for (const name of ['a', 'b']) await other.write(`${status}${code}${name}`, Buffer.from('one'), undefined, true)
    t.same([server.seen.length - before, String(await s3.read(`${status}${code}a`))], [3, 'one'])
  }
})

await t.test('objects are deleted 1,000 at a time, or singly if the server cannot, and locked ones stay', async t => {
  const deleteAll = async (count: number): Promise<unknown[]> => {
    const paths = Array.from({ length: count }, (_, at) => `a&b/${at}`)
    for (const path of paths) server.objects.set(`karst/${path}`, bytes)
    const refused = [] as string[]
    const before = server.seen.length
    await (await open()).delete(paths, ({ message }) => refused.push(message))
    const requests = server.seen.slice(before).filter(({ action }) => action.startsWith('delete'))
    return [[...server.objects.keys()], refused.length, requests.length]
  }
  server.isLocked = key => key.endsWith('/7')
  t.same(await deleteAll(1_002), [['karst/a&b/7'], 1, 2])
  await t.rejects(storage.delete(['a&b/6', 'a&b/7']), { code: 'StorageRefused', message: /a&b\/7: AccessDenied/ })
  server.fault = once((_seen, { body }) => ({
    status: 200,
    body: String(body).replace(/<Deleted>(.*?)<\/Deleted>/, '<Error>$1<Code>InternalError</Code></Error>'),
  }))
  t.same(await deleteAll(10), [['karst/a&b/7'], 1, 2])
  server.fault = once(() => errorReply(501, 'NotImplemented'))
  t.same(await deleteAll(10), [['karst/a&b/7'], 1, 11])
})

await t.test('the time limit covers a request with all its attempts', async t => {
  const hasty = await open(undefined, 100)
  const unavailable = {
    code: 'StorageUnavailable',
    message: /S3 at http:\S+ is unavailable \(no response within 100 ms\)/,
  }
  for (const [where, fault] of Object.entries(stalls)) {
    server.fault = fault
    await Promise.all(Object.values(requests).map(request => t.rejects(request(hasty), unavailable, where)))
  }
  server.fault = () => errorReply(503, 'SlowDown')
  await t.rejects(hasty.folders(), { code: 'StorageUnavailable', message: /HTTP 503 SlowDown|no response within/ })
  const options = { bucket, prefix: '', endpoint: server.endpoint, region: 'eu-test-1', retryMs: 100 }
  await t.rejects(
    new S3Storage({ ...options, credentials: () => new Promise(() => {}) }).folders(),
    unavailable,
    'and its credentials',
  )
  const failing = (): Promise<never> =>
    Promise.reject(Object.assign(new Error('expired'), { name: 'CredentialsProviderError' }))
  await t.rejects(new S3Storage({ ...options, retryMs: 60_000, credentials: failing }).folders(), {
    code: 'InvalidLocation',
    message: /no S3 credentials \(expired\)/,
  })
})

await t.test('a location that cannot work is refused when it is opened', async t => {
  for (const location of ['s3://backups/./x', 's3://backups/a/../x', 's3://backups/..', 's3://', 'gs://a/b']) {
    await t.rejects(open(location), { code: 'InvalidLocation' }, location.slice(0, 30))
  }
  for (const wrong of [{ AWS_SECRET_ACCESS_KEY: '' }, { AWS_ENDPOINT_URL_S3: `${server.endpoint}/?a` }]) {
    await t.rejects(openStorage('s3://backups', { environment: { ...environment, ...wrong }, retryMs: 1 }), {
      code: 'InvalidLocation',
    })
  }
})

await t.test('the command takes credentials from a profile, and exits at its time limit', async t => {
  const file = join(t.testdir(), 'credentials')
  writeFileSync(file, '[backup]\naws_access_key_id = profile-key\naws_secret_access_key = secret\n')
  const env = { ...process.env, AWS_SHARED_CREDENTIALS_FILE: file, AWS_PROFILE: 'backup' }
  const args = ['backup', 'list', 's3://backups/karst', '--s3-endpoint', server.endpoint, '--s3-region', 'eu-test-2']
  t.same(await karst(args, { env }), { code: 0, out: 'no backups in s3://backups/karst/\n', err: '' })
  // A request that an earlier test has given up may arrive late.
  t.match(
    server.seen.map(({ request }) => request.headers.authorization).join(),
    /Credential=profile-key\/\d+\/eu-test-2\//,
  )
  server.fault = stalls['in a body that trickles']
  t.match(await karst([...args, '--timeout', '500ms'], { env }), { code: 1, err: /no response within 500 ms/ })
})

await t.test('the stores get the region that was given with an endpoint', async t => {
  for (const region of ['eu-test-1', 'dc_1', 'fips-1']) {
    const storage = await openStorage('s3://backups', { environment, s3Region: region, retryMs: 1_000 })
    t.equal((await storage.location!())?.s3?.region, region)
  }
})

await t.test("a profile's role is assumed in the region that was given with an endpoint", async t => {
  const file = join(t.testdir(), 'config')
  writeFileSync(
    file,
    '[profile base]\naws_access_key_id = base-key\naws_secret_access_key = secret\n' +
      '[profile role]\nrole_arn = arn:aws-cn:iam::123456789012:role/backup\nsource_profile = base\n',
  )
  // The test's server also stands in for STS, and refuses the role.
  const env = { ...process.env, AWS_CONFIG_FILE: file, AWS_PROFILE: 'role', AWS_ENDPOINT_URL_STS: server.endpoint }
  const args = ['backup', 'list', 's3://backups/karst', '--s3-endpoint', server.endpoint, '--s3-region', 'cn-north-1']
  t.hasStrict(await karst(args, { env }), { code: 1 })
  t.match(
    server.seen.map(({ request }) => request.headers.authorization).join(),
    /Credential=base-key\/\d+\/cn-north-1\/sts\//,
  )
})
