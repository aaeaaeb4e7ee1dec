/**
 * Draws the values of knobs (common/knobs.ts) for tests and the simulator. It lives above the servers, which may not import it, so a
 * production process has no code that could change a knob.
 *
 * A value depends only on the seed, the knob's name and, for a knob of node scope, the node's name. It does not depend on the order of
 * the calls, so a new knob changes neither the other knobs nor any other random stream of a seed.
 */
import type { Knob, Knobs } from '../common/knobs.js'
import { SimRandom } from './random.js'

/** Values by the names of knobs. */
export type FixedKnobs = Readonly<Record<string, number | 'usual'>>

/** A seed leaves one of these shares of its knobs at their usual values, because one tiny limit can hide the code behind another. */
const usualShares = [0.1, 0.3, 0.6] as const

function checked(declared: Knob, value: number | 'usual'): number {
  const { name, least, usual } = declared
  if (value === 'usual') return usual
  if (!Number.isInteger(value) || value < least || value > usual)
    throw new RangeError(`the knob ${name} takes an integer from ${least} to ${usual}, not ${value}`)
  return value
}

/** Returns the least value, one just above it, or one of any order of magnitude up to the usual value. */
function drawSmall({ least, usual }: Knob, random: SimRandom): number {
  const kind = random.float()
  if (kind < 0.35) return least
  if (kind < 0.7) return Math.min(usual, least + 1 + random.below(3 * least + 4))
  return Math.floor((least + 1) * ((usual + 1) / (least + 1)) ** random.float()) - 1
}

/** The knobs of one cluster. */
export class DrawnKnobs {
  readonly #fixed: FixedKnobs
  readonly #usualShare: number
  /** The values other than the usual one that were handed out: by knob, and then by node ('' for the cluster). */
  readonly #changed = new Map<string, Map<string, number>>()

  /** @param fixed  knobs that are not drawn, and have these values on all nodes */
  constructor(
    readonly seed: number,
    fixed: FixedKnobs = {},
  ) {
    this.#fixed = fixed
    this.#usualShare = new SimRandom(seed, 'knobs').pick(usualShares)!
  }

  /** Returns the knobs for the Env of a node. */
  readonly forNode = (node: string): Knobs => ({
    of: declared => this.#valueOf(declared, declared.scope === 'cluster' ? '' : node),
  })

  /** The names of the knobs that have been given a value other than the usual one, sorted. */
  get changedNames(): string[] {
    return [...this.#changed.keys()].sort()
  }

  /** Returns a line for each of `changedNames`, for the report of a failure. */
  describe(): string[] {
    return this.changedNames.map(name => {
      const values = [...this.#changed.get(name)!].map(([node, value]) => (node === '' ? value : `${node}=${value}`))
      return `${name}: ${values.sort().join(' ')}`
    })
  }

  #valueOf(declared: Knob, node: string): number {
    const { name, usual } = declared
    const value = checked(declared, this.#fixed[name] ?? this.#draw(declared, node))
    if (value !== usual)
      this.#changed.set(name, (this.#changed.get(name) ?? new Map<string, number>()).set(node, value))
    return value
  }

  #draw(declared: Knob, node: string): number {
    const random = new SimRandom(this.seed, `knobs/${node}/${declared.name}`)
    return random.chance(this.#usualShare) ? declared.usual : Math.max(declared.least, drawSmall(declared, random))
  }
}

/** Returns knobs that have the given values, and otherwise the usual ones. */
export const fixedKnobs = (fixed: FixedKnobs): Knobs => ({
  of: declared => checked(declared, fixed[declared.name] ?? 'usual'),
})
