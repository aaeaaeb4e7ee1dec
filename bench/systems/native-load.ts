/** Runs the load programs that are not written in TypeScript. */
import { execFile } from 'node:child_process'
import { accessSync, constants, mkdtempSync, readFileSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { basename, join } from 'node:path'
import { BenchError, figuresOf, type LoadFigures } from '../harness/figures.js'
import { temporaryFolder } from '../harness/processes.js'

/** For files of clients: in memory where the system has such a place, so that they do not disturb the disk that is measured. */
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

/** Extra time for the connections and for what is still under way at the end. */
const graceSeconds = 30

/** @param prepare  writes the plan into a folder, where the program leaves `latencies`; returns its arguments */
export async function runLoader(
  program: string,
  prepare: (folder: string) => readonly string[],
  seconds: number,
  signal?: AbortSignal,
): Promise<LoadFigures> {
  const folder = newScratchFolder()
  const scratch = temporaryFolder(folder)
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
