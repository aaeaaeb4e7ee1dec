/** How `karst bench geo` turns measurements into its table. */
import t from 'tap'
import { roundTripRows } from '../../bench/geo/run.js'
import { expectValue, longRoundTrips } from '../../bench/geo/trial.js'
import { utf8 } from '../../src/common/encoding/bytes.js'

t.test('round trips come from the median latency, so a few fast or slow requests do not change them', async t => {
  t.same(
    [
      [3, 4, 900],
      [1, 70, 139],
      [71, 140, 141],
    ].map(longRoundTrips),
    [0, 1, 2],
  )
  t.same(roundTripRows([{ name: 'x', notes: [], byZone: { a: { get: [2] }, c: { get: [145] } } }]), [
    ['x', 'get', '0 (2 ms)', '–', '2 (145 ms)'],
  ])
})

t.test('a wrong or missing value is reported as wrong data', async t => {
  t.doesNotThrow(() => expectValue('k', utf8('v'), 'v'))
  for (const found of [utf8('w'), undefined]) t.throws(() => expectValue('k', found, 'v'), /^wrong data: k/)
})
