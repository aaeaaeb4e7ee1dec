import t from 'tap'
import { figuresOf } from '../../bench/harness/figures.js'
import { failuresOf, spreadSection, type Round, type SpreadResults } from '../../bench/regions/report.js'
import type { LoadCost } from '../../bench/regions/spread-cluster.js'

const cost = (operations: number, failed = 0): LoadCost => ({
  ...figuresOf(new Uint32Array(), { operations, failed, seconds: 1, cpuSeconds: 0, firstError: 'Timeout' }),
  messagesPerOperation: 1_000 / operations,
  serverCpuUs: 1e6 / operations,
})

const resultsOf = (...rounds: readonly Round[]): SpreadResults => ({
  regions: 300,
  settings: ['a=b'],
  loads: [{ part: 'spread', work: 'put', rounds }],
})

t.test('rates are compared within each round', async t => {
  const { rows, notes } = spreadSection(
    resultsOf(
      { few: cost(1_000), all: cost(500) },
      { few: cost(2_000), all: cost(200) },
      { few: cost(4_000), all: cost(1_600) },
    ),
  )
  t.strictSame(rows, [
    ['spread', 'put', '16', '2000', '', '', '0.50', '500'],
    ['spread', 'put', '300', '500', '0.40', '0.10–0.50', '2.00', '2000'],
  ])
  t.strictSame(notes, ['changed settings: a=b'])
})

t.test('failed operations of every round are reported', async t => {
  const results = resultsOf({ few: cost(10, 1), all: cost(10) }, { few: cost(10), all: cost(10, 2) })
  t.strictSame(failuresOf(results), ['spread, put: 3 operations failed, the first with Timeout'])
})
