import { DeadlockError } from '../../src/client/txn/errors.js'
import type { Transaction } from '../../src/client/txn/transaction.js'
import { emptyBytes, fromUtf8 } from '../../src/common/encoding/bytes.js'
import { inRounds, type Bench } from '../harness/bench.js'
import { BenchError, medianOf } from '../harness/figures.js'
import { pause } from '../harness/processes.js'
import { printSection, tableOf } from '../harness/section.js'
import { KarstCluster } from '../systems/karst-cluster.js'

const names = ['a', 'b', 'c', 'd', 'e'] as const
const kills = 3
/** Locks that are younger than `pessimistic-txn.replicate-after` would be lost with the store, and the cycle with them. */
const replicatedMs = 3_000
const waitMs = 20_000

interface Found {
  readonly ms: number
  readonly victims: number
  readonly keys: string
}

/** Five transactions, each of which wants what the next one has. */
export async function runDeadlock(bench: Bench): Promise<void> {
  const cluster = await KarstCluster.start(bench)
  await cluster.splitTxns(names)
  const plainRing = (): Promise<Found> => ring(cluster, () => Promise.resolve())
  await plainRing()
  const [plain, killed] = [await inRounds(bench, 'all stores live', plainRing), [] as Found[]]
  while (killed.length < kills && !bench.signal.aborted) killed.push(await besideKill(cluster))
  const kinds = [
    { name: 'all stores live', found: plain },
    { name: 'its finder is killed when three wait', found: killed },
  ]
  const rows = kinds
    .filter(({ found }) => found.length > 0)
    .map(({ name, found }) => ({
      'cycle of five': name,
      rounds: found.length,
      'detected after ms': medianOf(found, 'ms'),
      'max ms': Math.max(...found.map(({ ms }) => ms)),
      victims: [...new Set(found.map(({ victims }) => victims))].join(' or '),
      'keys in the error': found[0]!.keys,
    }))
  const notes = ['target: within a second, one transaction fails with an error that lists the whole cycle']
  printSection(bench, { ...tableOf(rows), notes, figures: { kinds } })
}

/** The store that leads the first region finds deadlocks. */
async function besideKill(cluster: KarstCluster): Promise<Found> {
  const node = cluster.processAt((await cluster.routeOf(emptyBytes, emptyBytes)).address)
  const found = await ring(cluster, async () => {
    await pause(replicatedMs)
    await cluster.processes.kill(node)
  })
  await cluster.relaunch(node)
  return found
}

/** @param between  three wait, the circle is still open */
async function ring({ client }: KarstCluster, between: () => Promise<void>): Promise<Found> {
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
