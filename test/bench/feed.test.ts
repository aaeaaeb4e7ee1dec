import t from 'tap'
import { inTurn } from '../../bench/harness/bench.js'
import { isMet, sectionOf, type Measure } from '../../bench/harness/verdicts.js'

t.test('a limit applies to the median, or to the worst round', async t => {
  const result: Measure = { name: 'delay', unit: 'ms', rounds: [100, 300, 120], required: 200, note: '' }
  t.ok(isMet(result))
  t.notOk(isMet({ ...result, isWorstCase: true }))
  t.notOk(isMet({ ...result, required: 119 }))
  t.notOk(isMet({ ...result, rounds: [], isWorstCase: true }))
  t.same(
    [120, 121].map(required => isMet({ ...result, required, isRate: true })),
    [true, false],
    'a rate has a lower limit',
  )
  t.strictSame(sectionOf([result]).rows, [['delay', 'ms', '3', '120', '100–300', '300', '200', 'met']])
})

t.test('the sides of a round take turns to go first, and keep their places in the result', async t => {
  const order: string[] = []
  const side = (name: string) => () => Promise.resolve(`${name} ran as number ${order.push(name)}`)
  t.strictSame(await inTurn(0, side('feed'), side('plain')), ['feed ran as number 1', 'plain ran as number 2'])
  t.strictSame(await inTurn(1, side('feed'), side('plain')), ['feed ran as number 4', 'plain ran as number 3'])
})
