/** Draws queries whose result does not depend on the plan, and the session variables with which they run. */
import type { SimRandom } from '../../../../src/sim/random.js'
import { drawRange, type Table } from './tables.js'

export interface Query {
  /** Its columns are named c0, c1 and so on. */
  readonly text: string
  /**
   * The same query for unistore, whose backward scans ignore their timestamp and return the newest rows. TiDB pushes neither an order
   * nor an aggregate past a LIMIT, so here it scans forwards and does the rest itself.
   */
  readonly reference: string
  readonly width: number
  /** Whether the order of the rows is defined. */
  readonly isOrdered: boolean
}

function drawCondition(random: SimRandom, table: Table): string {
  const between = (): string => `id between ${drawRange(random, table).join(' and ')}`
  const list = (): string =>
    Array.from({ length: random.pick([2, 5, 30])! }, () => random.below(table.span + 2)).join(', ')
  return random.pick([
    between,
    () => `id ${random.pick(['>', '>=', '<', '<='])} ${random.below(table.span)}`,
    () => `(${between()} or ${between()} or id = ${random.below(table.span)})`,
    () => `id in (${list()})`,
    () => `k ${random.pick(['=', '<', '>='])} ${random.below(20)}`,
    () => `s ${random.pick(['<', '>='])} 's${random.below(97)}'`,
    () => `d > ${random.below(100) - 50}`,
    () => `${random.pick([...table.columns, 'body'])} is ${random.pick(['', 'not '])}null`,
    () => `length(body) ${random.pick(['<', '>'])} ${random.pick([1, 100, 100_000])}`,
  ])!()
}

const some = (random: SimRandom, choices: readonly string[]): string[] =>
  random.shuffled(choices).slice(0, 1 + random.below(3))

export function drawQuery(random: SimRandom, table: Table): Query {
  const { name, columns, indexes } = table
  const index = random.chance(0.5) ? random.pick(indexes) : undefined
  const conditions = Array.from({ length: random.pick([0, 0, 1, 1, 2])! }, () => drawCondition(random, table))
  const where = conditions.length > 0 ? ` where ${conditions.join(' and ')}` : ''
  const query = (hint: string, fields: readonly string[], rest: string, isOrdered = false): Query => {
    const list = fields.map((field, at) => `${field} c${at}`).join(', ')
    return {
      text: `select ${hint}${list} from ${name} use index (${index ?? ''})${where}${rest}`,
      reference: `select ${list} from (select * from ${name} use index ()${where} limit 1000000) ${name}${rest}`,
      width: fields.length,
      isOrdered,
    }
  }
  if (random.chance(0.4)) {
    const hint = random.pick(['', '/*+ hash_agg() agg_to_cop() */ ', '/*+ stream_agg() agg_to_cop() */ '])!
    const ofBody = ['count(body)', 'sum(length(body))', 'bit_xor(crc32(body))']
    const fields = some(random, [...ofBody, 'count(*)', 'sum(id)', 'sum(d)', ...columns.map(one => `max(${one})`)])
    const group = random.chance(0.4) ? random.pick(columns) : undefined
    return group === undefined ? query(hint, fields, '') : query(hint, [group, ...fields], ` group by ${group}`)
  }
  const fields = ['id', ...some(random, [...columns, 'body', 'length(body)', 'crc32(body)'])]
  if (random.chance(0.3)) return query('', fields, '')
  // The order of the chosen index or of the primary key makes the store scan in that direction. Another order makes it sort.
  const natural = index?.split('_') ?? (table.key === 'common' ? ['s'] : [])
  const keys = new Set([...(random.chance(0.8) ? natural : [random.pick(columns)!]), 'id'])
  const direction = random.pick(['', ' desc'])!
  const limit = random.chance(0.4) ? ` limit ${1 + random.below(random.pick([3, table.span])!)}` : ''
  return query('', fields, ` order by ${[...keys].map(key => key + direction).join(', ')}${limit}`, true)
}

/** @returns a SET statement */
export function drawVariables(random: SimRandom, { span }: Table, isPaged: boolean): string {
  // Each page is a request, so a large table gets larger pages.
  const pageRows = Math.max(random.pick([1, 2, 7, 128])!, Math.ceil(span / 100))
  const variables = {
    tidb_enable_paging: Number(isPaged),
    tidb_min_paging_size: pageRows,
    tidb_max_paging_size: random.pick([4 * pageRows, 50_000])!,
    tidb_enable_chunk_rpc: Number(random.chance(0.75)),
    tidb_store_batch_size: random.pick([0, 4])!,
  }
  return `set ${Object.entries(variables)
    .map(([name, value]) => `${name} = ${value}`)
    .join(', ')}`
}
