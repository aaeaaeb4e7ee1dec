// `show` also runs each case in whole plans.
import tap from 'tap'
import { Compiler } from '../../src/coprocessor/expr/compile.js'
import { firstRows } from '../../src/coprocessor/expr/vector.js'
import { families } from '../../src/coprocessor/functions/text/index.js'
import type { Expression } from '../../src/coprocessor/plan/expression.js'
import { collationOf } from '../../src/coprocessor/types/collation.js'
import { Context, selectSession } from '../../src/coprocessor/types/context.js'
import { DecodeError, PlanError } from '../../src/coprocessor/types/errors.js'
import { fieldType, MysqlType } from '../../src/coprocessor/types/field-type.js'
import { decodeJson, encodeJson } from '../../src/coprocessor/types/json-codec.js'
import { compareJson, jsonKey } from '../../src/coprocessor/types/json-compare.js'
import { formatJson, parseJson } from '../../src/coprocessor/types/json-text.js'
import { Json, jsonArray, jsonDuration, jsonOpaque, jsonTime } from '../../src/coprocessor/types/json.js'
import { Duration } from '../../src/coprocessor/types/duration.js'
import { Time } from '../../src/coprocessor/types/time.js'
import { arrayOf, decodeUtf8, encodeUtf8 } from '../../src/coprocessor/types/values.js'
import { call, Evaluator, int, literal, strictDml, testHost, text, types } from './evaluate.js'
import { PlanEvaluator } from './plans/plan-evaluator.js'

const evaluator = new PlanEvaluator()
/** For cases that are too costly to repeat in plans. */
const alone = new Evaluator(families)
const show = (expression: Expression, session = selectSession): string =>
  evaluator.show(expression, session, value =>
    decodeUtf8(value instanceof Json ? formatJson(value) : (value as string).toString()),
  )

const bin = -46
const general = -45
const unicode = -224
const unicode900 = -255
const binary = -63
const frameworkOff = 45
const gbkBin = -87
const gbkChinese = -28
const jsonType = fieldType(MysqlType.json)
const json = (source: string | null): Expression =>
  literal(jsonType, source === null ? null : parseJson(encodeUtf8(source)))
const under = (collation: number, name: string, ...args: Expression[]): Expression =>
  call(name, { ...types.int, collation }, ...args)
const like = (value: string, pattern: string, collation = bin, escape = '\\'): Expression =>
  under(collation, 'LikeSig', text(value), text(pattern), int(escape.charCodeAt(0)))

void tap.test('padding belongs to the collation, and LIKE never pads', t => {
  for (const [collation, pads] of [
    [bin, true],
    [general, true],
    [unicode900, false],
    [binary, false],
    [frameworkOff, false],
  ] as const) {
    const { compare, sortKey } = collationOf(collation)
    t.equal(compare('a', 'a  '), pads ? 0 : -1)
    t.equal(new Set(['a', 'a ', 'a  '].map(sortKey)).size, pads ? 1 : 3)
    t.same(
      ['a', 'a '].map(value => show(like(value, 'a', collation))),
      ['1', '0'],
    )
  }
  t.throws(() => collationOf(-9999), PlanError)
  t.end()
})

void tap.test('sort keys are those of TiDB, and comparison agrees with them', t => {
  const words = ['', 'a', 'B', 'C', 'ß', 'ss', 'st', 's', 'é', 'a\0', 'a\t', 'a ', '中', '文', '😀', '😁', 'ﷺ'].map(
    encodeUtf8,
  )
  const keys = {
    [general]: '004100534e2dfffd',
    [unicode]: '0e330fea0feafb40ce2dfffd',
    [gbkBin]: '613fd6d03f',
    [gbkChinese]: '413fd3213f',
  }
  for (const [id, key] of Object.entries(keys))
    t.equal(arrayOf(collationOf(Number(id)).sortKey(encodeUtf8('aß中😀'))).toString('hex'), key)
  for (const id of [general, unicode, unicode900, gbkBin, gbkChinese]) {
    const { compare, sortKey } = collationOf(id)
    const byKey = (left: string, right: string): number =>
      Buffer.compare(arrayOf(sortKey(left)), arrayOf(sortKey(right)))
    t.same(
      words.flatMap(left => words.filter(right => compare(left, right) !== byKey(left, right))),
      [],
    )
  }
  t.equal(collationOf(gbkBin).sortKey(encodeUtf8('ḿ€')), '??')
  t.same(['B', 'a', 'C'].sort(collationOf(general).compare), ['a', 'B', 'C'])
  t.end()
})

void tap.test('any character can be the escape of LIKE', t => {
  t.same(
    [
      like('1234', '1234', bin, '2'),
      like('1234', '15234', bin, '5'),
      like('Ab', 'Ab', bin, 'A'),
      like('a', '\\a'),
      like('a\\', 'a\\'),
      like('a%', 'a%%', bin, '%'),
      like('ab', 'a%', bin, '%'),
    ].map(each => show(each)),
    ['0', '1', '0', '1', '1', '1', '0'],
  )
  t.same(
    [bin, binary].map(collation => show(like('中', '_', collation))),
    ['1', '0'],
  )
  t.end()
})

void tap.test('REGEXP, STRCMP and FIELD follow the collation, and REPLACE does not', t => {
  for (const [collation, expected] of [
    [general, ['1', '0', '1', 'A']],
    [bin, ['0', '-1', '2', 'A']],
  ] as const) {
    t.same(
      [
        under(collation, 'RegexpLikeSig', text('ABC'), text('abc')),
        under(collation, 'Strcmp', text('A'), text('a')),
        under(collation, 'FieldString', text('a'), text('A'), text('a')),
        call('Replace', { ...types.text, collation }, text('A'), text('a'), text('b')),
      ].map(each => show(each)),
      expected,
    )
  }
  const columns = [0, 1].map(offset => ({ node: 'column', offset, type: types.text }) as const)
  const rows = [
    ['ab', 'b'],
    ['ab', null],
    ['ab', '^b'],
    [null, 'b'],
    ['ab', 'b'],
  ]
  evaluator.checkPlans(under(bin, 'RegexpLikeSig', ...columns), [types.text, types.text], rows, selectSession)
  t.same(evaluator.rows(under(bin, 'RegexpLikeSig', ...columns), [types.text, types.text], rows).values, [
    1,
    null,
    0,
    null,
    1,
  ])
  t.end()
})

void tap.test('JSON values order by type first', t => {
  const time = (type: number): Json => jsonTime(new Time(2020, 1, 1, 0, 0, 0, 0, type, 0))
  const ascending = [
    ...['null', '-1', '1.5', '18446744073709551615', '"a"', '{"a": 1}', '[]', '[1]', 'false', 'true'].map(source =>
      parseJson(source),
    ),
    time(MysqlType.date),
    jsonDuration(new Duration(0, 6)),
    time(MysqlType.datetime),
    ...[MysqlType.year, MysqlType.bit, MysqlType.blob].map(type => jsonOpaque(type, 'a')),
  ]
  t.same(ascending.toReversed().sort(compareJson).map(encodeJson), ascending.map(encodeJson))
  t.equal(jsonKey(parseJson('[1, {"a": 2}]')), jsonKey(parseJson('[1.0, {"a": 2e0}]')))
  t.end()
})

void tap.test('JSON_ARRAY_APPEND ignores a path that selects nothing, and appends an array whole', t => {
  const append = (document: string | null, path: string, value: string): string =>
    show(call('JsonArrayAppendSig', jsonType, json(document), text(path), json(value)))
  t.same(
    ['{"a":1}', '{"b":1}', '{"a":{"b":1}}', '[1,2]', '"x"', '12', 'true', null].map(document =>
      append(document, '$.a', '1'),
    ),
    ['{"a": [1, 1]}', '{"b": 1}', '{"a": [{"b": 1}, 1]}', '[1, 2]', '"x"', '12', 'true', 'NULL'],
  )
  t.equal(append('[1]', '$', '[2,3]'), '[1, [2, 3]]')
  t.end()
})

void tap.test('JSON depth is limited in text, in functions and in stored values', t => {
  const nested = (depth: number): string => `${'['.repeat(depth)}1${']'.repeat(depth)}`
  t.equal(formatJson(parseJson(nested(100))), nested(100))
  t.throws(() => parseJson(nested(101)), { code: 3157 })
  t.throws(() => parseJson(nested(100_000)), { code: 3140 })
  t.equal(alone.show(call('JsonArraySig', jsonType, json(nested(100)))), 'error 3157')
  t.equal(alone.show(call('JsonSetSig', jsonType, json('[1]'), text('$[0]'), json(nested(100)))), 'error 3157')
  t.equal(alone.show(call('JsonExtractSig', jsonType, json(nested(100)), text(`$${'**[0]'.repeat(50)}.a`))), 'NULL')
  let deep = parseJson('1')
  for (let depth = 0; depth < 300; depth++) deep = jsonArray([deep])
  t.throws(() => decodeJson(encodeJson(deep)), DecodeError)
  t.end()
})

void tap.test('binary JSON has the layout of TiDB, and a corrupt value is rejected or still readable', t => {
  t.equal(
    arrayOf(encodeJson(parseJson('{"a":1}'))).toString('hex'),
    '01010000001c0000001300000001000914000000610100000000000000',
  )
  const good = encodeJson(parseJson('{"a": [1, true, "text", {"b": 1.5}], "c": null}'))
  for (let at = 0; at < good.length; at++) {
    t.throws(() => decodeJson(good.slice(0, at)), DecodeError)
    for (const byte of '\x00\x01\x03\x0d\x0e\x11\x80\xff') {
      try {
        const value = decodeJson(good.slice(0, at) + byte + good.slice(at + 1))
        formatJson(value)
        jsonKey(value)
      } catch (error) {
        if (!(error instanceof DecodeError)) throw error
      }
    }
  }
  t.end()
})

void tap.test('a result over max_allowed_packet is NULL with a warning, or an error in strict DML', t => {
  const spaces = (count: number): Expression => call('Space', types.text, int(count))
  const large = spaces(2 ** 24)
  for (const expression of [
    spaces(2 ** 27),
    call('Concat', types.text, large, large, large, large, large),
    call('Replace', types.text, spaces(9), spaces(1), large),
    call('ConcatWS', types.text, large, large, large, large),
    call('RegexpReplaceSig', types.text, spaces(9), spaces(1), large),
  ]) {
    t.match(evaluator.rows(expression, [], [[]]), { values: [null], warnings: [{ code: 1301 }] })
    t.equal(evaluator.rows(expression, [], [[]], strictDml).error?.code, 1301)
  }
  t.end()
})

void tap.test('patterns take polynomial time, and long work can be cancelled', t => {
  t.equal(alone.show(like('a'.repeat(200), `${'%a'.repeat(50)}_b`)), '0')
  t.equal(alone.show(under(bin, 'RegexpLikeSig', text(`${'a'.repeat(200)}!`), text('(a+)+$'))), '0')
  const long = 'aé'.repeat(300_000)
  for (const expression of [
    like(long, '%a_b'),
    under(bin, 'RegexpLikeSig', text(long), text('(\\pL+)+\\d')),
    call('UpperUTF8', types.text, text(long)),
    call('Replace', types.text, text(long), text('a'), text('b')),
    call('JsonValidStringSig', types.int, text(`[${'1,'.repeat(1e5)}1]`)),
  ]) {
    let checkpoints = 0
    const context = new Context(selectSession, {
      ...testHost,
      checkpoint() {
        if (++checkpoints > 3) throw new Error('cancelled')
      },
    })
    const { evaluate } = new Compiler(context, new Map(families.flatMap(family => Object.entries(family)))).compile(
      expression,
      [],
    )
    t.throws(
      () =>
        evaluate(
          {
            column: () => {
              throw new Error('no columns')
            },
          },
          firstRows(1),
        ),
      { message: 'cancelled' },
    )
  }
  t.end()
})

void tap.test('UUID differs from row to row', t => {
  const { values } = evaluator.rows(call('UUID', types.text), [], [[], []])
  t.match(values[0], /^[\da-f]{8}-[\da-f]{4}-1[\da-f]{3}-[89ab][\da-f]{3}-[\da-f]{12}$/)
  t.not(values[0], values[1])
  t.end()
})
