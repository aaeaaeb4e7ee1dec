import { compareBytes } from '../../common/encoding/bytes.js'
import type { Region } from '../../common/cluster/region.js'
import { isBeforeEnd } from '../../common/keys/key-range.js'
import { Cf } from '../../engine/api.js'
import type { Engine } from '../../engine/api.js'
import type { StoreDependencies } from '../api.js'

export interface RegionSize {
  readonly bytes: number
  readonly keys: number
}

export const dataFamilies = [Cf.Default, Cf.Write] as const

type BorderPorts = Pick<StoreDependencies, 'engine' | 'boundaryOf'>

export const bytesOf = (engine: Engine, { startKey, endKey }: Region): number =>
  Math.round(dataFamilies.reduce<number>((sum, cf) => sum + engine.approximateBytes(cf, startKey, endKey), 0))

/**
 * Estimates a region's size, including old versions. A long transactional value has a row in both families, so key counts are not added.
 */
export function sizeOf(engine: Engine, region: Region): RegionSize {
  const { startKey, endKey } = region
  const keys = Math.max(...dataFamilies.map(cf => engine.approximateRows(cf, startKey, endKey)))
  return { bytes: bytesOf(engine, region), keys: Math.round(keys) }
}

/**
 * Ascending split keys that divide a range into `parts` of similar size, or fewer if that is impossible. It bisects
 * recursively, because each key costs an engine query.
 */
export function bordersOf(deps: BorderPorts, range: Pick<Region, 'startKey' | 'endKey'>, parts: number): Uint8Array[] {
  const { startKey, endKey } = range
  if (parts < 2) return []
  const border = middleOf(deps, startKey, endKey)
  if (border === undefined) return []
  const left = bordersOf(deps, { startKey, endKey: border }, Math.floor(parts / 2))
  return [...left, border, ...bordersOf(deps, { startKey: border, endKey }, Math.ceil(parts / 2))]
}

/** A split key near the middle of a range; undefined if there is none, as when the range holds only versions of one key. */
function middleOf(
  { engine, boundaryOf = row => row }: BorderPorts,
  startKey: Uint8Array,
  endKey: Uint8Array,
): Uint8Array | undefined {
  const [data, records] = dataFamilies.map(cf => engine.approximateBytes(cf, startKey, endKey)) as [number, number]
  const cf = data > records ? Cf.Default : Cf.Write
  const row = engine.middleKey(cf, startKey, endKey)
  const border = row && boundaryOf(row)
  if (border === undefined || compareBytes(border, startKey) <= 0) return undefined
  if (!isBeforeEnd(border, endKey)) return undefined
  return engine.approximateBytes(cf, startKey, border) > 0 ? border : undefined
}
