import { spawn } from 'node:child_process'
import { writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { createInterface } from 'node:readline'
import { text } from 'node:stream/consumers'
import { BenchError } from '../harness/figures.js'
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
export async function withConsumer<T>(
  program: string,
  cluster: KarstCluster,
  plan: FeedPlan,
  work: () => Promise<T>,
): Promise<FeedReport & { readonly result: T }> {
  const path = join(cluster.processes!.folder, 'feed-plan.json')
  writeFileSync(path, JSON.stringify({ ...plan, address: cluster.pd.join() }))
  const child = spawn(program, [path])
  const complaint = text(child.stderr)
  const lines = createInterface({ input: child.stdout })[Symbol.asyncIterator]()
  const nextLine = async (): Promise<string> => {
    const line = await lines.next()
    if (line.done === true) throw new BenchError(`the consumer failed: ${await complaint}`)
    return line.value
  }
  try {
    await nextLine()
    const result = await work()
    child.stdin.destroy()
    return { ...(JSON.parse(await nextLine()) as FeedReport), result }
  } finally {
    child.kill('SIGKILL')
  }
}
