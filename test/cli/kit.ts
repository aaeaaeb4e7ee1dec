import { spawn } from 'node:child_process'
import { programPath as program } from '#package'
import { sleep } from '../../src/verify/waiting.js'

export { folder, serve } from '../../bench/harness/cli-service.js'
export type { Owner, Service } from '../../bench/harness/cli-service.js'
export { program }

const runMsMax = 120_000

export interface Run { readonly code: number | null; readonly out: string; readonly err: string }

/** Runs one command to its end. */
export function karst(args: readonly string[], options: { readonly cwd?: string; readonly env?: NodeJS.ProcessEnv } = {}): Promise<Run> {
  const child = spawn(process.execPath, [program, ...args], { stdio: ['ignore', 'pipe', 'pipe'], ...options })
  const timer = setTimeout(() => child.kill('SIGKILL'), runMsMax)
  const text = { out: '', err: '' }
  child.stdout.setEncoding('utf8').on('data', (chunk: string) => { text.out += chunk })
  child.stderr.setEncoding('utf8').on('data', (chunk: string) => { text.err += chunk })
  return new Promise(resolve => {
    child.on('close', code => {
      clearTimeout(timer)
      resolve({ code, ...text })
    })
  })
}

/** Runs a command that changes nothing until its answer is the wanted one: who is asked may be late. @returns the last run */
export async function karstUntil(args: readonly string[], isWanted: (run: Run) => boolean): Promise<Run> {
  for (const endMs = performance.now() + runMsMax; ; await sleep(200)) {
    const run = await karst(args)
    if (isWanted(run) || performance.now() > endMs) return run
  }
}

/** Flags of stores and playgrounds: a leader that stalls for two seconds stays. One whose process ends is replaced as fast as ever. */
export const patientElections = ['--set', 'raftstore.raft-election-timeout-ticks=50']

export function isRunning(pid: number): boolean {
  try {
    process.kill(pid, 0)
    return true
  } catch (error) {
    return (error as NodeJS.ErrnoException).code === 'EPERM'
  }
}
