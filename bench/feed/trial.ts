import { join, resolve } from 'node:path'
import { BenchError } from '../harness/figures.js'
import type { BenchOptions } from '../harness/options.js'
import { unsplit } from '../harness/run.js'
import type { RunSettings } from '../harness/subject.js'
import { KarstCluster, type KarstOptions } from '../systems/karst-cluster.js'
import { withConsumer, type FeedPlan } from './consumer.js'

/** What the parts of `karst bench feed` share. */
export class FeedTrial {
  #clusters = 0

  /** @param program  the path of the consumer */
  constructor(
    readonly options: BenchOptions,
    readonly signal: AbortSignal,
    readonly program: string,
  ) {}

  get settings(): RunSettings {
    return { ...this.options, stamp: '', signal: this.signal }
  }

  async onCluster<T>(
    shape: Pick<KarstOptions, 'members' | 'stores'>,
    use: (cluster: KarstCluster) => Promise<T>,
  ): Promise<T> {
    const { dir, keyspace, set = [] } = this.options
    const cluster = await KarstCluster.open({
      ...shape,
      pd: [],
      folder: join(resolve(dir), `karst-${process.pid}-${this.#clusters++}`),
      keyspace,
      flags: [...unsplit, ...set.flatMap(one => ['--set', one])],
    })
    try {
      return await use(cluster)
    } finally {
      await cluster.stop()
    }
  }

  withConsumer<T>(cluster: KarstCluster, plan: FeedPlan, work: () => Promise<T>): ReturnType<typeof withConsumer<T>> {
    return withConsumer(this.program, cluster, plan, work)
  }

  async rounds<T>(name: string, measure: (round: number) => Promise<T>): Promise<T[]> {
    const results: T[] = []
    while (results.length < this.options.rounds) {
      this.signal.throwIfAborted()
      process.stderr.write(`${name}: round ${results.length + 1} of ${this.options.rounds}\n`)
      results.push(await measure(results.length))
    }
    return results
  }
}

/** Runs the two sides of a round, in an order that alternates. */
export async function inTurn<One, Other>(
  round: number,
  one: () => Promise<One>,
  other: () => Promise<Other>,
): Promise<[One, Other]> {
  if (round % 2 === 0) return [await one(), await other()]
  const second = await other()
  return [await one(), second]
}

export function checkRows(received: number, written: number): void {
  if (received !== written) throw new BenchError(`the consumer received ${received} rows, but ${written} were written`)
}
