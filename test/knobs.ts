import type { Test } from 'tap'
import { DrawnKnobs, type FixedKnobs } from '../src/sim/drawn-knobs.js'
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

/** For tests that send a read to a store themselves, and expect everything in one response. */
export const wholePages: FixedKnobs = {
  'txn.scan.keys': 'usual',
  'txn.scan.bytes': 'usual',
  'txn.get.bytes': 'usual',
  'txn.lock-page.locks': 'usual',
  'mvcc.lock-scan.examined': 'usual',
  'mvcc.flushed.keys': 'usual',
}

/** The test file that is running, if its fixtures draw knobs. */
let drawingFile: { readonly t: Test; readonly fixed: FixedKnobs } | undefined

/**
 * Makes the fixtures that this file creates draw knobs. Call it at the top of the file.
 * @param fixed  the knobs whose values its tests depend on
 */
export function useDrawnKnobs(t: Test, fixed: FixedKnobs = {}): void {
  drawingFile = { t, fixed }
  t.teardown(() => {
    drawingFile = undefined
  })
}

/** Returns the knobs for a new fixture: those of the running test after `useDrawnKnobs`, and otherwise none. */
export function fixtureKnobs(): DrawnKnobs | undefined {
  if (drawingFile === undefined) return undefined
  let test = drawingFile.t
  while (test.activeSubtests.size > 0) test = [...test.activeSubtests][0] as Test
  return drawKnobs(test, { fixed: drawingFile.fixed })
}
