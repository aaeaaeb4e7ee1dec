/** The requests that may fail in `karst bench scale`. */
import t from 'tap'
import { checkFailures } from '../../bench/scenarios/scale.js'
import { ClosedError, UndeterminedError } from '../../src/client/errors.js'

t.test('only the writes in flight at the killed store may fail', async t => {
  const unknown = { phase: 'kill and restart a store', error: new UndeterminedError('the connection was lost') }
  t.doesNotThrow(() => checkFailures([], 2))
  t.doesNotThrow(() => checkFailures([unknown, unknown], 2))
  t.throws(() => checkFailures([unknown, unknown, unknown], 2), /3 requests failed/)
  t.throws(() => checkFailures([unknown, { ...unknown, phase: 'add a store' }], 2), /"add a store": UndeterminedError/)
  t.throws(() => checkFailures([{ ...unknown, error: new ClosedError() }], 2), /ClosedError/)
})
