import { execFile } from 'node:child_process'
import { readFileSync } from 'node:fs'
import { join } from 'node:path'
import { promisify } from 'node:util'
import t from 'tap'
import { folder } from '../cli/kit.js'
import { root } from '../docs/markdown.js'

void t.test('karst bench coprocessor runs six queries, and writes them as JSON', async t => {
  const dir = folder(t)
  const json = join(dir, 'figures.json')
  const args = [
    'bench',
    'coprocessor',
    '--rows',
    '300',
    '--rounds',
    '1',
    '--warm-up',
    '0',
    '--dir',
    dir,
    '--json',
    json,
  ]
  await promisify(execFile)(process.execPath, ['dist/src/cli/main.js', ...args], { cwd: root })
  const { summary } = JSON.parse(readFileSync(json, 'utf8')) as {
    summary: { work: string; system: string; perSecond: number }[]
  }
  t.equal(new Set(summary.map(({ work }) => work)).size, 6)
  t.same(
    summary.filter(({ work }) => work === 'filter + sum').map(({ system }) => system),
    ['karst', 'karst, cached'],
  )
  t.ok(summary.every(({ perSecond }) => perSecond > 0))
})
