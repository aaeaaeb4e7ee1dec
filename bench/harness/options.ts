import { existsSync } from 'node:fs'
import { join, resolve } from 'node:path'
import { InvalidArgumentError } from 'commander'
import { limits } from '../../src/common/flow/limits.js'
import { keyspaceMax } from '../../src/rawkv/codec.js'
import { stampBytes } from '../workloads/workloads.js'

export interface BenchOptions {
  readonly inFlight: readonly number[]
  readonly seconds: number
  /** In seconds. */
  readonly warmUp: number
  readonly warmUpOps?: number
  readonly rounds: number
  readonly records: number
  /** Of the coprocessor's table. */
  readonly rows: number
  /** The size of the rows that `bulk` backs up and restores, of the larger store of `shape`, or of the data of the `-large` rows. */
  readonly mib: number
  /** The memory for all caches of a store. */
  readonly cacheMib?: number
  readonly valueBytes: number
  readonly batchKeys: number
  readonly scanRows: number
  readonly seed: number
  readonly regions: number
  /** The rows of `--vs tikv` run only at their highest concurrency, in shorter rounds. */
  readonly short?: true
  readonly randomOrder?: true
  readonly openLoop?: true
  readonly deadlines?: true
  /** Share of a core. */
  readonly storeCpu?: number
  readonly capWith?: 'cgroup' | 'signals'
  readonly client?: 'typescript' | 'go'
  readonly pd?: readonly string[]
  readonly keyspace: number
  /** `key=value` for the stores of the own cluster. */
  readonly set?: readonly string[]
  /** The size of PD in the own cluster. Default 1. */
  readonly pdMembers?: number
  readonly dir: string
  /** The folder of `pd-server` and `tikv-server`. */
  readonly tikvDir?: string
  /** Of TPC-C. */
  readonly warehouses: number
  /** Of the soak, or of the overwrites of `sustained` and the `-large` rows. */
  readonly minutes: number
  /** For `scale-out`: simulate these sizes, with the charges in this `--json` file. */
  readonly stores?: readonly number[]
  readonly charges?: string
  /** `tikv`, `postgres`, `tls`, `snapshot`, or the folder of another checkout. */
  readonly vs?: string
  /** For `targets`: also run a cluster with mutual TLS. */
  readonly withTls?: true
  /** Also profile the stores' event loops. */
  readonly profile?: true
  readonly json?: string
  readonly markdown?: true
}

/** Figures of a run with fewer are not worth the name; sums of memory with more are not either. */
export const optionLimits = {
  inFlightMax: 4_096,
  recordsMax: 100_000_000,
  valueBytesMax: 512 << 10,
  batchKeysMax: 1_000,
} as const

/** What is started of another checkout. */
export const programOf = (folder: string): string => join(folder, 'bin/karst.mjs')

function whole(min: number, max: number): (text: string) => number {
  return text => {
    const value = Number(text)
    if (text.trim() === '' || !Number.isSafeInteger(value) || value < min || value > max) {
      throw new InvalidArgumentError(
        `Expected a whole number from ${min.toLocaleString('en')} to ${max.toLocaleString('en')}`,
      )
    }
    return value
  }
}

/** `256`, `64k`, `1m` */
function bytes(min: number, max: number): (text: string) => number {
  return text => {
    const match = /^(\d+)(k|m)?$/i.exec(text)
    const value =
      match === null ? NaN : Number(match[1]) * ({ k: 1 << 10, m: 1 << 20 }[match[2]?.toLowerCase() ?? ''] ?? 1)
    if (!(value >= min && value <= max))
      throw new InvalidArgumentError(`Expected bytes from ${min} to ${max}, such as 256 or 4k`)
    return value
  }
}

function positive(max: number): (text: string) => number {
  return text => {
    const value = Number(text)
    if (text.trim() === '' || !(value > 0) || value > max)
      throw new InvalidArgumentError(`Expected a number above 0, up to ${max.toLocaleString('en')}`)
    return value
  }
}

function listOf<T>(one: (text: string) => T): (text: string) => readonly T[] {
  return text => text.split(',').map(part => one(part.trim()))
}

export const parse = {
  inFlight: listOf(whole(1, optionLimits.inFlightMax)),
  seconds: positive(3_600),
  warmUp: (text: string): number => (text === '0' ? 0 : positive(600)(text)),
  warmUpOps: whole(0, 100_000_000),
  minutes: positive(7 * 24 * 60),
  warehouses: whole(1, 10_000),
  rounds: whole(1, 1_000),
  members: whole(1, 7),
  mib: whole(1, 1 << 20),
  cacheMib: whole(2, 1 << 20),
  records: whole(1, optionLimits.recordsMax),
  valueBytes: bytes(stampBytes, Math.min(optionLimits.valueBytesMax, limits.entryBytesMax)),
  batchKeys: whole(2, optionLimits.batchKeysMax),
  scanRows: whole(1, limits.scanRowsMax),
  seed: whole(1, 2 ** 31 - 1),
  micros: whole(1, 1_000_000),
  regions: whole(1, 1_000_000),
  stores: listOf(whole(3, 192)),
  storeCpu: positive(1),
  keyspace: whole(0, keyspaceMax),
  vs: (text: string): string => {
    if (['tikv', 'postgres', 'tls', 'snapshot'].includes(text)) return text
    const folder = resolve(text)
    if (existsSync(programOf(folder)) && existsSync(join(folder, 'dist/src/cli/main.js'))) return folder
    throw new InvalidArgumentError(
      'Expected tikv, postgres, tls, snapshot, or the folder of another checkout, built with npm run bootstrap',
    )
  },
  address: listOf(text => {
    if (!/^[^\s:/]+:\d{1,5}$/.test(text)) throw new InvalidArgumentError('Expected the host:port of a PD member')
    return text
  }),
} as const
