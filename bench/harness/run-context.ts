import type { BenchOptions } from './options.js'

/** What a benchmark gets from the command line besides its options. */
export interface RunContext {
  /** The command as it was typed, for the report. */
  readonly command: string
  /** Aborted by Ctrl-C. */
  readonly signal: AbortSignal
  readonly print: (text: string) => void
  /** False if the option has its default because it was not given. */
  readonly isGiven: (option: keyof BenchOptions) => boolean
}

/** Replaces the command's defaults with those of one benchmark. */
export const withDefaults = (
  given: BenchOptions,
  defaults: Partial<BenchOptions>,
  context: RunContext,
): BenchOptions => ({
  ...given,
  ...Object.fromEntries(Object.entries(defaults).filter(([name]) => !context.isGiven(name as keyof BenchOptions))),
})
