import type { BuiltInScenario } from './api.js'
import { indexes } from './indexes.js'
import { locks } from './locks.js'
import { onePhase, serializable } from './serializable.js'

/** Hides the type of a scenario's state. */
export const row = <S>(scenario: BuiltInScenario<S>): BuiltInScenario<unknown> => scenario as BuiltInScenario<unknown>

type Load = () => BuiltInScenario<unknown> | Promise<BuiltInScenario<unknown>>

/** The scenarios of `karst sim scenario`, by name. */
export const scenarios: Readonly<Record<string, Load>> = {
  // Its backups need the addon, which the simulator otherwise runs without.
  expiry: async () => row((await import('./expiry.js')).expiry),
  indexes: () => row(indexes),
  locks: () => row(locks),
  serializable: () => row(serializable),
  'one-phase': () => row(onePhase),
}
