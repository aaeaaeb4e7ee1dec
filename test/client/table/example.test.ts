import { execFile } from 'node:child_process'
import { promisify } from 'node:util'
import t from 'tap'
import { root } from '../../docs/markdown.js'

void t.test('examples/tables.mjs runs to its end', async t => {
  const { stdout } = await promisify(execFile)(process.execPath, ['examples/tables.mjs'], {
    cwd: root,
    env: { ...process.env, FORCE_COLOR: '0' },
  })
  t.match(
    stdout,
    /^attic: 60 readings, up to 26\.95 °C\nkitchen: .*\ncellar: .*\nbyCelsius \[\s+\{ sensor: 'attic', minute: 119/,
  )
})
