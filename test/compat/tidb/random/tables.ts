/** Draws tables, and the statements that write them. A statement is short, because it computes its rows from the table `numbers`. */
import type { SimRandom } from '../../../../src/sim/random.js'

/** `numbers` has the column `i`, from 0 to one less than this. */
export const numberCount = 4_096

export interface Table {
  readonly name: string
  /** `id` is unique with each of them. */
  readonly key: 'integer' | 'common' | 'nonclustered'
  /** Most ids are below this. */
  readonly span: number
  readonly partitions: number
  /** Besides `id` and `body`. */
  readonly columns: readonly string[]
  /** Index names are the column names, joined by `_`. */
  readonly indexes: readonly string[]
}

export const indexChoices = ['k', 's', 'd_k', 't', 'k_id'] as const
export const indexText = (name: string): string =>
  `${name.endsWith('id') ? 'unique ' : ''}index ${name} (${name.replaceAll('_', ', ')})`

export const drawTable = (random: SimRandom, name: string): Table => ({
  name,
  key: random.pick(['integer', 'integer', 'integer', 'common', 'nonclustered'] as const)!,
  span: random.pick([8, 8, 40, 300, 1_100, 2_500])!,
  partitions: random.chance(0.12) ? 2 : 0,
  columns: ['k', 's', 'd', 't'],
  indexes: indexChoices.filter(() => random.chance(0.2)),
})

export function createText(random: SimRandom, { name, key, partitions, indexes }: Table): string {
  const primary = { integer: '(id) clustered', common: '(s, id) clustered', nonclustered: '(id) nonclustered' }[key]
  const parts = [
    `id bigint, k int, s varchar(40) collate ${random.pick(['utf8mb4_bin', 'utf8mb4_general_ci'])}`,
    `d decimal(12, 2), t datetime, body longblob, primary key ${primary}`,
    ...indexes.map(indexText),
  ]
  return `create table ${name} (${parts.join(', ')})${partitions > 0 ? ` partition by hash (id) partitions ${partitions}` : ''}`
}

/** Has at least two ids, because TiDB locks the key of a point look-up even if a filter then drops the row. */
export function drawRange(random: SimRandom, { span }: Table): [low: number, high: number] {
  const low = random.below(span)
  return [low, low + 1 + random.below(random.pick([2, 10, span])!)]
}

/** Values of a byte count on each side of the limits of a short value, a batch and a response. */
const largeSizes = [250, 9_000, 70_000, 400_000, 1_100_000, 1_100_000, 3_200_000]
/** For the large values of one statement. */
const largeBytesMax = 4 << 20

/** NULL, empty or small for most rows, and perhaps large for a few neighbours. */
function drawBody(random: SimRandom, id: string, [low, high]: readonly [number, number]): string {
  const small = `if(${id} % 11 = ${random.below(11)}, null, repeat(md5(${id}), ${id} % ${random.pick([1, 3, 12])}))`
  if (random.chance(high - low < 50 ? 0.4 : 0.7)) return small
  const bytes = random.pick(largeSizes)!
  const first = low + random.below(high - low + 1)
  const last = first + random.below(Math.min(6, Math.floor(largeBytesMax / bytes)))
  // TiDB evaluates both branches of an IF for every row, so the condition is part of the count.
  return `concat(${small}, repeat('${random.pick(['a', 'b', 'c'])}', ${bytes} * (${id} between ${first} and ${last})))`
}

/** @param filter  returns a further condition on the id */
export function drawInsert(
  random: SimRandom,
  table: Table,
  [low, high]: readonly [number, number],
  filter: (id: string) => string = () => '',
): string {
  const nullable = (value: string): string => `if(i % 13 = 5, null, ${value})`
  const s = "concat('s', i * 31 % 97, repeat('x', i % 20))"
  const values = [
    nullable(`(i * ${1 + random.below(9)}) % ${random.pick([3, 20, 500])}`),
    table.key === 'common' ? s : nullable(s),
    nullable(`(i * ${1 + random.below(999)} % 10007 - 5000) / 100`),
    nullable(`'2020-01-01' + interval i * ${1 + random.below(99)} minute`),
    drawBody(random, 'i', [low, high]),
  ]
  const gaps = random.chance(0.3) ? ` and i % ${2 + random.below(5)} > 0` : ''
  return (
    `${random.pick(['replace', 'insert ignore'])} into ${table.name} (id, k, s, d, t, body) ` +
    `select i, ${values.join(', ')} from numbers where i between ${low} and ${high}${gaps}${filter('i')}`
  )
}

export function drawWrite(random: SimRandom, table: Table, filter: (id: string) => string): string {
  const range = drawRange(random, table)
  const where = `where id between ${range[0]} and ${range[1]}${filter('id')}`
  return random.pick([
    () => drawInsert(random, table, range, filter),
    () => `update ${table.name} set k = ifnull(k, 0) + 1, d = -d ${where}`,
    () => `update ${table.name} set body = ${drawBody(random, 'id', range)} ${where}`,
    () => `delete from ${table.name} ${where}`,
  ])!()
}

export function drawSplit(random: SimRandom, table: Table): string {
  const { name, key, indexes, span } = table
  const index = indexes.find(one => one.startsWith('k'))
  if (index !== undefined && random.chance(0.4)) return `split table ${name} index ${index} by (${random.below(20)})`
  return `split table ${name} by (${key === 'common' ? `'s${random.below(97)}', ` : ''}${random.below(span)})`
}
