import type { BuiltInScenario } from './api.js'
import { expiry } from './expiry.js'
import { indexes } from './indexes.js'
import { locks } from './locks.js'
import { onePhase, serializable } from './serializable.js'

/** Hides the type of a scenario's state. */
export const row = <S>(scenario: BuiltInScenario<S>): BuiltInScenario<unknown> => scenario as BuiltInScenario<unknown>

/** The scenarios of `karst sim scenario`, by name. */
export const scenarios: Readonly<Record<string, BuiltInScenario<unknown>>> = {
  // One row for each scenario.
  expiry: row(expiry),
  indexes: row(indexes),
  locks: row(locks),
  serializable: row(serializable),
  'one-phase': row(onePhase),
}
