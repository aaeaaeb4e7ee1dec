// Stories of transactions, one request after another. `npm test -- txn/actions --rewrite` accepts what they print now.
import t from 'tap'
import { readdirSync, readFileSync, writeFileSync } from 'node:fs'
import { dirname, join } from 'node:path'
import { fileURLToPath } from 'node:url'
import { casesOf, parseDataFile, renderDataFile } from '../raft/replay/datadriven.js'
import { TxnScript } from './script.js'

// dist/test/txn/actions.test.js → the root of the project
const folder = join(dirname(fileURLToPath(import.meta.url)), '../../..', 'test/txn/testdata')
const rewrite = process.argv.includes('--rewrite')

for (const name of readdirSync(folder).sort()) {
  t.test(name.replace('.txt', ''), async t => {
    const text = readFileSync(join(folder, name), 'utf8')
    const script = new TxnScript()
    const cases = casesOf(parseDataFile(text))
    const outputs = cases.map(line => script.run(line))
    if (rewrite) writeFileSync(join(folder, name), renderDataFile(text, outputs))
    else
      for (const [at, { line, command, expected }] of cases.entries())
        t.equal(outputs[at], expected, `line ${line}: ${command}`)
    t.ok(cases.length > 0)
  })
}
