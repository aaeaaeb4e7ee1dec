// The states of a store's log backup, and the rules of a region's position. No order of commands may reach their assertions.
import t from 'tap'
import { ts, type Ts } from '../../src/common/ids.js'
import { BackupStatus } from '../../src/logbackup/store/backup-status.js'
import { FeedPosition } from '../../src/logbackup/store/feed-position.js'
import { describeFailure, encodeContinuousTask } from '../../src/logbackup/task-info.js'
import { drawKnobs } from '../knobs.js'
import { play, type Cluster } from '../pd/cluster-kit.js'
import { SimLog } from './kit.js'

const names = ['idle', 'waiting', 'loading', 'running', 'closed'] as const

function statusIn(name: (typeof names)[number]): BackupStatus<string> {
  const status = new BackupStatus<string>()
  if (name === 'closed') status.close()
  else
    for (const step of (['awaitTask', 'beginLoading', 'start'] as const).slice(0, names.indexOf(name)))
      status[step]('run')
  return status
}

t.test('each transition is allowed in exactly its states', async t => {
  const allowed = {
    forgetTask: { idle: 'idle', waiting: 'idle' },
    awaitTask: { idle: 'waiting', waiting: 'waiting' },
    beginLoading: { waiting: 'loading' },
    failLoading: { loading: 'waiting' },
    start: { loading: 'running' },
    endRun: { running: 'waiting' },
    close: { idle: 'closed', waiting: 'closed', loading: 'closed', closed: 'closed' },
  }
  for (const [transition, targets] of Object.entries<Record<string, string>>(allowed)) {
    for (const name of names) {
      const status = statusIn(name)
      const move = () => status[transition as keyof typeof allowed]('run')
      if (name in targets) move()
      else t.throws(move, { name: 'AssertionError', message: `log backup cannot go from ${name}` })
      const expected = targets[name] ?? name
      t.same(
        [status.name, status.run],
        [expected, expected === 'running' ? 'run' : undefined],
        `${transition} when ${name}`,
      )
    }
  }
})

t.test('a checkpoint never passes an unflushed row, and never goes back', async t => {
  const position = new FeedPosition(ts(10n), ts(5n))
  position.addRow(ts(12n))
  position.advance(ts(20n))
  const first = position.beginFlush()
  position.addRow(ts(25n))
  position.advance(ts(30n))
  t.throws(() => position.endFlush(position.loggedTs), /a checkpoint never passes an unflushed row/)
  t.equal(position.flushedTs, 5n)
  position.endFlush(first)
  t.equal(position.flushedTs, 20n)
  const second = position.beginFlush()
  position.addRow(second)
  position.endFlush(second)
  t.equal(position.flushedTs, 30n, "an ingest's rows may be logged at the position itself")
  t.throws(() => position.endFlush(first), /checkpoint never goes back/)
  t.throws(() => position.advance(ts(29n)), /position in the log never goes back/)
})

/** Runs a cluster whose stores load their task slowly, and fail to at first. @returns a line for each store that logged an exception */
async function withSlowLoads(test: Parameters<typeof play>[0], script: (c: Cluster, log: SimLog) => Promise<void>) {
  const log = new SimLog()
  let exceptions: string[] = []
  const logBackup: SimLog['host'] = (env, cluster) => {
    const host = log.host(env, cluster)
    let loads = 0
    const load: typeof host.load = async () => {
      await new Promise<void>(resolve => env.setTimer(400, resolve))
      if (loads++ === 0) throw new Error('too many open files')
      return await host.load()
    }
    return { ...host, load }
  }
  await play(test, { members: 1, stores: 3, logBackup, knobs: drawKnobs(test) }, async c => {
    await script(c, log)
    exceptions = [...c.logged].filter(line => line.endsWith(' request.exception'))
  })
  return exceptions
}

t.test(
  'tasks that are started, changed and stopped at any moment, also with made-up timestamps, leave no trace',
  async t => {
    const exceptions = await withSlowLoads(t, async (c, log) => {
      const client = c.client()
      const put = (key: string) => client.transact(txn => Promise.resolve(txn.put(key, 'v')))
      for (let round = 0; round < 12; round++) {
        const now = await c.pd.tso(1)
        const startTs = [now, now, 1n, now + (1n << 40n)][round % 4] as Ts
        const info = encodeContinuousTask({ noop: {} }, startTs, `log-19990101-000000-${100 + round}`)
        const { task } = await c.pd.controlLogBackup({ action: 'start', info, startTs })
        await put(`old ${round}`)
        await c.sleep(c.random.below(4_000))
        await c.pd.controlLogBackup({ action: 'resume', revision: task!.revision, info })
        await c.sleep(c.random.below(2_000))
        const { revision } = (await c.pd.controlLogBackup({})).task!
        await c.pd.controlLogBackup({ action: 'stop', revision })
        await c.sleep(round % 3 === 0 ? 2_000 : 0)
      }
      await c.sleep(3_000)
      t.ok(log.bucket.writes.length > 0, 'some of the tasks ran')
      log.bucket.files.clear()
      await log.start(c)
      await put('new')
      await log.catchUp(c)
      t.same(await log.rows(), { new: 'v' })
    })
    t.same(exceptions, [])
  },
)

t.test('an assertion that fails during a flush fails the task, and the flush is not reported', async t => {
  const exceptions = await withSlowLoads(t, async (c, log) => {
    await log.start(c)
    const before = await c.pd.tso(1)
    // The injected bug: each flush claims more than it had when it began.
    const begin = t.capture(FeedPosition.prototype, 'beginFlush', function (this: FeedPosition) {
      this.addRow(this.loggedTs)
      return ts(this.loggedTs + 1n)
    })
    try {
      await c.until('the pause', async () => (await c.pd.controlLogBackup({})).task!.isPaused)
    } finally {
      begin.restore()
    }
    const { task, failures } = await c.pd.controlLogBackup({})
    t.match(failures.map(describeFailure), [/a checkpoint never passes an unflushed row/])
    t.ok(task!.checkpointTs < before)
  })
  t.ok(exceptions.length > 0)
})
