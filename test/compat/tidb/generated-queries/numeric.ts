import { FieldFlag, MysqlType, fieldType, type FieldType } from '../../../../src/coprocessor/types/field-type.js'
import { call, decimals, domain, texts, type Domain, type GeneratedCall } from './generator.js'

const int = domain(
  'bigint',
  fieldType(MysqlType.longLong),
  '0|1|-1|7|-10|63|64|3037000500|9007199254740991|-9007199254740993|9223372036854775807|-9223372036854775808',
)
const uint = domain(
  'bigint unsigned',
  fieldType(MysqlType.longLong, { flags: FieldFlag.unsigned }),
  '0|1|15|4294967296|9007199254740992|9223372036854775808|18446744073709551615',
)
const flag = domain('bigint', int.type, '0|1')
const small = domain('int', fieldType(MysqlType.long), '0|-7|2147483647')
const base = domain('bigint', int.type, '2|10|16|36|-10|-16|1|37')
const real = domain(
  'double',
  fieldType(MysqlType.double),
  '0|1|-1|0.5|-0.5|1.5|2.5|-2.5|0.1|0.69|-0.93|3.141592653589793|10|1000|123.456|' +
    '709.5|-745|1234567.891|6e8|1e-7|1e-300|9223372036854775808|-9223372036854775808|18446744073709551616|1e22|-1e90|1.7976931348623157e308',
)
const float = domain('float', fieldType(MysqlType.float), '0|0.5|-1.25|1024')
const money = decimals(12, 3, '0|1|-1|0.001|0.5|-0.5|2.5|-1.239|7|99.995|999999999.999|-999999999.999')
const wide = decimals(
  65,
  30,
  '0|6|0.999999999999999999999999999995|-0.0000000001|9223372036854775807.5|' +
    `-9223372036854775808.4|18446744073709551615.5|${'9'.repeat(35)}.${'9'.repeat(30)}`,
)
const huge = decimals(65, 0, `0|3|-18446744073709551616|${'9'.repeat(65)}`)
const numerals = texts(
  '| |0|-0|+5|-|.|12| 12 |\t3\n|-123|1.5|-2.5|.5|5.|.0a1|1e2|1e2x|1e|1e+|1.5E-3|1e-90|1e81|1e400|-1e400|' +
    '316-354|abc|ff|zZ|é1|0x1A|1\u00002|9223372036854775808|-9223372036854775808|-9223372036854775809|18446744073709551615|' +
    `18446744073709551616|99999999999999999999x|0.${'1'.repeat(90)}|${'7'.repeat(85)}|1e99999999999|héllo wörld|ab    `,
)
const words = ['utf8mb4_bin', 'utf8mb4_general_ci', 'utf8mb4_unicode_ci', 'utf8mb4_0900_ai_ci'] as const

const intPairs = [
  [int, int],
  [int, uint],
  [uint, int],
  [uint, uint],
] as const
const decimalPairs = [
  [money, money],
  [wide, money],
  [wide, wide],
  [huge, wide],
  [huge, huge],
] as const
const comparisons = { LT: '<', LE: '<=', GT: '>', GE: '>=', EQ: '=', NE: '!=', NullEQ: '<=>' }
const kinds = { Int: int, Real: real, Decimal: money }
const signOf = (operand: Domain): string => (operand === uint ? 'Unsigned' : 'Signed')

const comparing = [
  ...Object.entries(comparisons).flatMap(([name, operator]) => [
    call(`${name}Int`, `a ${operator} b`, int, uint),
    call(`${name}Real`, `a ${operator} b`, real, real),
    call(`${name}Decimal`, `a ${operator} b`, wide, money),
  ]),
  ...words
    .map(name => texts('|a|A|a |á|b|ß|ss', name))
    .flatMap(text => [
      call('EQString', 'a = b', text, text),
      call('LTString', 'a < b', text, text),
      call('InString', 'a in (b, c)', text, text, text),
    ]),
  ...Object.entries(kinds).flatMap(([kind, of]) => [
    call(`In${kind}`, 'a in (b, c)', of === real ? float : of, of === real ? float : of, of === real ? float : of),
    call(`${kind}IsNull`, 'a is null', of),
    call(`${kind}IsTrue`, 'a is true', of),
    call(`${kind}IsFalse`, 'a is false', of),
    call(`UnaryNot${kind}`, 'not a', of),
    call(`UnaryMinus${kind}`, '-a', of),
    call(`Abs${kind}`, 'abs(a)', of),
    call(`IfNull${kind}`, 'ifnull(a, b)', of, of),
    call(`Coalesce${kind}`, 'coalesce(a, b)', of, of),
    call(`CaseWhen${kind}`, 'case when a then b end', int, of),
    call(`If${kind}`, 'if(a, b, c)', flag, of, of),
    // SQL has no syntax for these two.
    call(`${kind}IsTrueWithNull`, 'not not a', of),
    call(`${kind}IsFalseWithNull`, 'not a', of),
  ]),
  ...Object.entries({
    LogicalAnd: 'and',
    LogicalOr: 'or',
    LogicalXor: 'xor',
    BitAndSig: '&',
    BitOrSig: '|',
    BitXorSig: '^',
    LeftShift: '<<',
    RightShift: '>>',
  }).map(([name, operator]) => call(name, `a ${operator} b`, int, int)),
  call('BitNegSig', '~a', int),
  call('UnaryMinusInt', '-a', uint),
  call('AbsUInt', 'abs(a)', uint),
]

const otherKinds = {
  String: texts('|a|A|a |b', 'utf8mb4_general_ci'),
  Time: domain(
    'datetime(3)',
    fieldType(MysqlType.datetime, { decimals: 3 }),
    '0000-00-00|2010-00-01|1999-12-31 23:59:59.999|2000-01-01|2000-01-01 00:00:00.001',
  ),
  Duration: domain(
    'time(2)',
    fieldType(MysqlType.duration, { decimals: 2 }),
    '0|-00:00:00.01|00:00:00.01|-838:59:59|100:00:00',
  ),
  Json: domain('json', fieldType(MysqlType.json), 'null|0|1|1.0|-2.5|"1"|true|false|[]|[1, 2]|{"a": 1}'),
  VectorFloat32: domain('vector', fieldType(MysqlType.vector), '[]|[0]|[1,2]|[1,2,0]|[1,-2.5]'),
}
const generic = Object.entries(otherKinds).flatMap(([kind, of]) =>
  [
    ...Object.entries(comparisons).map(([name, operator]) => call(`${name}${kind}`, `a ${operator} b`, of, of)),
    call(`In${kind}`, 'a in (b, c)', of, of, of),
    call(`Coalesce${kind}`, 'coalesce(a, b)', of, of),
    call(`IfNull${kind}`, 'ifnull(a, b)', of, of),
    call(`If${kind}`, 'if(a, b, c)', flag, of, of),
    call(`CaseWhen${kind}`, 'case when a then b else c end', flag, of, of),
    kind === 'Json' ? call('UnaryNotJSON', 'not a', of) : call(`${kind}IsNull`, 'a is null', of),
  ].map(each =>
    kind === 'VectorFloat32' && /^(coalesce|if|case)/.test(each.sql) ? { ...each, result: of.type } : each,
  ),
)

const arithmetic = [
  ...intPairs.flatMap(([a, b]) => [
    call('PlusInt', 'a + b', a, b),
    call('MinusInt', 'a - b', a, b),
    call('IntDivideInt', 'a div b', a, b),
    call(a === int && b === int ? 'MultiplyInt' : 'MultiplyIntUnsigned', 'a * b', a, b),
    call(`ModInt${signOf(a)}${signOf(b)}`, 'a % b', a, b),
  ]),
  ...Object.entries({ Plus: '+', Minus: '-', Multiply: '*', Divide: '/', Mod: '%' }).flatMap(([name, operator]) => [
    call(`${name}Real`, `a ${operator} b`, real, real),
    ...decimalPairs.map(pair => call(`${name}Decimal`, `a ${operator} b`, ...pair)),
  ]),
  ...decimalPairs.map(pair => call('IntDivideDecimal', 'a div b', ...pair)),
]

const math = [
  ...['Sin', 'Cos', 'Cot', 'Asin', 'Acos', 'Exp', 'Log2', 'Log10', 'Sqrt', 'Sign', 'Radians'].map(name =>
    call(name, `${name}(a)`, real),
  ),
  call('Degrees', 'degrees(a)', float),
  call('Atan1Arg', 'atan(a)', real),
  call('Log1Arg', 'ln(a)', real),
  call('Atan2Args', 'atan2(a, b)', real, real),
  call('Log2Args', 'log(a, b)', real, real),
  call('Pow', 'pow(a, b)', real, real),
  ...['Ceil', 'Floor'].flatMap(name => [
    call(`${name}Real`, `${name}(a)`, real),
    call(`${name}DecToInt`, `${name}(a)`, money),
    call(`${name}DecToDec`, `${name}(a)`, wide),
    call(`${name}IntToInt`, `${name}(a)`, small),
    call(`${name}IntToDec`, `${name}(a)`, uint),
  ]),
  call('RoundInt', 'round(a)', int),
  call('RoundReal', 'round(a)', real),
  call('RoundDec', 'round(a)', money),
  call('RandWithSeedFirstGen', 'rand(a)', int),
  call('CRC32', 'crc32(a)', numerals),
  call('Conv', 'conv(a, b, c)', numerals, base, base),
]

const targets: readonly (readonly [kind: string, sql: string, result: Partial<FieldType>])[] = [
  ['Int', 'signed', {}],
  ['Int', 'unsigned', {}],
  ['Real', 'double', {}],
  ['Decimal', 'decimal(5,2)', { length: 5 }],
  ['Decimal', 'decimal(65,10)', { length: 65 }],
  ['String', 'char', {}],
  ['String', 'char(3)', { length: 3, charset: 'utf8mb4' }],
  ['String', 'binary(4)', { type: MysqlType.string, length: 4, charset: 'binary', collation: -63 }],
]
const sources = [
  ['Int', int],
  ['Int', uint],
  ['Real', real],
  ['Decimal', money],
  ['Decimal', wide],
  ['String', numerals],
] as const
const casts = sources.flatMap(([from, of]) =>
  targets.map(([to, sql, result]) => ({ ...call(`Cast${from}As${to}`, `cast(a as ${sql})`, of), result })),
)

/** Operands of different kinds, which TiDB wraps in casts. */
const mixed = [
  'a + b',
  'a / b',
  'a div b',
  'a < b',
  'a and b',
  'a | b',
  'if(a, b, 1)',
  'coalesce(a, b)',
  'a in (b, 1, 2.5, null)',
].flatMap(sql =>
  [
    [int, real],
    [uint, money],
    [numerals, int],
    [money, numerals],
    [float, money],
  ].map(args => ({ sql, args })),
)

export const calls: readonly GeneratedCall[] = [...comparing, ...generic, ...arithmetic, ...math, ...casts, ...mixed]
