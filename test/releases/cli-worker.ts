/** The child process of `CliSession`: runs one command line after another, by evaluating the release's main module again for each. */
import { createRequire } from 'node:module'
import { join } from 'node:path'
import { pathToFileURL } from 'node:url'
import type * as commander from 'commander'
import type { SessionRequest } from './cli-session.js'
import type { Run } from './nodes.js'

const mainPath = join(process.argv[2]!, 'dist/src/cli/main.js')
const { Command } = createRequire(mainPath)('commander') as typeof commander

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

const text = { out: '', err: '' }
let wantsTree = false
let runs = 0

for (const [name, stream] of [['out', process.stdout], ['err', process.stderr]] as const) {
  stream.setMaxListeners(0).write = (chunk: string | Uint8Array, written?: unknown) => {
    text[name] += Buffer.from(chunk).toString()
    if (typeof written === 'function') process.nextTick(written)
    return true
  }
}

const parse = Reflect.get(Command.prototype, 'parseAsync')
Command.prototype.parseAsync = async function (this: commander.Command, ...args) {
  if (!wantsTree) return await parse.apply(this, args)
  text.out = treeOf(this, 'karst').join('\n')
  return this
}

async function run(request: SessionRequest): Promise<Run> {
  ({ wantsTree } = request)
  text.out = text.err = ''
  process.exitCode = undefined
  process.argv = [process.execPath, mainPath, ...request.args]
  await import(`${pathToFileURL(mainPath).href}?${runs++}`)
  return { code: Number(process.exitCode), ...text }
}

process.on('message', (request: SessionRequest) => { void run(request).then(result => process.send!(result)) })
process.on('disconnect', () => process.exit())
