import t from 'tap'
import type { LogFields } from '../../src/common/env.js'
import { CountedLog } from '../../src/runtime/network/counted-log.js'

function open() {
  const lines: LogFields[] = []
  const clock = { ms: 0 }
  return {
    lines,
    clock,
    log: new CountedLog(
      (_level, _event, fields = {}) => {
        lines.push(fields)
      },
      'security.refused',
      () => clock.ms,
    ),
  }
}

t.test('a client that retries does not hide the cause of another', async t => {
  for (const [repeated, other] of [
    [{ reason: 'wrong CA' }, { reason: 'expired' }],
    [{ route: 'RawPut' }, { route: 'RawDelete' }],
  ]) {
    const { lines, log } = open()
    for (let port = 0; port < 100; port++) log.add({ remote: `127.0.0.1:${port}`, ...repeated })
    for (const port of [1, 2]) log.add({ remote: `127.0.0.2:${port}`, ...other })
    t.same(lines.slice(10), [{ remote: '127.0.0.2:1', ...other, skipped: 90 }])
    t.equal(log.count, 102)
  }
})

t.test('distinct causes are limited too, for a second', async t => {
  const { lines, clock, log } = open()
  for (let at = 0; at < 100; at++) log.add({ reason: `cause ${at}` })
  t.equal(lines.length, 20)
  clock.ms = 1_000
  log.add({ reason: 'cause 0' })
  t.same(lines.slice(20), [{ reason: 'cause 0', skipped: 80 }])
})
