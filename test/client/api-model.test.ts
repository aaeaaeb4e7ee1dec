/**
 * Runs random programs over the whole public client API against a model, in virtual time (see model/). The oracles:
 *
 * - Every read and every watch returns what the model holds, although all arguments and results are overwritten after each call.
 * - A write that resolved is stored, and one that was definitely rejected is not, even if its client crashes at once.
 * - A commit respects snapshot isolation, its locks and its inserts.
 * - Every call settles within its timeout, and every error has a cause in the program.
 * - Nothing stays locked, listening or polling afterwards.
 *
 * A failure names its step. `--shrink` also prints a minimal program, which takes minutes. `--seed=N` draws other programs.
 */
import t from 'tap'
import { KarstClient } from '../../src/client/client.js'
import { RawClient } from '../../src/client/raw-client.js'
import { RawScan } from '../../src/client/raw-scan.js'
import { LargeTransaction } from '../../src/client/txn/large-transaction.js'
import { TxnScan } from '../../src/client/txn/scan.js'
import { Snapshot } from '../../src/client/txn/snapshot.js'
import { Transaction } from '../../src/client/txn/transaction.js'
import { Watch } from '../../src/client/txn/watch.js'
import { fc } from '../fast-check.js'
import { isLong, rounds } from '../long.js'
import { seed } from '../seed.js'
import { programs } from './model/programs.js'
import { runProgram } from './model/run-program.js'
import { Coverage } from './model/session.js'

const coverage = new Coverage()
const isShrunk = process.argv.includes('--shrink')

/** @returns the first failure, if any */
async function failureOf(numRuns: number, ownSeed: number): Promise<string | undefined> {
  const property = fc.property(programs, program => runProgram(program, coverage))
  let failure: string | undefined
  await fc.assert(property, {
    numRuns,
    seed: ownSeed,
    endOnFailure: !isShrunk,
    // The default reporter would print the whole program, even if it was not shrunk.
    noDefaultPlugins: true,
    plugins: [
      fc.unbiased(),
      () => ({
        onAllRunsComplete: ({ failed, errorInstance, counterexample }) => {
          if (failed) failure = `${String(errorInstance)}${isShrunk ? `\n${JSON.stringify(counterexample)}` : ''}`
        },
      }),
    ],
  })
  return failure
}

void t.test('random programs', async t => {
  await t.test('random programs agree with the model', async t => {
    t.equal(await failureOf(rounds(2, 200), seed), undefined)
  })

  await t.test('the programs use every public method, and see every common outcome', { skip: !isLong }, async t => {
    const members = [KarstClient, RawClient, RawScan, Transaction, LargeTransaction, Snapshot, TxnScan, Watch].flatMap(
      ({ name, prototype }) =>
        Reflect.ownKeys(prototype)
          .filter(member => member !== 'constructor')
          .map(member => `${name}.${String(member)}`),
    )
    const outcomes = [
      'committed and resolved',
      'retried',
      'Aborted',
      'Closed',
      'KeyExists',
      'Timeout',
      'TxnEnded',
      'Undetermined',
      'WriteConflict',
    ]
    const missing = (): string[] => [...members, ...outcomes].filter(name => !coverage.counts.has(name))
    // Some seeds need more programs to reach the rarest method.
    for (let extra = 1; extra <= 30 && missing().length > 0; extra++)
      t.equal(await failureOf(1, seed + extra), undefined)
    t.same(missing(), [])
  })
})
