/** The job queue of examples/, under faults. */
import { readFileSync } from 'node:fs'
import t from 'tap'
import type { KarstClient } from '../../src/client/client.js'
import type { Transaction } from '../../src/client/txn/transaction.js'
import { simulate } from '../../src/sim/program/simulate.js'
import type { FaultName, Scenario } from '../../src/sim/program/simulate.js'
import { rounds } from '../long.js'

const examples = new URL('../../../examples/', import.meta.url)
const { faults, jobQueueScenario } = (await import(new URL('job-queue-scenario.mjs', examples).href)) as {
  faults: FaultName[]
  jobQueueScenario: Scenario
}

void t.test('each job of the example queue takes effect exactly once', async t => {
  const report = await simulate({ seeds: rounds(1, 30), stores: 3, faults, faultsMs: 2_000 }, jobQueueScenario)
  t.ok(Object.keys(report.faults).length > 0)
  t.ok(readFileSync(new URL('job-queue.mjs', examples), 'utf8').trimEnd().split('\n').length <= 60)
})

interface Queue {
  add(txn: Transaction, id: string, payload: number): Promise<void>
  runNext(handle: (job: { id: string; payload: number }, txn: Transaction) => Promise<void>): Promise<boolean>
}

void t.test('a job of the example queue can schedule itself again', async t => {
  const { openQueue } = (await import(new URL('job-queue.mjs', examples).href)) as {
    openQueue: (client: KarstClient, name: string, now: () => number) => Promise<Queue>
  }
  const runs: number[] = []
  const worker: Scenario['actors'][number] = async ({ client }) => {
    const queue = await openQueue(client, 'recurring', () => 0)
    await client.transact(txn => queue.add(txn, 'tick', 1))
    for (let hasRun = true; hasRun; ) {
      hasRun = await queue.runNext(async ({ id, payload }, txn) => {
        runs.push(payload)
        if (payload < 3) await queue.add(txn, id, payload + 1)
      })
    }
  }
  await simulate({ seeds: 1, stores: 3, faults: [] }, { actors: [worker] })
  t.same(runs, [1, 2, 3])
})
