/** Draws the steps of a seed. They depend on nothing but the seed. */
import { SimRandom } from '../../../../src/sim/random.js'
import { drawQuery, drawVariables, type Query } from './queries.js'
import {
  createText,
  drawInsert,
  drawRange,
  drawSplit,
  drawTable,
  drawWrite,
  indexChoices,
  indexText,
  type Table,
} from './tables.js'

/** `holder` keeps a pessimistic transaction open, and `writer` commits each statement. */
export type Writer = 'writer' | 'holder'

export interface Read {
  readonly kind: 'read'
  readonly query: Query
  /** The newest rows, the view of the open transaction, or the rows at a mark. */
  readonly view: 'now' | 'holder' | number
  /** The query runs once after each of these SET statements. */
  readonly variables: readonly string[]
  /** It also runs as INSERT … SELECT. */
  readonly isCopied: boolean
}

export type Step =
  | Read
  | { readonly kind: 'write'; readonly session: Writer; readonly text: string }
  /** Notes the current timestamp. */
  | { readonly kind: 'mark'; readonly mark: number }
  // The remaining steps change no row, and run only on karst.
  | { readonly kind: 'split'; readonly text: string }
  /** Prewrites deletes of the keys at these fractions of the seed's keys, for a transaction that never commits. */
  | { readonly kind: 'prewrite'; readonly fractions: readonly number[]; readonly isExpired: boolean }
  | { readonly kind: 'rollback' }
  /** Moves the GC safe point to a mark, and compacts. */
  | { readonly kind: 'gc'; readonly mark: number }

export interface Script {
  readonly tables: readonly string[]
  readonly steps: readonly Step[]
}

const changeCount = 9
const queryCount = 2

class ScriptMaker {
  readonly steps: Step[] = []
  readonly tables: Table[]
  readonly #random: SimRandom
  /** The marks that GC has not passed, oldest first, with the tables as they were defined then. */
  #marks: { readonly mark: number; readonly tables: readonly Table[] }[] = []
  readonly #earlier: { readonly table: Table; readonly query: Query }[] = []
  #isHolding = false

  constructor(seed: number) {
    const random = (this.#random = new SimRandom(seed, 'tidb-random'))
    this.tables = Array.from({ length: random.chance(0.25) ? 2 : 1 }, (_, at) => drawTable(random, `t${seed}_${at}`))
    for (const table of this.tables) this.#write('writer', createText(random, table))
    for (const table of this.tables)
      if (random.chance(0.95)) this.#write('writer', drawInsert(random, table, [0, table.span - 1]))
    this.#read()
    for (let count = 0; count < changeCount; count++) {
      if (random.chance(0.5)) this.#mark()
      this.#change(random.below(this.tables.length))
      this.#read()
    }
    this.#endTransaction()
  }

  #write(session: Writer, text: string): void {
    this.steps.push({ kind: 'write', session, text })
  }

  #mark(): void {
    const mark = this.steps.length
    this.steps.push({ kind: 'mark', mark })
    this.#marks.push({ mark, tables: [...this.tables] })
  }

  #endTransaction(): void {
    if (this.#isHolding) this.#write('holder', this.#random.pick(['commit', 'commit', 'rollback'])!)
    this.#isHolding = false
  }

  #change(at: number): void {
    const random = this.#random
    const table = this.tables[at]!
    const kind = random.float()
    // The open transaction has every third id to itself, so that no statement waits for a lock.
    if (kind < 0.4)
      this.#write(
        'writer',
        drawWrite(random, table, id => (this.#isHolding ? ` and ${id} % 3 > 0` : '')),
      )
    else if (kind < 0.58) this.#hold(table)
    else if (kind < 0.64 && this.#isHolding) this.#endTransaction()
    else if (kind < 0.76) this.steps.push({ kind: 'split', text: drawSplit(random, table) })
    else if (kind < 0.86) this.#readUnderLocks()
    else if (kind < 0.93) this.#collect()
    else this.tables[at] = this.#alter(table)
  }

  #hold(table: Table): void {
    const random = this.#random
    if (!this.#isHolding) this.#write('holder', 'begin pessimistic')
    this.#isHolding = true
    const locking = `select id from ${table.name} where id between ${drawRange(random, table).join(' and ')} and id % 3 = 0 for update`
    this.#write('holder', random.chance(0.3) ? locking : drawWrite(random, table, id => ` and ${id} % 3 = 0`))
  }

  #readUnderLocks(): void {
    const random = this.#random
    const fractions = Array.from({ length: 1 + random.below(4) }, () => random.below(100) / 100)
    this.steps.push({ kind: 'prewrite', fractions, isExpired: random.chance(0.3) })
    this.#read()
    this.steps.push({ kind: 'rollback' })
  }

  #collect(): void {
    this.#endTransaction()
    this.#mark()
    this.#marks = this.#marks.slice(this.#random.below(this.#marks.length))
    this.steps.push({ kind: 'gc', mark: this.#marks[0]!.mark })
  }

  #alter(table: Table): Table {
    // DDL waits for the transactions that use its table.
    this.#endTransaction()
    const { name, columns, indexes } = table
    const index = this.#random.pick(indexChoices.filter(one => !indexes.includes(one)))
    if (index !== undefined && this.#random.chance(0.8)) {
      this.#write('writer', `alter table ${name} add ${indexText(index)}`)
      return { ...table, indexes: [...indexes, index] }
    }
    const added = `added${columns.length}`
    this.#write('writer', `alter table ${name} add column ${added} int default ${this.#random.pick(['7', 'null'])}`)
    return { ...table, columns: [...columns, added] }
  }

  /** Half of the queries are earlier ones, which meet what the caches kept from before the last changes. */
  #read(): void {
    const random = this.#random
    for (let count = 0; count < queryCount; count++) {
      const mark = random.chance(0.3) ? random.pick(this.#marks) : undefined
      const view = mark?.mark ?? (this.#isHolding && random.chance(0.3) ? 'holder' : 'now')
      const table = random.pick(mark?.tables ?? this.tables)!
      const known = random.chance(0.5) ? random.pick(this.#earlier.filter(one => one.table === table)) : undefined
      const query = known?.query ?? drawQuery(random, table)
      if (known === undefined) this.#earlier.push({ table, query })
      const variables = random
        .shuffled([false, true, random.chance(0.5)])
        .map(isPaged => drawVariables(random, table, isPaged))
      this.steps.push({ kind: 'read', query, view, variables, isCopied: view === 'now' && random.chance(0.25) })
    }
  }
}

export function drawScript(seed: number): Script {
  const { tables, steps } = new ScriptMaker(seed)
  return { tables: tables.map(({ name }) => name), steps }
}
