/** A result of a load, and the bound that it must keep. */
export type Figure = readonly [value: number, relation: '<' | '<=' | '=' | '>=' | '>', bound: number]
export type Figures = Record<string, Figure>
/** Loads by their names. Each runs in virtual time, on a model of its own. */
export type Loads = Record<string, () => Figures | Promise<Figures>>

export const none = (count: number): Figure => [count, '<=', 0]

export const holds = ([value, relation, bound]: Figure): boolean =>
  value === bound
    ? relation.includes('=')
    : relation.includes('<')
      ? value < bound
      : relation.includes('>') && value > bound

/** One load for each case, named by the prefix and the case. */
export const each = <Case>(
  prefix: string,
  cases: Record<string, Case>,
  run: (one: Case) => Figures | Promise<Figures>,
): Loads => Object.fromEntries(Object.entries(cases).map(([name, one]) => [`${prefix} ${name}`, () => run(one)]))

export const longestMs = (calls: readonly { readonly startMs: number; readonly endMs: number }[]): number =>
  calls.reduce((longest, { startMs, endMs }) => Math.max(longest, endMs - startMs), 0)
