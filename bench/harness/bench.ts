/** The runner. Every scenario gets a `Bench`, which ends what the scenario has started and deletes its data. */
import { mkdirSync } from 'node:fs'
import { join, resolve } from 'node:path'
import { setTimeout as sleep } from 'node:timers/promises'
import { stampOf } from '../workloads/workloads.js'
import { withOwner, type Owner } from './cli-service.js'
import { machineFacts, type Machine } from './machine.js'
import type { BenchOptions } from './options.js'
import { temporaryFolder } from './processes.js'
import { say } from './progress.js'
import type { RunSettings } from './subject.js'

export interface Bench extends Owner {
  /** With the scenario's defaults. */
  readonly options: BenchOptions
  /** False if the option has a default because it was not given. */
  readonly isGiven: (option: keyof BenchOptions) => boolean
  /** The command as it was typed. */
  readonly command: string
  /** Aborted by Ctrl-C. */
  readonly signal: AbortSignal
  readonly print: (text: string) => void
  /** Where the run departed from its method. The report lists them. */
  readonly caveats: Set<string>
  /** The first call measures the disk, before the first folder is created. */
  readonly machine: () => Machine
}

export type Invocation = Pick<Bench, 'options' | 'isGiven' | 'command' | 'signal' | 'print'>

export function runBench<T>(invocation: Invocation, scenario: (bench: Bench) => Promise<T>): Promise<T> {
  let facts: Machine | undefined
  const machine = (): Machine => (facts ??= machineFacts(resolve(invocation.options.dir)))
  return withOwner(owner => scenario({ ...invocation, ...owner, machine, caveats: new Set() }))
}

/** What `work` starts ends with it, and not with the whole run. */
export const scoped = <T>(bench: Bench, work: (inner: Bench) => Promise<T>): Promise<T> =>
  withOwner(owner => work({ ...bench, ...owner }))

export function optionsWith(
  given: BenchOptions,
  defaults: Partial<BenchOptions>,
  isGiven: Bench['isGiven'],
): BenchOptions {
  const unset = Object.entries(defaults).filter(([name]) => !isGiven(name as keyof BenchOptions))
  return { ...given, ...Object.fromEntries(unset) }
}

/** A default warm-up takes at most this multiple of the measured time. */
export const warmUpFactor = 3

/** Replaces the command's defaults with those of one scenario. A short run also gets a shorter `warmUp`. */
export function withDefaults(bench: Bench, defaults: Partial<BenchOptions>): Bench {
  const options = optionsWith(bench.options, defaults, bench.isGiven)
  const warmUp = Math.ceil(warmUpFactor * options.rounds * options.seconds)
  if (defaults.warmUp === undefined || bench.isGiven('warmUp') || options.warmUp <= warmUp) return { ...bench, options }
  bench.caveats.add(
    `the warm-up was cut from ${options.warmUp} s to ${warmUp} s, because the run is short; --warm-up sets it`,
  )
  return { ...bench, options: { ...options, warmUp } }
}

let folders = 0

/** A temporary folder under `--dir`. */
export function newFolder(bench: Bench, name = 'karst'): string {
  bench.machine()
  const path = join(resolve(bench.options.dir), `${name}-${process.pid}-${folders++}`)
  mkdirSync(path)
  const folder = temporaryFolder(path)
  bench.teardown(() => folder.remove())
  return path
}

export const settingsOf = ({ options, signal }: Bench, more: Partial<RunSettings> = {}): RunSettings => ({
  ...options,
  stamp: stampOf(0),
  signal,
  ...more,
})

/** Rejects after Ctrl-C. */
export const wait = ({ signal }: Pick<Bench, 'signal'>, ms: number): Promise<void> =>
  sleep(Math.max(0, ms), undefined, { signal })

/** Counts the rounds from 0, and shows the progress. It ends early after Ctrl-C. */
export function* eachRound({ options: { rounds }, signal }: Bench, what: string): Generator<number> {
  for (let round = 0; round < rounds && !signal.aborted; round++) {
    say(`${what}: round ${round + 1} of ${rounds}`)
    yield round
  }
}

export async function inRounds<T>(bench: Bench, what: string, measure: (round: number) => Promise<T>): Promise<T[]> {
  const results: T[] = []
  for (const round of eachRound(bench, what)) results.push(await measure(round))
  return results
}

/** Every other round runs backwards, so that the first has no advantage. */
export const inOrderOf = <T>(round: number, all: readonly T[]): readonly T[] =>
  round % 2 === 0 ? all : all.toReversed()

/** Runs the two sides of a round, in an order that alternates. */
export async function inTurn<T>(round: number, one: () => Promise<T>, other: () => Promise<T>): Promise<[T, T]> {
  if (round % 2 === 0) return [await one(), await other()]
  const second = await other()
  return [await one(), second]
}
