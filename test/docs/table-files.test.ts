/** Runs the commands of docs/develop/table-files.md. `npm run bench -- postgres` covers the section on PostgreSQL. */
import t from 'tap'
import { startCluster } from '../../src/index.js'
import { folder } from '../cli/kit.js'
import { useSteadyClock } from '../steady-clock.js'
import { codeBlocks, read } from './markdown.js'
import { PageShell } from './page-shell.js'

useSteadyClock()

const page = 'develop/table-files.md'
const text = read(`docs/${page}`)

void t.test('the commands print what the page shows', async t => {
  const cluster = await startCluster({ stores: 1 })
  t.teardown(() => cluster.close())
  const shell = new PageShell({ folder: folder(t), pd: cluster.pdAddresses[0]!, names: {} })
  t.teardown(shell.close)
  for (const heading of ['Load a file', 'Read and change rows', 'Export']) {
    const block = codeBlocks(text.slice(text.indexOf(`## ${heading}\n`)), 'sh')[0]!
    const shown = [...block.matchAll(/# → (.*)$/gm)].map(match => match[1])
    const output = await shell.block(page, heading)
    t.strictSame(output.trimEnd().split('\n').slice(-shown.length), shown, heading)
  }
  t.strictSame(shell.omitted(page, ['PostgreSQL']), [])
})
