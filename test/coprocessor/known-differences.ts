/** Generated calls for which karst differs from TiDB's own evaluation on purpose. */
type Args = readonly (string | null)[]

interface KnownDifference {
  readonly why: string
  /** Matches the expression and the types of its columns, such as `a + b over bigint, double`. */
  readonly title: RegExp
  /** The values are as the text protocol sends them. */
  readonly args: (...args: string[]) => boolean
  /** It arises only when TiDB reads its operands from karst, so the recordings must match. */
  readonly isOnlyLive?: boolean
}

export const knownDifferences: readonly KnownDifference[] = [
  {
    why: 'TiDB drops integer digits from a product of more than 81 digits, which makes it wrong from the tenth digit on',
    title: /^a \* b over decimal\(65,0\), decimal\(65,30\)$/,
    args: (a, b) => a.length > 9 && a.length + b.length > 81,
  },
  {
    why: 'near 81 digits, the fraction digits that TiDB keeps depend on the leading zeros of the factors, and a response has none',
    title: /^a \* b over decimal\(65,30\)/,
    args: (...factors) => factors.some(factor => factor.length > 64),
    isOnlyLive: true,
  },
  {
    why: 'TiDB misses the overflow of 0 - -2^63, and returns -2^63',
    title: /^a - b over/,
    args: (a, b) => Number(a) === 0 && b === '-9223372036854775808',
  },
  {
    why: 'TiDB matches bytes instead of characters under utf8mb4_0900_bin, once it has copied the expression',
    title: /^a like b over .*0900_bin/,
    args: (a, b) => /[\x80-\xff]/.test(a) && b.includes('_'),
  },
  {
    why: 'TiDB appends the elements of an array, where MySQL and later versions of TiDB append the array',
    title: /^json_array_append\(a, b, c\)/,
    args: (_, __, c) => c.startsWith('['),
  },
  {
    why: 'strict DML rejects the text after a fraction with 1292; TiDB rejects it with 1690',
    title: /^cast\(a as (un)?signed\) over json/,
    args: a => /^"\d+\.\d+[a-z]/.test(a),
  },
  {
    why: 'TiDB fails with an internal error when it takes MAX of such a BIT(64) itself',
    title: /^(if|coalesce)\(.* over bit\(64\), bit\(64\)/,
    args: () => true,
  },
  {
    why: 'TiDB cannot encode the value of a correlated JSON column, and fails the query before it sends a request to any store',
    title: /no_decorrelate.* over json, json$/,
    args: () => true,
    isOnlyLive: true,
  },
]

export const knownDifference = (title: string, args: Args): KnownDifference | undefined =>
  knownDifferences.find(each => each.title.test(title) && each.args(...args.map(arg => arg ?? 'NULL')))
