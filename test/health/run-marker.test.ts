import { existsSync, readdirSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import t from 'tap'
import { RunMarker } from '../../src/health/events/run-marker.js'
import { folder } from '../cli/kit.js'

t.test('the next process learns how the last one ended', async t => {
  const dir = folder(t)
  t.equal(new RunMarker(dir).crash, undefined)
  const second = new RunMarker(dir)
  t.match(second.crash, { cause: /was killed/, atMs: undefined })
  second.fail('a bug: TypeError: "user/1", key 6b31 in region 12, not \'k\'\n    at file.js:1', 7)
  t.same(new RunMarker(dir).crash, { cause: 'a bug: TypeError: ?, key ? in region 12, not ?', atMs: 7 })
  writeFileSync(join(dir, 'RUNNING'), '{"boot":"an earlier one"}')
  t.match(new RunMarker(dir).crash, { cause: /lost power/ })
  writeFileSync(join(dir, 'RUNNING'), '\0\0')
  const last = new RunMarker(dir)
  t.match(last.crash, { cause: /was killed/ })
  last.remove()
  last.fail('too late', 8)
  t.same(readdirSync(dir), [])
  t.equal(new RunMarker(join(dir, 'missing')).crash, undefined)
  t.notOk(existsSync(join(dir, 'missing')))
})
