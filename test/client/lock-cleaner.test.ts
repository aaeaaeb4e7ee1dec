import t from 'tap'
import { takeStretchAt } from '../../src/client/lock-cleaner.js'
import { utf8 } from '../../src/common/encoding/bytes.js'

t.test('clean stretches that overlap or leave gaps are passed once', async t => {
  const stretches = ['x-', 'g-h', 'c-f', 'b-c', '-d']
    .map(text => text.split('-'))
    .map(([start, end]) => ({ start: utf8(start!), end: utf8(end!) }))
  t.same(
    ['', 'd', 'f', 'h', 'y'].map(key => takeStretchAt(stretches, utf8(key))?.end),
    [utf8('d'), utf8('f'), undefined, undefined, utf8('')],
  )
  t.same(stretches, [])
})
