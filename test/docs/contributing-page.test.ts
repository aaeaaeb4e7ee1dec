import { runInThisContext } from 'node:vm'
import t from 'tap'
import { rowOf } from '../../src/wire/requests.js'
import { small } from '../../src/wire/response-sizes.js'
import { read } from './markdown.js'

t.test('every line of the examples in CONTRIBUTING.md is in the file that the example names', async t => {
  const examples = [...read('CONTRIBUTING.md').matchAll(/^```\w+\n\/\/ (\S+)\n([^]*?)^```/gm)]
  t.ok(examples.length >= 4)
  for (const [, path, code] of examples) {
    const lines = code!.split('\n').filter(line => line.trim() !== '// …')
    const source = read(path!)
    t.same(
      lines.filter(line => !source.includes(line.trim())),
      [],
      path!,
    )
  }
})

t.test('the example row compiles to the real row, which the type check covers', async t => {
  const [, code] = /^\/\/ src\/wire\/requests\.ts\n([^]*?)^```/m.exec(read('CONTRIBUTING.md'))!
  const rows = runInThisContext(`small => ({ ${code} })`) as (response: typeof small) => { CompactRange: object }
  t.strictSame({ name: 'CompactRange', ...rows(small).CompactRange }, rowOf('CompactRange'))
})
