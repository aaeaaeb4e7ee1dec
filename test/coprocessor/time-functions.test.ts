// `show` also runs each case in whole plans.
import t from 'tap'
import { families } from '../../src/coprocessor/functions/time/index.js'
import type { Expression } from '../../src/coprocessor/plan/expression.js'
import { selectSession } from '../../src/coprocessor/types/context.js'
import { PlanError } from '../../src/coprocessor/types/errors.js'
import { MysqlType, fieldType } from '../../src/coprocessor/types/field-type.js'
import { zoneOf } from '../../src/coprocessor/types/time-zone.js'
import { Time } from '../../src/coprocessor/types/time.js'
import { call, column, Evaluator, int, literal, strictDml, testHost, text, types, uint } from './evaluate.js'
import { PlanEvaluator } from './plans/plan-evaluator.js'

const evaluator = new PlanEvaluator()
const show = (expression: Expression, session = selectSession): string => evaluator.show(expression, session)
const inZone = (timeZoneName: string, timeZoneOffset = 0): typeof selectSession => ({
  ...selectSession,
  timeZoneName,
  timeZoneOffset,
})
const dateType = fieldType(MysqlType.date)
const datetimeType = (decimals = 0): typeof dateType => fieldType(MysqlType.datetime, { decimals })
const date = (value: string): Expression => call('CastStringAsTime', dateType, text(value))
const datetime = (value: string, fsp = 0): Expression => call('CastStringAsTime', datetimeType(fsp), text(value))
const clock = (value: string, decimals = 0): Expression =>
  call('CastStringAsDuration', fieldType(MysqlType.duration, { decimals }), text(value))
const add = (value: string, amount: Expression, unit: string, name = 'AddDateStringInt'): Expression =>
  call(name, types.text, text(value), amount, text(unit))

await t.test('a TIMESTAMP follows the history of a named zone, but not of an offset', async t => {
  const stored = new Time(1991, 5, 6, 4, 59, 28, 0, MysqlType.timestamp, 0)
  const shanghai = zoneOf(inZone('Asia/Shanghai', 28_800))
  t.equal(String(shanghai.fromUtc(stored)), '1991-05-06 13:59:28')
  t.equal(String(zoneOf(inZone('', 28_800)).fromUtc(stored)), '1991-05-06 12:59:28')
  t.same(shanghai.toUtc(shanghai.fromUtc(stored)), stored)
  const atChange = [-1, 0].map(second => zoneOf(inZone('America/Los_Angeles')).offsetAt(1_289_120_400 + second) / 3600)
  t.same(atChange, [-7, -8])
  t.throws(() => zoneOf(inZone('Nowhere/Land')), PlanError)
})

await t.test('both binary forms match TiDB', async t => {
  const time = new Time(2024, 1, 2, 3, 4, 5, 678_900, MysqlType.datetime, 6)
  t.same([time.toPacked(), time.toCore()], [0x19b24431050a5bf4n, 0x1fa0443105a5bf4cn])
  t.same([Time.fromPacked(time.toPacked(), MysqlType.datetime, 6), Time.fromCore(time.toCore())], [time, time])
})

await t.test('a DATETIME is not affected by gaps and overlaps of the zone', async t => {
  t.equal(show(datetime('2010-11-07 01:00:08'), inZone('America/Los_Angeles')), '2010-11-07 01:00:08')
  t.equal(show(add('1987-04-12 02:00:00', int(1), 'HOUR'), inZone('Asia/Shanghai')), '1987-04-12 03:00:00')
})

await t.test('a zero month or day is a value', async t => {
  const value = new Time(2010, 0, 1, 0, 0, 0, 0, MysqlType.date, 0)
  t.same(
    ['Year', 'Month', 'DayOfMonth', 'DayOfWeek'].map(name => show(call(name, types.int, literal(dateType, value)))),
    ['2010', '0', '1', 'NULL warning 1292'],
  )
  t.same(Time.fromPacked(value.toPacked(), MysqlType.date, 0), value)
  t.same(
    ['2010-00-01', '0000-00-00'].map(each => show(date(each), strictDml)),
    ['error 1292', 'error 1292'],
  )
})

await t.test('adding months stops at the end of the month', async t => {
  t.equal(show(add('2018-08-31', int(1), 'MONTH')), '2018-09-30')
  t.equal(show(add('2024-01-31', int(1), 'MONTH')), '2024-02-29')
  t.equal(show(add('2024-02-29', int(1), 'YEAR')), '2025-02-28')
  t.equal(show(add('2024-03-31', int(1), 'MONTH', 'SubDateStringInt')), '2024-02-29')
})

await t.test('a sum out of range is NULL with a warning, or an error in strict DML', async t => {
  for (const years of [8000, -2001]) {
    t.equal(show(add('2000-01-01', int(years), 'YEAR')), 'NULL warning 1441')
    t.equal(show(add('2000-01-01', int(years), 'YEAR'), strictDml), 'error 1441')
  }
  t.match(show(add('1000-01-01', uint(2n ** 63n), 'DAY')), /^NULL warning 1292/)
  t.equal(show(add('1000-01-01', uint(2n ** 63n), 'DAY'), strictDml), 'error 1292')
})

await t.test('rounding a fraction carries', async t => {
  t.equal(show(call('CastTimeAsInt', types.int, datetime('2017-12-12 12:59:59.999999', 6))), '20171212130000')
  t.equal(show(call('CastTimeAsInt', types.int, datetime('2017-12-31 23:59:59.999999', 6))), '20180101000000')
  t.equal(show(clock('0.1234567', 7)), '00:00:00.123457')
})

await t.test('a TIME is clipped to the precision of a decimal', async t => {
  const narrow = fieldType(MysqlType.decimal, { length: 7, decimals: 2 })
  t.equal(show(call('CastDurationAsDecimal', narrow, clock('11:11:11'))), '99999.99 warning 1690')
})

await t.test('HOUR is NULL for the rows whose argument fails', async t => {
  const hour = call(
    'Hour',
    types.int,
    call('CastStringAsDuration', fieldType(MysqlType.duration), column(0, types.text)),
  )
  t.same(evaluator.rows(hour, [types.text], [['1:00'], ['bad'], [null], ['2:00']], strictDml), {
    values: [1, null, null, 2],
    warnings: [],
  })
})

await t.test('SYSDATE reads the clock in the zone of the session', async t => {
  const clocked = new Evaluator(families, { ...testHost, wallMs: () => 1_700_000_000_678 })
  const calls = [call('SysDateWithoutFsp', datetimeType()), call('SysDateWithFsp', datetimeType(2), int(2))]
  t.same(
    calls.map(each => clocked.show(each, inZone('Asia/Shanghai'))),
    ['2023-11-15 06:13:21', '2023-11-15 06:13:20.68'],
  )
})

await t.test('WEEK without a mode uses mode 0', async t => {
  t.equal(show(call('WeekWithoutMode', types.int, date('2024-01-01'))), '0')
  t.equal(show(call('WeekWithMode', types.int, date('2024-01-01'), int(3))), '1')
})
