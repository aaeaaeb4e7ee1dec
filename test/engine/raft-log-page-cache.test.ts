import { appendFileSync, readFileSync } from 'node:fs'
import { join } from 'node:path'
import t from 'tap'
import { openNativeRaftLog } from '../../src/engine/native-raft-log.js'
import { segmentFiles } from './log-files.js'
import { describeLog, durable, entries, region, temporaryFolder } from './helpers.js'

const bytesReadFromDisk = (): number => Number(/^read_bytes: (\d+)/m.exec(readFileSync('/proc/self/io', 'latin1'))![1])

t.test('appends to preallocated pages that are not cached do not read them from the disk', async t => {
  const { path: dir, remove } = temporaryFolder()
  t.teardown(remove)
  const open = () => openNativeRaftLog({ dir, segmentBytes: 16 << 20, idleMarkMs: 0, cacheBytesMax: 0 })
  await open().close()
  appendFileSync(join(dir, segmentFiles(dir)[0]!), Buffer.alloc(4 << 20), { flush: true })
  // Recovery evicts the last segment from the page cache.
  const log = open()
  const append = (index: number) =>
    durable(log, batch => batch.entries(region(1), entries(index, index, 1, 3_000 + index)))
  await append(1)
  const before = bytesReadFromDisk()
  for (let index = 2; index <= 1_000; index++) await append(index)
  const read = bytesReadFromDisk() - before
  t.ok(read < 1 << 20, `${read} bytes were read while 3.5 MB were appended`)
  const described = describeLog(log)
  await log.close()
  const reopened = open()
  t.equal(describeLog(reopened), described)
  await reopened.close()
})
