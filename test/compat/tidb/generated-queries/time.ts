import { FieldFlag, MysqlType, fieldType, type FieldType } from '../../../../src/coprocessor/types/field-type.js'
import { call, decimals, domain, ints, reals, texts, type Domain, type GeneratedCall } from './generator.js'

const date = domain(
  'date',
  fieldType(MysqlType.date, { decimals: 0 }),
  '0000-00-00|2010-00-01|1890-05-00|0000-01-01|0001-01-01|1900-02-28|' +
    '1969-12-31|2000-01-01|2000-12-31|2018-08-31|2021-01-03|2024-02-29|2024-12-30|9999-12-31',
)
const datetime = domain(
  'datetime(6)',
  fieldType(MysqlType.datetime, { decimals: 6 }),
  '0000-00-00|0000-00-00 10:00:00|2010-00-01 01:02:03.5|' +
    '1000-01-01|1987-04-12 02:00:00|2010-11-07 01:59:59.5|2017-12-31 23:59:59.999999|2021-03-14 01:59:59.7|2021-03-14 02:30:00|' +
    '2024-01-31 12:00:00.123456|2038-01-19 03:14:08|9999-12-31 23:59:59.4',
)
const timestamp = domain(
  'timestamp(3) null',
  fieldType(MysqlType.timestamp, { decimals: 3 }),
  '0000-00-00|1970-01-02|1991-05-06 13:59:28|2010-11-07 01:59:59.5|2021-03-14 01:59:59.999|2021-10-03 01:59:59.6|2038-01-18 03:14:07',
)
const duration = domain(
  'time(6)',
  fieldType(MysqlType.duration, { decimals: 6 }),
  '0|00:00:00.000001|-00:00:00.5|11:11:11|23:59:59.999999|24:00:00|-25:01:02.25|100:59:59.5|838:59:59|-838:59:59',
)
const wholeDuration = domain('time', fieldType(MysqlType.duration, { decimals: 0 }), '0|-00:00:01|12:34:56|838:59:59')
const dateText = texts(
  '| |0|abc|2020-01-02|2020-1-2 3:4:5|20-01-02|70/1/2|20200102|200102|20200102030405|200102030405.678|2020-01-02T03:04:05|' +
    '2020-01-02 03:04:05.9999995|2020-01-02 03|2020-01-02 03:04|2020-01-02x|2020-01-02 03:04:05 pm|2020^01^02 03*04*05|2020-02-30|2020-13-01|' +
    '2020-00-10|0000-00-00|0000-00-00 00:00:01|2020-01-02 24:00:00|2021-03-14 02:30:00|2020-01-02 03:04:05+08:00|2020-01-02T03:04:05Z|' +
    '9999-12-31 23:59:59.9|10000-01-01|1.5|12:34:56|2020.01.02| 2020-01-02 |2020010|99999999999999999999|-2020-01-02|2020-01',
)
const clockText = texts(
  '|0|abc|1|59|60|100|1234|123456|1234567|12:34|12:34:56|-12:34:56.789|1 2|1 02:03:04|34 22:59:59|35 00:00:00|838:59:59.5|' +
    '839:00:00|-900:00:00|12:60:00|12:34:56x|1:2:3.9999999|.5| 1:2 |2020-01-02 03:04:05.6|20200102030405|2020-01-02|99999999999999999999|- 1:00',
)
const dateInt = ints(
  '0|1|-1|59|60|101|1231|123456|691231|700101|991232|8385959|8390000|-8390000|10000101|20200102|20200230|20200001|99991231|' +
    '101000000|200102030405|20200102030405|20200102250000|99991231235959|9223372036854775807|-9223372036854775808',
)
const dateReal = reals(
  '0|0.5|-1.5|59.9999999|101.5|123456.789|8385959.5|20200102|20200102.5|20200230|20200102030405.5|1e15|1e30',
)
const dateDecimal = decimals(
  30,
  7,
  '0|0.5|-1.5|59.9999999|101.5|123456.789|8385959.5|20200102|20200230|20200102030405.1234567|' +
    '20201231235959.9999999|99999999999999999999',
)
const year = domain('year', fieldType(MysqlType.year, { flags: FieldFlag.unsigned }), '0000|1901|2024|2155')
const zones = ['Asia/Shanghai', 'America/Los_Angeles', 'Australia/Lord_Howe']

const ofDates = {
  Year: 'year',
  Month: 'month',
  DayOfMonth: 'dayofmonth',
  DayOfWeek: 'dayofweek',
  DayOfYear: 'dayofyear',
  WeekOfYear: 'weekofyear',
  WeekWithoutMode: 'week',
  Date: 'date',
  MonthName: 'monthname',
}
const ofDurations = {
  Hour: 'hour',
  Minute: 'minute',
  Second: 'second',
  MicroSecond: 'microsecond',
  TimeToSec: 'time_to_sec',
}
const patterns = texts(
  '|0|%|%%|%Y-%m-%d %H:%i:%s.%f|%a %b %c %D %e|%h %I %k %l %p %r %S %T|%j %M %W %w %y|%U %u %V %v %X %x|é%é%z',
)
const period = ints('0|-1|1|12|13|6912|7001|200013|202401|999912|9223372036854775807')

const parts = [
  ...Object.entries(ofDates).flatMap(([name, sql]) => [date, datetime].map(of => call(name, `${sql}(a)`, of))),
  ...Object.entries(ofDurations).map(([name, sql]) => call(name, `${sql}(a)`, duration)),
  call('WeekWithMode', 'week(a, b)', date, ints('0|1|2|3|4|5|6|7|9|-1')),
  call('DateDiff', 'datediff(a, b)', date, datetime),
  ...[date, datetime, timestamp].map(of => call('DateFormatSig', 'date_format(a, b)', of, patterns)),
  call(
    'FromDays',
    'from_days(a)',
    ints('-1|0|365|366|730485|3652424|3652425|3652499|3652500|4294967662|9223372036854775807'),
  ),
  call(
    'MakeDate',
    'makedate(a, b)',
    ints('-1|0|69|70|100|2024|9999|10000'),
    ints('-1|0|1|60|366|3652424|9223372036854775807'),
  ),
  call(
    'MakeTime',
    'maketime(a, b, c)',
    ints('0|-1|25|838|-838|839|-9223372036854775808'),
    ints('-1|0|59|60'),
    reals('-1|0|1.5|59.9999999|60'),
  ),
  call('PeriodAdd', 'period_add(a, b)', period, ints('0|1|-1|-24289|120000|9223372036854775807')),
  call('PeriodDiff', 'period_diff(a, b)', period, period),
]

const sources: readonly (readonly [kind: string, Domain])[] = [
  ['Int', dateInt],
  ['Int', year],
  ['Real', dateReal],
  ['Decimal', dateDecimal],
  ['String', dateText],
  ['String', clockText],
  ['Time', date],
  ['Time', datetime],
  ['Time', timestamp],
  ['Duration', duration],
  ['Duration', wholeDuration],
]
const temporalTargets = [
  ['Time', 'date'],
  ['Time', 'datetime'],
  ['Time', 'datetime(3)'],
  ['Duration', 'time'],
  ['Duration', 'time(4)'],
]
const otherTargets: readonly (readonly [kind: string, sql: string, result: Partial<FieldType>])[] = [
  ['Int', 'signed', {}],
  ['Int', 'unsigned', {}],
  ['Real', 'double', {}],
  ['Decimal', 'decimal(7,2)', { length: 7 }],
  ['Decimal', 'decimal(20,3)', { length: 20 }],
  ['String', 'char', {}],
  ['String', 'char(7)', { length: 7, charset: 'utf8mb4' }],
  ['Json', 'json', {}],
]
const casts = sources.flatMap(([from, of]) => [
  ...temporalTargets.map(([to, sql]) => call(`Cast${from}As${to}`, `cast(a as ${sql})`, of)),
  ...(from === 'Time' || from === 'Duration'
    ? otherTargets.map(([to, sql, result]) => ({ ...call(`Cast${from}As${to}`, `cast(a as ${sql})`, of), result }))
    : []),
])

const amounts = {
  String: texts('|0|1|-1| 2 |1.5|1x|abc|1:2|-1 2:3|1 2:3:4.5|1-2|1:2:3:4:5:6|100000'),
  Int: ints('0|1|-1|13|-2001|8000|86400|3652424|-100000000'),
  Real: reals('0|1|-1|1.5|-2.25|0.000001|100000.5'),
  Decimal: decimals(12, 2, '0|1|-1|1.5|-2.25|0.01|100000.5'),
}
const bases: readonly (readonly [kind: string, Domain])[] = [
  ['Datetime', date],
  ['Datetime', datetime],
  ['Duration', duration],
  [
    'String',
    texts(
      '|abc|2024-01-31|20240229|2024-03-31 23:59:59.5|0000-00-00|2020-00-10|2020-02-30|0001-01-01|9999-12-31 23:59:59',
    ),
  ],
  ['Int', ints('0|-1|101|20240131|20240229235959|20200230|99991231')],
  ['Real', reals('0|101.5|20240131|20240229235959.5|1e30')],
  ['Decimal', decimals(20, 3, '0|-1|101.5|20240131|20240229235959.125')],
]
const units = [
  'MICROSECOND',
  'SECOND',
  'MINUTE',
  'HOUR',
  'DAY',
  'WEEK',
  'MONTH',
  'QUARTER',
  'YEAR',
  'SECOND_MICROSECOND',
  'MINUTE_MICROSECOND',
  'MINUTE_SECOND',
  'HOUR_MICROSECOND',
  'HOUR_SECOND',
  'HOUR_MINUTE',
  'DAY_MICROSECOND',
  'DAY_SECOND',
  'DAY_MINUTE',
  'DAY_HOUR',
  'YEAR_MONTH',
]

function shift(
  isAdd: boolean,
  [kind, of]: (typeof bases)[number],
  [amountKind, amount]: [string, Domain],
  unit: string,
): GeneratedCall {
  const suffix =
    kind === 'Duration' && /DAY|WEEK|MONTH|QUARTER|YEAR/.test(unit) && unit !== 'DAY_MICROSECOND' ? 'Datetime' : ''
  const sql = `date_${isAdd ? 'add' : 'sub'}(a, interval b ${unit})`
  return { ...call(`${isAdd ? 'Add' : 'Sub'}Date${kind}${amountKind}${suffix}`, sql, of, amount), constant: unit }
}

/** Every unit for the dates and times. Other kinds share that code, so they get a few. The direction alternates. */
const shifts = bases.flatMap(base =>
  Object.entries(amounts).flatMap(amount =>
    (base[1] === datetime || base[1] === duration ? units : ['SECOND', 'DAY', 'MONTH', 'DAY_MINUTE']).map((unit, at) =>
      shift(at % 2 === 0, base, amount, unit),
    ),
  ),
)

const zoned = zones.flatMap(zone =>
  [
    ...([
      ['String', dateText],
      ['Time', datetime],
      ['Time', timestamp],
    ] as const),
  ]
    .flatMap(([from, of]) => [
      call(`Cast${from}AsTime`, 'cast(a as datetime)', of),
      call(`Cast${from}AsDuration`, 'cast(a as time)', of),
      ...(from === 'Time'
        ? [
            call('CastTimeAsInt', 'cast(a as signed)', of),
            call('CastTimeAsString', 'cast(a as char)', of),
            call('LTTime', 'a < b', of, datetime),
            ...['HOUR', 'DAY'].map(unit => shift(true, ['Datetime', of], ['Int', ints('1|-1|24')], unit)),
          ]
        : []),
      ...[
        'hour(a)',
        "a = timestamp'1991-05-06 13:59:28'",
        "a > '2010-11-07 01:30:00'",
        "a in ('1991-05-06 13:59:28', '1970-01-02')",
      ].map(sql => ({ sql, args: [of] })),
    ])
    .map(each => ({ ...each, zone })),
)

export const calls: readonly GeneratedCall[] = [...parts, ...casts, ...shifts, ...zoned]
