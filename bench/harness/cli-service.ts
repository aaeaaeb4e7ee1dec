/** Runs `karst` servers for benchmarks and tests. */
import { spawn } from 'node:child_process'
import { mkdtempSync, rmSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { programPath } from '#package'

/** A test or a benchmark. When it ends, it runs its teardown functions in reverse order. */
export interface Owner {
  teardown(end: () => unknown): void
}

/** Runs `work`, and then all its teardown functions, also after a failure. It throws the first error. */
export async function withOwner<T>(work: (owner: Owner) => Promise<T>): Promise<T> {
  const [ends, errors]: [(() => unknown)[], unknown[]] = [[], []]
  const attempt = (step: () => unknown): Promise<unknown> =>
    Promise.resolve()
      .then(step)
      .catch((error: unknown) => errors.push(error))
  const result = await attempt(() => work({ teardown: end => ends.push(end) }))
  while (ends.length > 0) await attempt(ends.pop()!)
  if (errors.length > 0) throw errors[0]
  return result as T
}

export interface Service {
  readonly pid: number
  /** The first line of standard output. */
  readonly line: Promise<Record<string, unknown>>
  readonly text: { out: string; err: string }
  readonly ended: Promise<{ readonly code: number | null; readonly signal: NodeJS.Signals | null }>
  signal(signal: NodeJS.Signals): void
}

export interface ProgramOptions {
  /** The script of `karst`. Default: that of this tree. */
  readonly program?: string
  readonly cwd?: string
  readonly env?: NodeJS.ProcessEnv
}

/** Starts a long-running command, and stops it by pid when its owner ends. */
export function serve(
  t: Owner,
  args: readonly string[],
  { program = programPath, node = process.execPath, ...options }: ProgramOptions & { readonly node?: string } = {},
): Service {
  const child = spawn(node, [program, ...args], { stdio: ['ignore', 'pipe', 'pipe'], ...options })
  const text = { out: '', err: '' }
  child.stderr.setEncoding('utf8').on('data', (chunk: string) => {
    text.err += chunk
  })
  const ended = new Promise<{ code: number | null; signal: NodeJS.Signals | null }>(resolve => {
    child.on('close', (code, signal) => {
      resolve({ code, signal })
    })
  })
  const line = new Promise<Record<string, unknown>>((resolve, reject) => {
    child.stdout.setEncoding('utf8').on('data', (chunk: string) => {
      text.out += chunk
      const end = text.out.indexOf('\n')
      if (end >= 0) resolve(JSON.parse(text.out.substring(0, end)) as Record<string, unknown>)
    })
    void ended.then(({ code, signal }) => {
      reject(new Error(`exited with ${code ?? signal}: ${text.out}${text.err}`))
    })
  })
  line.catch(() => {})
  t.teardown(async () => {
    if (child.exitCode === null && child.signalCode === null) child.kill('SIGTERM')
    const timer = setTimeout(() => child.kill('SIGKILL'), 30_000)
    await ended
    clearTimeout(timer)
  })
  return {
    pid: child.pid ?? 0,
    line,
    text,
    ended,
    signal: signal => {
      child.kill(signal)
    },
  }
}

export function folder(t: Owner): string {
  const path = mkdtempSync(join(tmpdir(), 'karst-cli-'))
  t.teardown(() => {
    rmSync(path, { recursive: true, force: true })
  })
  return path
}
