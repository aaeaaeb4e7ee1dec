/** A node reaches KMS as it reaches S3, and takes only KMS's own refusal for a problem of the key. */
import { once } from 'node:events'
import { readFileSync } from 'node:fs'
import http from 'node:http'
import https from 'node:https'
import type { AddressInfo } from 'node:net'
import t, { type Test } from 'tap'
import { decryptKey } from '../../../src/security/encryption/kms.js'
import { testCertificate } from '../../../src/security/test-authority.js'
import { isolateProcess } from '../../backup/s3-server.js'

isolateProcess()
const { caPath, certPath, keyPath } = await testCertificate(t.testdir(), 'kms', { hosts: ['127.0.0.1'] })
const key = Buffer.alloc(32, 7)
const credentials = { accessKeyId: 'test', secretAccessKey: 'test' }

const respondWith =
  (status: number, body: string): http.RequestListener =>
  (_request, response) =>
    response.writeHead(status).end(body)
const succeed = respondWith(200, JSON.stringify({ Plaintext: key.toString('base64') }))

async function listen(t: Test, server: http.Server | https.Server): Promise<string> {
  await once(server.listen(0, '127.0.0.1'), 'listening')
  t.teardown(() => server.close().closeAllConnections())
  return `${server instanceof https.Server ? 'https' : 'http'}://127.0.0.1:${(server.address() as AddressInfo).port}`
}

const decrypt = async (endpoint: string): Promise<Buffer> =>
  (await decryptKey({ type: 'kms', keyId: 'id', region: 'us-east-1', endpoint, credentials }, Buffer.of(1))).key

function setVariables(t: Test, variables: Readonly<Record<string, string>>): void {
  const before = process.env
  process.env = { ...before, ...variables }
  t.teardown(() => (process.env = before))
}

await t.test("only KMS's own refusal says that a key is unusable", async t => {
  const page = '<html>Try later</html>'
  const error = (type: string) => JSON.stringify({ __type: type, message: 'no' })
  const cases = [
    [503, page, true, /KMS is unreachable \(HTTP 503[^\n]*\)$/],
    [403, page, true, /KMS is unreachable \(HTTP 403/],
    [200, page, true, /KMS is unreachable \(HTTP 200/],
    [200, '', true, /a key of 0 bytes/],
    [200, ' '.repeat(9 << 20), true, /the response has more than \d+ bytes/],
    [404, '', true, /HTTP 404/],
    [403, '{"message": "Forbidden"}', true, /HTTP 403/],
    [429, error('TooManyRequests'), true, /TooManyRequests/],
    [400, error('ThrottlingException'), true, /ThrottlingException/],
    [400, error('LimitExceededException'), true, /LimitExceededException/],
    [500, error('KeyUnavailableException'), true, /KeyUnavailableException/],
    [400, error('DisabledException'), false, /the key is disabled/],
    [400, error('AccessDeniedException'), false, /may not use it/],
    [400, error('InvalidKeyUsageException'), false, /InvalidKeyUsageException/],
  ] as const
  await Promise.all(
    cases.map(async ([status, body, isTransient, message]) => {
      const endpoint = await listen(t, http.createServer(respondWith(status, body)))
      await t.rejects(decrypt(endpoint), { isTransient, message }, `${status} ${body.substring(0, 40)}`)
    }),
  )
})

await t.test('an error page and a silent connection are retried', async t => {
  const listeners = [respondWith(503, '<html>Try later</html>'), () => {}]
  const server = http.createServer((request, response) => (listeners.shift() ?? succeed)(request, response))
  t.same(await decrypt(await listen(t, server)), key)
})

await t.test('a private CA is trusted with AWS_CA_BUNDLE', async t => {
  const identity = { cert: readFileSync(certPath), key: readFileSync(keyPath) }
  const endpoint = await listen(t, https.createServer(identity, succeed))
  setVariables(t, { SSL_CERT_FILE: '/dev/null', SSL_CERT_DIR: '/dev/null' })
  await t.rejects(decrypt(endpoint), { isTransient: true, message: /certificate/ })
  process.env['AWS_CA_BUNDLE'] = caPath
  t.same(await decrypt(endpoint), key)
})

await t.test("a given endpoint is used as it is, whatever the host's settings for AWS's own", async t => {
  setVariables(t, { AWS_USE_FIPS_ENDPOINT: 'true', AWS_USE_DUALSTACK_ENDPOINT: 'true' })
  t.same(await decrypt(await listen(t, http.createServer(succeed))), key)
})
