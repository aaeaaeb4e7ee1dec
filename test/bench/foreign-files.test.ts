import { mkdirSync, readdirSync } from 'node:fs'
import { join } from 'node:path'
import t from 'tap'
import { machineFacts } from '../../bench/harness/machine.js'
import { folder } from '../cli/kit.js'

t.test('a benchmark does not start where it would delete an existing folder', t => {
  const dir = folder(t)
  mkdirSync(join(dir, `karst-${process.pid}`))
  t.throws(() => machineFacts(dir), { name: 'BenchError', message: /exists already, and this run would delete it/ })
  t.same(readdirSync(dir), [`karst-${process.pid}`])
  t.end()
})
