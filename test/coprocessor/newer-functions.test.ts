/** The functions that only TiDB's master branch pushes down. The expected values follow its source; they were not recorded. */
import t from 'tap'
import { signatures } from '../../src/coprocessor/functions/registry.js'
import type { Expression } from '../../src/coprocessor/plan/expression.js'
import { selectSession } from '../../src/coprocessor/types/context.js'
import { MysqlType, fieldType } from '../../src/coprocessor/types/field-type.js'
import { isLong } from '../long.js'
import { call, decimal, Evaluator, int, strictDml, text, types } from './evaluate.js'
import { PlanEvaluator } from './plans/plan-evaluator.js'

const evaluator = isLong ? new PlanEvaluator() : new Evaluator([Object.fromEntries(signatures)])
const berlin = { ...selectSession, timeZoneName: 'Europe/Berlin' }
const show = (expression: Expression, session = berlin): string => evaluator.show(expression, session)
const datetimeType = (decimals: number): typeof types.int => fieldType(MysqlType.datetime, { decimals })
const datetime = (value: string): Expression => call('CastStringAsTime', datetimeType(6), text(value))

t.test('FROM_UNIXTIME rounds, shows the zone of the session, and is NULL out of range', t => {
  const from = (seconds: string, digits = 0): string =>
    show(call('FromUnixTime1Arg', datetimeType(digits), decimal(seconds)))
  t.same(
    [
      from('0'),
      from('1711846799.996', 2),
      from('1.1234565', 6),
      from('32536771199'),
      from('32536771200'),
      from('-0.1'),
    ],
    [
      '1970-01-01 01:00:00',
      '2024-03-31 03:00:00.00',
      '1970-01-01 01:00:01.123457',
      '3001-01-19 00:59:59',
      'NULL',
      'NULL',
    ],
  )
  t.same(
    ['%Y %f', '0'].map(pattern => show(call('FromUnixTime2Arg', types.text, decimal('1.5'), text(pattern)))),
    ['1970 500000', '0'],
  )
  t.end()
})

t.test('UNIX_TIMESTAMP truncates, and is 0 out of range', t => {
  const whole = (value: string, session = berlin): string =>
    show(call('UnixTimestampInt', types.int, datetime(value)), session)
  t.same(
    ['2024-03-31 01:59:59.9', '2024-03-31 02:30:00', '1970-01-01 01:00:00', '3001-01-19 01:00:00', '2024-00-01'].map(
      value => whole(value),
    ),
    ['1711846799', '1711846800', '0', '0', '0'],
  )
  t.same([whole('bad'), whole('bad', strictDml)], ['NULL warning 1292', '0'])
  t.equal(
    show(call('UnixTimestampDec', { ...types.decimal, decimals: 2 }, datetime('1970-01-01 01:00:01.129'))),
    '1.12',
  )
  t.end()
})

t.test('TIMESTAMPDIFF counts whole units', t => {
  const difference = (unit: string, start: string, end: string): string =>
    show(call('TimestampDiff', types.int, text(unit), datetime(start), datetime(end)))
  const units = ['YEAR', 'QUARTER', 'MONTH', 'WEEK', 'DAY', 'HOUR', 'MINUTE', 'SECOND']
  const start = '2023-01-31 12:00:00.5'
  const end = '2024-01-31 12:00:00'
  t.equal(units.map(unit => difference(unit, start, end)).join(' '), '0 3 11 52 364 8759 525599 31535999')
  t.equal(units.map(unit => difference(unit, end, start)).join(' '), '0 -3 -11 -52 -364 -8759 -525599 -31535999')
  t.equal(difference('MICROSECOND', '0001-01-01', '9999-12-31 23:59:59.999999'), '315537897599999999')
  t.equal(difference('DAY', '2024-00-01', end), 'NULL warning 1292')
  t.end()
})

t.test('SHA2 is NULL for an unknown length', t => {
  t.same(
    [0, 224, 256, 384, 512, 1].map(bits => show(call('SHA2', types.text, text('abc'), int(bits))).slice(0, 8)),
    ['ba7816bf', '23097d22', 'ba7816bf', 'cb00753f', 'ddaf35a1', 'NULL'],
  )
  t.end()
})

t.test('UUID_VERSION and UUID_TIMESTAMP, on the examples of RFC 9562', t => {
  const both = (uuid: string): string =>
    `${show(call('UUIDVersion', types.int, text(uuid)))} ${show(call('UUIDTimestamp', types.decimal, text(uuid)))}`
  t.equal(both('C232AB00-9414-11EC-B3C8-9F6BDECED846'), '1 1645557742.000000')
  t.equal(both('{1EC9414C-232A-6B00-B3C8-9F6BDECED846}'), '6 1645557742.000000')
  t.equal(both('urn:uuid:017F22E2-79B0-7CC3-98C4-DC0C0C07398F'), '7 1645557742.000000')
  t.equal(both('919108f752d143209bacf847db4148a8'), '4 NULL')
  for (const bad of ['', '919108f7-52d1-4320-9bac-f847db4148a', '919108f752d1-4320-9bac-f847-db4148a8'])
    t.equal(both(bad), 'error 1411 error 1411')
  t.end()
})
