import type { KarstClient } from '../../client/client.js'
import { fromUtf8 } from '../../common/encoding/bytes.js'
import { pause } from '../cluster/drill.js'
import type { SimRandom } from '../random.js'
import type { SimEnv, SimNode } from '../sim-env.js'
import type { Snapshot, Timelines, Write } from './timelines.js'
import { isUnavailable, keys, type DisasterWorld } from './world.js'

const writers = 3
const thinkMeanMs = 600
/** A commit record holds the short values, and not the long one. */
const valueSizes = [1, 1, 1, 1_100]

/** Reads all keys at a new timestamp, as a full backup does. */
export async function readSnapshot(client: KarstClient): Promise<Snapshot> {
  const ts = await client.pd.tso(1)
  const values = await client.snapshot(ts).batchGet(keys)
  return { ts, rows: new Map(values.flatMap((value, at) => (value ? [[keys[at]!, fromUtf8(value)] as const] : []))) }
}

/** Clients whose transactions write two keys, which are mostly in different regions. */
export class Workload {
  readonly #random: SimRandom
  readonly #nodes: readonly SimNode[]

  constructor(
    readonly world: DisasterWorld,
    readonly timelines: Timelines,
  ) {
    this.#random = world.random.fork('workload')
    this.#nodes = Array.from({ length: writers }, (_, at) => world.addGuest(`writer-${at + 1}`))
  }

  start(): void {
    for (const node of this.#nodes) this.world.spawn(node, (client, env) => this.#write(client, env))
  }

  /** Kills the clients, which leaves the locks of their transactions. */
  stop(): void {
    for (const node of this.#nodes) node.kill('stopped')
  }

  async #write(client: KarstClient, env: SimEnv): Promise<void> {
    const random = this.#random
    for (;;) {
      await pause(env, random.exponential(thinkMeanMs))
      const value = (): string => String(this.world.nextValue()).padEnd(random.pick(valueSizes)!, '.')
      const [first, second] = random.shuffled(keys)
      const writes: Write[] = [
        { key: first!, value: value() },
        { key: second!, value: random.chance(0.15) ? undefined : value() },
      ]
      this.timelines.onBegin(writes)
      const txn = client.begin({ pessimistic: false, asyncCommit: random.chance(0.5), lockTtlMs: 1_000 })
      for (const write of writes) {
        if (write.value === undefined) txn.delete(write.key)
        else txn.put(write.key, write.value)
      }
      try {
        const commitTs = await txn.commit()
        this.timelines.current.acknowledged.set(writes, commitTs)
      } catch (error) {
        if (!isUnavailable(error)) throw error
      }
    }
  }
}
