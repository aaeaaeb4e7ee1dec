import { Argument, type Command } from 'commander'
import { caseNames, type CaseName } from '../../verify/cases/table.js'
import { simulateCase } from './run.js'

interface Flags {
  readonly seed?: number
  readonly seeds?: number
  readonly from: number
  readonly log?: 'full'
  readonly json?: boolean
}

const print = (text: string): void => {
  process.stdout.write(`${text}\n`)
}

/** Registers `karst sim cases`, which shares the flags of `karst sim`. */
export function addCases(sim: Command): void {
  sim
    .command('cases')
    .description("run TinyKV's cluster test cases; accepts --seed, --seeds, --from, --log and --json")
    .addArgument(new Argument('[names...]', 'cases to run (default: all)').choices(caseNames))
    .action(async (names: readonly CaseName[], _flags: unknown, command: Command) => {
      process.exitCode = await runCases(names.length > 0 ? names : caseNames, command.optsWithGlobals<Flags>())
    })
}

/** Runs all cases for each seed in turn, so that an interrupted run has covered them equally. @returns the exit code */
async function runCases(names: readonly CaseName[], flags: Flags): Promise<number> {
  const first = flags.seed ?? flags.from
  const count = flags.seed !== undefined ? 1 : (flags.seeds ?? 1)
  let failed = 0
  for (let seed = first; seed < first + count; seed++) {
    for (const name of names) {
      const outcome = await simulateCase(name, seed, flags.log === 'full' && flags.json !== true ? print : undefined)
      const { failure } = outcome
      if (failure !== undefined) failed++
      if (flags.json === true) print(JSON.stringify({ case: name, seed, ok: failure === undefined, ...outcome }))
      else if (failure !== undefined)
        print(`✗ ${name}  ${failure}\n  replay   npm run sim -- cases ${name} --seed ${seed} --log full`)
    }
  }
  if (flags.json !== true)
    print(`${failed === 0 ? '✓' : '✗'} sim  ${names.length} cases, ${count} seeds each, ${failed} failed`)
  return failed === 0 ? 0 : 1
}
