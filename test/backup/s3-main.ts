/** `npm run test:s3`: `karst backup` against SeaweedFS on loopback. KARST_WEED names its program; otherwise micromamba installs it. */
import assert from 'node:assert/strict'
import { execFileSync, spawn } from 'node:child_process'
import { randomBytes } from 'node:crypto'
import { once } from 'node:events'
import { existsSync, mkdtempSync, rmSync, writeFileSync } from 'node:fs'
import { homedir, tmpdir } from 'node:os'
import { join } from 'node:path'
import { CreateBucketCommand, DeleteObjectCommand, PutObjectCommand, S3Client } from '@aws-sdk/client-s3'
import { chainOf } from '../../src/backup/catalog.js'
import { dataName } from '../../src/backup/format.js'
import { openStorage } from '../../src/backup/storage/open.js'
import { startCluster } from '../../src/server/cluster.js'
import { loopbackPorts } from '../../src/server/network/loopback-ports.js'
import { patienceMs, waitFor } from '../../src/verify/waiting.js'
import { karst } from '../cli/kit.js'
import type { Run } from '../cli/kit.js'
import { checksumOf } from './kit.js'
import { isolateProcess } from './s3-server.js'

function weedProgram(): string {
  const prefix = join(homedir(), '.cache', 'karst', 'seaweedfs')
  const program = process.env['KARST_WEED'] ?? join(prefix, 'bin', 'weed')
  if (!existsSync(program)) execFileSync('micromamba', ['create', '-q', '-y', '-p', prefix, '-c', 'conda-forge', 'seaweedfs'], { stdio: 'inherit' })
  return program
}

isolateProcess()
const folder = mkdtempSync(join(tmpdir(), 'karst-s3-'))
const [accessKeyId, secretAccessKey] = ['test', randomBytes(16).toString('hex')]
const identities = [{ name: 'test', credentials: [{ accessKey: accessKeyId, secretKey: secretAccessKey }], actions: ['Admin', 'Read', 'Write', 'List'] }]
writeFileSync(join(folder, 's3.json'), JSON.stringify({ identities }))
const portFlags = ['s3', 'master', 'volume', 'filer'].flatMap(part => [`-${part}.port`, `-${part}.port.grpc`])
const ports = await loopbackPorts(portFlags.map(() => 0))
const endpoint = `http://127.0.0.1:${ports[0]}`
const region = 'us-east-1'
const environment = { AWS_ACCESS_KEY_ID: accessKeyId, AWS_SECRET_ACCESS_KEY: secretAccessKey, AWS_ENDPOINT_URL_S3: endpoint, AWS_REGION: region }
const s3 = new S3Client({
  endpoint, region, credentials: { accessKeyId, secretAccessKey }, forcePathStyle: true, maxAttempts: 1, requestChecksumCalculation: 'WHEN_REQUIRED',
})
const location = 's3://backups/a folder/karst+1'

let server: ReturnType<typeof spawn> | undefined
async function startServer(): Promise<void> {
  server = spawn(weedProgram(), [
    'server', '-s3', `-dir=${folder}`, '-ip=127.0.0.1', '-ip.bind=127.0.0.1', '-s3.ip.bind=127.0.0.1', '-master.telemetry=false',
    '-s3.port.iceberg=0', `-s3.config=${join(folder, 's3.json')}`, '-master.volumeSizeLimitMB=256', '-volume.max=32', '-volume.minFreeSpace=0',
    ...portFlags.map((flag, at) => `${flag}=${ports[at]}`),
  ], { cwd: folder, stdio: 'ignore' })
  await waitFor('SeaweedFS', patienceMs, async () => {
    await s3.send(new CreateBucketCommand({ Bucket: 'backups' })).catch(() => undefined)
    return await s3.send(new PutObjectCommand({ Bucket: 'backups', Key: 'ready', Body: randomBytes(1 << 20) })).catch(() => undefined)
  }, 500)
}

async function killServer(): Promise<void> { if (server?.kill('SIGKILL') === true) await once(server, 'exit') }

async function expectRun(code: number, text: RegExp, args: readonly string[], overrides = {}): Promise<Run> {
  const run = await karst(['backup', ...args], { env: { ...process.env, ...environment, ...overrides } })
  console.log(`$ karst backup ${args.join(' ')}\n${(run.out + run.err).trim()}`)
  assert.match(run.out + run.err, text)
  assert.equal(run.code, code)
  return run
}

const [source, target] = [await startCluster({ stores: 1 }), await startCluster({ stores: 1 })]
try {
  await startServer()
  const storage = await openStorage(location, { environment, retryMs: 10_000 })
  const [from, to] = [['--pd', source.pdAddresses.join()], ['--pd', target.pdAddresses.join()]]
  const client = source.client()
  for (let index = 0; index < 16; index++) await client.transact(txn => { txn.put(`key${index}`, randomBytes(1 << 20)) })
  await client.raw.put('raw', 'value', { ttlSeconds: 3_600 })
  await expectRun(1, /HTTP 403 SignatureDoesNotMatch/, ['list', location], { AWS_SECRET_ACCESS_KEY: 'wrong' })
  await expectRun(1, /NoSuchBucket/, ['list', 's3://absent'])
  await expectRun(2, /set AWS_ACCESS_KEY_ID/, ['list', location], { AWS_ACCESS_KEY_ID: '' })

  await Promise.all([
    expectRun(1, /S3 at .* is unavailable/, ['create', location, ...from, '--rate', '2MiB', '--timeout', '5s']),
    waitFor('the first data file', patienceMs, async () => {
      const [name] = await storage.folders()
      return name !== undefined && (await storage.sizes(`${name}/data`)).size > 0 || undefined
    }).then(killServer),
  ])
  await startServer()
  await expectRun(0, /incomplete/, ['list', location])
  await expectRun(0, /resumed and finished full backup/, ['create', location, ...from, '--hold', '1h'])
  await client.transact(txn => { txn.delete('key3') })
  await expectRun(0, /created incremental backup/, ['create', location, ...from, '--incremental'])
  await expectRun(0, /is intact/, ['verify', location])
  await expectRun(0, /restored backup/, ['restore', location, ...to])
  assert.equal(await checksumOf(target), await checksumOf(source))

  const { folder: full, manifest } = (await chainOf(storage, undefined))[0]!
  const path = `${full.name}/data/${dataName(manifest.files[0]!)}`
  await storage.write(path, (await storage.read(path))!.map((byte, at) => at === 99 ? byte ^ 1 : byte))
  await expectRun(1, /\.gz is damaged/, ['verify', location])
  await s3.send(new DeleteObjectCommand({ Bucket: 'backups', Key: `a folder/karst+1/${path}` }))
  await expectRun(0, /\.gz is missing/, ['list', location])
  for (let at = 0; at < 1_050; at += 50) await Promise.all(Array.from({ length: 50 }, (_, n) => storage.write(`many/${at + n}`, Buffer.of(1))))
  assert.equal((await storage.sizes('many')).size, 1_050, 'a listing of more than one page')
  console.log('ok')
} finally {
  await Promise.all([killServer(), source.close(), target.close()])
  rmSync(folder, { recursive: true, force: true })
}
