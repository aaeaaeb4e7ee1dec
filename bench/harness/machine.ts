import { execFileSync } from 'node:child_process'
import {
  closeSync,
  fdatasyncSync,
  mkdirSync,
  openSync,
  readdirSync,
  readFileSync,
  rmSync,
  statfsSync,
  writeSync,
} from 'node:fs'
import { availableParallelism, cpus, release, totalmem } from 'node:os'
import { join } from 'node:path'
import { isCheckout, manifest, packageRoot } from '#package'
import { socketLibraryStatus, type SocketLibraryStatus } from '../../src/transport/sockets/server-library.js'
import { BenchError, median, sumOf } from './figures.js'

/** What figures depend on and a reader cannot guess. */
export interface Machine {
  readonly date: string
  readonly commit: string
  readonly cores: number
  readonly cpu: string
  readonly memoryGib: number
  readonly kernel: string
  readonly node: string
  /** What nodes started from this installation listen with, unless their `sockets` setting says otherwise. */
  readonly sockets: SocketLibraryStatus
  /** Median of fdatasync after 4 KiB on the disk that holds the data; no write can be faster. */
  readonly syncMs: number
  readonly isMemoryDisk: boolean
}

const tmpfsMagic = 0x0102_1994
const syncProbes = 100

export function machineFacts(folder: string): Machine {
  mkdirSync(folder, { recursive: true })
  refuseTakenNames(folder)
  return {
    date: new Date().toISOString().substring(0, 16).replace('T', ' '),
    commit: commitId(),
    cores: availableParallelism(),
    cpu: cpus()[0]?.model.trim() ?? 'unknown',
    memoryGib: Math.round(totalmem() / 2 ** 30),
    kernel: `Linux ${release()}`,
    node: process.version,
    sockets: socketLibraryStatus(),
    syncMs: probeSync(folder),
    isMemoryDisk: statfsSync(folder).type === tmpfsMagic,
  }
}

/** Every benchmark calls `machineFacts` first, then keeps its data under names like `karst-PID`, and deletes them when it ends. */
function refuseTakenNames(folder: string): void {
  const own = new RegExp(`^[a-z0-9-]+-${process.pid}(-|$)`)
  const taken = readdirSync(folder).find(name => own.test(name))
  if (taken === undefined) return
  throw new BenchError(
    `${join(folder, taken)} exists already, and this run would delete it: move it away, or choose another --dir`,
  )
}

export function describe(machine: Machine): string {
  return (
    `${machine.date} UTC, commit ${machine.commit}, ${machine.cores} cores (${machine.cpu}), ${machine.memoryGib} GiB, ${machine.kernel}, ` +
    `Node ${machine.node}, fdatasync ${machine.syncMs.toFixed(2)} ms${machine.isMemoryDisk ? ' (IN MEMORY: no durability is measured)' : ''}` +
    (machine.sockets.fallback
      ? `, sockets ws (FALLBACK: ${machine.sockets.reason})`
      : `, sockets ${machine.sockets.library}`)
  )
}

function commitId(): string {
  // Around an installed package, git would find the user's own repository.
  if (!isCheckout()) return `unknown (release ${manifest.version})`
  try {
    const git = (...args: string[]): string =>
      execFileSync('git', ['-C', packageRoot, ...args], { encoding: 'utf8', stdio: ['ignore', 'pipe', 'ignore'] })
    const isChanged = git('status', '--porcelain', '--untracked-files=no').trim() !== ''
    return `${git('rev-parse', '--short=10', 'HEAD').trim()}${isChanged ? ' with changes' : ''}`
  } catch (error) {
    return `unknown (${(error as Error).message.split('\n')[0] ?? ''})`
  }
}

function probeSync(folder: string): number {
  const path = join(folder, `sync-probe-${process.pid}`)
  const file = openSync(path, 'wx')
  try {
    const page = Buffer.alloc(4096, 1)
    const times = Array.from({ length: syncProbes }, () => {
      writeSync(file, page)
      const started = performance.now()
      fdatasyncSync(file)
      return performance.now() - started
    })
    return median(times)
  } finally {
    closeSync(file)
    rmSync(path)
  }
}

/** Cumulative ticks of all cores: those in which a core had nothing to run, and all. */
export function machineTicks(): { readonly idle: number; readonly all: number } {
  // These are user, nice, system, idle, iowait, irq, softirq and steal.
  const ticks = readFileSync('/proc/stat', 'latin1').split(/\s+/, 9).slice(1).map(Number)
  return { idle: ticks[3]! + ticks[4]!, all: sumOf(ticks) }
}
