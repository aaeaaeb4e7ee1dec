import { writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { scoped } from '../harness/bench.js'
import { BenchError } from '../harness/figures.js'
import { LineProgram } from '../harness/programs.js'
import { goProgramPath } from '../systems/go-load.js'
import type { KarstCluster } from '../systems/karst-cluster.js'

/** See `plan` in bench/native/client-go/feed/main.go. */
export interface FeedPlan {
  readonly ranges: readonly (readonly [start: string, end: string])[]
  readonly stalls?: boolean
  readonly rate?: number
  readonly prefixes?: readonly string[]
}

/** See `report` in the same file. */
export interface FeedReport {
  readonly subscriptions: number
  readonly rows: number
  readonly retries: number
  readonly delaysMs: readonly number[]
  readonly standstillMs: number
}

/** Runs `work` while a gRPC consumer follows the cluster. The consumer has caught up before, and catches up again afterwards. */
export function withConsumer<T>(
  cluster: KarstCluster,
  plan: FeedPlan,
  work: () => Promise<T>,
): Promise<FeedReport & { readonly result: T }> {
  const path = join(cluster.processes.folder, 'feed-plan.json')
  writeFileSync(path, JSON.stringify({ ...plan, address: cluster.pd.join() }))
  return scoped(cluster.bench, async bench => {
    const consumer = new LineProgram(bench, goProgramPath('feed'), [path])
    await consumer.request()
    const result = await work()
    consumer.child.stdin.destroy()
    return { ...(JSON.parse(await consumer.request()) as FeedReport), result }
  })
}

export function checkRows(received: number, written: number): void {
  if (received !== written) throw new BenchError(`the consumer received ${received} rows, but ${written} were written`)
}
