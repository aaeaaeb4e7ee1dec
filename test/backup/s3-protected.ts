/** The procedures of docs/operate/bucket.md on SeaweedFS, with the page's own commands. */
import assert from 'node:assert/strict'
import { join } from 'node:path'
import {
  DeleteObjectCommand,
  ListObjectVersionsCommand,
  PutBucketVersioningCommand,
  PutObjectCommand,
} from '@aws-sdk/client-s3'
import { openStorage } from '../../src/backup/storage/open.js'
import { startCluster } from '../../src/server/cluster.js'
import { patienceMs, waitFor } from '../../src/verify/waiting.js'
import { PageShell } from '../docs/page-shell.js'
import { checksumOf } from './kit.js'
import { condaProgram, type Seaweed } from './seaweed.js'

const page = 'operate/bucket.md'
const bucket = 'my-bucket'
const location = 's3://my-bucket/karst'

export async function checkProtectedBucket(weed: Seaweed, folder: string): Promise<void> {
  const source = await startCluster({ stores: 2, dataDir: join(folder, 'logged') })
  const target = await startCluster({ stores: 1 })
  const open = (name: string, credentials: Seaweed['credentials']): PageShell =>
    new PageShell({
      folder: join(folder, name),
      pd: source.pdAddresses.join(),
      names: { 'eu-west-1': weed.region },
      programs: Object.fromEntries(['aws', 'jq'].map(program => [program, condaProgram(['awscli', 'jq'], program)])),
      environment: weed.environmentOf(credentials),
    })
  const admin = open('admin', weed.credentials)
  const { AccessKey: created } = JSON.parse(
    await admin.run(
      'aws iam create-user --user-name karst > /dev/null; aws iam create-access-key --user-name karst --output json',
    ),
  ) as { AccessKey: { AccessKeyId: string; SecretAccessKey: string } }
  const userCredentials = { accessKeyId: created.AccessKeyId, secretAccessKey: created.SecretAccessKey }
  const user = open('user', userCredentials)
  const backup = async (words: string, text: RegExp): Promise<void> => {
    const output = await user.run(`karst backup ${words} && echo exit 0 || echo exit $?`)
    console.log(`$ karst backup ${words}\n${output.trim()}`)
    assert.match(output, text)
  }
  const put = (key: string): Promise<unknown> => source.client().transact(txn => txn.put(key, 'value'))
  const versions = async () => {
    const listed = await weed.client.send(new ListObjectVersionsCommand({ Bucket: bucket }))
    assert.equal(listed.IsTruncated, false)
    return listed.Versions!
  }
  try {
    await admin.block(page, 'Create it')
    await put('before the log')
    await backup(`create ${location} --continuous`, /the stores log every later transaction.*\nexit 0/)
    await put('between the bases')
    await backup(`create ${location} --continuous`, /created full backup.*\n.*\nexit 0/)
    await put('after the bases')
    await backup(`prune ${location} --keep 1ms --yes`, /deleted backup .*\ndeleted \d+ files in all\nexit 0/)
    await backup('status', /exit 0/)

    const written = await versions()
    assert.equal(new Set(written.map(({ Key }) => Key)).size, written.length, 'each object has one version')
    const { Key: key, VersionId: versionId } = written.find(({ Key }) => Key!.endsWith('.log'))!
    const destroy = new DeleteObjectCommand({ Bucket: bucket, Key: key, VersionId: versionId })
    await assert.rejects(weed.client.send(destroy), { name: 'AccessDenied' }, 'the lock holds for the administrator')
    const userClient = weed.clientOf(userCredentials)
    for (const forbidden of [
      () => userClient.send(destroy),
      () => userClient.send(new PutObjectCommand({ Bucket: bucket, Key: 'elsewhere', Body: 'a' })),
      () =>
        userClient.send(
          new PutBucketVersioningCommand({ Bucket: bucket, VersioningConfiguration: { Status: 'Enabled' } }),
        ),
    ])
      await assert.rejects(forbidden, { name: 'AccessDenied' })

    const since = new Date().toISOString().slice(0, 19)
    const storage = await openStorage(location, { environment: weed.environmentOf(userCredentials), retryMs: 10_000 })
    // A store may write one more file while the others are deleted.
    await waitFor('an empty location', patienceMs, async () => {
      const paths = (await versions()).flatMap(({ Key, IsLatest }) => (IsLatest ? Key!.slice('karst/'.length) : []))
      await storage.delete(paths)
      return paths.length === 0 || undefined
    })
    await put('while the files were gone')
    await backup('status', /is missing[^]*exit 1/)
    await backup(`restore ${location} --to latest --pd ${target.pdAddresses.join()}`, /exit 1/)

    const recovered = await admin.block(page, 'Recover deleted files', 0, { '2027-01-05T14:00': since })
    console.log(recovered.trim())
    assert.match(recovered, /log-\S+ is intact/)
    const overwritten = (await versions()).find(({ Key, IsLatest }) => IsLatest && Key!.endsWith('/manifest.json'))!
      .Key!
    await storage.write(overwritten.slice('karst/'.length), Buffer.from('overwritten'))
    await backup(`verify ${location}`, /manifest.json[^]*exit 1/)
    await admin.block(page, 'Recover deleted files', 1, { 'karst/NAME': overwritten })
    await backup(`verify ${location}`, /is intact[^]*exit 0/)
    await put('after the recovery')
    await backup('stop', /its log reaches \S+\nexit 0/)
    await backup(
      `restore ${location} --to latest --pd ${target.pdAddresses.join()}`,
      /has the 5 transactional keys[^]*exit 0/,
    )
    assert.equal(await checksumOf(target), await checksumOf(source))
    assert.deepEqual(admin.omitted(page), [])
  } finally {
    for (const shell of [admin, user]) shell.close()
    await Promise.all([source.close(), target.close()])
  }
}
