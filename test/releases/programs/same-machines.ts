/** A module hook that gives every release this tree's simulated machines. Those of 0.5.0 cannot be charged CPU time. */
import type { ResolveHook } from 'node:module'

const machines = new URL('../../../src/sim/sim-env.js', import.meta.url).href

export const resolve: ResolveHook = (specifier, context, next) =>
  next(specifier.endsWith('/sim-env.js') ? machines : specifier, context)
