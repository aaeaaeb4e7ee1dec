/**
 * Knobs are the internal sizes and counts that choose a code path: the rows of a batch, the slots of a queue, the bound of a cache.
 * At their usual values only large workloads reach the code behind them, so tests and the simulator replace them with small values
 * drawn from a seed (sim/drawn-knobs.ts). A knob may change how fast a result comes, but never the result.
 *
 * Knobs are not settings. A production Env has no `Knobs`, and no flag, configuration key or option supplies one. A limit that users
 * rely on, such as the largest key, is not a knob.
 *
 * Declare a knob next to the code that it steers, and resolve it once, in a constructor:
 *
 *   const pageRows = knob('txn.scan.page-rows', { usual: 256, least: 1 })
 *   this.#pageRows = knobValue(pageRows, env.knobs)
 */
import { assert } from './assert.js'

export interface Knob {
  /** Unique in the program: the module, and then what is limited, such as `coprocessor.mailbox.slots`. */
  readonly name: string
  /** The value in production, and the largest that a test draws. */
  readonly usual: number
  /** The smallest value with which the code is correct and still makes timely progress. Every integer from here to `usual` is valid. */
  readonly least: number
  /** `cluster`: all nodes must have the same value, because replicas or the two ends of a connection depend on it. */
  readonly scope: 'node' | 'cluster'
}

/** The values of one node. It returns the same value for a knob every time. */
export interface Knobs {
  of(knob: Knob): number
}

/** Declares a knob. The default scope is `node`. */
export function knob(
  name: string,
  { usual, least, scope = 'node' }: Pick<Knob, 'usual' | 'least'> & Partial<Pick<Knob, 'scope'>>,
): Knob {
  assert(
    Number.isSafeInteger(least) && Number.isSafeInteger(usual) && least >= 0 && least < usual,
    `the knob ${name} needs integers with 0 <= least < usual`,
  )
  return Object.freeze({ name, usual, least, scope })
}

/** @param knobs  `env.knobs`, which is undefined in production */
export const knobValue = (declared: Knob, knobs: Knobs | undefined): number => knobs?.of(declared) ?? declared.usual

/** The values of a group of knobs, under the group's keys. */
export type KnobValues<Group> = { readonly [Key in keyof Group]: number }

/** Resolves a group of knobs to plain numbers, which can be passed to a worker thread or to the addon. */
export function knobValues<Group extends Readonly<Record<string, Knob>>>(
  group: Group,
  knobs: Knobs | undefined,
): KnobValues<Group> {
  const entries = Object.entries(group).map(([key, declared]) => [key, knobValue(declared, knobs)])
  return Object.fromEntries(entries) as KnobValues<Group>
}
