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

/** `--warm-up-ops`, or else `usual`. A command that gives only `--warm-up` warms up for those seconds and no longer. */
export const warmUpCount = ({ warmUpOps }: BenchOptions, { isGiven }: RunContext, usual: number): number =>
  warmUpOps ?? (isGiven('warmUp') ? 0 : usual)

/** Replaces the command's defaults with those of one benchmark. */
export const withDefaults = (
  given: BenchOptions,
  defaults: Partial<BenchOptions>,
  context: RunContext,
): BenchOptions => ({
  ...given,
  ...Object.fromEntries(Object.entries(defaults).filter(([name]) => !context.isGiven(name as keyof BenchOptions))),
})
