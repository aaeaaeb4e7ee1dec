// A job queue in a table. A worker claims a job with a lease, and renews the lease while it works. If it dies, the job becomes due again.
// That counts as a failure, as an exception does. After ten failures the job stops running: `failed` lists it, and `add` starts it again.
import { openTable } from 'karst'

const [leaseMs, failuresMax, never] = [10_000, 10, new Date('9999-01-01')]
const pause = ms => new Promise(resolve => { setTimeout(resolve, ms).unref?.() })

/** @param now  the time in milliseconds. A worker whose clock is 5 s ahead may take over a running job; only one of them commits */
export async function openQueue(client, name, now = Date.now, sleep = pause) {
  const jobs = await openTable(client, {
    name,
    columns: { id: 'text', payload: 'json', dueAt: 'timestamp', failures: 'integer', claim: 'bigint?', firstClaim: 'bigint?' },
    primaryKey: ['id'],
    indexes: { byDueAt: { columns: ['dueAt'] } },
    alterable: true,
  })
  const after = ms => new Date(now() + ms)

  /** Adds a job in the caller's transaction, so it exists exactly if that commits. It replaces a job with this id, even a running one. */
  const add = (txn, id, payload, delayMs = 0) => jobs.upsert(txn, { id, payload, dueAt: after(delayMs), failures: 0 })

  /** Claims the job that has been due for longest. No other transaction has this start timestamp, so it identifies the claim. */
  const claimNext = () => client.transact(async txn => {
    const job = await jobs.query(txn).where(row => row.dueAt.lte(after(0))).orderBy('dueAt').forUpdate({ skipLocked: true }).first()
    const failures = job?.claim ? job.failures + 1 : job?.failures          // a job that is due and still claimed has lost its worker
    const dueAt = failures < failuresMax ? after(leaseMs) : never
    return job && await jobs.update(txn, job, { dueAt, failures, claim: txn.startTs, firstClaim: job.firstClaim ?? txn.startTs })
  }, { pessimistic: true })

  const ifSame = (column, job, write) =>
    client.transact(async txn => { if ((await jobs.get(txn, job))?.[column] === job[column]) await write(txn) })

  // Runs `handle(job)` outside any transaction, for as long as it takes. That may happen more than once. It may return a function
  // `txn => …`, whose writes commit exactly once, with the job's removal. After an exception the job is postponed, and this call throws.
  // It returns false if no job is due.
  async function runNext(handle) {
    const job = await claimNext()
    if (job === undefined || job.failures >= failuresMax) return job !== undefined
    let isRunning = true
    const renew = () => ifSame('claim', job, txn => jobs.update(txn, job, { dueAt: after(leaseMs) })).catch(() => {})
    void (async () => { for (await sleep(leaseMs / 4); isRunning; await sleep(leaseMs / 4)) await renew() })()
    try {
      const finish = await handle({ id: job.id, payload: job.payload, failures: job.failures })
      await ifSame('firstClaim', job, async txn => {        // the first to finish commits, even if it has lost its lease
        await jobs.delete(txn, job)                         // first, so that `finish` can add a job with the same id
        if (typeof finish === 'function') await finish(txn)
      })
      return true
    } catch (error) {
      const retry = { dueAt: after(Math.min(60_000, 100 * 2 ** job.failures)), failures: job.failures + 1, claim: null }
      await ifSame('claim', job, txn => jobs.update(txn, job, retry)).catch(() => {})   // or else the lease ends
      throw error
    } finally {
      isRunning = false
    }
  }

  const failed = () => jobs.query().where(row => row.dueAt.eq(never)).select('id', 'payload', 'failures').toArray()
  return { add, runNext, failed, size: () => jobs.query().where(row => row.dueAt.lt(never)).count() }
}
