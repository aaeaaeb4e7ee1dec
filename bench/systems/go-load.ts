import { existsSync, rmSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import type { CertificateFiles } from '../../src/security/test-authority.js'
import { builtPath, sourcePath } from '../harness/built-programs.js'
import { BenchError, type LoadFigures } from '../harness/figures.js'
import { pause } from '../harness/processes.js'
import { run, runLoader } from './native-load.js'
import type { Cell, RunSettings } from '../harness/subject.js'
import { hasCommand } from '../harness/tools.js'

/** It pins the same versions as the compatibility test of this client. */
const moduleFolder = sourcePath('client-go')
export const goProgramPath = (name: string): string => builtPath(`go-${name}`)
const buildSecondsMax = 1_200
/** Drawn here, so that all clients run the same workloads. */
const operationsDrawn = 50_000
/** With more records than this, the client must not run out of operations: it would repeat their keys, and find them in a cache. */
const fewRecordsMax = 1_000_000
const operationsPerSecondMax = 60_000

/** Builds a program of the module: minutes from an empty cache, a second afterwards. @returns its path */
export async function buildGoProgram(name: 'load' | 'geo' | 'feed' | 'overload', signal: AbortSignal): Promise<string> {
  if (!hasCommand('go')) throw new BenchError('client-go needs Go 1.27 or later: https://go.dev/dl')
  await run(
    'go',
    ['build', '-C', moduleFolder, '-buildvcs=false', '-o', goProgramPath(name), `./${name}`],
    buildSecondsMax,
    signal,
  )
  return goProgramPath(name)
}

export interface GoOperation {
  readonly does: string
  readonly keys: readonly string[]
  /** Of a scan. */
  readonly rows?: number
}

/** See `plan` in bench/native/client-go/load/main.go. */
export interface GoPlan {
  /** PD's addresses, comma-separated. */
  readonly address: string
  readonly seconds: number
  readonly inFlight: number
  readonly valueBytes: number
  readonly operations: readonly GoOperation[]
  readonly tls?: CertificateFiles | undefined
  readonly isRaw?: boolean
  readonly isOnce?: boolean
  readonly splitKeys?: readonly string[]
}

/** @returns the program's arguments */
function writePlan(plan: GoPlan & { readonly leadIn?: LeadIn & { readonly gate: string } }, folder: string): string[] {
  writeFileSync(join(folder, 'plan'), JSON.stringify({ ...plan, latencies: join(folder, 'latencies') }))
  return [join(folder, 'plan')]
}

export const runGo = (plan: GoPlan, signal?: AbortSignal): Promise<LoadFigures> =>
  runLoader(goProgramPath('load'), folder => writePlan(plan, folder), plan.seconds, signal)

/** What a client does before it is measured: each of `operations` once, and then the plan's load for `seconds`. */
export interface LeadIn {
  readonly operations: readonly GoOperation[]
  readonly seconds: number
}

const leadInSecondsMax = 300

/**
 * Starts a client, and resolves after its lead-in. The client then waits at a gate, so that the caller can sample the servers' CPU time.
 * @returns what lets it run the plan
 */
export async function startGo(plan: GoPlan, leadIn: LeadIn, signal: AbortSignal): Promise<() => Promise<LoadFigures>> {
  let gate = ''
  let hasEnded = false
  const prepare = (folder: string): string[] => {
    gate = join(folder, 'gate')
    return writePlan({ ...plan, leadIn: { ...leadIn, gate } }, folder)
  }
  const figures = runLoader(goProgramPath('load'), prepare, plan.seconds + leadInSecondsMax, signal)
  void Promise.allSettled([figures]).then(() => (hasEnded = true))
  while (!hasEnded && !existsSync(gate)) await pause(10)
  if (hasEnded) await figures
  return () => {
    rmSync(gate, { force: true })
    return figures
  }
}

export function drawOperations({ work }: Cell, settings: RunSettings): GoOperation[] {
  const { records, seconds, drawnMax = fewRecordsMax } = settings
  const length = records > fewRecordsMax ? Math.min(drawnMax, operationsPerSecondMax * seconds) : operationsDrawn
  return Array.from({ length }, work.make(settings)).map(one => {
    if (one.kind === 'txn') return one
    if (one.kind === 'scan') return { does: 'scan', keys: [one.key], rows: one.rows }
    if (one.kind === 'put' || one.kind === 'get')
      return { does: one.kind === 'put' ? 'write' : 'read', keys: [one.key] }
    throw new BenchError(`the Go client has no operation ${one.kind}`)
  })
}
