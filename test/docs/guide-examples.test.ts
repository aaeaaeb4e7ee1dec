import { testExamplesOf } from './page-program.js'

for (const page of [
  'docs/develop/client.md',
  'docs/develop/transactions.md',
  'docs/develop/values.md',
  'docs/develop/watches.md',
  'docs/develop/locks.md',
  'docs/develop/tables.md',
  'docs/develop/altering-tables.md',
  'docs/develop/expiry.md',
  'docs/develop/simulation.md',
])
  testExamplesOf(page)
