/** No room for a flush: nothing ends, nothing is lost, and what waits is done when there is room. */
import { spawnSync } from 'node:child_process'
import { join } from 'node:path'
import { fileURLToPath } from 'node:url'
import t, { type Test } from 'tap'
import { temporaryFolder } from './helpers.js'
import { buildShim } from '../../bench/harness/fault-io.js'

const child = fileURLToPath(new URL('./full-child.js', import.meta.url))
const folder = temporaryFolder()
const shim = buildShim(folder.path)
t.teardown(() => {
  folder.remove()
})

/** @param files  that find no room when the child says so */
function run(t: Test, scenario: 'tables' | 'stopped' | 'overlapping' | 'manifest', files: string): unknown {
  const control = join(folder.path, `${scenario}-control`)
  const result = spawnSync(process.execPath, [child, join(folder.path, scenario), control, scenario], {
    encoding: 'utf8',
    timeout: 300_000,
    env: { ...process.env, LD_PRELOAD: shim, KARST_SHIM_PATH: files, KARST_SHIM_CONTROL: control },
  })
  t.equal(result.status, 0, result.stderr)
  return JSON.parse(result.stdout || '{}')
}

t.test('a flush that fails for lack of space is retried; reads and writes continue in memory', t => {
  t.same(run(t, 'tables', '.sst'), {
    full: true,
    'flushed while full': false,
    'read while full': 'a! b!',
    'removed while full': '-',
    'flushed with room': true,
    'room again': true,
    kept: '- b! c!',
    'after a close on a full disk': 'b c',
  })
  t.end()
})

t.test('writes that failed flushes have stopped resume when there is free space', t => {
  t.same(run(t, 'stopped', '.sst'), { stopped: true, 'written with room': true, kept: 'b!' })
  t.end()
})

t.test('flushes resume when the disk has filled while several were due', t => {
  t.same(run(t, 'overlapping', '.sst'), { full: true, 'flushed with room': true })
  t.end()
})

t.test('a manifest write without free space fails with a typed error, and earlier flushes survive', t => {
  t.match(run(t, 'manifest', 'MANIFEST'), { error: /manifest finds no room/, 'after a restart': 'a!' })
  t.end()
})
