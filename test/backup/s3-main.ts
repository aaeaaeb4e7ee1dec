/** `npm run test:s3`: `karst backup` against SeaweedFS and MinIO on loopback. */
import assert from 'node:assert/strict'
import { randomBytes } from 'node:crypto'
import { mkdtempSync, rmSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { DeleteObjectCommand } from '@aws-sdk/client-s3'
import { chainOf } from '../../src/backup/catalog.js'
import { dataName } from '../../src/backup/format.js'
import { openStorage } from '../../src/backup/storage/open.js'
import { startCluster } from '../../src/server/cluster.js'
import { patienceMs, waitFor } from '../../src/verify/waiting.js'
import { karst, type Run } from '../cli/kit.js'
import { checksumOf } from './kit.js'
import { checkMinio } from './s3-minio.js'
import { checkProtectedBucket } from './s3-protected.js'
import { isolateProcess } from './s3-server.js'
import { Seaweed } from './seaweed.js'

isolateProcess()
const weed = await Seaweed.create()
const environment = weed.environmentOf(weed.credentials)
const location = 's3://backups/a folder/karst+1'

async function expectRun(code: number, text: RegExp, args: readonly string[], overrides = {}): Promise<Run> {
  const run = await karst(['backup', ...args], { env: { ...process.env, ...environment, ...overrides } })
  console.log(`$ karst backup ${args.join(' ')}\n${(run.out + run.err).trim()}`)
  assert.match(run.out + run.err, text)
  assert.equal(run.code, code)
  return run
}

const folder = mkdtempSync(join(tmpdir(), 'karst-s3-source-'))
const source = await startCluster({ stores: 1, dataDir: join(folder, 'source') })
const target = await startCluster({ stores: 1 })
try {
  await weed.start()
  const storage = await openStorage(location, { environment, retryMs: 10_000 })
  const from = ['--pd', source.pdAddresses.join()]
  const to = ['--pd', target.pdAddresses.join()]
  const client = source.client()
  for (let index = 0; index < 16; index++)
    await client.transact(txn => {
      txn.put(`key${index}`, randomBytes(1 << 20))
    })
  await client.raw.put('raw', 'value', { ttlSeconds: 3_600 })
  await expectRun(1, /HTTP 403 SignatureDoesNotMatch/, ['list', location], { AWS_SECRET_ACCESS_KEY: 'wrong' })
  await expectRun(1, /NoSuchBucket/, ['list', 's3://absent'])
  await expectRun(2, /set AWS_ACCESS_KEY_ID/, ['list', location], { AWS_ACCESS_KEY_ID: '' })

  await Promise.all([
    expectRun(1, /S3 at .* is unavailable/, ['create', location, ...from, '--rate', '2MiB', '--timeout', '5s']),
    waitFor('the first data file', patienceMs, async () => {
      const [name] = await storage.folders()
      return (name !== undefined && (await storage.sizes(`${name}/data`)).size > 0) || undefined
    }).then(() => weed.kill()),
  ])
  await weed.start()
  await expectRun(0, /incomplete/, ['list', location])
  await expectRun(0, /resumed and finished full backup/, ['create', location, ...from, '--hold', '1h'])
  await client.transact(txn => {
    txn.delete('key3')
  })
  await expectRun(0, /created incremental backup .*\n$/, ['create', location, ...from, '--incremental'])
  await expectRun(0, /is intact/, ['verify', location])
  await expectRun(0, /restored backup/, ['restore', location, ...to])
  assert.equal(await checksumOf(target), await checksumOf(source))

  const { folder: full, manifest } = (await chainOf(storage, undefined))[0]!
  const path = `${full.name}/data/${dataName(manifest.files[0]!)}`
  await storage.write(
    path,
    (await storage.read(path))!.map((byte, at) => (at === 99 ? byte ^ 1 : byte)),
  )
  await expectRun(1, /\.sst is damaged/, ['verify', location])
  await weed.client.send(new DeleteObjectCommand({ Bucket: 'backups', Key: `a folder/karst+1/${path}` }))
  await expectRun(0, /\.sst is missing/, ['list', location])
  for (let at = 0; at < 1_050; at += 50)
    await Promise.all(Array.from({ length: 50 }, (_, n) => storage.write(`many/${at + n}`, Buffer.of(1))))
  assert.equal((await storage.sizes('many')).size, 1_050, 'a listing of more than one page')
  await checkProtectedBucket(weed, folder)
  await checkMinio(folder)
  console.log('ok')
} finally {
  await Promise.all([weed.close(), source.close(), target.close()])
  rmSync(folder, { recursive: true, force: true })
}
