/** The load program for karst's client. loader.ts describes its input and output. */
import { createInterface } from 'node:readline'
import { setImmediate as nextTurn } from 'node:timers/promises'
import { KarstError } from '../../src/client/errors.js'
import { openConnection } from '../../src/client/connect/connection.js'
import { commandTls } from '../../src/security/command-tls.js'
import { noLog } from '../../src/runtime/process/logging.js'
import { inParallel, pause } from '../harness/processes.js'
import { valueMaker } from '../systems/client-target.js'
import { keyOf } from '../workloads/workloads.js'
import { Rng } from '../workloads/rng.js'
import type { Account, Command, LoadPlan, Phase } from './loader.js'

const { address, row, records, valueBytes, timeoutMs, slotMs } = JSON.parse(process.argv[2]!) as LoadPlan
const fillKeys = 200
// The client's own time limit applies only to the fill.
const { client } = openConnection({
  timeoutMs: 120_000,
  name: 'bench',
  log: noLog,
  pdAddresses: [address],
  keyspace: 0,
  tls: commandTls(),
})
const makeValue = valueMaker(valueBytes, 'overload', 1)
const rng = new Rng(process.pid)
const keys = Array.from({ length: records }, (_, at) => Buffer.from(keyOf(at)))
const anyKey = (): Uint8Array => keys[rng.below(records)]!

/** Each rejects with a plain Error if its result is wrong. */
const operations: Record<LoadPlan['row'], () => Promise<void>> = {
  put: () => client.raw.put(anyKey(), makeValue(), { timeoutMs }),
  async get() {
    if ((await client.raw.get(anyKey(), { timeoutMs })) === undefined) throw new Error('a key is missing')
  },
  txn() {
    const pair = [anyKey(), anyKey()]
    return client.transact(
      async txn => {
        if ((await txn.batchGet(pair)).includes(undefined)) throw new Error('a key is missing')
        for (const key of pair) txn.put(key, makeValue())
      },
      { withinMs: timeoutMs },
    )
  },
}

async function fill(): Promise<void> {
  await inParallel(Math.ceil(records / fillKeys), 4, async batch => {
    const some = keys.slice(batch * fillKeys, (batch + 1) * fillKeys)
    if (row === 'put' || row === 'get') return await client.raw.batchPut(some.map(key => [key, makeValue()] as const))
    await client.transact(async txn => {
      for (const key of some) txn.put(key, makeValue())
    })
  })
}

class Run {
  readonly account: Account = { due: [], succeeded: [], ended: [], failures: {}, lagMs: 0 }
  readonly #startMs = performance.now()
  #running = 0

  get #nowMs(): number {
    return performance.now() - this.#startMs
  }

  async closed(inFlight: number, seconds: number): Promise<void> {
    await inParallel(inFlight, inFlight, async () => {
      while (this.#nowMs < 1_000 * seconds) await this.#one(this.#nowMs)
    })
  }

  /** Gives up once it is a whole time limit behind its schedule, since the round is invalid by then. */
  async open(phases: readonly Phase[]): Promise<void> {
    let fromMs = 0
    for (const { perSecond, seconds } of phases) {
      for (let at = 0; at < perSecond * seconds && this.account.lagMs < timeoutMs; at++) {
        const dueMs = fromMs + (1_000 * at) / perSecond
        if (dueMs > this.#nowMs) await pause(Math.max(1, dueMs - this.#nowMs))
        // A program that is behind its schedule must still read its responses.
        else if (at % 64 === 0) await nextTurn()
        this.account.lagMs = Math.max(this.account.lagMs, this.#nowMs - dueMs)
        void this.#one(dueMs)
      }
      fromMs += 1_000 * seconds
    }
    while (this.#running > 0) await pause(10)
  }

  async #one(dueMs: number): Promise<void> {
    const { account } = this
    let failure: string | undefined
    tally(account.due, dueMs)
    this.#running++
    try {
      await operations[row]()
    } catch (error) {
      if (!(error instanceof KarstError)) throw error
      failure = error.isUndetermined ? 'undetermined' : error.name
    }
    this.#running--
    const nowMs = this.#nowMs
    if (failure === undefined && nowMs - dueMs <= timeoutMs) {
      tally(account.succeeded, dueMs)
      tally(account.ended, nowMs)
      return
    }
    failure ??= 'late'
    account.failures[failure] = (account.failures[failure] ?? 0) + 1
  }
}

function tally(slots: number[], atMs: number): void {
  const slot = Math.floor(atMs / slotMs)
  while (slots.length <= slot) slots.push(0)
  slots[slot] = slots[slot]! + 1
}

const input = createInterface({ input: process.stdin }).on('close', () => process.exit(0))
for await (const line of input) {
  const command = JSON.parse(line) as Command
  const run = new Run()
  if (command.kind === 'fill') await fill()
  else if (command.kind === 'closed') await run.closed(command.inFlight, command.seconds)
  else await run.open(command.phases)
  process.stdout.write(`${JSON.stringify(run.account)}\n`)
}
