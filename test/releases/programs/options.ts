import { parseArgs } from 'node:util'
import { releasesSince } from '../releases.js'
import type { ReleaseName } from '../releases.js'
import { drawProgram } from './draw.js'
import { realBursts, regressions } from './named-programs.js'
import type { Program } from './program.js'

export const usage = `Usage: npm run compat -- programs [PROGRAM …] [--subject COMMIT] [--verbose]

PROGRAM    a seed (7), a range of seeds (1-200), regressions, real, or the name of one program of those two groups.
           Default: regressions 1-200 real
--subject  checks this release against the earlier ones. Default: this tree against all releases since 0.5.0
--verbose  also prints the programs that pass`

export type Tree = ReleaseName | 'this tree'

export interface Options {
  readonly subject: Tree
  readonly releases: readonly ReleaseName[]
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
    options: { subject: { type: 'string' }, verbose: { type: 'boolean' } },
  })
  const all = releasesSince('30611a33')
  const at = values.subject === undefined ? all.length : all.findIndex(name => name === values.subject)
  if (at < 1) throw new Error(`--subject must be one of ${all.slice(1).join(', ')}, not "${values.subject}"`)
  return {
    subject: all[at] ?? 'this tree',
    releases: all.slice(0, at),
    programs: (positionals.length > 0 ? positionals : ['regressions', '1-200', 'real']).flatMap(select),
    isVerbose: values.verbose === true,
  }
}
