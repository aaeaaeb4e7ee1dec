import { FieldFlag, MysqlType, fieldType, type FieldType } from '../../../../src/coprocessor/types/field-type.js'
import { call, decimals, domain, ints, reals, texts, type Domain, type GeneratedCall } from './generator.js'

const documents = (values: string): Domain => domain('json', fieldType(MysqlType.json), values)
const containers = '[]|{}|[1,[2,3],{"a":null}]|{"a":{"a":[1,2]},"b":true}|{"a":null,"c":1}'
const any = documents(
  'null|true|false|0|1|-1|1.5|-2.5|1e30|18446744073709551615|"12.7x"|"-3"|""|"2020-01-02 03:04:05.6"|"10:11:12"|' +
    `"a\\b\\u2028é"|20200102|${containers}`,
)
const document = documents(`1|"x"|${containers}`)
const element = documents('null|1|1.0|"x"|[2,3]|[1]|{"a":null}|{"b":true}')
const path = texts(
  '$|$.a|$.a.a[1]|$[0]|$[1]|$[5]|$[last]|$[last-1][0]|$[0 to 1]|$[*]|$.*|$**.a|$**[0]|$."a"|$.z|$.a.z|$[1][7]',
)
const badPath = texts(
  '|a|$.|$[|$[1|$[a]|$[2 to 1]|$**|$*|$***.a|$.1|$."a|$. a|$[1 to]|$[last-]|$[99999999999]|$a|$[1]]|$.a b|$[ * ]|$."*"',
)
const source = texts(
  '|1| [1 , 2] |[1,]|{"a":1,"a":2}|{"a"}|01|"\\u00e9\\/"|"a"b"|"\\x"|1e999|-0|-0.0|1e-7|1E3|{}x|[}|nul|{"b":[{}],"aa":1}|' +
    '9223372036854775808|18446744073709551616|"',
)

const functions = [
  call('JsonTypeSig', 'json_type(a)', any),
  call('JsonLengthSig', 'json_length(a)', any),
  call('JsonLengthSig', 'json_length(a, b)', document, path),
  call('JsonExtractSig', 'json_extract(a, b)', document, path),
  call('JsonExtractSig', 'json_extract(a, b)', documents('{"a":1}'), badPath),
  call('JsonExtractSig', 'json_extract(a, b, c)', document, path, texts('$.a|$[0]')),
  call('JsonRemoveSig', 'json_remove(a, b)', document, path),
  call('JsonRemoveSig', 'json_remove(a, b, c)', document, texts('$[0]|$.a'), texts('$[0]|$.b|$')),
  ...Object.entries({ Set: 'set', Insert: 'insert', Replace: 'replace', ArrayAppend: 'array_append' }).flatMap(
    ([name, sql]) => [
      call(`Json${name}Sig`, `json_${sql}(a, b, c)`, document, path, documents('1.5|[2,3]')),
      call(
        `Json${name}Sig`,
        `json_${sql}(a, b, c, d, e)`,
        document,
        texts('$.a|$[3]'),
        documents('{}'),
        texts('$.a.b|$[0]'),
        documents('7'),
      ),
    ],
  ),
  call('JsonMergeSig', 'json_merge(a, b)', document, document),
  call('JsonMergePreserveSig', 'json_merge_preserve(a, b)', document, document),
  call('JsonMergePatchSig', 'json_merge_patch(a, b, c)', document, document, document),
  call('JsonContainsSig', 'json_contains(a, b)', document, element),
  call('JsonContainsSig', 'json_contains(a, b, c)', document, element, path),
  call('JsonMemberOfSig', 'a member of (b)', element, document),
  call('JsonArraySig', 'json_array(a, b)', any, element),
  call('JsonObjectSig', 'json_object(a, b, c, d)', texts('|b|aa|é'), documents('1|{}'), texts('b|c'), documents('[]')),
  call('JsonValidJsonSig', 'json_valid(a)', document),
  call('JsonValidStringSig', 'json_valid(a)', source),
  call('JsonValidOthersSig', 'json_valid(a)', ints('1')),
  call('JsonUnquoteSig', 'json_unquote(a)', source),
  ...[
    "a->>'$.a'",
    "a->'$[0]' = 1",
    "a->'$.b' = true",
    "json_contains(a, '1')",
    '1 member of (a)',
    'a > cast(true as json)',
    "a = '-3'",
  ].map(sql => ({ sql, args: [any] })),
]

const targets: readonly (readonly [kind: string, sql: string, result: Partial<FieldType>])[] = [
  ['Int', 'signed', {}],
  ['Int', 'unsigned', {}],
  ['Real', 'double', {}],
  ['Decimal', 'decimal(6,1)', { length: 6 }],
  ['String', 'char', {}],
  ['String', 'char(4)', { length: 4, charset: 'utf8mb4' }],
  ['Time', 'date', {}],
  ['Time', 'datetime(2)', {}],
  ['Duration', 'time', {}],
  ['Json', 'json', {}],
]
const casts = [
  ...targets.map(([to, sql, result]) => ({ ...call(`CastJsonAs${to}`, `cast(a as ${sql})`, any), result })),
  { ...call('CastStringAsJson', 'cast(a as json)', source), result: { flags: FieldFlag.parseToJson } },
  call('CastIntAsJson', 'cast(a as json)', ints('0|-1|9223372036854775807')),
  call('CastRealAsJson', 'cast(a as json)', reals('0|1|-1.5|1e15|1e21|1e-7|1e-16')),
  call('CastDecimalAsJson', 'cast(a as json)', decimals(30, 5, '0|1|-1.5|1234567890123456789012.12345')),
]

export const calls: readonly GeneratedCall[] = [...functions, ...casts]
