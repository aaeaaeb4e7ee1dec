/**
 * Preloaded into `karst COMMAND` with --import. Instead of parsing its arguments, the program prints its command tree and runs the
 * command lines in $KARST_COMMAND_LINES: a process for each of them would cost half a second.
 */
import { createRequire } from 'node:module'
import type * as commander from 'commander'

export interface CliReport {
  /** One entry per command, alias, argument, flag and choice. */
  readonly tree: readonly string[]
  /** Standard output of each command line; '' when it threw. */
  readonly outputs: readonly string[]
}

const { Command } = createRequire(process.argv[1]!)('commander') as typeof commander

function treeOf(command: commander.Command, path: string): string[] {
  return [
    path, ...command.aliases().map(alias => `${path} alias ${alias}`),
    ...command.registeredArguments.flatMap((argument, at) =>
      [`${path} argument ${at}`, ...argument.required ? [] : [`${path} argument ${at} optional`]]),
    ...command.options.flatMap(option => [option.long, option.short].flatMap(flag => flag === undefined ? [] : [
      `${path} ${flag}${option.isBoolean() || option.negate ? '' : ' VALUE'}`, ...(option.argChoices ?? []).map(choice => `${path} ${flag}=${choice}`),
    ])),
    ...command.commands.flatMap(child => treeOf(child, `${path} ${child.name()}`)),
  ]
}

const parse = Reflect.get(Command.prototype, 'parseAsync')

Command.prototype.parseAsync = async function (this: commander.Command) {
  const write = process.stdout.write.bind(process.stdout)
  const outputs: string[] = []
  for (const args of JSON.parse(process.env.KARST_COMMAND_LINES ?? '[]') as string[][]) {
    let output = ''
    process.stdout.write = (text: string | Uint8Array, written?: unknown) => {
      output += Buffer.from(text).toString()
      if (typeof written === 'function') process.nextTick(written)
      return true
    }
    outputs.push(await parse.call(this, args, { from: 'user' }).then(() => output, () => ''))
  }
  write(JSON.stringify({ tree: treeOf(this, 'karst'), outputs } satisfies CliReport))
  process.exitCode = 0
  return this
}
