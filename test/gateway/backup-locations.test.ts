/**
 * Each field of a request's storage backend, decoded as a store decodes it. The SDK's HTTP handler is replaced, and
 * sends nothing.
 */
import { Readable } from 'node:stream'
import { S3Client } from '@aws-sdk/client-s3'
import t from 'tap'
import { openBackend } from '../../src/gateway/backup/locations.js'
import type { S3, StorageBackend } from '../../src/kvproto/generated/backup.js'
import { definitions } from '../../src/kvproto/generated/definitions.js'
import { codecOf, type Sent } from '../../src/kvproto/proto-codec.js'
import { storeStorages } from '../../src/backup/external/store-storages.js'
import { isolateProcess } from '../backup/s3-server.js'

isolateProcess()
process.env['AWS_SDK_JS_NODE_VERSION_SUPPORT_WARNING_DISABLED'] = 'true'

interface HttpRequest {
  readonly protocol: string
  readonly path: string
  readonly query: object
  readonly headers: Readonly<Record<string, string | undefined>>
}
const handler = Object.getPrototypeOf(new S3Client({ region: 'unused' }).config.requestHandler) as { handle: unknown }
const sent: HttpRequest[] = []
t.capture(handler as { handle: (request: HttpRequest) => unknown }, 'handle', (request: HttpRequest) => {
  sent.push(request)
  return Promise.resolve({ response: { statusCode: 200, headers: {}, body: Readable.from([]) } })
})

const codec = codecOf<StorageBackend>('backup.StorageBackend')
const loopback = { remote: '127.0.0.1:1', identity: undefined, metadata: () => undefined }
type Settings = Partial<Parameters<typeof storeStorages>[0]>

/** @returns what a write would send, or its error */
async function resolved(backend: Sent<StorageBackend>, settings: Settings = {}): Promise<Record<string, unknown>> {
  const storages = storeStorages(
    { allowedLocations: [], usesNodeCredentials: false, ownFiles: [], ...settings },
    undefined,
    () => [],
  )
  try {
    const storage = await openBackend(storages, loopback, codec.decode(codec.encode(backend)))
    await storage.write('1/a.sst', Buffer.from('rows'), new AbortController().signal).finally(() => {
      storage.close()
    })
  } catch (error) {
    return { [String((error as { code?: string }).code)]: (error as Error).message }
  }
  const { protocol, path, query, headers } = sent.pop()!
  const [, accessKey, region] = /Credential=([^/]+)\/\d+\/([^/]+)/.exec(headers['authorization']!)!
  return {
    url: `${protocol}//${headers['host']}${path}`,
    query,
    accessKey,
    region,
    sessionToken: headers['x-amz-security-token'],
    storageClass: headers['x-amz-storage-class'],
    sse: headers['x-amz-server-side-encryption'],
    sseKmsKeyId: headers['x-amz-server-side-encryption-aws-kms-key-id'],
    acl: headers['x-amz-acl'],
  }
}

const keys = { accessKey: 'key', secretAccessKey: 'secret' }
const options = {
  sessionToken: 'token',
  storageClass: 'STANDARD_IA',
  sse: 'aws:kms',
  sseKmsKeyId: 'kms',
  acl: 'private',
}
const full = {
  ...keys,
  ...options,
  endpoint: 'http://s3.test:9000',
  region: 'eu-west-1',
  bucket: 'bucket',
  prefix: 'a/b',
  forcePathStyle: true,
}
const usual = {
  ...options,
  url: 'http://s3.test:9000/bucket/a/b/1/a.sst',
  query: {},
  accessKey: 'key',
  region: 'eu-west-1',
}

await t.test('each field of an S3 location is honoured or refused, and may be omitted', async t => {
  t.strictSame(await resolved({ s3: full }), usual)
  const whenOmitted: Readonly<Record<keyof S3, Record<string, unknown>>> = {
    endpoint: { url: 'https://s3.eu-west-1.amazonaws.com/bucket/a/b/1/a.sst' },
    region: { region: 'us-east-1' },
    bucket: { invalid: /bucket name/ },
    prefix: { url: 'http://s3.test:9000/bucket/1/a.sst' },
    forcePathStyle: { url: 'http://bucket.s3.test:9000/a/b/1/a.sst' },
    accessKey: { invalid: /together/ },
    secretAccessKey: { invalid: /together/ },
    sessionToken: { sessionToken: undefined },
    storageClass: { storageClass: undefined },
    sse: { sse: undefined },
    sseKmsKeyId: { sseKmsKeyId: undefined },
    acl: { acl: undefined },
    roleArn: {},
    profile: {},
  }
  t.same(Object.keys(whenOmitted).sort(), Object.keys(definitions.nested.backup.nested.S3.fields).sort())
  for (const [field, change] of Object.entries(whenOmitted)) {
    const outcome = await resolved({ s3: { ...full, [field]: undefined } })
    if ('invalid' in change) t.match(outcome, change, field)
    else t.strictSame(outcome, { ...usual, ...change }, field)
  }
  t.match(await resolved({ s3: { ...full, roleArn: 'arn' } }), { invalid: /role-arn/ })
  t.match(await resolved({ s3: { bucket: 'bucket', profile: 'other' } }, { usesNodeCredentials: true }), {
    invalid: /profile/,
  })
  t.strictSame(await resolved({ s3: { ...full, profile: 'other' } }), usual, "the profile's credentials were sent")
})

await t.test('other backends', async t => {
  t.match(await resolved({ s3: {} }), { invalid: /bucket name/ })
  t.match(await resolved({ local: {} }), { invalid: /absolute path/ })
  for (const backend of [{}, { gcs: {} }, { hdfs: {} }, { azureBlobStorage: {} }])
    t.match(await resolved(backend), { invalid: /does not support/ })
})

await t.test("a location without an endpoint is on AWS, whatever the store's environment says", async t => {
  t.teardown(isolateProcess)
  Object.assign(process.env, { AWS_ENDPOINT_URL: 'http://s3.test', AWS_REGION: 'eu-north-1' })
  const s3 = { ...keys, bucket: 'bucket' }
  const url = 'https://bucket.s3.us-east-1.amazonaws.com/1/a.sst'
  t.hasStrict(await resolved({ s3 }), { url })
  t.hasStrict(await resolved({ s3: { ...s3, region: 'cn-north-1' } }), {
    url: 'https://bucket.s3.cn-north-1.amazonaws.com.cn/1/a.sst',
  })
  t.hasStrict(await resolved({ s3 }, { allowedLocations: ['s3://bucket'] }), { url })
  t.match(await resolved({ s3 }, { allowedLocations: ['s3://bucket/a'] }), { denied: /allowed-locations/ })
  t.match(await resolved({ s3: { ...s3, region: 'other.test' } }), { invalid: /region/ })
})

await t.test('node credentials come from the environment, if the store allows them', async t => {
  t.teardown(isolateProcess)
  const s3 = { bucket: 'bucket', region: 'eu-west-1' }
  t.match(await resolved({ s3 }, { usesNodeCredentials: true }), { denied: /no S3 credentials/ })
  Object.assign(process.env, { AWS_ACCESS_KEY_ID: 'node', AWS_SECRET_ACCESS_KEY: 'secret', AWS_SESSION_TOKEN: 'own' })
  t.match(await resolved({ s3 }), { denied: /backup.use-node-credentials/ })
  t.hasStrict(await resolved({ s3 }, { usesNodeCredentials: true }), { accessKey: 'node', sessionToken: 'own' })
  t.hasStrict(await resolved({ s3: { ...s3, ...keys } }, { usesNodeCredentials: true }), {
    accessKey: 'key',
    sessionToken: undefined,
  })
})

await t.test('the endpoints, regions and buckets that BR accepts', async t => {
  t.teardown(isolateProcess)
  Object.assign(process.env, { AWS_USE_DUALSTACK_ENDPOINT: 'true', AWS_USE_FIPS_ENDPOINT: 'true' })
  const cases: readonly (readonly [Sent<S3>, object])[] = [
    [{ endpoint: 'HTTPS://S3.test:443/s3/' }, { url: 'https://s3.test/s3/bucket/a/b/1/a.sst' }],
    [{ endpoint: 'http://s3.test/s3', forcePathStyle: false }, { url: 'http://bucket.s3.test/s3/a/b/1/a.sst' }],
    [{ endpoint: 'http://[2001:db8::1]:9000' }, { url: 'http://[2001:db8::1]:9000/bucket/a/b/1/a.sst' }],
    [{ bucket: 'Old_Name', forcePathStyle: false }, { url: 'http://s3.test:9000/Old_Name/a/b/1/a.sst' }],
    [{ bucket: 'b', prefix: 'a//b c/' }, { url: 'http://s3.test:9000/b/a/b%20c/1/a.sst' }],
    ...['RegionOne', 'dc_1', 'eu.central', 'default:fast', 'fips-1', 'aws-global'].map(
      region => [{ region }, { region }] as const,
    ),
  ]
  for (const [given, expected] of cases)
    t.strictSame(await resolved({ s3: { ...full, ...given } }), { ...usual, ...expected })
})
