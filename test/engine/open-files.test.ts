/** A node may have more table files and log segments than its open-file limit. */
import { spawnSync } from 'node:child_process'
import { fileURLToPath } from 'node:url'
import t from 'tap'
import { connectionLimits, grpcConnectionsMax } from '../../src/runtime/process/open-files.js'
import { defaultListenerLimits } from '../../src/transport/incoming/admission.js'
import { temporaryFolder } from './helpers.js'

t.test('150 table files and 150 log segments are written, reopened and read with 128 descriptors', t => {
  const folder = temporaryFolder()
  t.teardown(() => {
    folder.remove()
  })
  const child = fileURLToPath(new URL('./open-files-child.js', import.meta.url))
  const result = spawnSync(
    'sh',
    ['-c', 'ulimit -n 128 && exec "$@"', 'sh', process.execPath, child, folder.path, '150'],
    { encoding: 'utf8' },
  )
  t.equal(result.status, 0, result.stderr)
  t.same(JSON.parse(result.stdout), {
    tables: true,
    segments: true,
    cacheOnly: true,
    got: 150,
    scanned: 150,
    entries: 150,
    damages: 0,
  })
  t.end()
})

t.test('incoming connections of both protocols leave the table files their quarter of the limit', t => {
  for (const limit of [200, 256, 1_024, 4_096, 20_000]) {
    const native = connectionLimits(defaultListenerLimits, limit).connectionsMax
    const grpc = grpcConnectionsMax(limit)
    t.ok(grpc >= 8 && native >= 32 && native + grpc + limit / 4 + 96 <= limit, `${limit}: ${native} and ${grpc}`)
  }
  for (const limit of [65_536, Infinity, undefined]) {
    t.same(
      [connectionLimits(defaultListenerLimits, limit).connectionsMax, grpcConnectionsMax(limit)],
      [10_000, 4_096],
      `${limit}`,
    )
  }
  t.end()
})
