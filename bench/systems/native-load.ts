import { execFile, execFileSync } from 'node:child_process'
import { createHash } from 'node:crypto'
import { accessSync, constants, existsSync, mkdtempSync, readFileSync, renameSync, writeFileSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { basename, join } from 'node:path'
import { builtPath, sourcePath } from '../harness/built-programs.js'
import { BenchError, figuresOf, type LoadFigures } from '../harness/figures.js'
import { temporaryFolder } from '../harness/processes.js'
import type { Cell, RunSettings } from '../harness/subject.js'
import { hasCommand } from '../harness/tools.js'

/** Which of the two native clients; they share everything but the protocol. */
export type NativeProgram = 'karst' | 'etcd'

export interface NativeTemplate {
  readonly share: number
  /** An answer with a smaller body counts as failed. */
  readonly answerMin: number
  readonly bytes: Uint8Array
  readonly digits: number
  /** Where keys stand, and what is added to the drawn number there. */
  readonly keys: readonly { readonly at: number; readonly delta: number }[]
  /** Where values stand; they get random bytes. */
  readonly values: { readonly bytes: number; readonly at: readonly number[] }
  /** gRPC method; only for etcd. */
  readonly path?: string
}

export interface NativePlan {
  readonly program: NativeProgram
  readonly address: string
  readonly connections: number
  readonly window: number
  readonly seconds: number
  readonly rate: number
  /** Numbers drawn: 0 .. keys - 1; with a delta they wrap around at records. */
  readonly keys: number
  readonly records: number
  /** 0: uniform. */
  readonly theta: number
  readonly seed: number
  readonly hello?: Uint8Array
  /** gRPC with a window of 1: each connection sends all its requests on one stream. */
  readonly isStreaming?: boolean
  readonly templates: readonly NativeTemplate[]
}

/** The part of a plan that both systems share. The workload must have a mix. */
export const nativeLoadOf = ({ work: { mix }, inFlight, rate }: Cell, settings: RunSettings, connections: number) => ({
  connections,
  window: Math.max(1, Math.floor(inFlight / connections)),
  seconds: settings.seconds,
  rate,
  keys: mix!.keys(settings),
  records: settings.records,
  theta: mix!.isZipf ? settings.theta : 0,
  seed: settings.seed,
})

/** A closed loop without keys, with one request in flight on each connection. */
export const keylessLoad = { window: 1, rate: 0, keys: 1, records: 1, theta: 0, seed: 1 } as const

/** Compiles a client once per version of its source. */
export function buildLoader(program: NativeProgram): string {
  const sources = ['load-core.h', `${program}-load.c`].map(sourcePath)
  const hash = createHash('sha256')
  for (const path of sources) hash.update(readFileSync(path))
  const path = builtPath(`${program}-load-${hash.digest('hex').substring(0, 12)}`)
  if (existsSync(path)) return path
  if (!hasCommand('cc')) throw new BenchError('the native client needs a C compiler: apt-get install build-essential')
  const draft = `${path}.${process.pid}`
  execFileSync('cc', ['-O2', '-Wall', '-o', draft, sources[1] ?? '', '-lm'])
  renameSync(draft, path)
  return path
}

/** For files of clients: in memory where the system has such a place, so that they do not disturb the disk that is measured. */
export function scratchFolder(): { readonly path: string; remove(): void } {
  const path = newScratchFolder()
  return { path, ...temporaryFolder(path) }
}

function newScratchFolder(): string {
  try {
    accessSync('/dev/shm', constants.W_OK)
    return mkdtempSync('/dev/shm/karst-bench-')
  } catch (error) {
    const { code } = error as NodeJS.ErrnoException
    if (code !== 'ENOENT' && code !== 'EACCES') throw error
    return mkdtempSync(join(tmpdir(), 'karst-bench-'))
  }
}

function writePlan(plan: NativePlan, folder: string): string {
  const file = (name: string, bytes: Uint8Array): string => {
    writeFileSync(join(folder, name), bytes)
    return join(folder, name)
  }
  const lines = [
    `seconds ${plan.seconds}`,
    `connections ${plan.connections}`,
    `window ${plan.window}`,
    `rate ${plan.rate}`,
    `keys ${plan.keys}`,
    `records ${plan.records}`,
    `theta ${plan.theta}`,
    `seed ${plan.seed}`,
    `latencies ${join(folder, 'latencies')}`,
  ]
  if (plan.isStreaming === true) lines.push('streaming 1')
  if (plan.hello) lines.push(`hello ${file('hello', plan.hello)}`)
  plan.templates.forEach((template, at) => {
    const places = template.keys.map(key => `${key.at}+${key.delta}`).join(' ')
    lines.push(
      `template ${template.share} ${template.answerMin} ${template.digits} ${file(`template-${at}`, template.bytes)} ${places}`,
    )
    if (template.values.at.length > 0 && template.values.bytes > 0)
      lines.push(`values ${template.values.bytes} ${template.values.at.join(' ')}`)
    if (template.path !== undefined) lines.push(`path ${template.path}`)
  })
  return file('plan', Buffer.from(`${lines.join('\n')}\n`))
}

/** Extra time for the connections and for what is still under way at the end. */
const graceSeconds = 30

/** One run of a native client. Rejects with BenchError when the client gives up. */
export async function runNative(plan: NativePlan, signal?: AbortSignal): Promise<LoadFigures> {
  const [host = '', port = ''] = plan.address.split(':')
  return await runLoader(
    buildLoader(plan.program),
    folder => [host, port, writePlan(plan, folder)],
    plan.seconds,
    signal,
  )
}

/** @param prepare  writes the plan into a folder, where the program leaves `latencies`; returns its arguments */
export async function runLoader(
  program: string,
  prepare: (folder: string) => readonly string[],
  seconds: number,
  signal?: AbortSignal,
): Promise<LoadFigures> {
  const scratch = scratchFolder()
  const folder = scratch.path
  try {
    const output = await run(program, prepare(folder), seconds + graceSeconds, signal)
    if (output === '') throw new BenchError(`${basename(program)} exited without output`)
    const said = JSON.parse(output) as {
      operations: number
      failed: number
      seconds: number
      cpuSeconds: number
      firstError: string
    }
    const bytes = readFileSync(join(folder, 'latencies'))
    return figuresOf(new Uint32Array(bytes.buffer, bytes.byteOffset, bytes.length >> 2).slice().sort(), said)
  } finally {
    scratch.remove()
  }
}

export function run(
  program: string,
  args: readonly string[],
  secondsMax: number,
  signal?: AbortSignal,
): Promise<string> {
  return new Promise((resolve, reject) => {
    execFile(
      program,
      [...args],
      { timeout: Math.ceil(secondsMax * 1_000), maxBuffer: 1 << 26, ...(signal && { signal }) },
      (error, stdout, stderr) => {
        if (!error) resolve(stdout)
        else if (signal?.aborted) reject(new BenchError('stopped'))
        else reject(new BenchError(`${program.split('/').at(-1)}: ${stderr.trim() || error.message}`))
      },
    )
  })
}
