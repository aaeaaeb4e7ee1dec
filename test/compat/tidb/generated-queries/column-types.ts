/** Every column type in every kind of expression. TiDB adds casts and converts constants, so these calls are not recorded. */
import { MysqlType, fieldType } from '../../../../src/coprocessor/types/field-type.js'
import { domain, type GeneratedCall } from './generator.js'

const columns = Object.entries({
  tinyint: '1|-128|0|127',
  'int unsigned': '2|4294967295|0',
  'int(5) zerofill': '12|0',
  bigint: '20200102|-9223372036854775808|0',
  'bigint unsigned': '1|18446744073709551615|0',
  float: '1.1|-3.4e38|0|16777217',
  'float(7,2)': '1.1|-99999.99',
  double: '2.5|-1e20|0|1e-7',
  'double(10,3) unsigned': '1.005|0',
  'decimal(10,2)': '1.5|-99999999.99|0',
  'decimal(20,0) unsigned': '2|99999999999999999999',
  'char(10)': '1|a |2020-01-02|',
  'varchar(30) collate utf8mb4_general_ci': '1.5x|A|é|12:34:56| ',
  text: '2|[1, "a"]|-1e3',
  'varchar(9) charset gbk': '1|中',
  'varchar(9) charset latin1': '1|a',
  'binary(3)': '1|a|\xff',
  blob: '12|\xe4\xb8|',
  date: '2020-01-02|1000-01-01|0000-00-00',
  datetime: '2020-01-02|9999-12-31 23:59:59|2020-00-00',
  'datetime(6)': '2020-01-02 03:04:05.678901|1999-12-31 23:59:59.999999',
  'timestamp(2) null': '2020-01-02 03:04:05.67|0000-00-00',
  time: '12:34:56|-838:59:59|0',
  'time(3)': '00:00:01.5|-00:00:00.001',
  year: '2020|0000|1901',
  'bit(1)': '\x01|\0',
  'bit(16)': 'AB|\0|\x001',
  'bit(64)': '\x01|\xff\xff\xff\xff\xff\xff\xff\xff',
  "enum('c','a','1','2020-01-02')": 'a|1|2020-01-02|none',
  "enum('B','a') collate utf8mb4_general_ci": 'a|B',
  "set('c','a','1')": 'a|c,a||1',
  json: '1|"a"|1.5|[1]|{"a": 2}|null|true',
}).map(([column, values]) => domain(column, fieldType(MysqlType.unspecified), values))

const constants = [
  '1',
  '-1',
  '18446744073709551615',
  '1.5',
  '1.1e0',
  "'a'",
  "'1'",
  "'2020-01-02'",
  '0x4142',
  "date'2020-01-02'",
  "time'12:34:56'",
]
const castTargets = [
  'signed',
  'unsigned',
  'double',
  'float',
  'decimal',
  'decimal(30,4)',
  'char',
  'char(2)',
  'binary',
  'binary(5)',
  'date',
  'datetime(1)',
  'time(1)',
  'year',
  'json',
]
const functions = [
  'abs',
  'ceil',
  'floor',
  'round',
  'sign',
  'sqrt',
  'crc32',
  'hex',
  'length',
  'char_length',
  'ascii',
  'upper',
  'reverse',
  'rtrim',
  'md5',
  'date',
  'year',
  'week',
  'monthname',
  'hour',
  'microsecond',
  'time_to_sec',
  'from_days',
  'json_array',
  'json_valid',
  'not ',
  '-',
  '~',
  'isnull',
]

const unary = [
  'a',
  ...constants.flatMap(constant => [`a = ${constant}`, `a < ${constant}`]),
  ...castTargets.map(target => `cast(a as ${target})`),
  ...functions.map(name => `${name}(a)`),
  'a is true',
  'a is not false',
  'a and 1',
  'a xor 1',
  'if(a, 1, 2)',
  "case a when 1 then 'x' when 'a' then 'y' end",
  'nullif(a, 1)',
  'a in (1, 2, null)',
  "a in ('a', '1', '2020-01-02')",
  "a not in (1.5, 'a')",
  'a between 1 and 2',
  'a <=> null',
  'a + 1',
  'a - 1.5',
  'a * 2e0',
  'a / 3',
  'a / 3 * 3',
  'a div 2',
  'a % 2',
  'a % 0',
  'a >> 1',
  'concat(a / 3)',
  'conv(a, 10, 16)',
  "a like '1%'",
  "a regexp '^[1a]'",
  "concat(a, 'é')",
  'substr(a, 2, 3)',
  "substr('abc', a)",
  "elt(a, 'x', 'y')",
  "field(a, 1, 'a')",
  "replace(a, '1', 'x')",
  'ifnull(a, 0)',
  "coalesce(a, 'x')",
  'if(a is null, null, a)',
  "date_format(a, '%Y %j %T')",
  "datediff(a, '2020-01-01')",
  'a + interval 1 day',
  'a - interval 1.5 second',
  "'2020-01-31' + interval a month",
  'maketime(a, 1, a)',
  "json_object('k', a, 't', a is null)",
  "json_type(json_extract(json_array(a), '$[0]'))",
  'a member of (\'[1, "a"]\')',
].flatMap(sql => columns.map(column => ({ sql, args: [column] })))

/** A third of the pairs of types, with two values each. */
const narrow = columns.map(column => ({ ...column, values: column.values.slice(0, 2) }))
const binary = narrow.flatMap((a, at) =>
  narrow
    .filter((_, other) => other >= at && (other - at) % 3 === 0)
    .flatMap(b =>
      ['a = b', 'a > b', 'a - b', 'b div a', 'coalesce(a, b)', 'if(a is null, b, a)'].map(sql => ({
        sql,
        args: [a, b],
      })),
    ),
)

/** A correlated column arrives as a constant of its own type, and a UNION marks its casts. */
const queries = [
  ...narrow.flatMap(a =>
    [
      'select id from T x where a',
      'select id, (select /*+ no_decorrelate() */ count(*) from T y where y.a >= x.b) from T x',
      'select id, (select /*+ no_decorrelate() */ count(*) from T y where concat(y.a, x.b) > x.a or y.id + x.b > 1) from T x',
    ].map(sql => ({ sql, args: [a, a] })),
  ),
  ...narrow.slice(0, 12).flatMap((a, at) =>
    narrow
      .slice(0, 12)
      .filter((_, other) => other > at && (other - at) % 3 === 0)
      .map(b => ({
        sql: 'select id from (select id, a from T x union all select id, b from T y) u where a < 1',
        args: [a, b],
      })),
  ),
]

export const calls: readonly GeneratedCall[] = [...unary, ...binary, ...queries]
