/** The queue that starts test processes and the steps of CI. */
import { once } from 'node:events'
import { connect } from 'node:net'
import { join } from 'node:path'
import { setImmediate as nextIteration } from 'node:timers/promises'
import t from 'tap'
import { JobQueue, remoteQueue, serveQueue } from '#scripts/testing/job-queue.mjs'
import { temporaryFolder } from './kit.js'

t.test('the longest jobs start first, and idle time adds a limited number of others', async t => {
  const queue = new JobQueue(2)
  const finishers = new Map<number, (value?: unknown) => void>()
  const started = () => nextIteration().then(() => [...finishers.keys()])
  for (const ms of [1, 4, 2, 5, 3]) void queue.run(ms, () => new Promise(finish => finishers.set(ms, finish)))
  t.strictSame(await started(), [5, 4])
  queue.useIdleTime()
  queue.useIdleTime()
  t.strictSame(await started(), [5, 4, 3])
  finishers.get(5)!()
  t.strictSame(await started(), [5, 4, 3])
  finishers.get(3)!()
  t.strictSame(await started(), [5, 4, 3, 2])
})

t.test('a client that disconnects frees its slot, whether it runs or waits', async t => {
  const path = join(temporaryFolder(t), 'queue')
  const server = await serveQueue(new JobQueue(1), path)
  t.teardown(() => server.close())
  const running = connect(path)
  running.write('9\n')
  await once(running, 'data')
  const next = remoteQueue(path).run(1, async () => t.ok(running.destroyed))
  await once(connect(path).end('5\n').resume(), 'close')
  running.destroy()
  await next
})
