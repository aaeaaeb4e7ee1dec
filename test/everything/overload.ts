/** An overload by one tenant's raw writes, the other's raw reads and expensive queries, with a check of what was written. */
import assert from 'node:assert/strict'
import { OverloadedError } from '../../src/index.js'
import { classify, patienceMs, sleep, waitFor } from '../../src/verify/waiting.js'
import { scalar } from '../compat/tidb/kit.js'
import { documentBytes } from './ledger.js'
import type { Load } from './load.js'
import type { Step } from './plan.js'
import { withSql } from './sql-bank.js'
import { textOf } from './tenant.js'
import { isTransient } from './workers.js'

const sessionCount = 48
const keyCount = 4_000
const putMsMax = 500
/** Far more than the usual load makes wait. */
const waitedMin = keyCount
const prefix = 'flood/'

/** It lasts until the client has shed calls, requests have waited in a store, and some writes have still succeeded. */
export async function overload({ site, tidb, tenants, registers }: Load, { forMs }: Step): Promise<string> {
  const { raw } = tenants[0]!.client
  const counts = { acknowledged: 0, shed: 0, unknown: 0, failed: 0, queries: 0, waited: 0 }
  // A gauge would miss the queues, because this process sends nothing while it samples.
  const queued = async (): Promise<number> =>
    (await site.metrics('karst_admission_queued_total')).reduce((sum, count) => sum + count)
  const queuedBefore = await waitFor('the metrics', patienceMs, queued, 500)
  let isOver = false
  const put = (key: string, value: string): Promise<void> =>
    raw.put(key, value, { timeoutMs: putMsMax }).then(
      () => {
        counts.acknowledged++
        registers.record(key, value, 'acknowledged')
      },
      (error: unknown) => {
        if (!isTransient(error)) throw error
        const isUnknown = classify(error) === 'unknown'
        if (isUnknown) registers.record(key, value, 'unknown')
        counts[isUnknown ? 'unknown' : error instanceof OverloadedError ? 'shed' : 'failed']++
      },
    )
  const write = async (): Promise<void> => {
    const value = String(Date.now())
    await Promise.all(Array.from({ length: keyCount }, (_, at) => put(`${prefix}${at}`, value)))
    await sleep(100)
  }
  // The writer's short time limit narrows its window, so its excess stays in the client. These patient reads queue in the store.
  const get = async (key: string): Promise<void> => {
    try {
      assert.equal(
        await tenants[1]!.client.raw.get(key, { timeoutMs: patienceMs }),
        undefined,
        "it is the other tenant's key",
      )
    } catch (error) {
      if (!isTransient(error)) throw error
    }
  }
  const read = async (): Promise<void> => {
    await Promise.all(Array.from({ length: keyCount }, (_, at) => get(`${prefix}${at}`)))
  }
  const query = (): Promise<void> =>
    withSql(tidb, async sql => {
      // The constant keeps TiDB from using a cached result.
      const condition = `md5(concat(body, '${performance.now()}')) <> ''`
      const count = await scalar(sql, `select count(*) from documents where ${condition}`)
      assert.ok(count === String(documentBytes.length), `under overload, a scan counts ${count} documents`)
      counts.queries++
    }).catch((error: unknown) => {
      if (!isTransient(error)) throw error
    })
  const repeat = async (work: () => Promise<void>): Promise<void> => {
    while (!isOver) await work()
  }
  const observe = async (): Promise<void> => {
    const untilMs = performance.now() + forMs
    const poll = async (): Promise<true> => {
      counts.waited = (await queued()) - queuedBefore
      const hasEffect = counts.shed > 0 && counts.waited >= waitedMin && counts.acknowledged > 0
      if (isOver || (hasEffect && performance.now() > untilMs)) return true
      throw new Error(JSON.stringify(counts))
    }
    await waitFor('the effects of the overload', patienceMs / 2, poll, 500)
  }
  const lanes = [observe(), repeat(write), repeat(read), ...Array.from({ length: sessionCount }, () => repeat(query))]
  await Promise.all(lanes.map(lane => lane.finally(() => (isOver = true))))
  const stored = await raw.scan({ prefix }, { timeoutMs: patienceMs }).toArray()
  registers.check(new Map(stored.map(({ key, value }) => [textOf(key), textOf(value)])))
  const { acknowledged, shed, unknown, failed, queries, waited } = counts
  return `puts: ${acknowledged} done, ${shed} shed, ${unknown} unknown, ${failed} timed out; ${queries} queries; ${waited} requests waited in a store`
}
