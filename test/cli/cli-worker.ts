/** The child process of `CliSession`: runs one command line after another, by evaluating the release's main module again for each. */
import { createRequire } from 'node:module'
import { pathToFileURL } from 'node:url'
import type * as commander from 'commander'
import type { Run, SessionRequest } from './cli-session.js'

const mainPath = process.argv[2]!
const { Command } = createRequire(mainPath)('commander') as typeof commander

function treeOf(command: commander.Command, path: string): string[] {
  return [
    path,
    ...command.aliases().map(alias => `${path} alias ${alias}`),
    ...command.registeredArguments.flatMap((argument, at) => [
      `${path} argument ${at}`,
      ...(argument.required ? [] : [`${path} argument ${at} optional`]),
    ]),
    ...command.options.flatMap(option =>
      [option.long, option.short].flatMap(flag =>
        flag === undefined
          ? []
          : [
              `${path} ${flag}${option.isBoolean() || option.negate ? '' : ' VALUE'}`,
              ...(option.argChoices ?? []).map(choice => `${path} ${flag}=${choice}`),
            ],
      ),
    ),
    ...command.commands.flatMap(child => treeOf(child, `${path} ${child.name()}`)),
  ]
}

const text = { out: '', err: '' }
let wantsTree = false
let runs = 0
const environment = { ...process.env }

for (const [name, stream] of [
  ['out', process.stdout],
  ['err', process.stderr],
] as const) {
  stream.setMaxListeners(0).write = (chunk: string | Uint8Array, written?: unknown) => {
    text[name] += Buffer.from(chunk).toString()
    if (typeof written === 'function') process.nextTick(written)
    return true
  }
}

/** The timers of the current command. Only the bundle's are tracked, because its module state ends with the command too. */
const timers: NodeJS.Timeout[] = []
if (mainPath.endsWith('bundle/main.js')) {
  globalThis.setTimeout = new Proxy(setTimeout, {
    apply(start, _this, args: Parameters<typeof setTimeout>) {
      const timer = start(...args)
      timers.push(timer)
      return timer
    },
  })
}

const parse = Reflect.get(Command.prototype, 'parseAsync')
Command.prototype.parseAsync = async function (this: commander.Command, ...args) {
  if (!wantsTree) return await parse.apply(this, args)
  text.out = treeOf(this, 'karst').join('\n')
  return this
}

async function run(request: SessionRequest): Promise<Run> {
  ;({ wantsTree } = request)
  text.out = text.err = ''
  process.exitCode = undefined
  // A command keeps its TLS flags in the environment.
  for (const name of Object.keys(process.env)) if (!(name in environment)) Reflect.deleteProperty(process.env, name)
  process.argv = [process.execPath, mainPath, ...request.args]
  await import(`${pathToFileURL(mainPath).href}?${runs++}`)
  // A process would exit without running these. A failed command leaves one that ends the process at the time limit.
  for (const timer of timers.splice(0)) if (!timer.hasRef()) clearTimeout(timer)
  return { code: Number(process.exitCode), ...text }
}

process.on('message', (request: SessionRequest) => {
  void run(request).then(result => process.send!(result))
})
// An orderly exit, at which a coverage run writes its counts.
for (const event of ['disconnect', 'SIGTERM']) process.on(event, () => process.exit())
