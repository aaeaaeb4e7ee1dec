/** Limits each of some processes, with all its threads or only its event loop, to a share of a core. */
import { spawnSync } from 'node:child_process'
import { existsSync, mkdirSync, rmdirSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { cgroupFolders, textOf } from '../../src/runtime/process/cgroups.js'
import type { Bench } from '../harness/bench.js'
import { BenchError } from '../harness/figures.js'
import { eventLoopCpuMs, processCpuMs } from '../harness/processes.js'

export interface CpuCaps {
  /** For the report. */
  readonly method: string
  /**
   * @param share  of a core, for each process; undefined lifts their caps
   * @param isLoopOnly  the other threads do not count, unless they have before. Under cgroup v2 they always do
   */
  set(pids: readonly number[], share: number | undefined, isLoopOnly?: boolean): void
  /** Call it after the processes have exited. */
  close(): void
}

/** A throttled process waits for the end of the period, so it is short. The kernel's smallest quota is 1 ms. */
const periodUsMin = 50_000
const quotaUsMin = 1_000
const removal = { tries: 300, pauseMs: 10 }
/** With signals: how often the event loop's CPU time is read, after how many reads the other threads' is, and what a process may save. */
const signals = { lookMs: 5, allThreadsEvery: 20, savedMsMax: 4 }

/**
 * Keeps each process on one of the cores that this process may use, in turn. The kernel hands a small quota to one core at a time, so
 * a thread on another core could wait for many periods. Does nothing without `taskset`.
 */
export function pinToCores(pids: readonly number[]): void {
  const cores = (/^Cpus_allowed_list:\s*(\S+)/m.exec(textOf('/proc/self/status'))?.[1] ?? '')
    .split(',')
    .flatMap(span => {
      const [from = 0, to = from] = span.split('-').map(Number)
      return Array.from({ length: to - from + 1 }, (_, at) => from + at)
    })
  for (const [at, pid] of pids.entries())
    spawnSync('taskset', ['-a', '-p', '-c', String(cores[at % cores.length]), String(pid)])
}

/** Call it before the processes start, so that it ends after them. @param leastShare  the smallest cap that will be set */
export function openCpuCaps(bench: Bench, leastShare: number): CpuCaps {
  const wanted = bench.options.capWith
  const groups = wanted === 'signals' ? undefined : cgroupCaps(leastShare)
  if (groups === undefined && wanted === 'cgroup') {
    throw new BenchError(
      "cannot create a cgroup with the cpu controller below this process's own; use --cap-with signals",
    )
  }
  const caps = groups ?? signalCaps()
  bench.teardown(() => caps.close())
  return caps
}

/** Creates one child of this process's cgroup for each process. It changes no existing group. */
function cgroupCaps(leastShare: number): CpuCaps | undefined {
  const folders = cgroupFolders('cpu', '/')
  const v1 = folders.findLast(folder => existsSync(join(folder, 'cpu.cfs_quota_us')))
  const v2 = folders
    .slice(-1)
    .find(folder => textOf(join(folder, 'cgroup.subtree_control')).split(/\s/).includes('cpu'))
  const parent = v1 ?? v2
  if (parent === undefined) return undefined
  const folderOf = (pid: number): string => join(parent, `karst-bench-${process.pid}-${pid}`)
  try {
    mkdirSync(folderOf(0))
    rmdirSync(folderOf(0))
  } catch {
    return undefined
  }
  const periodUs = Math.max(periodUsMin, Math.ceil(quotaUsMin / leastShare))
  const created = new Set<string>()
  const close = (): void => {
    process.off('exit', close)
    for (const folder of created) removeGroup(folder)
    created.clear()
  }
  process.on('exit', close)
  return {
    method: `cgroup v${v1 === undefined ? 2 : 1}, a period of ${periodUs / 1_000} ms`,
    close,
    set(pids, share, isLoopOnly = false) {
      const quotaUs = share === undefined ? undefined : Math.round(share * periodUs)
      for (const pid of pids) {
        const write = (name: string, value: number | string): void => {
          writeFileSync(join(folderOf(pid), name), String(value))
        }
        if (!created.has(folderOf(pid))) {
          mkdirSync(folderOf(pid))
          created.add(folderOf(pid))
          if (v1 !== undefined) write('cpu.cfs_period_us', periodUs)
          // With a high weight the process gets its share also on a busy machine.
          write(v1 === undefined ? 'cpu.weight' : 'cpu.shares', v1 === undefined ? 5_000 : 50_000)
        }
        if (share !== undefined) write(isLoopOnly && v1 !== undefined ? 'tasks' : 'cgroup.procs', pid)
        if (v1 !== undefined) write('cpu.cfs_quota_us', quotaUs ?? -1)
        else write('cpu.max', `${quotaUs ?? 'max'} ${periodUs}`)
      }
    },
  }
}

/** A group stays busy until its killed process has exited. This blocks, because it also runs while this process exits. */
function removeGroup(folder: string): void {
  for (let left = removal.tries; existsSync(folder); left--) {
    try {
      rmdirSync(folder)
    } catch (error) {
      if (left === 0) return void process.stderr.write(`karst: cannot remove ${folder}: ${(error as Error).message}\n`)
      Atomics.wait(new Int32Array(new SharedArrayBuffer(4)), 0, 0, removal.pauseMs)
    }
  }
}

/** Stops a process with SIGSTOP while it is over its share. */
function signalCaps(): CpuCaps {
  const accounts = new Map<
    number,
    { readonly share: number; readonly isLoopOnly: boolean; allowedMs: number; othersMs: number; isStopped: boolean }
  >()
  const send = (pid: number, signal: NodeJS.Signals): void => {
    if (existsSync(`/proc/${pid}`)) process.kill(pid, signal)
  }
  let lookedAtMs = performance.now()
  let looks = 0
  const timer = setInterval(() => {
    const passedMs = performance.now() - lookedAtMs
    lookedAtMs += passedMs
    looks++
    for (const [pid, account] of accounts) {
      const { share } = account
      const loopMs = eventLoopCpuMs(pid)
      if (!account.isLoopOnly && (looks + pid) % signals.allThreadsEvery === 0)
        account.othersMs = Math.max(account.othersMs, processCpuMs(pid) - loopMs)
      const usedMs = loopMs + account.othersMs
      account.allowedMs = Math.min(account.allowedMs + share * passedMs, usedMs + signals.savedMsMax + share * passedMs)
      const isOver = usedMs > account.allowedMs
      if (isOver !== account.isStopped) send(pid, isOver ? 'SIGSTOP' : 'SIGCONT')
      account.isStopped = isOver
    }
  }, signals.lookMs).unref()
  const set: CpuCaps['set'] = (pids, share, isLoopOnly = false) => {
    for (const pid of pids) {
      if (accounts.delete(pid)) send(pid, 'SIGCONT')
      const usedMs = processCpuMs(pid)
      if (share !== undefined)
        accounts.set(pid, {
          share,
          isLoopOnly,
          allowedMs: usedMs,
          othersMs: usedMs - eventLoopCpuMs(pid),
          isStopped: false,
        })
    }
  }
  return {
    method: 'SIGSTOP and SIGCONT',
    set,
    close() {
      clearInterval(timer)
      set([...accounts.keys()], undefined)
    },
  }
}
