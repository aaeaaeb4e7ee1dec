/** Ingests wait for a log that is slower than they are, and not for one that is stuck. */
import t from 'tap'
import { ClusterLink } from '../../src/backup/cluster-link.js'
import { ingestFile, writeRows } from '../../src/backup/ingest-file.js'
import { Tasks } from '../../src/backup/tasks.js'
import { utf8 } from '../../src/common/encoding/bytes.js'
import { PackedRows } from '../../src/common/encoding/rows.js'
import { physicalOf } from '../../src/common/ids.js'
import { ok } from '../../src/common/result.js'
import type { LogBackupHost } from '../../src/logbackup/store/api.js'
import { budgetLimits, IngestBudget } from '../../src/logbackup/store/ingest-budget.js'
import { play, type Cluster } from '../pd/cluster-kit.js'
import { SimLog } from './kit.js'

const rowsPerFile = 8
const value = new Uint8Array(500_000)

/** Ingests files of 4 MB. @returns the ms that it took */
async function restore(c: Cluster, write: typeof writeRows, files: number): Promise<number> {
  const link = new ClusterLink({ env: c.env, pd: c.pd, timeoutMs: 2_000, openChannel: c.channel })
  const tasks = new Tasks({ concurrency: 4, bytesPerSecond: 0 }, files)
  const startMs = link.router.nowMs
  const numbers = Array.from({ length: files }, (_, at) => at)
  await tasks.run(numbers, async file => {
    const rows = Array.from({ length: rowsPerFile }, (_, at) => ({ key: utf8(`x\0\0\0${file}/${at}`), value }))
    await write({ link, tasks, commitTs: await c.pd.tso(1) }, 'put', PackedRows.of(rows))
  })
  return link.router.nowMs - startMs
}

/** The largest lag of the log until it has all that `run` has written. */
async function lagDuring(c: Cluster, log: SimLog, run: () => Promise<unknown>): Promise<number> {
  const state = { lagMs: 0, isOver: false }
  const sampled = (async () => {
    for (; !state.isOver; await c.sleep(500))
      state.lagMs = Math.max(state.lagMs, physicalOf(await c.pd.tso(1)) - physicalOf(log.checkpoint!.checkpointTs))
  })()
  await run()
  await log.catchUp(c)
  state.isOver = true
  await sampled
  return state.lagMs
}

/** @param delay  runs before each write of rows to the storage */
function withLog(
  t: Parameters<typeof play>[0],
  delay: (c: Cluster) => Promise<unknown>,
  run: (c: Cluster, log: SimLog) => Promise<void>,
) {
  const log = new SimLog()
  log.settings.fileBytes = 3 << 20
  const logBackup: SimLog['host'] = (env, c): LogBackupHost => {
    const host = log.host(env, c)
    return {
      ...host,
      openStorage: async (...args) => {
        const storage = await host.openStorage(...args)
        const write: typeof storage.write = async (path, ...rest) => {
          if (path.endsWith('.log')) await delay(c)
          await storage.write(path, ...rest)
        }
        return Object.assign(Object.create(storage) as typeof storage, { write })
      },
    }
  }
  return play(t, { members: 1, stores: 1, pd: { maxReplicas: 1 }, logBackup }, async c => {
    await log.start(c)
    await run(c, log)
  })
}

for (const [write, files] of [
  [ingestFile, 12],
  [writeRows, 7],
] as const)
  t.test(`${write.name} waits for a slow log, beyond its time limit`, t =>
    withLog(
      t,
      c => c.sleep(2_000),
      async (c, log) => {
        const lagMs = await lagDuring(c, log, () => restore(c, write, files))
        t.ok(lagMs <= 20_000, `${lagMs} ms`)
        t.equal(Object.keys(await log.rows()).length, files * rowsPerFile)
      },
    ),
  )

t.test('a storage that fails holds no ingest', t =>
  withLog(
    t,
    () => Promise.reject(new Error('it is down')),
    async c => {
      const tookMs = await restore(c, ingestFile, 8)
      t.ok(tookMs < 10_000, `${tookMs} ms`)
    },
  ),
)

t.test('a storage that hangs holds them once', t =>
  withLog(
    t,
    () => new Promise(() => {}),
    async c => {
      const tookMs = await restore(c, ingestFile, 8)
      t.ok(tookMs >= budgetLimits.stuckMs && tookMs < budgetLimits.stuckMs + 10_000, `${tookMs} ms`)
    },
  ),
)

t.test('small ingests that never pause do not keep out a large one', async t => {
  let nowMs = 0
  // The log copies each ingest in 1 s.
  const budget = new IngestBudget({
    clock: { monotonicMs: () => nowMs },
    store: { ingestHistory: () => ({ ranges: [{ ingestedTs: BigInt(nowMs) }] }) },
    feeds: () => ({ lacks: (_regionId: number, ts: bigint) => nowMs < Number(ts) + 1_000 }),
  } as unknown as ConstructorParameters<typeof IngestBudget>[0])
  const isAdmitted = (regionId: number, bytes: number): boolean => {
    let isOk = false
    const guarded = budget.guard<'IngestFiles'>(
      (_request, respond) => respond(ok({}) as never),
      () => bytes,
    )
    guarded({ context: { regionId } } as never, result => (isOk = result.ok), {} as never)
    return isOk
  }
  /** Sends a small ingest on each tick, and `other` as often as a client's longest back-off allows. */
  const runUntil = (forMs: number, other: () => boolean): boolean => {
    for (const untilMs = nowMs + forMs; nowMs < untilMs; nowMs += 200) {
      budget.onTick()
      isAdmitted(1, 1 << 20)
      if (nowMs % 2_000 === 0 && other()) return true
    }
    return false
  }
  t.ok(runUntil(20_000, () => isAdmitted(2, 96 << 20)))
  runUntil(20_000, () => false)
  const giveUpMs = nowMs + budgetLimits.overdueMs
  runUntil(16_000, () => nowMs < giveUpMs && isAdmitted(3, 200 << 20))
  t.ok(isAdmitted(1, 1 << 20), 'one that was given up keeps no place')
})
