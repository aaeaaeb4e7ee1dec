import { BenchError } from './figures.js'
import { residentBytes } from './processes.js'

export function residentMib(pid: number): number {
  try {
    return residentBytes(pid) / 2 ** 20
  } catch {
    throw new BenchError(`process ${pid} has exited`)
  }
}

/** @returns the most memory that each process had while `work` ran, in MiB */
export async function peakMibDuring(
  pids: readonly number[],
  work: () => Promise<unknown>,
  sampleMs = 250,
): Promise<number[]> {
  let peaks = pids.map(residentMib)
  const sample = (): number[] => (peaks = pids.map((pid, at) => Math.max(peaks[at]!, residentMib(pid))))
  const timer = setInterval(sample, sampleMs)
  await work().finally(() => clearInterval(timer))
  return sample()
}
