/** The job queue of examples/, under faults. */
import { readFileSync } from 'node:fs'
import t from 'tap'
import type { KarstClient } from '../../src/client/client.js'
import type { Transaction } from '../../src/client/txn/transaction.js'
import { simulate, type FaultName, type Scenario, type Stage } from '../../src/sim/program/simulate.js'
import { rounds } from '../long.js'

const examples = new URL('../../../examples/', import.meta.url)
const { deadlyJobScenario, faults, jobQueueScenario, timeoutMs } = (await import(
  new URL('job-queue-scenario.mjs', examples).href
)) as {
  faults: FaultName[]
  timeoutMs: number
  jobQueueScenario: Scenario
  deadlyJobScenario: Scenario
}

void t.test('each job of the example queue takes effect exactly once', async t => {
  const report = await simulate(
    { seeds: rounds(1, 30), stores: 3, faults, faultsMs: 2_000, timeoutMs },
    jobQueueScenario,
  )
  t.ok(Object.keys(report.faults).length > 0)
  t.ok(readFileSync(new URL('job-queue.mjs', examples), 'utf8').trimEnd().split('\n').length <= 60)
})

void t.test('a job that kills its workers counts each as a failure, and is given up', async t => {
  await t.resolves(simulate({ seeds: 1, stores: 3, pd: 1, faults: false, timeoutMs }, deadlyJobScenario))
})

interface Queue {
  add(txn: Transaction, id: string, payload: number): Promise<void>
  runNext(handle: (job: { id: string; payload: number }) => Promise<(txn: Transaction) => unknown>): Promise<boolean>
}
const { openQueue } = (await import(new URL('job-queue.mjs', examples).href)) as {
  openQueue: (client: KarstClient, name: string, now: () => number, sleep: Stage['sleep']) => Promise<Queue>
}

void t.test('a job of 35 s runs once while other jobs go on, and a job can schedule itself again', async t => {
  const runs: number[] = []
  const worker = async ({ client, clock, sleep }: Stage): Promise<void> => {
    const queue = await openQueue(client, 'recurring', () => Math.floor(clock.now()), sleep)
    const runNext = (): Promise<boolean> =>
      queue.runNext(async ({ id, payload }) => {
        runs.push(payload)
        await sleep(payload)
        return txn => payload < 3 && queue.add(txn, id, payload + 1)
      })
    await client.transact(txn => queue.add(txn, 'long', 35_000))
    const long = runNext()
    await sleep(32_000)
    await client.transact(txn => queue.add(txn, 'tick', 1))
    while (await runNext());
    await long
    await runNext()
  }
  await simulate({ seeds: 1, stores: 3, pd: 1, faults: [] }, { actors: [worker] })
  t.same(runs, [35_000, 1, 2, 3])
})

void t.test('the first worker to finish commits, even without its lease, unless the job was replaced', async t => {
  const finished: string[] = []
  const worker = async ({ client, clock }: Stage): Promise<void> => {
    // A handler that blocks its process lets time pass, and no renewal runs.
    let blockedMs = 0
    const now = (): number => Math.floor(clock.now()) + blockedMs
    const queue = await openQueue(client, 'blocking', now, () => new Promise(() => undefined))
    const add = (): Promise<void> => client.transact(txn => queue.add(txn, 'job', 0))
    /** Resolves when the job runs, with a function that finishes it. */
    const start = (name: string): Promise<() => Promise<boolean>> =>
      new Promise(started => {
        const done: Promise<boolean> = queue.runNext(
          () =>
            new Promise(resolve => {
              started(() => {
                resolve(() => finished.push(name))
                return done
              })
            }),
        )
      })
    await add()
    const replaced = await start('replaced')
    await add()
    const first = await start('first')
    blockedMs = 15_000
    const second = await start('second')
    for (const finish of [replaced, first, second]) await finish()
  }
  await simulate({ seeds: 1, stores: 3, pd: 1, faults: [] }, { actors: [worker] })
  t.same(finished, ['first'])
})
