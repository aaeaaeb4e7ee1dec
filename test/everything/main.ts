/** `npm run compat -- everything`: all features together on real processes, under faults. test/TOOLS.md describes it. */
import { randomInt } from 'node:crypto'
import { accessSync, constants, mkdtempSync, realpathSync, rmSync } from 'node:fs'
import { constants as os, tmpdir } from 'node:os'
import { join, resolve } from 'node:path'
import { tidbProgram } from '../../src/supervisor/tidb-process.js'
import { optionsOf, partNames, usage, type Options } from './plan.js'
import { Run } from './run.js'

function readOptions(args: readonly string[]): Options {
  if (args.includes('--help')) {
    console.log(usage)
    process.exit(0)
  }
  try {
    const options = optionsOf(args, randomInt(2 ** 31))
    if (options.cdc === undefined) return options
    accessSync(options.cdc, constants.X_OK)
    return { ...options, cdc: resolve(options.cdc) }
  } catch (error) {
    console.error(`${(error as Error).message}\n${usage}`)
    return process.exit(2)
  }
}

const options = readOptions(process.argv.slice(2))
await tidbProgram()
const folder = realpathSync(mkdtempSync(join(tmpdir(), 'karst-everything-')))
const run = new Run(folder, options)
let interruption: NodeJS.Signals | undefined
for (const signal of ['SIGINT', 'SIGTERM', 'SIGHUP'] as const) {
  process.on(signal, () => {
    interruption = signal
    run.interrupt()
  })
}
process.on('uncaughtException', error => run.abort('the command', error))
await run.run()

const { failures } = run
for (const { part, error } of failures) console.error(`\n${part}:`, error)
if (failures.length > 0 || process.env['KARST_KEEP'] !== undefined) console.log(`\nlogs and data are in ${folder}`)
else rmSync(folder, { recursive: true, force: true, maxRetries: 5 })
const leftOut = [
  ...partNames.filter(name => !options.parts.includes(name)),
  ...(options.minutes === undefined ? ['resource use'] : []),
]
const outcome =
  failures.length > 0
    ? `FAILED: ${failures.map(({ part }) => part).join('; ')}`
    : interruption
      ? 'interrupted'
      : 'passed'
console.log(`${outcome} (seed ${options.seed}${leftOut.length > 0 ? `; left out: ${leftOut.join(', ')}` : ''})`)
// Loops that wait for the stopped cluster would keep the process alive.
process.exit(failures.length > 0 ? 1 : interruption ? 128 + os.signals[interruption] : 0)
