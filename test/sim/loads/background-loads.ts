/** Background jobs beside a closed loop of gets, which would take all of the event loop. */
import { RateBorrower, RateLender } from '../../../src/common/flow/shared-rate.js'
import { allJobs, BackgroundStore, loopMs, type Job } from './background-store.js'
import { each, type Figures, type Loads } from './load.js'
import { Client, get } from './stream-store.js'

const measuredMs = 3_000

function startClients(store: BackgroundStore, workers: number): void {
  const client = new Client(store)
  const next = (): void => {
    store.requests++
    client.call(get, Infinity, next)
  }
  for (let worker = 0; worker < workers; worker++) next()
}

/**
 * @param fromMs  by default, once the store has sampled its load
 * @returns what the clients and each job finish in a second
 */
async function rates(
  jobs: readonly Job[],
  workers: number,
  prepare: (store: BackgroundStore) => unknown = () => {},
  fromMs = 1_500,
): Promise<Record<Job | 'clients', number>> {
  const store = new BackgroundStore()
  prepare(store)
  startClients(store, workers)
  for (const job of jobs) store[job]()
  await store.runUntil(fromMs)
  const before = { ...store.done, clients: store.requests }
  await store.runUntil(fromMs + measuredMs)
  const after = { ...store.done, clients: store.requests }
  for (const name of [...allJobs, 'clients'] as const) after[name] = (1_000 * (after[name] - before[name])) / measuredMs
  return after
}

/** What each job finishes in a second on an idle store, at the default settings. */
const fullRates = { snapshot: 100, catchUp: 100, ingest: 512, scan: 128, export: 128, sweep: 65, gc: 140 }

const advances = (found: Record<Job, number>, jobs = allJobs): Figures =>
  Object.fromEntries(jobs.map(job => [`${job}, of its full rate`, [found[job] / fullRates[job], '>', 1 / 100]]))

export const backgroundLoads: Loads = {
  ...each(
    'all jobs, which alone would each take up to',
    { 'half of the loop': 1, 'all of it': 2 },
    async costFactor => {
      const alone = await rates([], 64)
      const beside = await rates(allJobs, 64, store => (store.costFactor = costFactor))
      return { "the clients' share of their rate": [beside.clients / alone.clients, '>=', 0.7], ...advances(beside) }
    },
  ),

  ...each(
    'all jobs, after four have fallen behind the writes, beside clients:',
    { 64: 64, 8: 8, 1: 1 },
    async workers => {
      const alone = await rates([], workers)
      const beside = await rates(allJobs, workers, undefined, 11_500)
      return { "the clients' share of their rate": [beside.clients / alone.clients, '>=', 0.7], ...advances(beside) }
    },
  ),

  'garbage beside all other jobs': async () => {
    // Collecting it takes 4.8% of the event loop, which is more than an equal part of the budget.
    const store = new BackgroundStore()
    const batchesPerSecond = 24
    store.cpuMs = 2
    store.garbage = 0
    startClients(store, 8)
    for (const job of allJobs) store[job]()
    let peak = 0
    for (let second = 0; second < 180; second++) {
      store.garbage += batchesPerSecond
      await store.runUntil(1_000 * second)
      peak = Math.max(peak, store.garbage)
    }
    // GC checks for garbage every 10 s, and is behind after 10 s more.
    return { 'seconds of writes at the peak': [peak / batchesPerSecond, '<', 20] }
  },

  'a job that uses little leaves its part to the others': async () => {
    const found = await rates(['gc', 'ingest'], 64)
    const loopShare = (found.gc * loopMs.gc + found.ingest * loopMs.ingest) / 1_000
    return { 'MiB/s of the ingest': [found.ingest, '>', 60], "both jobs' share of the loop": [loopShare, '>', 0.17] }
  },

  'all jobs, on a store that rejects writes': async () => {
    const found = await rates(allJobs, 64, store => (store.isOverloaded = true))
    return {
      ...advances(found, ['snapshot', 'catchUp', 'ingest', 'scan', 'export']),
      'pages of the sweep': [found.sweep, '>', 0.5],
      'batches of GC': [found.gc, '>', 0.5],
      'both together': [found.sweep + found.gc, '<', 3],
    }
  },

  // The writes that such a store accepts between its rejections still create garbage.
  'sweeps and GC, on a store that rejects writes for half of the time': async () => {
    const found = await rates(['sweep', 'gc'], 8, store =>
      Object.defineProperty(store, 'isOverloaded', { get: () => store.scheduler.now % 100 < 50 }),
    )
    return {
      'sweep, of its full rate': [found.sweep / fullRates.sweep, '>', 0.3],
      'gc, of its full rate': [found.gc / fullRates.gc, '>', 0.3],
    }
  },

  'all jobs, of which a quorum needs two': async () => {
    const found = await rates(allJobs, 64, store => Object.assign(store, { isUrgent: true, costFactor: 0.1 }))
    return {
      'MiB/s of the snapshot': [found.snapshot, '>', 95],
      'MiB/s of the ingest': [found.ingest, '>', 60],
      ...advances(found),
    }
  },

  'each job alone on an idle store': async () => {
    const figures: Figures = {}
    for (const job of allJobs) {
      const share = (await rates([job], 0))[job] / fullRates[job]
      figures[`${job}, of its full rate`] = [share, '>', 0.9]
      figures[`${job}, at most`] = [share, '<', 1.15]
    }
    return figures
  },

  'a restore, whose own reads are the only requests': async () => {
    const { ingest } = await rates(['ingest', 'gc'], 0, store => (store.requests = 1))
    return { 'of its full rate': [ingest / fullRates.ingest, '>', 0.9] }
  },

  'a backup, whose own reads are the only requests': async () => {
    const found = await rates(['export'], 0, store => (store.requests = 1))
    return { 'of its full rate': [found.export / fullRates.export, '>', 0.95] }
  },

  'a snapshot from a store that only follows': async () => {
    const { snapshot } = await rates(['snapshot'], 64, store => (store.isLeader = false))
    return { 'of its full rate': [snapshot / fullRates.snapshot, '>', 0.95] }
  },

  ...each(
    'catch-up on a node of 16 stores,',
    { idle: [0, 100], 'beside clients': [1, 10] },
    async ([workers, mibs]) => {
      const { catchUp } = await rates(['catchUp'], workers!, store => {
        const limit = { total: 100 << 20, part: (100 << 20) / 16 }
        const nowMs = () => store.scheduler.now
        const lender = new RateLender<RateBorrower>(
          () => limit,
          (borrower, rate) => borrower.onGrant(rate),
        )
        const borrower: RateBorrower = new RateBorrower(nowMs, demand => lender.request(borrower, demand, nowMs()))
        for (let atMs = 1_000; atMs < 5_000; atMs += 1_000) store.scheduler.at(atMs, () => borrower.renew('none'))
        store.config.snapshotBytesPerSecond = limit.part
        store.deps.snapshotRate = borrower
      })
      return { 'MiB/s': [catchUp, '>', 0.95 * mibs!], 'at most': [catchUp, '<', 1.05 * mibs!] }
    },
  ),

  ...each('catch-up within 2 MiB/s,', { idle: 0, 'beside clients': 1 }, async workers => {
    const { catchUp } = await rates(['catchUp'], workers, ({ config }) => (config.snapshotBytesPerSecond = 2 << 20))
    return { 'MiB/s': [catchUp, '<', 2.1], 'at least': [catchUp, '>', 1.8] }
  }),
}
