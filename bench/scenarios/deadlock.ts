import { DeadlockError } from '../../src/client/txn/errors.js'
import type { Transaction } from '../../src/client/txn/transaction.js'
import { emptyBytes, fromUtf8 } from '../../src/common/encoding/bytes.js'
import { BenchError, median } from '../harness/figures.js'
import type { KarstCluster } from '../systems/karst-cluster.js'
import type { BenchOptions } from '../harness/options.js'
import { pause } from '../harness/processes.js'
import type { RunContext } from '../harness/run-context.js'
import { onOwnCluster } from '../harness/section.js'
import type { Section } from '../harness/section.js'

const names = ['a', 'b', 'c', 'd', 'e'] as const
const roundsDefault = 10
const killsDefault = 3
/** So that those who wait are known when the store dies. */
const knownMs = 100
const waitMs = 20_000

interface Found {
  readonly ms: number
  readonly victims: number
  readonly keys: string
}

/** Five transactions, each of which wants what the next one has. */
export async function runDeadlock(options: BenchOptions, context: RunContext): Promise<void> {
  await onOwnCluster(options, context, [], async cluster => {
    await cluster.splitTxns(names)
    const [plain, killed]: [Found[], Found[]] = [[], []]
    const rounds = context.isGiven('rounds') ? options.rounds : roundsDefault
    for (let round = 0; round <= rounds && !context.signal.aborted; round++) {
      const found = await ring(cluster, () => Promise.resolve())
      if (round > 0) plain.push(found)
    }
    for (let round = 0; round < killsDefault && !context.signal.aborted; round++) killed.push(await besideKill(cluster))
    return sectionOf([
      { name: 'all stores live', found: plain },
      { name: 'its finder is killed when three wait', found: killed },
    ])
  })
}

/** The store that leads the first region finds deadlocks. */
async function besideKill(cluster: KarstCluster): Promise<Found> {
  const { pd } = cluster.connection
  const leader = (await pd.getRegion(emptyBytes))?.leader
  const address = (await pd.getStores()).find(store => store.storeId === leader?.storeId)?.address
  if (address === undefined) throw new BenchError('the first region has no leader')
  const node = cluster.processAt(address)
  const found = await ring(cluster, async () => {
    await pause(knownMs)
    await cluster.processes?.kill(node)
  })
  await cluster.relaunch(node)
  return found
}

/** @param between  three wait, the circle is still open */
async function ring({ connection: { client } }: KarstCluster, between: () => Promise<void>): Promise<Found> {
  const txns = names.map(() => client.begin({ pessimistic: true, timeoutMs: waitMs }))
  await Promise.all(txns.map((txn, at) => txn.lock([names[at]!])))
  const errors: { readonly error: DeadlockError; readonly atMs: number }[] = []
  const one = async (txn: Transaction, at: number): Promise<void> => {
    try {
      await txn.lock([names[(at + 1) % names.length]!])
      await txn.commit()
    } catch (error) {
      if (!(error instanceof DeadlockError)) throw error
      errors.push({ error, atMs: performance.now() })
      await txn.rollback()
    }
  }
  const first = txns.slice(0, 3).map(one)
  await between()
  const closedAtMs = performance.now()
  await Promise.all([...first, ...txns.slice(3).map((txn, at) => one(txn, at + 3))])
  const [victim] = errors
  if (victim === undefined) throw new BenchError('no transaction received a deadlock error')
  return {
    ms: victim.atMs - closedAtMs,
    victims: errors.length,
    keys: victim.error.circle.map(({ key }) => fromUtf8(key)).join(' '),
  }
}

function sectionOf(kinds: readonly { readonly name: string; readonly found: readonly Found[] }[]): Section {
  return {
    heads: ['cycle of five', 'rounds', 'detected after ms', 'max ms', 'victims', 'keys in the error'],
    left: new Set(['cycle of five', 'keys in the error']),
    rows: kinds
      .filter(({ found }) => found.length > 0)
      .map(({ name, found }) => [
        name,
        String(found.length),
        median(found.map(({ ms }) => ms)).toFixed(0),
        Math.max(...found.map(({ ms }) => ms)).toFixed(0),
        [...new Set(found.map(({ victims }) => victims))].join(' or '),
        found[0]!.keys,
      ]),
    notes: ['target: within a second, one transaction fails with an error that lists the whole cycle'],
    figures: { kinds },
  }
}
