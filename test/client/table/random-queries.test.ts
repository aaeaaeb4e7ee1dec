/** Compares random queries with a plain scan of an array: their rows, and how many rows the store reads for them. */
import { inspect, isDeepStrictEqual } from 'node:util'
import t from 'tap'
import {
  openTable,
  startCluster,
  type Condition,
  type Direction,
  type Expr,
  type Query,
  type RowOf,
} from '../../../src/index.js'
import { SimRandom } from '../../../src/sim/random.js'
import { rounds } from '../../long.js'
import { seed } from '../../seed.js'
import { useSteadyClock } from '../../steady-clock.js'
import { range, Regions } from './kit.js'
import { ObservedQueries } from './observed-queries.js'

useSteadyClock()

const definition = {
  name: 'random',
  columns: {
    part: 'text',
    id: 'integer',
    a: 'integer?',
    b: 'double',
    code: 'bigint?',
    flag: 'boolean',
    rest: 'integer',
  },
  primaryKey: ['part', 'id'],
  indexes: {
    byAB: { columns: ['a', 'b'] },
    byCode: { columns: ['code'], unique: true },
    byFlag: { columns: ['flag'] },
  },
} as const
type Row = RowOf<typeof definition.columns>
type Name = keyof Row
type Value = Row[Name]
const keyColumns: Readonly<Record<string, readonly Name[]>> = {
  primary: ['part', 'id'],
  byAB: ['a', 'b', 'part', 'id'],
  byCode: ['code', 'part', 'id'],
  byFlag: ['flag', 'part', 'id'],
}
const names = Object.keys(definition.columns) as Name[]

class Picker extends SimRandom {
  override pick<T>(list: readonly T[]): T {
    return super.pick(list) as T
  }
}

/** The values lie around the places where an encoding carries or changes its length. */
const rowOf = (random: Picker, at: number): Row => ({
  part: ['', 'a', 'a\0', 'abcdefgh', 'abcdefghi', 'é'][at % 6]!,
  id: 230 + Math.floor(at / 6),
  a: random.pick([null, -1, 0, 255, 256, 511]),
  b: random.pick([-1.5, 0, 1e-300, 2, 1e300]),
  code: random.chance(0.2) ? null : 2n ** 53n + BigInt(at - 100),
  flag: random.chance(0.5),
  rest: random.below(10),
})

const compare = (left: Value, right: Value): number =>
  left === right ? 0 : left === null ? -1 : right === null ? 1 : left < right ? -1 : 1

/** A condition in both forms. */
interface Filter {
  readonly text: string
  readonly build: (row: Readonly<Record<Name, Expr<Value>>>) => Condition
  readonly test: (row: Row) => boolean | null
}

const not = (one: Filter): Filter => ({
  text: `not (${one.text})`,
  build: row => one.build(row).not(),
  test: row => (one.test(row) === null ? null : !one.test(row)),
})
const joined = (operator: 'and' | 'or', left: Filter, right: Filter): Filter => ({
  text: `(${left.text} ${operator} ${right.text})`,
  build: row => left.build(row)[operator](right.build(row)),
  test: row => {
    const results = [left.test(row), right.test(row)]
    const decisive = operator === 'or'
    return results.includes(decisive) ? decisive : results.includes(null) ? null : !decisive
  },
})
const isNull = (name: Name): Filter => ({
  text: `${name} is null`,
  build: row => row[name].isNull(),
  test: row => row[name] === null,
})
const listed = (name: Name, values: readonly NonNullable<Value>[]): Filter => ({
  text: `${name} in ${inspect(values)}`,
  build: row => row[name].in(values),
  test: row => (row[name] === null && values.length > 0 ? null : values.some(value => value === row[name])),
})
const signs = { eq: [0], ne: [-1, 1], lt: [-1], lte: [-1, 0], gt: [1], gte: [0, 1] }
const compared = (name: Name, operator: keyof typeof signs, value: NonNullable<Value>): Filter => ({
  text: `${name} ${operator} ${inspect(value)}`,
  build: row => row[name][operator](value),
  test: row => (row[name] === null ? null : signs[operator].includes(compare(row[name], value))),
})
const flagged: Filter = { text: 'flag', build: row => row.flag as Condition, test: row => row.flag }
/** The planner does not understand it. */
const computed: Filter = {
  text: 'rest + 1 > 5',
  build: row => (row.rest as Expr<number>).plus(1).gt(5),
  test: row => row.rest > 4,
}

interface Drawn {
  readonly filter: Filter
  readonly order: readonly (readonly [Name, Direction])[]
  readonly index: string | undefined
  readonly fields: readonly Name[]
  readonly limit: number
}

class Draws {
  constructor(
    readonly random: Picker,
    readonly rows: readonly Row[],
  ) {}

  value(name: Name): NonNullable<Value> {
    return this.random.pick(this.rows)[name] ?? this.value(name)
  }

  values(name: Name): Filter {
    if (this.random.chance(0.1)) return isNull(name)
    if (this.random.chance(0.5)) return compared(name, 'eq', this.value(name))
    return listed(
      name,
      range(0, this.random.below(5)).map(() => this.value(name)),
    )
  }

  /** Any combination of comparisons of these columns. */
  tree(columns: readonly Name[], depth: number): Filter {
    const { random } = this
    const name = random.pick(columns)
    if (depth > 0 && random.chance(0.2)) return not(this.tree(columns, depth - 1))
    if (depth > 0 && random.chance(0.7))
      return joined(random.pick(['and', 'or'] as const), this.tree(columns, depth - 1), this.tree(columns, depth - 1))
    if (name === 'rest' && random.chance(0.5)) return computed
    if (name === 'flag' && random.chance(0.5)) return flagged
    if (random.chance(0.4)) return this.values(name)
    return compared(name, random.pick(Object.keys(signs) as (keyof typeof signs)[]), this.value(name))
  }

  /** Listed values of a key's first columns, and any condition on the next: ranges can hold exactly these rows. */
  ranged(columns: readonly Name[], leading: number): Filter {
    return columns
      .slice(0, leading)
      .reduce((filter, name) => joined('and', this.values(name), filter), this.tree([columns[leading]!], 2))
  }

  /** A query that a key answers without reading other rows. Its order may start after the listed columns, which takes a merge. */
  keyed(): Drawn {
    const { random } = this
    const index = random.pick(Object.keys(keyColumns))
    const columns = keyColumns[index]!
    const skipped = random.below(columns.length - 1 + Number(index === 'primary'))
    const filter = range(0, 1 + random.below(3))
      .map(() => this.ranged(columns, skipped + random.below(columns.length - skipped)))
      .reduce((left, right) => joined('or', left, right))
    const direction = random.pick(['asc', 'desc'] as const)
    const order = [...columns.slice(skipped), ...columns.slice(0, skipped)].map(name => [name, direction] as const)
    const fields = random.pick([names, columns])
    return { filter, order, index, fields, limit: random.pick([1, 5, 20, Infinity]) }
  }

  any(): Drawn {
    const { random } = this
    const keyed = this.keyed()
    const wild = this.tree(random.pick([names, ...Object.values(keyColumns)]), 3)
    const order = [random.pick(names), 'id' as const, 'part' as const].map(
      name => [name, random.pick(['asc', 'desc'] as const)] as const,
    )
    const unique = joined('and', compared('code', 'eq', this.value('code')), wild)
    const united = joined('or', keyed.filter, joined('or', this.keyed().filter, unique))
    return {
      ...keyed,
      filter: random.pick([wild, wild, united, joined('and', keyed.filter, wild), unique]),
      order: random.pick([keyed.order, order]),
      index: random.pick([undefined, undefined, keyed.index]),
    }
  }
}

function filtered(all: Query<Row>, { filter, index }: Drawn): Query<Row> {
  return (index === undefined ? all : all.useIndex(index)).where(row => filter.build(row as never))
}

const ordered = (all: Query<Row>, drawn: Drawn): Query<Partial<Row>> =>
  drawn.order
    .reduce((query, [name, direction]) => query.orderBy(name, direction), filtered(all, drawn))
    .select(...drawn.fields)

/** All matching rows, without the limit. */
const scanned = (rows: readonly Row[], { filter, order, fields }: Drawn): Partial<Row>[] =>
  rows
    .filter(row => filter.test(row) === true)
    .sort((left, right) =>
      order.reduce(
        (sign, [name, direction]) => sign || compare(left[name], right[name]) * (direction === 'asc' ? 1 : -1),
        0,
      ),
    )
    .map(row => Object.fromEntries(fields.map(name => [name, row[name]])))

const limited = <Result>(query: Query<Result>, { limit }: Drawn): Promise<Result[]> =>
  (limit < Infinity ? query.limit(limit) : query).toArray()

const textOf = ({ filter, ...rest }: Drawn): string =>
  `--seed=${seed}: ${filter.text} ${inspect(rest, { breakLength: Infinity, compact: true })}`

const cluster = await startCluster({ stores: 1 })
const observed = new ObservedQueries(cluster)
const { client } = observed
t.teardown(async () => {
  client.close()
  await cluster.close()
})
const table = await openTable(client, definition)
const data = new Picker(seed, 'rows')
const stored = range(0, 360).map(at => rowOf(data, at))
await client.transact(txn => table.insert(txn, stored))
const regions = new Regions(cluster)
const keys = await regions.tableKeys(client)
for (let at = 100 + data.below(100); at < keys.length; at += 290) await regions.split(keys[at]!)
// A scan that meets a lock starts again.
await table.check()

void t.test('a query that fits a key reads only its rows, and with a limit hardly more than those', async t => {
  const draws = new Draws(new Picker(seed, 'keyed'), stored)
  const faults: string[] = []
  let before = await observed.rowsRead()
  let saved = 0
  for (let round = 0; round < rounds(80, 1_000); round++) {
    const drawn = draws.keyed()
    const query = ordered(table.query(), drawn)
    const matching = scanned(stored, drawn)
    const wanted = matching.slice(0, drawn.limit)
    const { keyReads } = observed
    if (!isDeepStrictEqual(await limited(query, drawn), wanted)) faults.push(`wrong rows: ${textOf(drawn)}`)
    const read = (await observed.rowsRead()) - before
    before += read
    // An index entry and its row are two reads, and a single row takes a read even if it is absent.
    const readsPerRow = drawn.fields === names && drawn.index !== 'primary' ? 2 : 1
    const readMax = Math.min(readsPerRow * Math.max(1, matching.length), 3 * wanted.length + 64)
    // Direct reads are counted by request. If a region starts at a unique entry, its scan takes one for the previous region too.
    const emptyPages = Number(drawn.index === 'byCode' && observed.keyReads > keyReads)
    if (read - emptyPages > readMax) faults.push(`${read} rows read, not ${readMax}: ${textOf(drawn)}`)
    if (matching.length > 3 * wanted.length + 64) saved++
  }
  t.strictSame(faults.slice(0, 3), [])
  t.ok(saved >= 3, `in ${saved} queries, the limit has to end the scan`)
})

void t.test("any query has the rows, pages and extremes of a scan, also with a transaction's own rows", async t => {
  const random = new Picker(seed, 'any')
  const txn = client.begin()
  t.teardown(() => txn.rollback())
  const written = range(0, 400).flatMap(at => (at % 11 === 0 ? [rowOf(random, at)] : []))
  const deleted = stored.filter((_, at) => at % 11 === 5)
  await table.upsert(txn, written)
  for (const row of deleted) await table.delete(txn, row)
  const changed = [...written, ...stored.filter((_, at) => at % 11 !== 0 && at % 11 !== 5)]
  const faults: string[] = []
  for (let round = 0; round < rounds(50, 1_000); round++) {
    const [all, rows] = round % 2 === 0 ? [table.query(), stored] : [table.query(txn), changed]
    const drawn = new Draws(random, rows).any()
    const query = ordered(all, drawn)
    const matching = scanned(rows, drawn)
    const size = Math.min(drawn.limit, 100)
    // A page must select what its cursor holds.
    const paged = { ...drawn, fields: [...new Set([...drawn.fields, ...drawn.order.map(([name]) => name)])] }
    const first = await ordered(all, paged).page(size)
    const second = first.next === undefined ? undefined : await ordered(all, paged).page(size, { after: first.next })
    const [name] = drawn.order[0]!
    const values = scanned(rows, { ...drawn, fields: [name], order: [[name, 'asc']] }).flatMap(row => row[name] ?? [])
    const extremes = filtered(all, drawn).aggregate(row => ({ min: row[name].min(), max: row[name].max() }))
    const checks = {
      rows: [await limited(query, drawn), matching.slice(0, drawn.limit)],
      pages: [[...first.rows, ...(second?.rows ?? [])], scanned(rows, paged).slice(0, 2 * size)],
      count: [await filtered(all, drawn).count(), matching.length],
      end: [second?.next === undefined, matching.length <= 2 * size],
      extremes: [await extremes.first(), { min: values[0] ?? null, max: values.at(-1) ?? null }],
    }
    for (const [check, [found, wanted]] of Object.entries(checks))
      if (!isDeepStrictEqual(found, wanted)) faults.push(`wrong ${check} in round ${round}: ${textOf(drawn)}`)
  }
  t.strictSame(faults.slice(0, 3), [])
})
