/** docs/reference/coprocessor-functions.md is generated: `node dist/test/docs/functions-page.test.js --rewrite`. */
import { writeFileSync } from 'node:fs'
import { join } from 'node:path'
import t from 'tap'
import { signatures } from '../../src/coprocessor/functions/registry.js'
import { signatureNames } from '../../src/coprocessor/tipb/signature-names.js'
import { newerSignatures, pushedSignatures } from '../coprocessor/pushed-signatures.js'
import { markdownTable, read, root } from './markdown.js'

const path = 'docs/reference/coprocessor-functions.md'
const names = [...pushedSignatures, ...newerSignatures]
const pushed = [...signatureNames].filter(([, name]) => names.includes(name))
const missing = names.filter(name => !signatures.has(name))

const listed = pushed.map(([, name]) => ({ ...signatures.get(name), name }))
const byResult = [...Map.groupBy(listed, ({ result }) => result ?? 'not supported')].map(([result, group]) => [
  result,
  group.map(({ name }) => name).join(', '),
])
const restrictions = listed.flatMap(({ name, note }) => (note === undefined ? [] : [[name, note]]))

const page = `# Functions that TiDB pushes down

TiDB 8.5 can send ${pushedSignatures.length} scalar function signatures to a store, and its master branch ${newerSignatures.length} more.
karst evaluates ${pushed.length - missing.length} of them.
The names are those of tipb's \`ScalarFuncSig\`. A plan with an unknown signature fails before it reads a row.

The aggregates are COUNT, SUM, SUM_INT, AVG, MIN, MAX, FIRST_ROW, BIT_AND, BIT_OR and BIT_XOR.

\`node dist/test/docs/functions-page.test.js --rewrite\` generates this page from the function registry.

${markdownTable(['signature', 'restriction'], restrictions)}

${markdownTable(['result', 'signatures'], byResult)}
`
if (process.argv.includes('--rewrite')) writeFileSync(join(root, path), page)

t.test('every signature that TiDB pushes has a number and an implementation, and the page lists it', t => {
  t.equal(pushed.length, names.length)
  t.same(missing, [])
  t.equal(read(path), page)
  t.end()
})
