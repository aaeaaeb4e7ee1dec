import { spawn, type ChildProcess, type StdioOptions } from 'node:child_process'
import { closeSync, existsSync, openSync, readdirSync, readFileSync, rmSync } from 'node:fs'
import { textOf } from '../../src/runtime/process/cgroups.js'
import { BenchError, latencyFigures, sumOf, type LoadFigures } from './figures.js'

const running = new Set<ChildProcess>()
const folders = new Set<string>()

/** Children and data never outlive us. */
process.on('exit', () => {
  for (const child of running) child.kill('SIGKILL')
  for (const folder of folders) rmSync(folder, { recursive: true, force: true, maxRetries: 5 })
})

/** A folder that goes at the latest when we go. */
export function temporaryFolder(path: string): { remove(): void } {
  folders.add(path)
  return {
    remove: () => {
      folders.delete(path)
      rmSync(path, { recursive: true, force: true, maxRetries: 5 })
    },
  }
}

/** The child is killed at the latest when this process exits. */
export function owned(child: ChildProcess): ChildProcess {
  running.add(child)
  return child.on('exit', () => running.delete(child))
}

/** A child of ours whose output goes to a file. */
export function startProcess(
  command: string,
  args: readonly string[],
  logPath: string,
  env?: Readonly<Record<string, string>>,
  { hasIpc = false } = {},
): ChildProcess {
  const log = openSync(logPath, 'a')
  const stdio: StdioOptions = hasIpc ? ['ignore', log, log, 'ipc'] : ['ignore', log, log]
  const child = spawn(command, [...args], { stdio, env: { ...process.env, ...env } })
  owned(child)
  child.on('error', error => {
    throw new Error(`${command} did not start: ${error.message}`)
  })
  closeSync(log)
  return child
}

export function stopProcess(
  child: ChildProcess,
  signal: NodeJS.Signals = 'SIGTERM',
  killAfterMs = 10_000,
): Promise<void> {
  if (child.exitCode !== null || child.signalCode !== null) return Promise.resolve()
  return new Promise(resolve => {
    const timer = setTimeout(() => child.kill('SIGKILL'), killAfterMs)
    child.once('exit', () => {
      clearTimeout(timer)
      resolve()
    })
    child.kill(signal)
  })
}

const ticksPerSecond = 100

/** User plus system time of one process so far; 0 when it is gone. */
export const cpuSeconds = (pid: number): number => cpuSecondsIn(`/proc/${pid}/stat`)

export const cpuSecondsOf = (pids: readonly number[]): number => sumOf(pids.map(cpuSeconds))

export const mainThreadCpuSeconds = (pid: number): number => cpuSecondsIn(`/proc/${pid}/task/${pid}/stat`)

function cpuSecondsIn(path: string): number {
  let text: string
  try {
    text = readFileSync(path, 'utf8')
  } catch (error) {
    if ((error as NodeJS.ErrnoException).code === 'ENOENT') return 0
    throw error
  }
  const fields = text.substring(text.lastIndexOf(')') + 2).split(' ')
  return (Number(fields[11]) + Number(fields[12])) / ticksPerSecond
}

const schedstatMs = (path: string): number => (parseInt(textOf(path)) || 0) / 1e6
export const eventLoopCpuMs = (pid: number): number => schedstatMs(`/proc/${pid}/schedstat`)

/** The CPU time of a process's living threads, which is more precise than /proc/PID/stat. 0 if the process has exited. */
export function processCpuMs(pid: number): number {
  const threads = existsSync(`/proc/${pid}`) ? readdirSync(`/proc/${pid}/task`) : []
  return sumOf(threads.map(thread => schedstatMs(`/proc/${pid}/task/${thread}/schedstat`)))
}

/** @param of  now, or the most so far */
export function residentBytes(pid: number, of: 'VmRSS' | 'VmHWM' = 'VmRSS'): number {
  const match = new RegExp(`${of}:\\s+(\\d+) kB`).exec(readFileSync(`/proc/${pid}/status`, 'utf8'))
  return match ? Number(match[1]) * 1024 : 0
}

export function residentMib(pid: number): number {
  try {
    return residentBytes(pid) / 2 ** 20
  } catch {
    throw new BenchError(`process ${pid} has exited`)
  }
}

export const pause = (ms: number): Promise<void> => new Promise(resolve => setTimeout(resolve, ms))

/** Waits for a second in which the processes together use little CPU time. @returns false if none came in time */
export async function untilQuiet(
  pids: readonly number[],
  { coreShareMax, msMax }: { readonly coreShareMax: number; readonly msMax: number },
  signal: AbortSignal,
): Promise<boolean> {
  for (const untilMs = performance.now() + msMax; performance.now() < untilMs;) {
    const before = cpuSecondsOf(pids)
    await pause(1_000)
    signal.throwIfAborted()
    if (cpuSecondsOf(pids) - before <= coreShareMax) return true
  }
  return false
}

/** Runs `one` for 0 .. count - 1, at most `lanes` at a time. */
export async function inParallel(count: number, lanes: number, one: (at: number) => Promise<void>): Promise<void> {
  let next = 0
  await Promise.all(
    Array.from({ length: Math.min(lanes, count) }, async () => {
      while (next < count) await one(next++)
    }),
  )
}

/** @throws BenchError after ten minutes */
export async function until(what: string, isSo: () => Promise<boolean>): Promise<void> {
  for (const untilMs = performance.now() + 600_000; !(await isSo()); await pause(250)) {
    if (performance.now() > untilMs) throw new BenchError(`timed out after ten minutes waiting for: ${what}`)
  }
}

/** @returns how long it took, in ms */
export async function msOf(work: () => Promise<unknown>): Promise<number> {
  const startMs = performance.now()
  await work()
  return performance.now() - startMs
}

/** Repeats a request in a closed loop for as long as `work` takes. The figures leave out `leadIn`, except for its failures. */
export async function loadWhile(
  inFlight: number,
  request: () => Promise<unknown>,
  work: () => Promise<unknown>,
  leadIn: () => Promise<void> = async () => {},
): Promise<LoadFigures> {
  const [microseconds, errors]: [number[], string[]] = [[], []]
  let isOver = false
  let ms = 0
  const loops = inParallel(inFlight, inFlight, async () => {
    while (!isOver) {
      await msOf(request).then(
        tookMs => microseconds.push(1_000 * tookMs),
        (error: unknown) => errors.push(String(error)),
      )
    }
  })
  try {
    await leadIn()
    microseconds.length = 0
    ms = await msOf(work)
  } finally {
    isOver = true
  }
  // The requests that are still in flight count for the latencies, but not for the rate.
  const perSecond = (1_000 * microseconds.length) / ms
  await loops
  return { ...latencyFigures(microseconds, ms / 1_000), perSecond, failed: errors.length, firstError: errors[0] }
}
