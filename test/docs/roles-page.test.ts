import { readFileSync, writeFileSync } from 'node:fs'
import t from 'tap'
import type { Role } from '../../src/common/roles.js'
import { methodRows } from '../../src/gateway/methods.js'
import { pageRoutes, pdRoutes } from '../../src/http/routes.js'
import { requestRows } from '../../src/wire/requests.js'
import { markdownTable } from './markdown.js'

const path = new URL('../../../docs/reference/security.md', import.meta.url)

const protocols: Readonly<Record<string, readonly { name: string; role: Role; writes: boolean }[]>> = {
  "karst's": requestRows,
  gRPC: methodRows.filter(({ name }) => name !== 'BatchCommands'),
  HTTP: [...pageRoutes, ...pdRoutes],
}
const table = markdownTable(
  ['Protocol', 'read-only', 'read-write also'],
  Object.entries(protocols).map(([protocol, rows]) => [
    protocol,
    ...['read-only', 'read-write'].map(
      wanted =>
        rows
          .filter(({ role, writes }) => writes && role === wanted)
          .map(({ name }) => `\`${name}\``)
          .join(', ') || 'none',
    ),
  ]),
)
const part = /(?<=roles-page --rewrite -->\n)[^]*?(?=<!-- end -->)/
if (process.argv.includes('--rewrite')) writeFileSync(path, readFileSync(path, 'utf8').replace(part, `${table}\n`))

t.test('the changes that docs/reference/security.md lists for each role are those of the three tables', async t => {
  const written = part.exec(readFileSync(path, 'utf8'))?.[0]
  t.ok(written === `${table}\n`, 'npm test -- docs/roles-page --rewrite brings it up to date')
})
