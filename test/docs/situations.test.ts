/** Each test that a SITUATIONS.md under test/ names is there. */
import { readdirSync, readFileSync } from 'node:fs'
import t from 'tap'

const tests = new URL('../../../test/', import.meta.url)
const pages = readdirSync(tests, { recursive: true, encoding: 'utf8' })
  .filter(path => path.endsWith('SITUATIONS.md'))
  .sort()

function namedIn(page: string): string[] {
  const rows = readFileSync(new URL(page, tests), 'utf8')
    .split('\n')
    .filter(line => /^\| \d/.test(line))
  return rows
    .flatMap(row =>
      row
        .split('|')[3]!
        .replace(/\.? ?Not implemented: .*/, '')
        .replaceAll('`', '')
        .split(';'),
    )
    .map(text => text.trim())
    .filter(text => text !== '')
}

t.test('situations and their tests', t => {
  for (const page of pages) {
    const absent = namedIn(page).filter(text => {
      const [file, name = ''] = text.split(' › ')
      return !readFileSync(new URL(file!.endsWith('.txt') ? file! : `${file}.test.ts`, tests), 'utf8')
        .replaceAll("\\'", "'")
        .includes(name)
    })
    t.same(absent, [], page)
    t.ok(namedIn(page).length > 0)
  }
  t.ok(pages.flatMap(namedIn).length > 65)
  t.end()
})
