import { readFileSync } from 'node:fs'
import t from 'tap'
import { packageRoot } from '#package'
import { folder } from '../cli/kit.js'
import { CliSession } from '../cli/cli-session.js'

const page = readFileSync(new URL('../../../docs/reference/cli.md', import.meta.url), 'utf8')
const session = new CliSession(packageRoot, folder(t))
t.teardown(() => session.close())

/** Paths such as `ctl region split`. The program loads only the subcommands of `command`. */
async function commandPaths(command: string): Promise<string[]> {
  return (await session.tree(command))
    .filter(entry => /^karst .*/.test(entry) && !/ (-|alias |argument )/.test(entry))
    .map(entry => entry.substring('karst '.length))
}

t.test('docs/reference/cli.md lists every command and subcommand', async t => {
  const paths = new Set<string>()
  for (const command of await commandPaths('--help')) for (const path of await commandPaths(command)) paths.add(path)
  t.ok(paths.has('ctl region split'), 'nested subcommands are found')
  const isListed = (path: string): boolean => new RegExp(`\`${path}( [^a-z\`][^\`]*)?\``).test(page)
  t.same(
    [...paths].filter(path => !isListed(path)),
    [],
    'none is missing',
  )
})
