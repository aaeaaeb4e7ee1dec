// Starts each kind of rewrite while a region's last entry waits for a slow disk, and prints the results as JSON.
//   node slow-rewrite-child.js DIR
import { logIndex, term } from '../../src/common/ids.js'
import type { LogBatch } from '../../src/engine/api.js'
import { openNativeRaftLog } from '../../src/engine/native-raft-log.js'
import { entries, region } from './helpers.js'
import { testRing } from './test-keys.js'

const log = openNativeRaftLog({ dir: process.argv[2]!, segmentBytes: 4096, keys: testRing(1) })
function append(fill: (batch: LogBatch) => void): void {
  const batch = log.batch()
  fill(batch)
  log.append(batch, true, () => {})
}

append(batch => batch.entries(region(1), entries(1, 1, 1, 10)))
for (let i = 1; i <= 4; i++) append(batch => batch.entries(region(2), entries(i, i, 1, 3_000)))
append(batch => batch.entries(region(1), entries(2, 2, 1, 10)))
// Now only region 1 needs the oldest segment, so the log tries to move it by itself.
append(batch => batch.compact(region(2), logIndex(4), term(1)))
const moved = new Promise(resolve => log.rewrite(region(1), resolve))
for (const isFirstStep of [true, false]) log.rewriteOutdated(isFirstStep)
const waiting = { bytes: log.stats().rewrittenBytes, syncs: log.stats().syncs }
const result = await moved
process.stdout.write(JSON.stringify({ waiting, written: { result, isMoved: log.stats().rewrittenBytes > 0 } }))
await log.close()
