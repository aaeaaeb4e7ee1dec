/** True under `npm run test:long`, which adds bulk repetition (more seeds, more fuzz rounds) to the same tests. */
export const isLong = process.env['KARST_TEST_LONG'] === '1'

/** The number of repetitions for this run: `usual` in `npm test`, `long` in `npm run test:long`. */
export const rounds = (usual: number, long: number): number => (isLong ? long : usual)

/** Cases that repeat another one with other values: `[first, ...longOnly(second, third)]`. */
export const longOnly = <const T extends readonly unknown[]>(...cases: T): readonly T[number][] => (isLong ? cases : [])
