// Runs every load of the table. With --rewrite, it also writes their results into README.md.
import { readFileSync, writeFileSync } from 'node:fs'
import t from 'tap'
import { holds } from './load.js'
import { table } from './table.js'

const page = new URL('../../../../test/sim/loads/README.md', import.meta.url)
const rows = ['| Sender | Load | Results, with their bounds |', '|---|---|---|']

for (const [sender, loads] of Object.entries(table))
  for (const [name, run] of Object.entries(loads))
    t.test(`${sender}: ${name}`, async t => {
      const { stackTraceLimit } = Error
      // Thousands of calls fail, and tap maps every frame of their errors to its source.
      Error.stackTraceLimit = 0
      const figures = await Promise.resolve()
        .then(run)
        .finally(() => (Error.stackTraceLimit = stackTraceLimit))
      const results = Object.entries(figures).map(([what, figure]) => {
        const [value, relation, bound] = figure
        const text = `${what}: ${Number(value.toFixed(value < 100 ? 2 : 0))} (${relation} ${bound})`
        t.ok(holds(figure), text)
        return text
      })
      rows.push(`| ${sender} | ${name} | ${results.join('; ')} |`)
    })

if (process.argv.includes('--rewrite'))
  t.teardown(() => {
    const [head] = readFileSync(page, 'utf8').split(/(?<=--rewrite -->)/)
    writeFileSync(page, `${head}\n\n${rows.join('\n')}\n`)
  })
