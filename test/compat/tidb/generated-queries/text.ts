import { MysqlType, fieldType } from '../../../../src/coprocessor/types/field-type.js'
import { call, domain, ints, reals, texts, type GeneratedCall } from './generator.js'

const samples = '|a| Ab |aaa|ßé中😀x|ǅıİſ|a\nb|\ta\t|a\0'
const text = texts(samples)
const bytes = texts('|a| Ab |\xff\xfe|\xe4\xb8\xad|a\0\0|\x05\0\0\0abc', 'binary')
const gbk = texts('|a|中文Ab|àÉ|Ⅻ', 'gbk_chinese_ci')
const short = texts('|a|aa|é')
const count = ints('0|1|2|-1|-3|9|9223372036854775807|-9223372036854775808')

const ofAnyString = {
  Length: 'length',
  BitLength: 'bit_length',
  ASCII: 'ascii',
  LTrim: 'ltrim',
  RTrim: 'rtrim',
  HexStrArg: 'hex',
  MD5: 'md5',
  SHA1: 'sha1',
  UncompressedLength: 'uncompressed_length',
  CRC32: 'crc32',
}
const byUnit = { CharLength: 'char_length', Upper: 'upper', Lower: 'lower', Reverse: 'reverse' }

const strings = [
  ...[text, bytes].flatMap(of => {
    const suffix = of === text ? 'UTF8' : ''
    return [
      ...Object.entries(ofAnyString).map(([name, sql]) => call(name, `${sql}(a)`, of)),
      ...Object.entries(byUnit).map(([name, sql]) => call(name + suffix, `${sql}(a)`, of)),
      call(`Right${suffix}`, 'right(a, b)', of, count),
      call(`Substring2Args${suffix}`, 'substr(a, b)', of, count),
      call(`Substring3Args${suffix}`, 'mid(a, b, c)', of, count, count),
      call('Concat', 'concat(a, b)', of, of),
    ]
  }),
  ...Object.entries(byUnit).map(([name, sql]) => call(`${name}UTF8`, `${sql}(a)`, gbk)),
  // TiDB converts a GBK string to its own bytes for these.
  ...Object.values(ofAnyString).map(name => ({ sql: `${name}(a)`, args: [gbk] })),
  { sql: 'concat(a, b)', args: [gbk, bytes] },
  call('ToBinary', 'cast(a as binary)', gbk),
  ...['utf8mb4', 'gbk', 'ascii'].map(charset => ({
    ...call('FromBinary', `cast(a as char charset ${charset})`, bytes),
    result: { charset },
  })),
  call('ConcatWS', 'concat_ws(a, b, c)', short, short, short),
  call('Replace', 'replace(a, b, c)', text, short, short),
  call('HexIntArg', 'hex(a)', count),
  call('Space', 'space(a)', count),
  call('Elt', 'elt(a, b, c)', count, short, short),
  call('FieldInt', 'field(a, b, c)', count, count, ints('0|9')),
  call('FieldReal', 'field(a, b, c)', reals('0|1.5'), reals('0|2'), reals('1.5')),
]

const collations = [
  'utf8mb4_bin',
  'utf8mb4_general_ci',
  'utf8mb4_unicode_ci',
  'utf8mb4_0900_ai_ci',
  'utf8mb4_0900_bin',
  'utf8_general_ci',
  'gbk_bin',
  'gbk_chinese_ci',
  'latin1_bin',
  'ascii_bin',
  'binary',
] as const

const collated = collations.flatMap(collation => {
  const extra = collation.startsWith('utf8mb4') ? '|á|ß|中|😀|😁' : /^(utf8|gbk)/.test(collation) ? '|á|中|啊' : ''
  const words = texts(`|a|A|a |a\t|ab|ss|a%${extra}`, collation)
  const patterns = texts(`|%|_|a|A%|%b|_ |a\\%|a\\|%_%_|s_${extra}`, collation)
  return [
    call('Strcmp', 'strcmp(a, b)', words, words),
    call('FieldString', 'field(a, b)', words, words),
    call('GEString', 'a >= b', words, words),
    call('NullEQString', 'a <=> b', words, words),
    { ...call('LikeSig', 'a like b', words, patterns), constant: 92 },
    ...(collation === 'binary' ? [] : [call('RegexpUTF8Sig', 'a regexp b', words, texts('a|^A$|^.$', collation))]),
  ]
})

const subject = texts('|a|aab ab|éa中Ab|a\nb')
const pattern = texts('a|a*|(a)(b*)|^.|b$')
const position = ints('0|1|2|9')
const matchType = texts('|i|ic|ci|m|s|x')

const patterns = [
  ...['a', '%', '2'].map(escape => ({
    ...call('LikeSig', `a like b escape '${escape}'`, texts('a|%|12|ab'), texts('a|aa|a%|%%|%a|12|122|ab')),
    constant: escape.charCodeAt(0),
  })),
  call(
    'RegexpLikeSig',
    'regexp_like(a, b)',
    subject,
    texts('|(|[|a{2000}|\\pL|\\|(?=a)|[[:upper:]]|\\bab\\b|a.b|\\d*|(?i)B'),
  ),
  call('RegexpLikeSig', 'regexp_like(a, b, c)', subject, texts('^b|a.b|B'), matchType),
  call('RegexpSubstrSig', 'regexp_substr(a, b)', subject, pattern),
  call('RegexpSubstrSig', 'regexp_substr(a, b, c, d, e)', subject, pattern, position, position, texts('|i')),
  call('RegexpInStrSig', 'regexp_instr(a, b)', subject, pattern),
  call('RegexpInStrSig', 'regexp_instr(a, b, c, d, e)', subject, pattern, position, ints('0|1|2'), ints('0|1|2')),
  call('RegexpReplaceSig', 'regexp_replace(a, b, c)', subject, pattern, texts('|-|<\\0>|\\1|\\x\\|$1')),
  call(
    'RegexpReplaceSig',
    'regexp_replace(a, b, c, d, e)',
    subject,
    pattern,
    texts('<\\0>'),
    position,
    ints('0|1|2|-1'),
  ),
]

const vectorType = fieldType(MysqlType.vector)
const vector = domain('vector', vectorType, '[]|[0,0]|[1.1,-2.7]|[3e38,1e-7]|[0.3,0.4]|[1,2,3]')
const distances = {
  L1Distance: 'l1_distance',
  L2Distance: 'l2_distance',
  CosineDistance: 'cosine_distance',
  NegativeInnerProduct: 'negative_inner_product',
}

const vectors = [
  ...Object.entries(distances).map(([name, sql]) => call(`Vec${name}Sig`, `vec_${sql}(a, b)`, vector, vector)),
  call('VecDimsSig', 'vec_dims(a)', vector),
  call('VecL2NormSig', 'vec_l2_norm(a)', vector),
  call('VecAsTextSig', 'vec_as_text(a)', vector),
  call('CastVectorFloat32AsString', 'cast(a as char)', vector),
  { ...call('CastVectorFloat32AsVectorFloat32', 'cast(a as vector(2))', vector), result: { ...vectorType, length: 2 } },
  { sql: "vec_l2_distance(a, '[1,2]')", args: [vector] },
]

export const calls: readonly GeneratedCall[] = [...strings, ...collated, ...patterns, ...vectors]
