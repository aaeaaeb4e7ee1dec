/**
 * Follows docs/tutorial.md on a playground of real processes: saves the page's programs, runs its commands, and compares their output with
 * what the page shows. The playground stands for `npm start`, which would build first and take the default ports.
 */
import { mkdirSync, readFileSync, symlinkSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import t from 'tap'
import { patienceMs, waitFor } from '../../src/verify/waiting.js'
import { folder, serve } from '../cli/kit.js'
import { codeBlocks, read, root } from './markdown.js'
import { PageShell } from './page-shell.js'

interface Ready {
  readonly endpoints: readonly string[]
  readonly stores: readonly { readonly storeId: number; readonly pid: number }[]
}

const page = 'tutorial.md'
const text = read(`docs/${page}`)
const withoutTimestamps = (output: string): string => output.replace(/\d{18,}/g, 'TS')

t.setTimeout(900_000)

await t.test('the tutorial works as it is written', async t => {
  const clone = folder(t)
  mkdirSync(join(clone, 'node_modules'))
  symlinkSync(root, join(clone, 'node_modules/karst'))
  const playground = serve(t, ['playground', '--pd-port', '0', '--json'], {
    cwd: clone,
    env: { ...process.env, HOME: clone },
  })
  const { endpoints, stores } = (await playground.line) as unknown as Ready
  const pd = endpoints[0]!

  const programs = [...text.matchAll(/Save this as `(\S+)`[^`]*```js\n([^]*?)```/g)]
  t.equal(programs.length, codeBlocks(text, 'js').length, 'every program has a name')
  for (const [, name, code] of programs) writeFileSync(join(clone, name!), code!.replace('127.0.0.1:2379', pd))

  const shell = new PageShell({
    folder: clone,
    pd,
    names: { './bin/karst.mjs': 'karst' },
    programs: { node: process.execPath },
  })
  t.teardown(shell.close)
  const step = async (heading: string, index: number, names = {}): Promise<string> => {
    const block = codeBlocks(text.slice(text.indexOf(`## ${heading}\n`)), 'sh')[index]!
    const shown = [...block.matchAll(/# → (.*)$/gm)].map(match => match[1])
    const output = await shell.block(page, heading, index, names)
    if (shown.length > 0) t.same(output.trimEnd().split('\n'), shown, `${heading}, block ${index}`)
    return output
  }

  await step('Write an application', 0)
  await step('Load a file', 0)

  const [head = [], row = []] = (await step('Kill a store', 0)).split('\n').map(line => line.split(/ {2,}/))
  const leaderId = Number(/\d+/.exec(row[head.findIndex(name => /leader/i.test(name))] ?? '')?.[0])
  const leader = stores.find(store => store.storeId === leaderId)
  if (leader === undefined) throw new Error(`no store leads in: ${head.join(' | ')}\n${row.join(' | ')}`)
  await step('Kill a store', 1, { PID: String(leader.pid) })
  const status = await shell.run(
    `${PageShell.span(page, 'Kill a store', './bin/karst.mjs ctl status')} || echo "exit $?"`,
  )
  t.match(status, new RegExp(`store ${leaderId}\\b[^]*exit 1`), 'the status names the store')
  const restart = await waitFor(
    'the restart command',
    patienceMs,
    () => /another shell:\n(.*)\n/.exec(playground.text.err)?.[1],
  )
  await shell.run(`${restart} > store.log 2>&1 &`)
  await step('Kill a store', 2)

  const watched = (lines: number): Promise<string> =>
    waitFor(`${lines} lines of the watch`, patienceMs, () => {
      const output = readFileSync(join(clone, 'watch.log'), 'utf8')
      return output.split('\n').length > lines ? output : undefined
    })
  await shell.run(`${PageShell.span(page, 'Watch changes', 'node follow')} > watch.log 2>&1 &`)
  await watched(1)
  await step('Watch changes', 0)
  await step('Undo a wrong delete', 0)
  const changes = await watched(4)
  t.equal(
    withoutTimestamps(changes),
    withoutTimestamps(codeBlocks(text, 'text').join('')),
    'the watch prints what the page shows',
  )

  const deletedAt = /^(\d+) .*deleted/m.exec(changes)![1]!
  await step('Undo a wrong delete', 1, { TIMESTAMP: deletedAt })
  t.same(shell.omitted(page, ['Start a cluster']), [], 'every other block has run')
})
