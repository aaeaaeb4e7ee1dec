import { spawn } from 'node:child_process'
import { homedir } from 'node:os'
import type { Test } from 'tap'
import { packageRoot, programPath as program } from '#package'
import type { ProgramOptions } from '../../bench/harness/cli-service.js'
import { sleep } from '../../src/verify/waiting.js'
import { isLong } from '../long.js'
import { CliSession, type Run } from './cli-session.js'

export { folder, serve } from '../../bench/harness/cli-service.js'
export type { Owner, Service } from '../../bench/harness/cli-service.js'
export { program }
export type { Run }

const runMsMax = 120_000

interface RunOptions extends ProgramOptions {
  /** The process is killed after this time. */
  readonly msMax?: number
}

const idleSessions: CliSession[] = []
/** Not under `npm run test:long`, and not with coverage, whose report leaves out the bundle that a session runs. */
const usesSessions = !isLong && process.env.NODE_V8_COVERAGE === undefined

/**
 * Runs one command to its end. `kv`, `table` and `ctl` reuse a process, if `usesSessions`. A command gets its own if it has options,
 * or a time limit of less than 10 s, which may end its process.
 */
export async function karst(args: readonly string[], options?: RunOptions): Promise<Run> {
  const timeout = args.includes('--timeout') ? args[args.indexOf('--timeout') + 1] : undefined
  const canShare =
    ['kv', 'table', 'ctl'].includes(args[0] ?? '') && options === undefined && /^\d{2,}s$/.test(timeout ?? '10s')
  if (!usesSessions || !canShare) return await karstProcess(args, options)
  const session = idleSessions.pop() ?? new CliSession(packageRoot, homedir(), 'bundle/main.js')
  const run = await session.run(args)
  idleSessions.push(session)
  return run
}

/**
 * Like `karst`, but all commands share one process until the test ends, if `usesSessions`. Run one at a time.
 * @param home  the folder with the default cluster secret
 */
export function sharedKarst(t: Pick<Test, 'teardown'>, home = homedir()): (args: readonly string[]) => Promise<Run> {
  if (!usesSessions) return args => karstProcess(args, { env: { ...process.env, HOME: home } })
  const session = new CliSession(packageRoot, home, 'bundle/main.js')
  t.teardown(() => session.close())
  return args => session.run(args)
}

/** Runs one command in a process of its own. */
export function karstProcess(
  args: readonly string[],
  { program: script = program, msMax = runMsMax, ...options }: RunOptions = {},
): Promise<Run> {
  const child = spawn(process.execPath, [script, ...args], { stdio: ['ignore', 'pipe', 'pipe'], ...options })
  const timer = setTimeout(() => child.kill('SIGKILL'), msMax)
  const text = { out: '', err: '' }
  child.stdout.setEncoding('utf8').on('data', (chunk: string) => {
    text.out += chunk
  })
  child.stderr.setEncoding('utf8').on('data', (chunk: string) => {
    text.err += chunk
  })
  return new Promise(resolve => {
    child.on('close', code => {
      clearTimeout(timer)
      resolve({ code, ...text })
    })
  })
}

/** Runs a command that changes nothing until its answer is the wanted one: who is asked may be late. @returns the last run */
export async function karstUntil(
  args: readonly string[],
  isWanted: (run: Run) => boolean,
  runCommand: (args: readonly string[]) => Promise<Run> = karst,
): Promise<Run> {
  for (const endMs = performance.now() + runMsMax; ; await sleep(200)) {
    const run = await runCommand(args)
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
