/** The time limits of a store's S3 requests, in virtual time that the server advances. */
import { mock } from 'node:test'
import t from 'tap'
import { storeStorages } from '../../src/backup/external/store-storages.js'
import { bucket, errorReply, isolateProcess, S3Server } from './s3-server.js'

isolateProcess()
const server = await S3Server.start()
const unset = { prefix: '', region: '', sessionToken: '', storageClass: '', sse: '', sseKmsKeyId: '', acl: '' }
const storages = storeStorages({ allowedLocations: [], usesNodeCredentials: false, ownFiles: [] }, undefined, () => [])
const location = {
  ...unset,
  bucket,
  endpoint: server.endpoint,
  isPathStyle: true,
  accessKey: 'key-4711',
  secretAccessKey: 's3cret',
}
const storage = await storages.open({ ...location, kind: 's3' })
const { signal } = new AbortController()
const large = Buffer.alloc(24_000_000, 'abcdefg')

let nowMs = 0
function advance(ms: number): void {
  nowMs += ms
  mock.timers.tick(ms)
}
/** Runs `body` in virtual time. @returns the seconds that it took */
async function timed(body: () => Promise<unknown>): Promise<number> {
  const startMs = nowMs
  mock.timers.enable({ apis: ['setTimeout'] })
  mock.method(performance, 'now', () => nowMs)
  // This ends the pauses between attempts.
  const ticker = setInterval(advance, 1, 20)
  try {
    await body()
    return (nowMs - startMs) / 1_000
  } finally {
    clearInterval(ticker)
    mock.timers.reset()
    mock.restoreAll()
  }
}
/** Lets the client run after each chunk, as it would on a slow link. */
const slowLink = async (bytes: number): Promise<void> => {
  advance(Math.ceil(bytes / 50))
  await new Promise(setImmediate)
}

t.beforeEach(() => {
  Object.assign(server, { fault: undefined, pace: undefined }).seen.length = 0
})
t.teardown(() => {
  storage.close()
  server.close()
})

await t.test('a transfer that makes progress has no limit, also when it has to start again', async t => {
  server.pace = slowLink
  server.fault = (_seen, usual) => (server.seen.length === 1 ? errorReply(503, 'SlowDown') : usual)
  t.ok((await timed(() => storage.write('a.sst', large, signal))) > 2 * 480)
  t.ok(server.objects.get('a.sst')?.equals(large))
  let read: Buffer | undefined
  t.ok((await timed(async () => (read = await storage.read('a.sst', large.length, signal)))) > 480)
  t.ok(read?.equals(large))
  t.equal(server.seen.length, 3)
})

await t.test('errors are retried for five minutes', async t => {
  const requests = [
    () => storage.write('b.sst', large.subarray(0, 1_000), signal),
    () => storage.read('b.sst', 1_000, signal),
  ]
  for (const outageMs of [240_000, Infinity]) {
    for (const request of requests) {
      const endMs = nowMs + outageMs
      server.fault = (_seen, usual) => {
        if (nowMs >= endMs) return usual
        advance(40_000)
        return errorReply(503, 'SlowDown')
      }
      let failure: unknown
      const seconds = await timed(() => request().catch((error: unknown) => (failure = error)))
      if (outageMs < Infinity) t.equal(failure, undefined)
      else t.match([failure, seconds >= 300 && seconds < 400], [{ code: 'unavailable', message: /HTTP 503/ }, true])
    }
  }
})

await t.test('attempts that break at the same byte are no progress', async t => {
  server.fault = (_seen, _usual, response) => {
    advance(100_000)
    response.writeHead(200, { 'content-length': 9 }).write('1234', () => response.end().socket?.destroy())
  }
  let failure: unknown
  await timed(() => storage.read('a.sst', 9, signal).catch((error: unknown) => (failure = error)))
  t.match(failure, { code: 'unavailable' })
})

await t.test('a transfer that makes progress can be cancelled', async t => {
  server.objects.set('d.sst', large)
  for (const request of [
    (cancel: AbortSignal) => storage.write('c.sst', large, cancel),
    (cancel: AbortSignal) => storage.read('d.sst', large.length, cancel),
  ]) {
    const controller = new AbortController()
    server.pace = () => {
      controller.abort()
    }
    await t.rejects(Promise.all([request(controller.signal)]), { message: /cancelled/ })
  }
  t.notOk(server.objects.has('c.sst'))
})
