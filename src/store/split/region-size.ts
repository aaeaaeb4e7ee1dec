import { compareBytes } from '../../common/bytes.js'
import type { Region } from '../../common/region.js'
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

/** Rough, with old versions. A long value of a transaction has a row in both families, so keys are not added up. */
export function sizeOf(engine: Engine, region: Region): RegionSize {
  const { startKey, endKey } = region
  const keys = Math.max(...dataFamilies.map(cf => engine.approximateRows(cf, startKey, endKey)))
  return { bytes: bytesOf(engine, region), keys: Math.round(keys) }
}

/**
 * Where to cut a range into so many parts of about the same size: ascending, fewer where it cannot be. Halves of halves, for each border
 * costs a look into the engine.
 */
export function bordersOf(deps: BorderPorts, range: Pick<Region, 'startKey' | 'endKey'>, parts: number): Uint8Array[] {
  const { startKey, endKey } = range
  if (parts < 2) return []
  const border = middleOf(deps, startKey, endKey)
  if (border === undefined) return []
  const left = bordersOf(deps, { startKey, endKey: border }, Math.floor(parts / 2))
  return [...left, border, ...bordersOf(deps, { startKey: border, endKey }, Math.ceil(parts / 2))]
}

/** Of versions of one key there is no middle to cut at. */
function middleOf({ engine, boundaryOf = row => row }: BorderPorts, startKey: Uint8Array, endKey: Uint8Array): Uint8Array | undefined {
  const [data, records] = dataFamilies.map(cf => engine.approximateBytes(cf, startKey, endKey)) as [number, number]
  const cf = data > records ? Cf.Default : Cf.Write
  const row = engine.middleKey(cf, startKey, endKey)
  const border = row && boundaryOf(row)
  if (border === undefined || compareBytes(border, startKey) <= 0) return undefined
  if (endKey.length > 0 && compareBytes(border, endKey) >= 0) return undefined
  return engine.approximateBytes(cf, startKey, border) > 0 ? border : undefined
}
