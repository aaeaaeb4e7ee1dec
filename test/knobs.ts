import type { Test } from 'tap'
import { DrawnKnobs } from '../src/sim/drawn-knobs.js'
import type { FixedKnobs } from '../src/sim/drawn-knobs.js'
import { hashText } from '../src/sim/random.js'
import { seed as testSeed } from './seed.js'

export { fixedKnobs } from '../src/sim/drawn-knobs.js'

/**
 * Draws knobs for a test, and prints their values if it fails. By default they follow from the run's seed and the test's name, so that
 * one run covers many combinations.
 *
 *   const cluster = await startCluster({ dataDir }, drawKnobs(t).forNode)
 */
export function drawKnobs(t: Test, options: { seed?: number; fixed?: FixedKnobs } = {}): DrawnKnobs {
  const knobs = new DrawnKnobs(options.seed ?? hashText(`${testSeed}/${t.name}`), options.fixed)
  t.teardown(() => {
    if (!t.passing()) console.error([`knobs of "${t.name}" (seed ${knobs.seed}):`, ...knobs.describe()].join('\n  '))
  })
  return knobs
}
