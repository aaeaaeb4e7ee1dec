/**
 * Loaded with `--import` into the members of `karst bench pd`. It measures the most CPU time that the main thread uses between two runs
 * of a timer. SIGWINCH writes that to a file, in milliseconds, and starts again.
 */
import { openSync, readSync, renameSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { isMainThread } from 'node:worker_threads'

const folder = process.env['KARST_BENCH_STRETCHES']
const intervalMs = 5

function watch(path: string): void {
  const file = openSync('/proc/thread-self/schedstat', 'r')
  const text = Buffer.alloc(64)
  const cpuMs = (): number =>
    Number.parseInt(text.toString('latin1', 0, readSync(file, text, 0, text.length, 0)), 10) / 1e6
  let lastMs = cpuMs()
  let longestMs = 0
  const sample = (): void => {
    const nowMs = cpuMs()
    longestMs = Math.max(longestMs, nowMs - lastMs)
    lastMs = nowMs
  }
  setInterval(sample, intervalMs).unref()
  process.on('SIGWINCH', () => {
    sample()
    writeFileSync(`${path}.new`, String(longestMs))
    renameSync(`${path}.new`, path)
    longestMs = 0
  })
}

if (isMainThread && folder !== undefined) watch(join(folder, `${process.pid}.stretch`))
