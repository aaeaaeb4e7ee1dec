// A job queue in a table. Any number of workers take different jobs, and a job whose worker dies becomes free again.
import { openTable, RetryableTxnError } from 'karst'

/** @param now  returns the time in milliseconds. It decides only when a job is due, never who runs it */
export async function openQueue(client, name, now = Date.now) {
  const jobs = await openTable(client, {
    name,
    columns: { id: 'text', payload: 'json', dueAt: 'timestamp', failures: 'integer' },
    primaryKey: ['id'],
    indexes: { byDueAt: { columns: ['dueAt'] } },
    alterable: true,
  })

  /** Adds a job in the caller's transaction, so it exists exactly if that commits. It replaces a waiting job with this id. */
  const add = (txn, id, payload, delayMs = 0) => jobs.upsert(txn, { id, payload, dueAt: new Date(now() + delayMs), failures: 0 })

  const postpone = ({ id }) => client.transact(async txn => {
    const job = await jobs.getForUpdate(txn, { id })
    if (job === undefined) return
    const delayMs = Math.min(60_000, 100 * 2 ** job.failures)
    await jobs.update(txn, { id }, { dueAt: new Date(now() + delayMs), failures: job.failures + 1 })
  })

  /**
   * Runs the job that has been due for longest and that no other worker holds. What `handle(job, txn)` writes in `txn` commits exactly
   * once, with the job's removal. Its other effects may be repeated. If it throws, the job is postponed, and this call throws too.
   * @returns false if there is no such job
   */
  async function runNext(handle, options) {
    let failed
    try {
      return await client.transact(async txn => {
        const job = await jobs.query(txn)
          .where(row => row.dueAt.lte(new Date(now())))
          .orderBy('dueAt')
          .forUpdate({ skipLocked: true })
          .first()
        if (job === undefined) return false
        // Delete it first, so that `handle` can add a job with the same id.
        await jobs.delete(txn, { id: job.id })
        try {
          await handle(job, txn)
        } catch (error) {
          if (!(error instanceof RetryableTxnError)) failed = job
          throw error
        }
        return true
      }, { ...options, pessimistic: true })
    } catch (error) {
      if (failed !== undefined) await postpone(failed)
      throw error
    }
  }

  return { add, runNext, size: () => jobs.query().count() }
}
