/** `npm run bench -- dashboard CASE`: what the dashboard promises in seconds, bytes and processor time. Exit code 1: a bound is missed. */
import { Command } from 'commander'
import { integerOption } from '../../src/cli/arguments.js'
import { measureCpu, measureTimes, takeScreenshots } from './in-browser.js'
import { measureModel } from './in-model.js'
import { Trial } from './trial.js'

const trial = new Trial()
const count = integerOption(1, 10_000_000)
const program = new Command('npm run bench -- dashboard')
program
  .command('times')
  .description('first paint, page size, and time to show a killed store, a hot range and a slow disk')
  .action(() => measureTimes(trial))
program
  .command('cpu')
  .description("PD's CPU use with no open page and with three")
  .argument('[regions]', '', count, 10_000)
  .action((regions: number) => measureCpu(trial, regions))
program
  .command('model')
  .description("PD's CPU use for the dashboard, with modelled stores")
  .argument('[regions]', '', count, 1_000_000)
  .argument('[stores]', '', count, 1_000)
  .action((regions: number, stores: number) => measureModel(trial, { regions, stores }))
program
  .command('screenshots')
  .description("take the README's screenshots from the demo")
  .action(() => takeScreenshots(trial))
try {
  await program.parseAsync()
} finally {
  await trial.end()
}
