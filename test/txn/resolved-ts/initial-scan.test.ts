/** The scan of each region's locks when its leadership begins. */
import t from 'tap'
import { emptyBytes } from '../../../src/common/encoding/bytes.js'
import { logIndex, regionId, term } from '../../../src/common/ids.js'
import type { Region } from '../../../src/common/cluster/region.js'
import { ok } from '../../../src/common/result.js'
import { ResolvedTs } from '../../../src/txn/resolved-ts/resolved-ts.js'

t.test('a store that begins to lead thousands of regions scans a few in each event-loop iteration', t => {
  const regions = 20_000
  const deferred: (() => void)[] = []
  let scans = 0
  // Every read completes during its call, as it does when the locks are cached.
  const pin = { tryScan: () => ({ rows: [], more: false }), release: () => scans++ }
  const view = { pin: () => ok(pin) }
  const ports = [
    { defer: (run: () => void) => deferred.push(run) },
    {
      readReplica: (_context: unknown, _range: unknown, _index: unknown, done: (viewed: unknown) => void) =>
        done(ok(view)),
    },
    {},
  ]
  const resolved = new ResolvedTs(...(ports as unknown as ConstructorParameters<typeof ResolvedTs>))
  for (let id = 1; id <= regions; id++) {
    const region = { regionId: regionId(id), startKey: emptyBytes, endKey: emptyBytes } as Region
    resolved.onLeading(region, term(1), logIndex(1))
  }
  let mostAtOnce = 0
  while (deferred.length > 0) {
    const before = scans
    for (const run of deferred.splice(0)) run()
    mostAtOnce = Math.max(mostAtOnce, scans - before)
  }
  t.equal([...resolved.all].filter(led => led.locks.isComplete).length, regions)
  t.ok(mostAtOnce <= 64, `${mostAtOnce} scans in one iteration`)
  t.end()
})
