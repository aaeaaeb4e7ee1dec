// Runs every load of the table.
import t from 'tap'
import { holds } from './load.js'
import { table } from './table.js'

for (const [sender, loads] of Object.entries(table))
  for (const [name, run] of Object.entries(loads))
    t.test(`${sender}: ${name}`, async t => {
      const { stackTraceLimit } = Error
      // Thousands of calls fail, and tap maps every frame of their errors to its source.
      Error.stackTraceLimit = 0
      const figures = await Promise.resolve()
        .then(run)
        .finally(() => (Error.stackTraceLimit = stackTraceLimit))
      for (const [what, figure] of Object.entries(figures)) {
        const [value, relation, bound] = figure
        t.ok(holds(figure), `${what}: ${Number(value.toFixed(value < 100 ? 2 : 0))} (${relation} ${bound})`)
      }
    })
