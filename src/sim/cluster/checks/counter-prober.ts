import { commitModes, type TxnSource } from '../../../verify/transactions/api.js'
import { run } from '../../../verify/transactions/workloads.js'
import { OracleFailure } from '../../failure.js'
import type { SimRandom } from '../../random.js'
import type { Scheduler } from '../../scheduler.js'

const file = 'sim/cluster/checks/counter-prober.ts'
/** Among the keys that watches, feeds and the ReplicaProber cover, and beyond those of the workloads. */
export const counterKey = 'tz'
const idleClients = 3
const writeEveryMs = 500

/** Runs `act` on a client's machine, with its two implementations of transactions. */
export type TxnRunner = (act: (sources: readonly TxnSource[]) => Promise<void>) => void

/**
 * Increments a counter around a freeze. One client does so throughout, and finds the new leaders. The others are idle meanwhile, so
 * they use their old routes and connections right after the thaw. Each must read every increment that was acknowledged before it began.
 */
export class CounterProber {
  readonly #writer: TxnRunner
  readonly #idle: readonly TxnRunner[]
  #acknowledged = 0

  constructor(
    readonly scheduler: Scheduler,
    readonly random: SimRandom,
    readonly note: (text: string) => void,
    connect: (name: string) => TxnRunner,
  ) {
    this.#writer = connect('counter-0')
    this.#idle = Array.from({ length: idleClients }, (_, at) => connect(`counter-${at + 1}`))
  }

  /** Has the idle clients cache the current leaders of PD and of the counter. */
  warmUp(): void {
    for (const client of this.#idle)
      client(async sources => {
        for (const source of sources)
          await run(source, { isPessimistic: false, mode: '2pc' }, txn => txn.get([counterKey]))
      })
  }

  /** @returns a function to call at the thaw, which comes after `ms` or earlier */
  onFreeze(ms: number): () => void {
    const { scheduler, random } = this
    const state = { isOver: false, release: (): void => {} }
    const thawed = new Promise<void>(resolve => {
      state.release = resolve
    })
    const later = (afterMs: number, client: TxnRunner, ready?: Promise<void>): void => {
      scheduler.after(afterMs, () => {
        if (!state.isOver) client(sources => this.#increment(random.pick(sources)!, ready))
      })
    }
    for (let atMs = 3 * writeEveryMs; atMs < ms; atMs += writeEveryMs) later(atMs, this.#writer)
    // One client takes its timestamp during the freeze, one sends requests that wait through its end, and one begins afterwards.
    const [early, waiting, late] = random.shuffled(this.#idle)
    later(ms * random.between(0.8, 1), early!, thawed)
    later(Math.max(0, ms - random.exponential(30)), waiting!)
    return () => {
      state.isOver = true
      state.release()
      late!(sources => this.#increment(random.pick(sources)!))
    }
  }

  /** @param ready  delays the read, after the transaction has begun */
  async #increment(source: TxnSource, ready?: Promise<void>): Promise<void> {
    const floor = this.#acknowledged
    const isPessimistic = this.random.chance(0.2)
    await run(source, { isPessimistic, mode: this.random.pick(commitModes)! }, async txn => {
      await ready
      const found = isPessimistic ? await txn.getForUpdate(counterKey) : (await txn.get([counterKey])).get(counterKey)
      const value = Number(found ?? 0)
      const text = `transaction ${txn.startTs} read the counter as ${value}, and ${floor} was acknowledged before it began`
      if (value < floor) throw new OracleFailure('a transaction sees every acknowledged commit', file, text)
      this.note(text)
      txn.put(counterKey, String(value + 1))
      if ((await txn.commit()).kind === 'committed') this.#acknowledged = Math.max(this.#acknowledged, value + 1)
    })
  }
}
