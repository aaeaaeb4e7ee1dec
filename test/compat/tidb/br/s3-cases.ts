/** BR against a local S3 server that enforces permissions, is slow, or fails. */
import assert from 'node:assert/strict'
import { once } from 'node:events'
import { readFileSync } from 'node:fs'
import { createServer } from 'node:http'
import { createServer as createTlsServer } from 'node:https'
import { connect, type AddressInfo, type Socket } from 'node:net'
import { join } from 'node:path'
import { testCertificate } from '../../../../src/security/test-authority.js'
import { documentedPermissions } from '../../../backup/s3-permissions.js'
import { accessKeyOf, atRate, bucket, errorReply, S3Server } from '../../../backup/s3-server.js'
import { connectSql, Testbed } from '../kit.js'
import { br, checksums, expectRows, load } from './kit.js'
import { commit, deleteRange, expectValues, getRaw, putRaw, randomValues } from './rows.js'

const withS3 =
  (body: (testbed: Testbed, s3: S3Server) => Promise<void>) =>
  async (testbed: Testbed): Promise<void> => {
    const s3 = await S3Server.start()
    await body(testbed, s3).finally(() => {
      s3.close()
    })
  }

/** Flags for a location with BR's access key `command`. BR asks the server for the region. */
const at = (path: string, { endpoint }: Pick<S3Server, 'endpoint'>): string[] => [
  '-s',
  `s3://${bucket}${path}?endpoint=${endpoint}&access-key=command&secret-access-key=secret`,
]

/** Stores with the access key `stores`, which they use if BR has `keepsKeys`. */
const withNodeKeys = {
  flags: ['--set', 'backup.use-node-credentials=true'],
  environment: { AWS_ACCESS_KEY_ID: 'stores', AWS_SECRET_ACCESS_KEY: 'secret' },
}
const keepsKeys = '--send-credentials-to-tikv=false'

/** Backs up the rows, deletes them, and restores them. @param before  runs before each command */
async function roundTrip(
  testbed: Testbed,
  values: readonly Buffer[],
  flags: readonly string[],
  before = (): void => {},
): Promise<void> {
  before()
  await br(testbed, 'backup', 'txn', ...flags)
  await deleteRange(testbed)
  await expectValues(testbed, [])
  before()
  await br(testbed, 'restore', 'txn', ...flags)
  await expectValues(testbed, values)
}

async function startWithRows(testbed: Testbed, values = randomValues(), options = {}): Promise<readonly Buffer[]> {
  await testbed.startCluster({ stores: 1, ...options })
  await commit(testbed, values)
  return values
}

/** A bucket without a prefix, and the stores' own credentials. */
export const checkLocations = withS3(async (testbed, s3) => {
  const values = await startWithRows(testbed, undefined, withNodeKeys)
  const keysOfFiles = (): string[] => [
    ...new Set(
      s3.seen
        .splice(0)
        .filter(({ key }) => key.endsWith('.sst'))
        .map(({ request }) => accessKeyOf(request)),
    ),
  ]
  await roundTrip(testbed, values, at('', s3))
  assert.ok([...s3.objects.keys()].some(key => /^\d+\/\w+_write\.sst$/.test(key)))
  assert.deepEqual(keysOfFiles(), ['command'])
  await roundTrip(testbed, values, [...at('/own', s3), keepsKeys])
  assert.deepEqual(keysOfFiles(), ['stores'])
})

/** BR and the stores each have only the permissions that docs/tidb/br.md lists for them. */
export const checkPermissions = withS3(async (testbed, s3) => {
  await testbed.startCluster({ stores: 1, ...withNodeKeys })
  const runOn = (on: Testbed, task: string, kind: string, ...flags: string[]): Promise<string> => {
    s3.permissions = documentedPermissions('tidb/br.md', task)
    return br(on, task, kind, ...flags, ...at(`/${kind}`, s3), keepsKeys)
  }
  const run = runOn.bind(undefined, testbed)
  const values = randomValues()
  await commit(testbed, values)
  await run('backup', 'txn')
  await deleteRange(testbed)
  await run('restore', 'txn')
  await expectValues(testbed, values)

  // API V1 cannot split at raw keys in a cluster that has transactional rows.
  await Testbed.run(async raw => {
    await raw.startCluster({ stores: 1, ...withNodeKeys })
    const range = ['--format', 'raw', '--start', 'row', '--end', 'rox']
    await putRaw(raw, 'backed up')
    await runOn(raw, 'backup', 'raw', ...range)
    await putRaw(raw, 'changed')
    await runOn(raw, 'restore', 'raw', ...range)
    assert.equal(await getRaw(raw), 'backed up')
  })

  const sql = await connectSql(await testbed.startTidb())
  await load(sql)
  const expected = await checksums(sql)
  await run('backup', 'db', '--db', 'shop')
  assert.deepEqual(
    [...s3.objects.keys()].filter(key => key.includes('checkpoint')),
    [],
    'BR has deleted its checkpoints',
  )
  await sql.query('drop database shop')
  await run('restore', 'db', '--db', 'shop')
  await expectRows(sql, expected, true)
  sql.destroy()
})

/**
 * BR and the stores have the same environment, with a proxy and a private CA. Only that proxy knows the name s3.test.
 */
export const checkProxy = withS3(async (testbed, s3) => {
  const files = await testCertificate(join(testbed.folder, 'ca'), 's3', { hosts: ['s3.test'] })
  const tls = createTlsServer({ cert: readFileSync(files.certPath), key: readFileSync(files.keyPath) }, s3.handle)
  const proxy = createServer(s3.handle)
  const portOf = (server: typeof proxy | typeof tls): number => (server.address() as AddressInfo).port
  proxy.on('connect', (_request, client: Socket) => {
    client.on('error', () => {}).write('HTTP/1.1 200 OK\r\n\r\n')
    client.pipe(connect(portOf(tls), '127.0.0.1').on('error', () => client.destroy())).pipe(client)
  })
  for (const server of [tls, proxy]) await once(server.listen(0, '127.0.0.1'), 'listening')
  const before = process.env
  const url = `http://127.0.0.1:${portOf(proxy)}`
  process.env = { ...before, HTTP_PROXY: url, HTTPS_PROXY: url, AWS_CA_BUNDLE: files.caPath }
  try {
    const values = await startWithRows(testbed)
    for (const scheme of ['http', 'https'])
      await roundTrip(testbed, values, at(`/${scheme}`, { endpoint: `${scheme}://s3.test` }))
  } finally {
    process.env = before
    for (const server of [tls, proxy]) server.close().closeAllConnections()
  }
})

/** A file of 24 MB at 300 kB/s, in both directions. */
export const checkSlowLink = withS3(async (testbed, s3) => {
  const values = await startWithRows(testbed, randomValues(800, 60_000))
  s3.pace = atRate(300_000)
  await roundTrip(testbed, values, at('/slow', s3))
  const large = s3.seen.filter(({ key }) => (s3.objects.get(key)?.length ?? 0) > 24_000_000)
  assert.deepEqual(
    large.map(({ action }) => action),
    ['put', 'get'],
    'the file was transferred once in each direction',
  )
})

/** S3 responds to the stores with 503 for 80 s, during a backup and again during a restore. */
export const checkOutage = withS3(async (testbed, s3) => {
  const values = await startWithRows(testbed)
  let endMs: number | undefined
  s3.fault = ({ key }, usual) =>
    key.endsWith('.sst') && performance.now() < (endMs ??= performance.now() + 80_000)
      ? errorReply(503, 'SlowDown')
      : usual
  const startedMs = performance.now()
  await roundTrip(testbed, values, at('/outage', s3), () => {
    endMs = undefined
  })
  assert.ok(performance.now() - startedMs > 160_000)
})
