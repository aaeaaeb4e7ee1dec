/** A log, a prune and a restore on MinIO, in a bucket with versions. KARST_MINIO names its program; otherwise micromamba installs it. */
import assert from 'node:assert/strict'
import { spawn } from 'node:child_process'
import { randomBytes } from 'node:crypto'
import { once } from 'node:events'
import { join } from 'node:path'
import { CreateBucketCommand, ListObjectsV2Command, S3Client } from '@aws-sdk/client-s3'
import { listBackups } from '../../src/backup/catalog.js'
import { createContinuous, stopTask } from '../../src/backup/continuous.js'
import { prune } from '../../src/backup/prune.js'
import { openStorage } from '../../src/backup/storage/open.js'
import { loopbackPorts } from '../../src/runtime/network/loopback-ports.js'
import { startCluster } from '../../src/server/cluster.js'
import { patienceMs, waitFor } from '../../src/verify/waiting.js'
import { karst } from '../cli/kit.js'
import { checksumOf, onCluster } from './kit.js'
import { condaProgram } from './seaweed.js'

const bucket = 'versioned'
const location = 's3://versioned/karst'
const region = 'us-east-1'
const work = { concurrency: 2, bytesPerSecond: 0 }
const options = { ...work, isIncremental: false, holdMs: 0, karstVersion: 'test', usesNodeCredentials: false }

export async function checkMinio(folder: string): Promise<void> {
  const program = process.env['KARST_MINIO'] ?? condaProgram(['minio-server'], 'minio')
  const source = await startCluster({ stores: 1, dataDir: join(folder, 'minio-source') })
  const target = await startCluster({ stores: 1 })
  const address = `127.0.0.1:${(await loopbackPorts([0]))[0]}`
  const credentials = { accessKeyId: 'test', secretAccessKey: randomBytes(16).toString('hex') }
  const server = spawn(program, ['server', '--quiet', '--address', address, join(folder, 'minio')], {
    stdio: 'ignore',
    env: {
      HOME: folder,
      // Otherwise it asks its maker's server for a new release, and opens a console on every address.
      MINIO_UPDATE: 'off',
      MINIO_BROWSER: 'off',
      MINIO_ROOT_USER: credentials.accessKeyId,
      MINIO_ROOT_PASSWORD: credentials.secretAccessKey,
    },
  })
  const client = new S3Client({ endpoint: `http://${address}`, region, credentials, forcePathStyle: true })
  const environment = {
    AWS_ACCESS_KEY_ID: credentials.accessKeyId,
    AWS_SECRET_ACCESS_KEY: credentials.secretAccessKey,
    AWS_ENDPOINT_URL: `http://${address}`,
    AWS_REGION: region,
  }
  try {
    await waitFor('MinIO', patienceMs, () =>
      client.send(new CreateBucketCommand({ Bucket: bucket, ObjectLockEnabledForBucket: true })).catch(() => undefined),
    )
    const storage = await openStorage(location, { environment, retryMs: patienceMs })
    const names: string[] = []
    for (const key of ['one', 'two']) {
      names.push((await onCluster(source, link => createContinuous(link, storage, options))).name)
      await source.client().transact(txn => txn.put(key, 'value'))
    }
    await onCluster(source, stopTask)
    const pruned = async (): Promise<readonly string[]> =>
      (await prune(storage, { keepMs: 1, isDryRun: false })).backups
    assert.deepEqual([await pruned(), await pruned()], [[names[0]], []])
    const listed = await client.send(new ListObjectsV2Command({ Bucket: bucket, Prefix: 'karst/', Delimiter: '/' }))
    console.log(`MinIO lists ${listed.CommonPrefixes!.map(({ Prefix }) => Prefix).join(' ')} after pruning ${names[0]}`)
    assert.deepEqual(
      (await listBackups(storage)).map(({ name }) => name),
      [names[1]],
    )
    const { code, err } = await karst(
      ['backup', 'restore', location, '--to', 'latest', '--pd', target.pdAddresses.join()],
      { env: { ...process.env, ...environment } },
    )
    assert.equal(code, 0, err)
    assert.equal(await checksumOf(target), await checksumOf(source))
  } finally {
    client.destroy()
    await Promise.all([source.close(), target.close(), server.kill('SIGKILL') && once(server, 'exit')])
  }
}
