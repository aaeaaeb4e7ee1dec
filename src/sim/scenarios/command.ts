import { Argument, type Command } from 'commander'
import { refuseBugOption } from '../injected-bugs.js'
import { runScenario } from './run.js'
import { scenarios } from './table.js'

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

/** Registers `karst sim scenario`, which shares the flags of `karst sim`. */
export function addScenarios(sim: Command): void {
  sim
    .command('scenario')
    .description('test a feature of the client under faults; accepts --seed, --seeds, --from, --log and --json')
    .addArgument(new Argument('<name>', 'the scenario to run').choices(Object.keys(scenarios)))
    .action(async (name: string, _flags: unknown, command: Command) => {
      refuseBugOption(sim)
      process.exitCode = await runSeeds(name, command.optsWithGlobals<Flags>())
    })
}

/** @returns the exit code */
async function runSeeds(name: string, flags: Flags): Promise<number> {
  const first = flags.seed ?? flags.from
  const count = flags.seed !== undefined ? 1 : (flags.seeds ?? 1)
  const totals = new Map<string, number>()
  let failed = 0
  for (let seed = first; seed < first + count; seed++) {
    const outcome = await runScenario(name, seed, flags.log === 'full' && flags.json !== true ? print : undefined)
    const { failure, counts } = outcome
    if (failure !== undefined) failed++
    for (const [what, times] of Object.entries(counts)) totals.set(what, (totals.get(what) ?? 0) + times)
    if (flags.json === true) print(JSON.stringify({ scenario: name, seed, ok: failure === undefined, ...outcome }))
    else if (failure !== undefined)
      print(`✗ ${name}  seed=${seed}  ${failure}\n  replay   npm run sim -- scenario ${name} --seed ${seed} --log full`)
  }
  const counted = [...totals.keys()].sort().map(what => `\n  ${String(totals.get(what)).padStart(8)}  ${what}`)
  if (flags.json !== true)
    print(`${failed === 0 ? '✓' : '✗'} sim  scenario ${name}, ${count} seeds, ${failed} failed${counted.join('')}`)
  return failed === 0 ? 0 : 1
}
