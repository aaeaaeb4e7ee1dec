import { spawnSync } from 'node:child_process'
import { readFileSync } from 'node:fs'
import { sumOf } from '../harness/figures.js'
import { cpuSeconds } from '../harness/processes.js'
import { eventLoopCpuMs, machineTicks } from '../scale-out/cpu-caps.js'
import type { NodeCluster } from '../scale-out/node-cluster.js'

/** One measured piece of work. All CPU times are in seconds. */
export interface Timing {
  readonly seconds: number
  readonly storesCpu: number
  /** The part of `storesCpu` that their event loops used. */
  readonly eventLoopsCpu: number
  /** Of this process, the commands that it ran, and TiDB. */
  readonly clientCpu: number
  /** Of those commands alone. */
  readonly commandCpu: number
  /** The share of all cores' time that was idle. */
  readonly idleShare: number
}

/** `amount` is in MiB or in rows. */
export interface Moved extends Timing {
  readonly amount: number
}

/** The CPU time of this process's children that have exited. */
function exitedCpuSeconds(): number {
  const text = readFileSync('/proc/self/stat', 'utf8')
  const fields = text.substring(text.lastIndexOf(')') + 2).split(' ')
  return (Number(fields[13]) + Number(fields[14])) / 100
}

/** The file system is synced first, so that earlier writes do not slow the work. @param clients  pids */
export async function timed(
  { storePids, admin }: NodeCluster,
  work: () => Promise<unknown>,
  clients: readonly number[] = [],
): Promise<Timing> {
  spawnSync('sync', ['-f', admin.processes.folder])
  const sample = (): number[] => {
    const { idle, all } = machineTicks()
    return [
      performance.now() / 1_000,
      sumOf(storePids.map(cpuSeconds)),
      sumOf(storePids.map(eventLoopCpuMs)) / 1_000,
      sumOf([process.pid, ...clients].map(cpuSeconds)),
      exitedCpuSeconds(),
      idle,
      all,
    ]
  }
  const before = sample()
  await work()
  const [seconds = 0, storesCpu = 0, eventLoopsCpu = 0, ownCpu = 0, commandCpu = 0, idle = 0, all = 0] = sample().map(
    (value, at) => value - before[at]!,
  )
  return {
    seconds,
    storesCpu,
    eventLoopsCpu,
    clientCpu: ownCpu + commandCpu,
    commandCpu,
    idleShare: idle / Math.max(1, all),
  }
}
