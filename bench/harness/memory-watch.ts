import type { KarstCluster } from '../systems/karst-cluster.js'
import { BenchError, metric } from './figures.js'
import { residentBytes } from './processes.js'

const sampleMs = 250

/** The most memory that each process had, in MiB, from now until `stop`. */
export class MemoryWatch {
  readonly #peaks: number[]
  readonly #timer: NodeJS.Timeout

  constructor(readonly pids: readonly number[]) {
    this.#peaks = pids.map(residentMib)
    this.#timer = setInterval(() => {
      this.#sample()
    }, sampleMs)
  }

  #sample(): void {
    for (const [at, pid] of this.pids.entries()) this.#peaks[at] = Math.max(this.#peaks[at]!, residentMib(pid))
  }

  stop(): readonly number[] {
    clearInterval(this.#timer)
    this.#sample()
    return this.#peaks
  }
}

export function residentMib(pid: number): number {
  try {
    return residentBytes(pid) / 2 ** 20
  } catch {
    throw new BenchError(`process ${pid} has exited`)
  }
}

/** Elections that the stores of ours have won since they started. */
export async function electionsOf({ processes }: KarstCluster): Promise<number> {
  const counts = await Promise.all(
    (processes?.stores ?? []).map(async ({ statusAddress }) => {
      const page = await fetch(`http://${statusAddress}/metrics`, { signal: AbortSignal.timeout(20_000) })
      return metric(await page.text(), 'karst_raft_elections_total', '') ?? NaN
    }),
  )
  return counts.reduce((sum, count) => sum + count, 0)
}
