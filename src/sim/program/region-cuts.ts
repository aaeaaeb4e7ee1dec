import { validateBoundary } from '../../common/keys/boundary.js'
import { regionContains } from '../../common/cluster/region.js'
import { Cf } from '../../engine/api.js'
import { engineKeyOfVersion } from '../../mvcc/keys.js'
import type { ClusterWorld } from '../cluster/world.js'
import type { SimRandom } from '../random.js'

const rowsMax = 1_000

/** Splits regions at keys that the program has written, so that its transactions and scans span several regions. */
export function cutRegions(world: ClusterWorld, random: SimRandom): void {
  const meanMs = random.pick([200, 1_000, 4_000])!
  const next = (): void => {
    world.scheduler.after(random.exponential(meanMs), () => {
      if (world.isHealed) return
      cut(world, random.pick(writtenKeys(world)))
      next()
    })
  }
  next()
}

function cut(world: ClusterWorld, key: Uint8Array | undefined): void {
  const region = key && world.leaders().find(info => regionContains(info.region, key))?.region
  if (key === undefined || region === undefined) return
  const { regionId, epoch } = region
  world.trace.event({ time: world.scheduler.now, node: 'admin', region: regionId, kind: 'ask', detail: 'split' })
  world.addOperator({ kind: 'splitRegion', regionId, epoch, keys: [key] })
}

/** Written keys that are valid region boundaries. */
function writtenKeys(world: ClusterWorld): readonly Uint8Array[] {
  return world.ledRanges().flatMap(({ engine, start, end }) => {
    const keysOf = (cf: Cf): readonly Uint8Array[] =>
      engine.scan({ cf, start, end, rowsMax, bytesMax: Infinity }).rows.map(row => row.key)
    // CF default also holds long transactional values. Their keys end in a timestamp, and are not valid boundaries.
    return [...keysOf(Cf.Write).map(engineKeyOfVersion), ...keysOf(Cf.Default)].filter(
      key => validateBoundary(key) === undefined,
    )
  })
}
