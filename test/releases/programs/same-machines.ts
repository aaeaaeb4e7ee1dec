/** A module hook that gives the release this tree's simulated machines, so that both trees run on the same ones. */
import type { ResolveHook } from 'node:module'

const machines = new URL('../../../src/sim/sim-env.js', import.meta.url).href

export const resolve: ResolveHook = (specifier, context, next) =>
  next(specifier.endsWith('/sim-env.js') ? machines : specifier, context)
