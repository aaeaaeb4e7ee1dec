/** How `karst bench geo` turns measurements into its tables and its exit code. */
import t from 'tap'
import { isServed } from '../../bench/geo/failures.js'
import { problemsOf, roundTripRows } from '../../bench/geo/run.js'
import { expectValue, longRoundTrips } from '../../bench/geo/trial.js'
import { ClosedError } from '../../src/client/errors.js'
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

t.test('wrong data is never taken for an outage', async t => {
  const read = async (found: string | undefined): Promise<void> => {
    expectValue('k', found === undefined ? found : utf8(found), 'v')
  }
  t.same([await isServed(read('v')), await isServed(Promise.reject(new ClosedError()))], [true, false])
  for (const found of ['w', undefined]) await t.rejects(isServed(read(found)), /^wrong data: k/)
})

t.test('a missed row or an error fails the run, and a client that is not installed does not', async t => {
  const row = (name: string, isMet: boolean) => ({ name, isMet, situation: '', required: '', measured: '' })
  const results = { rows: [row('one', true)], clients: [], skipped: ['tidb'], errors: [] }
  t.same(problemsOf(results), [])
  t.same(problemsOf({ ...results, rows: [row('one', true), row('two', false)], errors: ['store-0 crashed'] }), [
    'rows that miss their required value: two',
    'store-0 crashed',
  ])
})
