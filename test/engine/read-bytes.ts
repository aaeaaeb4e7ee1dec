/** Counts what this process reads from files, whether or not the page cache has it. */
import { readFileSync } from 'node:fs'

const bytesIn = (path: string): number => Number(/^rchar: (\d+)/.exec(readFileSync(path, 'latin1'))![1])

/** The bytes that all threads read during `run`. */
export async function bytesRead(run: () => unknown): Promise<number> {
  const before = bytesIn('/proc/self/io')
  await run()
  return bytesIn('/proc/self/io') - before
}
