/** Runs a program on the disk of bench/native/modelled-disk.c, and lets that program control it. */
import { spawnSync, type SpawnSyncReturns } from 'node:child_process'
import { mkdtempSync, openSync, readSync, rmSync, writeFileSync, writeSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { buildShim } from './fault-io.js'

/** The fields of `struct state`. */
const fields = ['micros', 'epoch', 'isHeld', 'reads', 'mainThreadWaits'] as const
type Field = (typeof fields)[number]

interface RunOptions {
  readonly fault?: 'flaky' | 'refusing' | undefined
  readonly stdio?: 'inherit'
}

/** The disk has no latency until the program sets one. @param args  of Node */
export function runOnModelledDisk(args: readonly string[], options: RunOptions = {}): SpawnSyncReturns<string> {
  const folder = mkdtempSync(join(tmpdir(), 'karst-disk-'))
  try {
    const env = { ...process.env, ...ModelledDisk.environmentIn(folder), KARST_DISK_FAULT: options.fault ?? '' }
    return spawnSync(process.execPath, args, { env, encoding: 'utf8', stdio: options.stdio ?? 'pipe' })
  } finally {
    rmSync(folder, { recursive: true, force: true })
  }
}

export class ModelledDisk {
  readonly #state: number

  private constructor(path: string) {
    this.#state = openSync(path, 'r+')
  }

  /** Creates a disk's files. @returns the variables that put a process on it */
  static environmentIn(folder: string): Record<string, string> {
    const state = join(folder, 'state')
    writeFileSync(state, new BigUint64Array(fields.length))
    // A sanitizer must stay the first library.
    const preload = [process.env['LD_PRELOAD'], buildShim(folder, 'modelled-disk')].join(' ').trim()
    return { LD_PRELOAD: preload, KARST_DISK_STATE: state }
  }

  /** @returns undefined unless the variables put a process on a disk */
  static ofProcess(environment: NodeJS.ProcessEnv = process.env): ModelledDisk | undefined {
    const path = environment['KARST_DISK_STATE']
    return path === undefined ? undefined : new ModelledDisk(path)
  }

  get(field: Field): number {
    const value = new BigUint64Array(1)
    readSync(this.#state, value, 0, 8, 8 * fields.indexOf(field))
    return Number(value[0])
  }

  set(field: Field, value: number): void {
    writeSync(this.#state, BigUint64Array.of(BigInt(value)), 0, 8, 8 * fields.indexOf(field))
  }

  emptyPageCache(): void {
    this.set('epoch', this.get('epoch') + 1)
  }
}
