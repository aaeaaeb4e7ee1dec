// The disk space that a log takes beyond its live records.
import { readdirSync } from 'node:fs'
import t, { type Test } from 'tap'
import { logIndex, term } from '../../src/common/ids.js'
import type { LogBatch, RaftLog } from '../../src/engine/api.js'
import { MemRaftLog } from '../../src/engine/mem-raft-log.js'
import { openNativeRaftLog, type NativeRaftLogOptions } from '../../src/engine/native-raft-log.js'
import { entries, region, temporaryFolder } from './helpers.js'
import { patienceMs, waitFor } from '../../src/verify/waiting.js'

const segmentBytes = 64 << 10

function open(test: Test, options: Partial<NativeRaftLogOptions> = {}) {
  const folder = temporaryFolder()
  const log = openNativeRaftLog({ dir: folder.path, segmentBytes, idleMarkMs: 0, ...options })
  test.teardown(async () => {
    await log.close()
    folder.remove()
  })
  return { log, spares: () => readdirSync(folder.path).filter(name => name.startsWith('spare-')).length }
}

function write(log: RaftLog, build: (batch: LogBatch) => void): Promise<void> {
  const batch = log.batch()
  build(batch)
  return new Promise(resolve => {
    log.append(batch, true, resolve)
  })
}

/** Fills segments with entries of region 1, and then truncates them all at once, as after a flush. */
async function cycle(log: RaftLog, segments: number): Promise<void> {
  let last = log.region(region(1))?.lastIndex ?? 0
  for (let at = 0; at < 4 * segments; at++) {
    await write(log, batch => batch.entries(region(1), entries(last + 1, last + 15, 1, 1_000)))
    last += 15
  }
  await write(log, batch => batch.compact(region(1), logIndex(last), term(1)))
}

t.test('segments that are freed together are reused, up to a limit', async t => {
  const { log } = open(t, { sparesMax: 5 })
  const isSettled = (): true | undefined => log.stats().files === log.stats().segments + 5 || undefined
  await cycle(log, 10)
  await waitFor('five spares', patienceMs, isSettled)
  const { zeroBytes } = log.stats()
  await cycle(log, 4)
  await waitFor('five spares again', patienceMs, isSettled)
  t.equal(log.stats().zeroBytes, zeroBytes, 'no new file was written')
})

t.test('an idle log keeps one spare', async t => {
  const { log, spares } = open(t, { sparesMax: 5, spareMs: 100 })
  await cycle(log, 10)
  const isSettled = (): true | undefined => log.stats().files === log.stats().segments + 1 || undefined
  await waitFor('the deletion of spares', patienceMs, isSettled)
  await new Promise(resolve => setTimeout(resolve, 300))
  t.equal(log.stats().files, log.stats().segments + 1)
  // Another one may be partly written.
  t.ok(spares() === 1 || spares() === 2, `${spares()} spare files`)
  await cycle(log, 3)
  t.equal(log.region(region(1))?.truncatedIndex, 13 * 60)
})

for (const kind of ['native', 'in-memory']) {
  t.test(`the small records of many regions do not pin the ${kind} log for ever`, async t => {
    const log =
      kind === 'native' ? open(t).log : new MemRaftLog({ segmentBytes, schedule: run => void setImmediate(run) })
    const ids = Array.from({ length: 1_500 }, (_, at) => region(at + 2))
    for (const id of ids) {
      const batch = log.batch()
      batch.state(id, 1, Uint8Array.of(id % 251))
      log.append(batch, false, () => {})
    }
    let most = 0
    for (let at = 0; at < 30; at++) {
      await cycle(log, 4)
      most = Math.max(most, log.space.pinnedBytes)
    }
    t.ok(most < 12 * segmentBytes, `at most ${most} bytes were pinned`)
    t.ok(ids.every(id => log.state(id, 1)?.[0] === id % 251))
  })
}

for (const kind of ['native', 'in-memory']) {
  t.test(`the unused ends of segments do not make the ${kind} log rewrite its live records`, async t => {
    const log =
      kind === 'native' ? open(t).log : new MemRaftLog({ segmentBytes, schedule: run => void setImmediate(run) })
    log.rewriteOnlyOnce()
    // Each entry leaves almost half of its segment unused. The second region is too long to move, so it would become the oldest.
    for (let id = 1; id <= 60; id++)
      await write(log, batch => batch.entries(region(id), entries(1, 1, 1, id === 2 ? 300 << 10 : segmentBytes / 2)))
    t.same(log.oldestRegions(1), [region(1)])
  })
}
