import { readFileSync, writeFileSync } from 'node:fs'
import t from 'tap'
import { methodRows } from '../../src/gateway/methods.js'
import { markdownTable } from './markdown.js'

const path = new URL('../../../docs/reference/grpc.md', import.meta.url)
const servers = { store: 'store', pd: 'PD', both: 'store, PD' }

const table = markdownTable(
  ['Method', 'Served by', 'TLS role', 'Writes'],
  methodRows.map(({ service, name, server, role, writes }) => [
    `\`${service}/${name}\``,
    servers[server],
    role,
    writes ? 'yes' : 'no',
  ]),
)
const page = `${readFileSync(path, 'utf8').split(/(?<=--rewrite -->)/)[0]}\n\n${table}\n`
if (process.argv.includes('--rewrite')) writeFileSync(path, page)

t.test('the methods in docs/reference/grpc.md are what the table of methods says', async t => {
  t.ok(readFileSync(path, 'utf8') === page, 'npm test -- docs/methods-page --rewrite brings it up to date')
})
