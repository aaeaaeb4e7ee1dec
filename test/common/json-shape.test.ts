import t from 'tap'
import * as v from 'valibot'
import { count, parseJsonAs, recordOf } from '../../src/common/encoding/json-shape.js'
import { err } from '../../src/common/result.js'

const schema = v.object({ labels: recordOf(v.string()), stores: v.array(v.object({ id: count })) })

t.test('a valid record keeps the order of its fields, and those of a later release', async t => {
  const text = '{"later":1,"stores":[{"zone":"a","id":7}],"labels":{"constructor":"x"}}'
  const parsed = parseJsonAs(schema, text)
  t.equal(parsed.ok && JSON.stringify(parsed.value), text)
})

t.test('the reason names the field', async t => {
  const notLabels = 'labels: Invalid type: Expected an object of string values'
  for (const [text, reason] of [
    ['null', 'Invalid type: Expected Object but received null'],
    ['{"labels":{},"stores":[{}]}', 'it lacks stores.0.id'],
    ['{"labels":{},"stores":[{"id":-1}]}', 'stores.0.id: Invalid value: Expected >=0 but received -1'],
    ['{"labels":[],"stores":[]}', notLabels],
    ['{"labels":{"constructor":1},"stores":[]}', notLabels],
  ] as const)
    t.strictSame(parseJsonAs(schema, text), err(reason), text)
})
