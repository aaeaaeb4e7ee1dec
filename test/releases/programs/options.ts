import { parseArgs } from 'node:util'
import { drawProgram } from './draw.js'
import { realBursts, regressions } from './named-programs.js'
import type { Program } from './program.js'

export const usage = `Usage: npm run compat -- programs [PROGRAM …] [--verbose]

PROGRAM    a seed (7), a range of seeds (1-200), regressions, real, or the name of one program of those two groups.
           Default: regressions 1-200 real
--verbose  also prints the programs that pass`

export interface Options {
  readonly programs: readonly (readonly [name: string, program: Program])[]
  readonly isVerbose: boolean
}

const seedsMax = 100_000

function select(word: string): [string, Program][] {
  if (word === 'regressions') return Object.entries(regressions)
  if (word === 'real') return Object.entries(realBursts)
  const named = Object.entries({ ...regressions, ...realBursts }).filter(([name]) => name === word)
  if (named.length > 0) return named
  const [, first, last = first] = /^(\d{1,9})(?:-(\d{1,9}))?$/.exec(word) ?? []
  const length = Number(last) - Number(first) + 1
  if (!(length >= 1 && length <= seedsMax))
    throw new Error(`"${word}" is neither a program's name nor a range of 1 to ${seedsMax} seeds`)
  return Array.from({ length }, (_, at) => Number(first) + at).map(seed => [String(seed), drawProgram(seed)])
}

export function parseOptions(args: string[]): Options {
  const { values, positionals } = parseArgs({
    args,
    allowPositionals: true,
    options: { verbose: { type: 'boolean' } },
  })
  return {
    programs: (positionals.length > 0 ? positionals : ['regressions', '1-200', 'real']).flatMap(select),
    isVerbose: values.verbose === true,
  }
}
