import t from 'tap'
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
