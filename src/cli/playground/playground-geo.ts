/** `karst playground --geo`: three zones behind relays that run in the playground's process. */
import type { PdClient } from '../../pd/api.js'
import type { BundleJson } from '../../pd/core/rules/placement-json.js'
import { usageError } from '../../runtime/process/command-error.js'
import { preferZoneA, threeZones, untilLedFromZoneA } from '../../verify/zones/three-zones.js'
import type { PlaygroundOptions } from './playground-output.js'

/** `--geo` has its own data folder, because its nodes and placement rules do not fit the data of an ordinary playground. */
export const geoDataDir = './karst-data/geo'

const memberInA = 'pd-1'

/** Applies the defaults of `--geo`. @throws CommandError if the other options do not fit */
export function geoOptions(
  options: PlaygroundOptions,
  isGiven: (option: keyof PlaygroundOptions) => boolean,
): PlaygroundOptions {
  if (options.inMemory) throw usageError('--geo needs a process for each node: remove --in-memory')
  const pd = isGiven('pd') ? options.pd : threeZones.length
  for (const [flag, count] of [
    ['--pd', pd],
    ['--stores', options.stores],
  ] as const) {
    if (count < threeZones.length)
      throw usageError(`${flag} ${count}: --geo needs at least ${threeZones.length}, one for each zone`)
  }
  return { ...options, pd, dataDir: isGiven('dataDir') ? options.dataDir : geoDataDir }
}

/** Moves all leaders to zone a. Placement rules from an earlier run stay, because the user may have changed them. */
export async function placeInZones(pd: PdClient, timeoutMs: number): Promise<void> {
  const rules = (JSON.parse(await pd.getPlacement()) as readonly BundleJson[]).flatMap(bundle => bundle.rules)
  if (rules.some(rule => rule.id !== 'default')) return
  await preferZoneA(pd, memberInA, timeoutMs)
  await untilLedFromZoneA(pd, memberInA, timeoutMs)
}
