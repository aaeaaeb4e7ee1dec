// Cases that have gone wrong in similar databases. `show` also runs each in whole plans.
import t from 'tap'
import { firstRows } from '../../src/coprocessor/expr/vector.js'
import { Compiler } from '../../src/coprocessor/expr/compile.js'
import { families } from '../../src/coprocessor/functions/numeric/index.js'
import type { Expression } from '../../src/coprocessor/plan/expression.js'
import { Context, StatementFlag, selectSession } from '../../src/coprocessor/types/context.js'
import {
  decodeDecimal,
  encodeDecimal,
  readDecimalChunk,
  writeDecimalChunk,
} from '../../src/coprocessor/types/decimal-codec.js'
import { decimalOf } from '../../src/coprocessor/types/decimal-text.js'
import { Decimal } from '../../src/coprocessor/types/decimal.js'
import { DecodeError } from '../../src/coprocessor/types/errors.js'
import { MysqlType } from '../../src/coprocessor/types/field-type.js'
import { comparatorOf, hashKeyOf } from '../../src/coprocessor/types/order.js'
import { int64Max, int64Min, uint64Max } from '../../src/coprocessor/types/values.js'
import { fc } from '../fast-check.js'
import { call, column, decimal, int, lenientDml, real, strictDml, testHost, text, types, uint } from './evaluate.js'
import { PlanEvaluator } from './plans/plan-evaluator.js'

const evaluator = new PlanEvaluator()
const show = (expression: Expression, session = selectSession): string =>
  evaluator.show(expression, session, value =>
    value instanceof Decimal ? value.displayed().toString() : (value as number).toString(),
  )
const toInt = (signature: string, ...args: Expression[]): Expression => call(signature, types.int, ...args)
const toDecimal = (signature: string, ...args: Expression[]): Expression => call(signature, types.decimal, ...args)
const cast = (signature: string, length: number, decimals: number, arg: Expression): Expression =>
  call(signature, { ...types.decimal, length, decimals }, arg)

void t.test('integers keep their sign in IN, subtraction and ordering', async t => {
  t.equal(show(toInt('InInt', int(-1), uint(uint64Max), int(1))), '0')
  t.equal(show(toInt('InInt', uint(uint64Max), int(-1))), '0')
  t.equal(show(call('MinusInt', types.uint, int(12), uint(15))), 'error 1690')
  t.equal(show(toInt('MinusInt', int(12), uint(15))), '-3', 'NO_UNSIGNED_SUBTRACTION')
  t.equal(show(call('MinusInt', types.uint, uint(uint64Max), uint(uint64Max))), '0')
  t.equal(show(toInt('MinusInt', int(10), int(int64Min))), 'error 1690')
  t.equal(show(toInt('MinusInt', int(0), int(int64Min))), 'error 1690', 'TiDB misses this overflow')
  t.equal(show(toInt('GTInt', uint(uint64Max), int(int64Max))), '1')
})

void t.test('decimal quotients, remainders and casts', async t => {
  t.equal(show(toDecimal('DivideDecimal', decimal('0.1'), decimal('7'))), '0.01429')
  t.equal(show(toDecimal('DivideDecimal', decimal(`0.${'9'.repeat(29)}5`), decimal('6'))), `0.1${'6'.repeat(29)}`)
  t.equal(show(toDecimal('ModDecimal', decimal('0.0000000001'), decimal('1.0'))), '0.0000000001')
  t.equal(show(toDecimal('ModDecimal', decimal('5.5'), decimal('0.00'))), 'NULL warning 1365')
  t.equal(show(toDecimal('DivideDecimal', decimal('5.5'), decimal('0.000'))), 'NULL warning 1365')
  t.equal(show(toDecimal('ModDecimal', decimal('0.00'), decimal('5.5'))), '0.00')
  t.equal(show(cast('CastStringAsDecimal', 10, 0, text('1.01'))), '1 warning 1292')
  t.equal(show(cast('CastIntAsDecimal', 7, 2, int(111111))), '99999.99 warning 1690')
  t.equal(show(cast('CastDecimalAsDecimal', 3, 1, decimal('1.239')), strictDml), '1.2 warning 1292')
})

void t.test('a product of more than 81 digits keeps its integer digits', async t => {
  const nines = (count: number): string => '9'.repeat(count)
  t.match(
    show(toDecimal('MultiplyDecimal', decimal('-18446744073709551616'), decimal(`${nines(35)}.${nines(30)}`))),
    new RegExp(`^-18446744073709551615${nines(35)}\\.`),
  )
})

void t.test('the kind of statement decides between a warning and an error', async t => {
  t.equal(show(call('CastStringAsInt', types.uint, text('-123'))), '18446744073709551493 warning 8031')
  t.equal(show(call('CastStringAsInt', types.uint, text(String(int64Min)))), '9223372036854775808 warning 8031')
  const division = toInt('GTDecimal', toDecimal('DivideDecimal', decimal('100'), decimal('0')), decimal('0'))
  const sessions = [selectSession, strictDml, { ...strictDml, sqlMode: 0 }]
  t.same(
    sessions.map(session => show(division, session)),
    ['NULL warning 1365', 'error 1365', 'error 1365'],
  )
  const prefix = toInt(
    'IfInt',
    toInt('RealIsTrueWithNull', call('CastStringAsReal', types.real, text('316-354'))),
    int(1),
    int(0),
  )
  t.same(
    [selectSession, strictDml, lenientDml, { ...selectSession, flags: StatementFlag.ignoreTruncate }].map(session =>
      show(prefix, session),
    ),
    ['1 warning 1292', 'error 1292', '1 warning 1292', '1'],
  )
  t.same(
    ['.0a1', ' 12 ', '1e2x', ''].map(each => show(cast('CastStringAsDecimal', 10, 2, text(each)))),
    ['0.00 warning 1292', '12.00', '100.00 warning 1292', '0.00 warning 1292'],
  )
})

void t.test('a cast to BINARY(n) pads under any collation of the call', async t => {
  const padded = call(
    'CastIntAsString',
    { ...types.binary, type: MysqlType.string, length: 4, collation: -46 },
    int(63),
  )
  t.same(evaluator.rows(padded, [], [[]]).values, ['63\0\0'])
})

void t.test('NULL is neither true nor false', async t => {
  const unknown = toInt('InInt', int(20), int(null), int(5))
  t.same(
    [show(unknown), show(toInt('UnaryNotInt', unknown)), show(toInt('InInt', int(20), int(null), int(20)))],
    ['NULL', 'NULL', '1'],
  )
  t.equal(show(toInt('UnaryNotInt', toInt('IfNullInt', toInt('GTInt', int(1), int(null)), int(null)))), 'NULL')
  t.equal(show(toInt('UnaryNotInt', toInt('GEInt', int(null), int(1)))), 'NULL')
})

void t.test('a branch that is not taken neither fails nor warns', async t => {
  const failing = toInt('IntDivideInt', int(1), int(0))
  for (const [signature, ...args] of [
    ['CaseWhenInt', int(1), int(1), failing],
    ['CaseWhenInt', int(1), int(1), failing, int(2)],
    ['IfInt', int(0), failing, int(1)],
    ['IfNullInt', int(1), failing],
    ['CoalesceInt', int(null), int(1), failing],
    ['LogicalOr', int(1), failing],
  ] as const)
    t.equal(show(toInt(signature, ...args), strictDml), '1', signature)
  t.equal(show(toInt('LogicalAnd', int(0), failing), strictDml), '0')
  const a = column(0, types.int)
  const choice = toInt('IfInt', a, int(7), failing)
  const rows = [[1], [0], [1], [0], [1]]
  for (const session of [selectSession, strictDml]) evaluator.checkPlans(choice, [types.int], rows, session)
  const mixed = evaluator.rows(choice, [types.int], rows)
  t.same([mixed.values, mixed.warnings.length], [[7, null, 7, null, 7], 2])
})

void t.test('a batch in doubles is repeated exactly when one row leaves their range', async t => {
  const numbers = { values: Float64Array.of(-3, NaN, 2 ** 53 - 1), nulls: Uint8Array.of(0, 1, 0) }
  const compiler = new Compiler(
    new Context(selectSession, testHost),
    new Map(families.flatMap(family => Object.entries(family))),
  )
  const over = (expression: Expression, count: number): unknown[] => {
    const { values, nulls } = compiler
      .compile(expression, [types.int])
      .evaluate({ column: () => numbers }, firstRows(count))
    return Array.from({ length: count }, (_, row) => (nulls[row] === 1 ? null : values[row]))
  }
  t.strictSame(over(toInt('PlusInt', column(0, types.int), int(2)), 3), [-1, null, 2n ** 53n + 1n])
  t.ok(Object.is(over(toInt('MultiplyInt', column(0, types.int), int(0)), 2)[0], 0), 'an integer is never -0')
  t.equal(show(call('MultiplyReal', types.real, real(1e308), real(10))), 'error 1690')
})

const decimals = fc
  .tuple(fc.bigInt({ min: -(10n ** 50n), max: 10n ** 50n }), fc.nat(50), fc.nat(30))
  .map(([digits, dropped, scale]) => new Decimal(digits / 10n ** BigInt(dropped), scale))

void t.test('decimal encodings', async t => {
  t.equal(Buffer.from(encodeDecimal(decimalOf('1234567890.1234'))).toString('hex'), '0e04810dfb38d204d2')
  t.equal(Buffer.from(encodeDecimal(decimalOf('-123.45'), 5, 2)).toString('hex'), '05027f84d2')
  for (const hex of ['0502807b', '0205807b2d', '0502807bff'])
    t.throws(() => decodeDecimal(Buffer.from(hex, 'hex')), DecodeError)
  const view = new DataView(new ArrayBuffer(40))
  await t.resolves(
    fc.assert(
      fc.property(
        decimals.filter(value => value.limited() === value),
        value => {
          writeDecimalChunk(value, view, 0)
          return [decodeDecimal(encodeDecimal(value)), readDecimalChunk(view, 0)].every(
            copy => copy.toString() === value.toString(),
          )
        },
      ),
    ),
  )
})

void t.test('equal decimals have one hash key, and others differ', async t => {
  const compare = comparatorOf(types.decimal)
  const keyOf = hashKeyOf(types.decimal)
  await t.resolves(
    fc.assert(
      fc.property(decimals, fc.nat(20), (value, zeros) => {
        const padded = value.round(value.scale + zeros)
        const next = new Decimal(padded.unscaled + 1n, padded.scale)
        return (
          keyOf(value) === keyOf(padded) &&
          compare(value, padded) === 0 &&
          keyOf(value) !== keyOf(next) &&
          compare(value, next) < 0
        )
      }),
    ),
  )
})
