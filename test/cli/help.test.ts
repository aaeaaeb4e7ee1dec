import t from 'tap'
import { Command } from 'commander'
import { register } from '../../src/cli/ctl/ctl-command.js'
import { karstProcess } from './kit.js'

function helpOf(command: Command): string {
  let help = ''
  command.configureOutput({ writeOut: text => (help += text) }).outputHelp()
  return help
}

const examplesOf = (command: Command): string[][] =>
  [...helpOf(command).matchAll(/^ {2}karst ctl (.*?)(?: {2}|$)/gm)].map(match => match[1]!.split(' '))

const program = new Command('karst')
register(program)
const ctl = program.commands[0]!

t.test('karst --help groups its commands', async t => {
  const { out } = await karstProcess(['--help'])
  t.match(out, /Start a cluster:\n +playground .*\n +cluster /)
  t.match(out, /\nCommands:\n +help .*\n\n/, 'only help has no group')
  for (const example of ['karst cluster deploy', 'karst backup create']) t.match(out, example)
})

t.test('each command of ctl has a group, and its own examples', async t => {
  t.ok(examplesOf(ctl).length <= 5, 'the overview is short')
  for (const command of ctl.commands) {
    t.ok(command.helpGroup(), `${command.name()} has a group`)
    t.match(helpOf(command), `karst ctl ${command.name()}`, `${command.name()} has an example`)
    for (const words of examplesOf(command)) {
      let target = ctl
      for (const word of words) target = target.commands.find(child => child.name() === word) ?? target
      const flags = [target, target.parent!].flatMap(one => one.options.map(option => option.long))
      const unknown = words.filter(word => word.startsWith('--') && !flags.includes(word))
      t.same(unknown, [], `karst ctl ${words.join(' ')}`)
    }
  }
})
