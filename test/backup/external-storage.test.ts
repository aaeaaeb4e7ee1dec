import { execFileSync } from 'node:child_process'
import {
  existsSync,
  linkSync,
  mkdirSync,
  readdirSync,
  readFileSync,
  realpathSync,
  renameSync,
  rmSync,
  symlinkSync,
  writeFileSync,
} from 'node:fs'
import fs, { open, type FileHandle } from 'node:fs/promises'
import { syncBuiltinESMExports } from 'node:module'
import { dirname, join } from 'node:path'
import { inspect } from 'node:util'
import t from 'tap'
import { iterationBytesMax, loopShare } from '../../src/backup/external/loop-share.js'
import type { S3Location } from '../../src/meta/files/external-storage.js'
import { Identity, type Role } from '../../src/common/roles.js'
import { openBackend } from '../../src/gateway/backup/locations.js'
import type { ExternalStorage, ExternalStorages } from '../../src/kvproto/backup/storage.js'
import type { StorageBackend } from '../../src/kvproto/generated/backup.js'
import { loadConfig } from '../../src/config/load.js'
import { storeSchema } from '../../src/config/store-schema.js'
import { storeStorages } from '../../src/backup/external/store-storages.js'
import { patienceMs, waitFor } from '../../src/verify/waiting.js'
import { bucket, errorReply, isolateProcess, S3Server } from './s3-server.js'

isolateProcess()
const { signal } = new AbortController()
const settings = { allowedLocations: [], usesNodeCredentials: false, ownFiles: [] }
const bytes = Buffer.from('rows')
const denied = { name: 'ExternalStorageError', code: 'denied' }
const invalid = { name: 'ExternalStorageError', code: 'invalid' }

function treeOf(root: string, files: readonly string[]): (path: string) => string {
  for (const path of files.map(file => join(root, file))) {
    mkdirSync(dirname(path), { recursive: true })
    writeFileSync(path, 'private')
  }
  return path => join(root, path)
}

function patchFs(replacements: object): void {
  Object.assign(fs, replacements)
  syncBuiltinESMExports()
}

const inDirectory = (storages: ExternalStorages, path: string): Promise<ExternalStorage> =>
  storages.open({ kind: 'directory', path })

await t.test('a write that is cancelled during its sync leaves the file of that name as it is', async t => {
  const root = realpathSync(t.testdir({ 'a.sst': 'newer' }))
  const storages = storeStorages(settings, undefined, () => [])
  const storage = await inDirectory(storages, root)
  const controller = new AbortController()
  const handle = await open(root)
  await handle.close()
  t.capture(Object.getPrototypeOf(handle) as FileHandle, 'sync', () => {
    controller.abort()
    return Promise.resolve()
  })
  await t.rejects(storage.write('a.sst', bytes, controller.signal))
  t.same([readdirSync(root), readFileSync(join(root, 'a.sst'), 'utf8')], [['a.sst'], 'newer'])
})

await t.test('a file that is replaced or deleted just after it was opened is read whole', async t => {
  const at = treeOf(realpathSync(t.testdir()), ['backups/a.sst', 'backups/new.sst', 'secret.sst'])
  const storages = storeStorages({ ...settings, allowedLocations: [at('backups')] }, undefined, () => [])
  const storage = await inDirectory(storages, at('backups'))
  const realOpen = fs.open
  t.teardown(() => patchFs({ open: realOpen }))
  const readDuring = async (after: () => void, before = (): void => {}): Promise<string> => {
    patchFs({
      open: async (...args: Parameters<typeof open>) => {
        before()
        const handle = await realOpen(...args)
        after()
        return handle
      },
    })
    return Buffer.from(await storage.read('a.sst', 100, signal)).toString()
  }
  writeFileSync(at('backups/new.sst'), 'newer')
  t.equal(await readDuring(() => renameSync(at('backups/new.sst'), at('backups/a.sst'))), 'private')
  t.equal(await readDuring(() => rmSync(at('backups/a.sst'))), 'newer')

  writeFileSync(at('backups/a.sst'), 'rows')
  const swapInLink = (): void => {
    rmSync(at('backups/a.sst'))
    symlinkSync(at('secret.sst'), at('backups/a.sst'))
  }
  await t.rejects(
    readDuring(() => rmSync(at('secret.sst')), swapInLink),
    { code: 'failed', message: /was moved while it was opened/ },
    'unless a link has led to another file, which can no longer be checked',
  )
})

await t.test('a confirmed write takes effect in the directory that was read, or in none', async t => {
  const at = treeOf(realpathSync(t.testdir()), ['backups/own.sst', 'copy/other.sst'])
  const storages = storeStorages(settings, undefined, () => [])
  const storage = await inDirectory(storages, at('backups'))
  const refusal = new RangeError('not the location')
  const refused = storage.write('a.sst', bytes, signal, () => Promise.reject(refusal))
  t.equal(await refused.catch((error: unknown) => error), refusal)
  t.same(readdirSync(at('backups')), ['own.sst'])

  await storage.write('a.sst', bytes, signal, async here => {
    renameSync(at('backups'), at('moved'))
    renameSync(at('copy'), at('backups'))
    t.same(await here.read('own.sst', 9, signal), Buffer.from('private'))
    await t.rejects(here.read('other.sst', 9, signal), { code: 'missing', message: /backups\/other.sst/ })
    await t.rejects(here.read('../backups/other.sst', 9, signal), invalid)
  })
  t.same([readdirSync(at('moved')), readdirSync(at('backups'))], [['a.sst', 'own.sst'], ['other.sst']])

  const rolledBack = storage.write('a.sst', bytes, signal, () => {
    for (const name of readdirSync(at('backups'))) if (name !== 'other.sst') rmSync(at(`backups/${name}`))
    return Promise.resolve()
  })
  await t.rejects(rolledBack, { code: 'missing' })
  t.same(readdirSync(at('backups')), ['other.sst'])
})

await t.test('a store reads the records of `br log truncate`, and cannot write them', async t => {
  const names = ['v1_stream_trancate_safepoint.txt', 'v1/migrations/BASE']
  const storages = storeStorages(settings, undefined, () => [])
  const storage = await inDirectory(storages, treeOf(realpathSync(t.testdir()), names)('.'))
  for (const name of names) {
    t.same(await storage.read(name, 9, signal), Buffer.from('private'))
    await t.rejects(storage.write(name, bytes, signal), invalid)
  }
})

await t.test('a download waits for its turn on the event loop', async t => {
  const at = treeOf(realpathSync(t.testdir()), ['backups/a.sst'])
  const storage = await inDirectory(
    storeStorages(settings, undefined, () => []),
    at('backups'),
  )
  let ahead = 5_000
  const pace = (): undefined => {
    for (let count = ahead; count > 0; count--) void loopShare(iterationBytesMax).then(() => ahead--)
  }
  await storage.download('a.sst', at('copy'), { signal, bytesMax: 1 << 20, pace })
  t.equal(ahead, 0)
})

await t.test('a directory', async t => {
  const at = treeOf(realpathSync(t.testdir()), ['backups/other.txt'])
  const storages = storeStorages(settings, undefined, () => [])
  const storage = await inDirectory(storages, at('backups'))
  await storage.write('4/a.sst', bytes, signal)
  t.same(readdirSync(at('backups/4')), ['a.sst'])
  t.same(await storage.read('4/a.sst', 4, signal), bytes)
  let paced = 0
  t.equal(
    await storage.download('4/a.sst', at('copy'), { signal, bytesMax: 4, pace: count => void (paced += count) }),
    4,
  )
  t.same([readFileSync(at('copy')), paced], [bytes, 4])
  await t.rejects(storage.download('4/a.sst', at('copy'), { signal, bytesMax: 3 }), {
    ...invalid,
    message: /limit of 3 bytes/,
  })
  t.notOk(existsSync(at('copy')), 'a failed download leaves no file')
  await t.rejects(storage.read('4/b.sst', 4, signal), { code: 'missing', message: /backups\/4\/b.sst/ })
  await t.rejects(inDirectory(storages, at('unmounted')), {
    code: 'missing',
    message: /Every store needs the same directory/,
  })
  await t.rejects(inDirectory(storages, 'relative'), invalid)
  execFileSync('mkfifo', [at('backups/pipe.sst')])
  await t.rejects(storage.read('pipe.sst', 4, signal), { ...invalid, message: /not a regular file/ })
  for (const name of [
    '../a.sst',
    '4/../../a.sst',
    '/a.sst',
    './a.sst',
    '4//a.sst',
    'other.txt',
    '',
    'a\0.sst',
    `${'a'.repeat(600)}.sst`,
  ]) {
    await t.rejects(storage.write(name, bytes, signal), invalid, `write ${JSON.stringify(name.substring(0, 20))}`)
    await t.rejects(storage.read(name, 9, signal), invalid)
  }
})

await t.test('no path leads to the data or configuration of a node', async t => {
  const folders = ['own', 'own/db', 'moved', 'node', 'node/store-2/db', 'pd', 'other/db', 'log', 'rocksdb']
  const at = treeOf(realpathSync(t.testdir()), [
    ...folders.map(folder => `${folder}/1.sst`),
    'node/NODE.json',
    'pd/PD.json',
    'other/STORE.json',
    'log/SECRET-KEY.seg',
    'rocksdb/CURRENT',
    'rocksdb/IDENTITY',
    'etc/key.pem',
    'backups/1.sst',
  ])
  symlinkSync(at('moved'), at('own/raft'))
  const storages = storeStorages({ ...settings, ownFiles: ['', at('etc/key.pem')] }, at('own'), () => [])
  const backups = await inDirectory(storages, at('backups'))
  const above = await inDirectory(storages, at(''))
  for (const [index, folder] of folders.entries()) {
    const before = readdirSync(at(folder))
    symlinkSync(at(folder), at(`backups/to-${index}`))
    symlinkSync(at(`${folder}/1.sst`), at(`backups/to-${index}.sst`))
    for (const path of [at(folder), `${at('backups')}/../${folder}`, at(`backups/to-${index}`)])
      await t.rejects(inDirectory(storages, path), denied)
    await t.rejects(backups.read(`to-${index}.sst`, 9, signal), denied)
    for (const [storage, top] of [
      [backups, `to-${index}`],
      [above, folder],
    ] as const) {
      await t.rejects(storage.read(`${top}/1.sst`, 9, signal), denied)
      await t.rejects(storage.write(`${top}/new/1.sst`, bytes, signal), denied)
    }
    t.same(readdirSync(at(folder)), before, folder)
  }
  symlinkSync(at('etc/key.pem'), at('backups/soft.sst'))
  linkSync(at('etc/key.pem'), at('backups/hard.sst'))
  for (const name of ['soft.sst', 'hard.sst']) {
    await t.rejects(backups.read(name, 9, signal), denied)
    await t.rejects(backups.write(name, bytes, signal), denied)
  }
  t.equal(String(await backups.read('1.sst', 9, signal)), 'private')
})

// A log backup keeps its location open for months. A rename gives a new file the inode of an old one, as the file system does by chance.
await t.test('an open location may use the inodes of files and folders that a node has given up', async t => {
  const at = treeOf(realpathSync(t.testdir()), ['own/db/1.sst', 'etc/master.key', 'etc/cert.pem', 'moved/1.sst'])
  treeOf(at('backups'), ['node/STORE.json', 'node/1.sst'])
  symlinkSync(at('moved'), at('own/raft'))
  t.capture(performance, 'now', () => 0)
  const ownFiles = [at('etc/master.key'), at('etc/cert.pem')]
  const storages = storeStorages({ ...settings, ownFiles }, at('own'), () => [])
  const changes = {
    'node/1.sst': () => rmSync(at('backups/node/STORE.json')),
    'deleted.sst': () => renameSync(at('etc/master.key'), at('backups/deleted.sst')),
    'replaced.sst': () => {
      renameSync(at('etc/cert.pem'), at('backups/replaced.sst'))
      writeFileSync(at('etc/cert.pem'), 'renewed')
    },
    'moved/1.sst': () => renameSync(at('moved'), at('backups/moved')),
  }
  const storage = await inDirectory(storages, at('backups'))
  await t.rejects(storage.read('node/1.sst', 9, signal), denied)
  for (const [name, change] of Object.entries(changes)) {
    change()
    await t.resolves(storage.read(name, 9, signal), `read ${name}`)
    await t.resolves(storage.write(name, bytes, signal), `write ${name}`)
  }
})

await t.test('an open location refuses files and folders that have become those of a node', async t => {
  const at = treeOf(realpathSync(t.testdir()), ['etc/next.key', 'backups/later/1.sst'])
  linkSync(at('etc/next.key'), at('backups/key.sst'))
  const live = { ...settings, ownFiles: [] as string[] }
  const storages = storeStorages(live, undefined, () => [])
  const changes = {
    'key.sst': () => (live.ownFiles = [at('etc/next.key')]),
    'later/1.sst': () => writeFileSync(at('backups/later/STORE.json'), ''),
  }
  for (const [name, change] of Object.entries(changes)) {
    const storage = await inDirectory(storages, at('backups'))
    await t.resolves(storage.read(name, 9, signal), name)
    change()
    const refusal = (): Promise<unknown> =>
      storage.read(name, 9, signal).then(
        () => undefined,
        (error: unknown) => error,
      )
    t.match(await waitFor(`the refusal of ${name}`, patienceMs, refusal, 50), denied)
  }
})

await t.test('an open location goes on while the mount of the keys hangs, or the data folder is away', async t => {
  const at = treeOf(realpathSync(t.testdir()), ['own/db/1.sst', 'keys/master.key', 'keys/cert.pem', 'backups/1.sst'])
  let nowMs = 0
  t.capture(performance, 'now', () => nowMs)
  const ownFiles = [at('keys/master.key'), at('keys/cert.pem')]
  const storages = storeStorages({ ...settings, ownFiles }, at('own'), () => [])
  const storage = await inDirectory(storages, at('backups'))
  const use = async (): Promise<void> => {
    nowMs += 60_000
    await Promise.all([storage.read('1.sst', 9, signal), storage.write('2.sst', bytes, signal)])
  }
  renameSync(at('own'), at('away'))
  await t.resolves(use())
  await t.rejects(
    inDirectory(storages, at('backups')),
    { code: 'failed', message: /data folder/ },
    'is no missing file',
  )
  renameSync(at('away'), at('own'))

  const { stat } = fs
  let hung = 0
  const hangingStat = (...args: Parameters<typeof stat>): Promise<unknown> =>
    ownFiles.includes(args[0] as string) ? new Promise(() => hung++) : stat(...args)
  patchFs({ stat: hangingStat })
  t.teardown(() => patchFs({ stat }))
  while (hung === 0) await use()
  for (let round = 0; round < 5; round++) await use()
  t.equal(hung, 1, 'one thread waits')
})

await t.test('S3', async t => {
  const server = await S3Server.start()
  t.teardown(() => {
    server.close()
  })
  const secrets = { accessKey: 'key-4711', secretAccessKey: 'secret-4711', sessionToken: 'token-4711' }
  const location: S3Location = {
    kind: 's3',
    bucket,
    prefix: 'a/b',
    endpoint: server.endpoint,
    region: 'eu-test-1',
    isPathStyle: true,
    ...secrets,
    storageClass: 'STANDARD_IA',
    sse: 'AES256',
    sseKmsKeyId: '',
    acl: '',
  }
  const storages = storeStorages(settings, undefined, () => [])
  const storage = await storages.open(location)
  t.teardown(() => {
    storage.close()
  })
  const large = Buffer.alloc(600_000, 'abcdefg')
  await storage.write('4/a.sst', large, signal)
  t.ok(server.objects.get('a/b/4/a.sst')?.equals(large))
  t.match(server.seen[0]!.request.headers, {
    'x-amz-storage-class': 'STANDARD_IA',
    'x-amz-server-side-encryption': 'AES256',
    'x-amz-acl': undefined,
    via: '1.1 karst',
    authorization: /key-4711\/\d+\/eu-test-1/,
  })

  const copy = join(t.testdir(), 'copy')
  server.fault = (_seen, _usual, response) => {
    server.fault = undefined
    response
      .writeHead(200, { 'content-length': large.length })
      .write(large.subarray(0, 100_000), () => response.destroy())
  }
  t.equal(await storage.download('4/a.sst', copy, { signal, bytesMax: 1 << 20 }), large.length)
  t.ok(readFileSync(copy).equals(large), 'a broken download starts again')
  await t.rejects(storage.read('4/a.sst', 9, signal), { ...invalid, message: /limit of 9 bytes/ })
  await t.rejects(storage.read('4/b.sst', 9, signal), { code: 'missing' })

  server.fault = ({ request }) =>
    errorReply(403, 'AccessDenied', `${JSON.stringify(request.headers)} ${secrets.secretAccessKey}`)
  const refused: unknown = await storage.write('4/b.sst', bytes, signal).catch((error: unknown) => error)
  t.match(refused, { ...denied, message: /HTTP 403 AccessDenied/ })
  t.notMatch(inspect(refused, { depth: 9 }), /(key|secret|token)-4711/)

  server.fault = () => errorReply(403, 'AccessDenied', 'long'.repeat(1_000))
  await t.rejects(storage.read('4/a.sst', 9, signal), { ...denied, message: /^.{1,800}$/ })
  for (const [status, request] of [
    [400, () => storage.read('4/a.sst', 9, signal)],
    [200, () => storage.write('4/a.sst', bytes, signal)],
  ] as const) {
    server.fault = () => ({ status, body: Buffer.alloc(9 << 20, ' ') })
    await t.rejects(Promise.all([request()]), { message: /more than 8388608 bytes/ })
  }

  const controller = new AbortController()
  server.fault = () => {
    controller.abort()
  }
  await t.rejects(storage.read('4/a.sst', 9, controller.signal), { message: /cancelled/ })

  const requests = server.seen.length
  await t.rejects(storages.open({ ...location, accessKey: '', secretAccessKey: '' }), {
    ...denied,
    message: /backup.use-node-credentials/,
  })
  const withUser = server.endpoint.replace('//', '//me:secret-4711@')
  for (const change of [
    { endpoint: withUser },
    { prefix: 'a/../c' },
    { bucket: 'a/b' },
    { region: 'a.b/' },
    { accessKey: '' },
  ]) {
    await t.rejects(storages.open({ ...location, ...change }), { ...invalid, message: /^(?!.*4711)/ })
  }
  t.equal(server.seen.length, requests)

  const at = treeOf(realpathSync(t.testdirName), ['allowed/1.sst', 'allowed-not/1.sst'])
  const restricted = storeStorages(
    { ...settings, allowedLocations: [at('allowed'), `${server.endpoint}/${bucket}/a`] },
    undefined,
    () => [],
  )
  const outside = { ...denied, message: /outside backup.allowed-locations/ }
  ;(await restricted.open(location)).close()
  for (const change of [
    { prefix: 'ab' },
    { prefix: '' },
    { bucket: 'other' },
    { endpoint: `${server.endpoint}/other` },
  ]) {
    await t.rejects(restricted.open({ ...location, ...change }), outside)
  }
  const inHostName = { ...location, endpoint: `${server.endpoint}/${bucket}/a`, bucket: 'other', isPathStyle: false }
  await t.rejects(restricted.open(inHostName), { ...invalid, message: /path-style/ })
  symlinkSync(at('allowed-not'), at('allowed/out'))
  const allowed = await inDirectory(restricted, at('allowed'))
  await allowed.write('4/a.sst', bytes, signal)
  await t.rejects(allowed.read('out/1.sst', 9, signal), outside)
  await t.rejects(allowed.write('out/2.sst', bytes, signal), outside)
  await t.rejects(inDirectory(restricted, at('allowed-not')), outside)
})

await t.test('backup.allowed-locations is validated', async t => {
  const isValid = (entry: string): boolean =>
    loadConfig(storeSchema, { flags: {}, keys: { 'backup.allowed-locations': [entry] } }).ok
  t.same(
    ['/backups', 's3://bucket', 's3://bucket/a/', 'https://s3.example:9000/bucket/a'].filter(entry => !isValid(entry)),
    [],
  )
  t.same(
    [
      'backups',
      's3://',
      'gcs://bucket',
      'https://s3.example',
      'https://a:b@s3.example/bucket',
      's3://bucket?a=b',
    ].filter(isValid),
    [],
  )
})

await t.test('who may name a location', async t => {
  const storages = storeStorages(settings, undefined, () => ['192.0.2.0/28'])
  const open = (
    remote: string,
    { role, header }: { role?: Role; header?: string } = {},
    backend: object = { noop: {} },
  ): Promise<string> =>
    openBackend(
      storages,
      {
        remote,
        identity: role && new Identity('name', role, () => {}),
        metadata: name => (name === header ? '1' : undefined),
      },
      backend as StorageBackend,
    ).then(
      () => 'opened',
      (error: Error) => error.message,
    )
  for (const remote of ['127.0.0.1:9', '::1:9', '192.0.2.7:9', '::ffff:192.0.2.7:9']) {
    t.equal(await open(remote), 'opened', remote)
    t.match(await open(remote, { header: 'via' }), /a forwarded call cannot/)
    t.match(await open(remote, { role: 'read-write' }), /needs the role admin/)
  }
  t.match(await open('192.0.2.16:9'), /list it in security.tidb-hosts/)
  t.equal(await open('192.0.2.16:9', { role: 'admin' }), 'opened')
  t.match(await open('127.0.0.1:9', {}, { gcs: {} }), /karst does not support GCS/)
  t.match(await open('127.0.0.1:9', {}, {}), /karst does not support this kind of storage/)
  t.match(await open('127.0.0.1:9', {}, { s3: { roleArn: 'role' } }), /does not assume S3 roles/)
})
