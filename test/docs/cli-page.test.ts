import { readFileSync } from 'node:fs'
import t from 'tap'
import { karst } from '../cli/kit.js'
import type { CliReport } from '../releases/cli-preload.js'

const page = readFileSync(new URL('../../../docs/cli.md', import.meta.url), 'utf8')
const preload = new URL('../releases/cli-preload.js', import.meta.url).href

/** Paths such as `ctl region split`. The program loads only the subcommands of the command in `args`. */
async function commandPaths(args: readonly string[]): Promise<string[]> {
  const { out } = await karst(args, { env: { ...process.env, NODE_OPTIONS: `--import ${preload}` } })
  return (JSON.parse(out) as CliReport).tree.filter(entry => /^karst .*/.test(entry) && !/ (-|alias |argument )/.test(entry))
    .map(entry => entry.substring('karst '.length))
}

t.test('docs/cli.md lists every command and subcommand', async t => {
  const commands = await commandPaths(['--help'])
  const paths = new Set((await Promise.all(commands.map(command => commandPaths([command])))).flat())
  t.ok(paths.has('ctl region split'), 'nested subcommands are found')
  const isListed = (path: string): boolean => new RegExp(`\`${path}( [^a-z\`][^\`]*)?\``).test(page)
  t.same([...paths].filter(path => !isListed(path)), [], 'none is missing')
})
