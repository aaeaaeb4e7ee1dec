import { requireEntry } from '../../scripts/install/first-use.mjs'

export const {
  SimulationError, simulate,
} = requireEntry('sim')
