/**
 * Draws a plan from a seed. Each seed has its own sizes, its own mix of steps and a few queries that it repeats, so that rare
 * combinations are common in some seed, and caches are read again after the data has changed.
 */
import { SimRandom } from '../../../src/sim/random.js'
import {
  allColumns,
  keyFronts,
  kindCount,
  queryFronts,
  type Column,
  type Contents,
  type Front,
  type Plan,
  type Query,
  type Range,
  type Read,
  type Setup,
  type Step,
  type TableShape,
  type View,
  type Write,
} from './plan.js'
import { idOf, nameOf } from './rows.js'

/** This many consecutive seeds have the same setup, so that they can share a store. */
export const seedsPerSetup = 20

const kib = 1 << 10
const mib = 1 << 20
/** A plan ends early when its steps have moved about this many bytes. A row counts as `rowCost` more than its size. */
const costMax = 120 * mib
const rowCost = 5_000

/** The most rows of a table, and the bounds of their sizes. */
const volumes = {
  few: { rowsMax: 24, bytesMin: 1, bytesMax: 20 * kib },
  some: { rowsMax: 300, bytesMin: 1, bytesMax: 2 * kib },
  many: { rowsMax: 6_000, bytesMin: 1, bytesMax: 100 },
  wide: { rowsMax: 200, bytesMin: 2 * kib, bytesMax: 64 * kib },
  huge: { rowsMax: 12, bytesMin: 128 * kib, bytesMax: 5 * mib },
}
type Volume = typeof volumes.few

/** The settings that turn a cache off. */
const cachesOff: readonly Setup['settings'][] = [
  { 'coprocessor.column-cache-capacity': 0 },
  { 'coprocessor.plan-cache': false },
  { 'storage.row-cache': false },
  { 'storage.newest-versions-cache': false },
  { 'storage.live-locks-cache': false },
  { 'storage.empty-ranges-cache': false },
  { 'storage.direct-scans': false },
]

export function planOf(seed: number): Plan {
  return new Generator(new SimRandom(seed, 'reads'), setupOf(Math.floor(seed / seedsPerSetup))).plan()
}

function setupOf(group: number): Setup {
  const random = new SimRandom(group, 'setup')
  const settings = {
    'coprocessor.workers': random.pick([1, 1, 2]),
    ...(random.chance(0.2) && { 'coprocessor.column-cache-capacity': '1MiB' }),
    ...(random.chance(0.2) && { 'storage.block-cache.capacity': '1MiB' }),
  }
  if (random.chance(0.25)) for (const off of cachesOff) if (random.chance(0.5)) Object.assign(settings, off)
  if (random.chance(0.3)) return { limits: null, scale: 1, settings }
  return { limits: group, scale: random.pick([1, 16, 256])!, settings }
}

type Choice = readonly [weight: number, draw: () => readonly Step[]]

class Generator {
  readonly #random: SimRandom
  readonly #view: View
  readonly #tables: readonly TableShape[]
  /** The sizes of bodies that the seed uses. */
  readonly #sizes: readonly number[]
  readonly #queries: readonly Query[]
  readonly #fronts: readonly Front[]
  #salt = 0
  #cost = 0

  constructor(
    random: SimRandom,
    readonly setup: Setup,
  ) {
    this.#random = random
    this.#view = this.#pick<View>(['v1', 'v1', 'v1', 'unprefixed', 0, 0, 0, 7])
    const { rowsMax, bytesMin, bytesMax } = this.#volume()
    this.#sizes = [
      // A commit record holds values of up to 255 bytes after an ingest, and up to 1,024 after a transaction.
      this.#pick([0, 1, 20, 230, 1_000].filter(size => size <= bytesMax)),
      this.#magnitude(bytesMin, bytesMax),
      this.#magnitude(bytesMin, bytesMax),
    ]
    this.#tables = this.#times(rowsMax > 1_000 ? 1 : this.#pick([1, 1, 2]), () => this.#table(rowsMax))
    this.#queries = this.#times(this.#pick([2, 3, 5]), () => this.#query())
    const fronts = [...queryFronts, ...queryFronts, ...queryFronts, ...keyFronts]
    this.#fronts = fronts.filter(front => typeof this.#view === 'number' || /^(tipb|grpc)/.test(front))
  }

  plan(): Plan {
    const steps: Step[] = this.#tables.flatMap(({ rowCount }, table) => {
      const rows = { table, rows: [0, rowCount], every: this.#pick([1, 1, 1, 2]) } as const
      const change = this.#contents(rowCount)
      return this.#random.chance(0.2)
        ? { op: 'ingest', ...rows, change, ago: 0 }
        : { op: 'write', ...rows, change, how: 'commit', times: 1 }
    })
    const choices = this.#choices()
    const total = choices.reduce((sum, [weight]) => sum + weight, 0)
    for (const length = this.#pick([12, 20, 36]); steps.length < length && this.#cost < costMax;) {
      let rest = this.#random.below(total)
      steps.push(...choices.find(([weight]) => (rest -= weight) < 0)![1]())
    }
    return { setup: this.setup, view: this.#view, tables: this.#tables, steps: [...steps, ...this.#reads()] }
  }

  /** The usual limits take many or large rows to reach. */
  #volume(): Volume {
    const { few, some, many, wide, huge } = volumes
    if (this.setup.limits === null) return this.#pick([few, few, some, many, wide, wide, huge, huge, huge, huge])
    return this.#pick(
      this.setup.scale === 1 && this.#random.chance(0.15) ? [many, wide, huge, huge] : [few, few, few, some],
    )
  }

  #table(rowsMax: number): TableShape {
    return {
      primaryKey: this.#pick<TableShape['primaryKey']>([['id'], ['id'], ['id'], ['name'], ['name', 'id']]),
      firstId: this.#pick([1, -5, 250, 2 ** 32 - 7]),
      idStep: this.#pick([1, 1, 1, 2, 1_000]),
      rowCount: this.#magnitude(rowsMax / 4, rowsMax),
      isIndexed: this.#random.chance(0.4),
    }
  }

  #choices(): Choice[] {
    const table = (): number => this.#random.below(this.#tables.length)
    return [
      [12, () => this.#reads()],
      [this.#pick([4, 10]), () => [this.#write(table(), this.#pick(['commit', 'one-phase']))]],
      [this.#weight(1), () => [this.#write(table(), 'rollback')]],
      [this.#weight(1), () => [this.#chain(table())]],
      [
        this.#weight(2),
        () => [
          this.#write(
            table(),
            this.#pick(['prewrite', 'prewrite', 'commit-primary', 'commit-primary', 'pessimistic-lock']),
          ),
        ],
      ],
      [2, () => [{ op: 'settle', commits: this.#random.chance(0.6) }]],
      [this.#weight(1), () => [this.#ingest(table())]],
      [this.#weight(1), () => [this.#split(table())]],
      [this.#pick([0, 0, 0, 1]), () => [{ op: 'merge', table: table() }]],
      [this.#pick([0, 0, 1]), () => [this.#destroy(table())]],
      [this.#weight(1), () => [{ op: 'flush' }]],
      [this.#weight(1), () => this.#compaction(table())],
      [this.#pick([0, 0, 4]), () => this.#rawSteps()],
    ]
  }

  #write(table: number, how: Write['how']): Write {
    const rows = this.#range(this.#tables[table]!.rowCount)
    const kind = this.#pick(['put', 'put', 'put', 'put', 'delete', 'delete', 'lock'] as const)
    const change = kind === 'put' ? this.#contents(rows[1] - rows[0]) : kind
    return { op: 'write', table, rows, every: this.#pick([1, 1, 2, 7]), change, how, times: 1 }
  }

  /** More versions, Lock records or Rollback records than a scan steps over before it seeks. */
  #chain(table: number): Write {
    const { rowCount } = this.#tables[table]!
    const from = this.#random.below(rowCount)
    const times = this.#magnitude(3, 20)
    const change = this.#random.chance(0.25) ? 'lock' : { ...this.#contents(0), sizes: [this.#pick([10, 1_100])] }
    this.#salt += times
    const how = this.#pick(['one-phase', 'one-phase', 'one-phase', 'rollback'] as const)
    return {
      op: 'write',
      table,
      rows: [from, Math.min(rowCount, from + this.#pick([1, 3]))],
      every: 1,
      change,
      how,
      times,
    }
  }

  #ingest(table: number): Step {
    const { rows, every, change } = this.#write(table, 'commit')
    return { op: 'ingest', table, rows, every, change: change === 'lock' ? 'delete' : change, ago: this.#ago() }
  }

  #split(table: number): Step {
    const { isIndexed, rowCount } = this.#tables[table]!
    const inIndex = isIndexed && this.#random.chance(0.3)
    return {
      op: 'split',
      table,
      inIndex,
      at: this.#random.below(inIndex ? kindCount : rowCount),
      isBehind: this.#random.chance(0.2),
    }
  }

  #destroy(table: number): Step {
    return { op: 'destroy', table, rows: this.#range(this.#tables[table]!.rowCount) }
  }

  #compaction(table: number): Step[] {
    const compact = { op: 'compact', table, waits: this.#random.chance(0.6) } as const
    this.#spend(this.#tables[table]!.rowCount)
    return this.#random.chance(0.7) ? [{ op: 'gc', ago: this.#ago() }, compact] : [compact]
  }

  #rawSteps(): Step[] {
    const keyCount = 8
    const keys = this.#range(keyCount)
    const change: Step = this.#random.chance(0.7)
      ? { op: 'raw-put', keys, contents: this.#contents(keys[1] - keys[0]) }
      : { op: 'raw-delete', keys, asRange: this.#random.chance(0.5) }
    this.#spend(keyCount)
    return [
      change,
      { op: 'raw-read', keys: [0, keyCount], how: this.#pick(['get', 'get', 'batch-get', 'scan', 'reverse-scan']) },
    ]
  }

  #contents(rows: number): Contents {
    // A write costs several times as much as a read.
    this.#spend(2 * rows)
    const sizes = this.#random.chance(0.6) ? this.#sizes : [this.#pick(this.#sizes)]
    return { salt: ++this.#salt, sizes, format: this.#pick([1, 2, 2, 2]) }
  }

  #query(): Query {
    const table = this.#random.below(this.#tables.length)
    const shape = this.#tables[table]!
    const usesIndex = shape.isIndexed && this.#random.chance(0.4)
    // Only a typed table looks up the rows of index entries.
    const isCovered = usesIndex && (typeof this.#view !== 'number' || this.#random.chance(0.5))
    const available: readonly Column[] = isCovered ? ['kind', ...shape.primaryKey] : allColumns
    const some = available.filter(() => this.#random.chance(0.6))
    const columns = some.length > 0 ? some : available
    const result = this.#pick(['rows', 'rows', 'rows', 'top', 'aggregate', 'aggregate', 'groups'] as const)
    const hasLimit = result === 'top' || (result === 'rows' && this.#random.chance(0.25))
    const limit = hasLimit ? this.#magnitude(1, shape.rowCount) : undefined
    return {
      table,
      usesIndex,
      ranges: this.#ranges(shape, usesIndex),
      columns,
      filter: this.#filter(shape, columns),
      result,
      limit,
    }
  }

  #filter(shape: TableShape, columns: readonly Column[]): Query['filter'] {
    const number = this.#random.below(shape.rowCount)
    const values = { id: idOf(shape, number), name: nameOf(shape, number), kind: number % kindCount, body: 'm' }
    const column = this.#pick(columns)
    if (column === 'price' || column === 'wide' || this.#random.chance(0.5)) return undefined
    return { column, op: this.#pick(['lt', 'gte']), value: values[column] }
  }

  #ranges({ rowCount }: TableShape, usesIndex: boolean): Range[] | undefined {
    const bound = usesIndex ? kindCount : rowCount
    const kind = this.#pick(['all', 'all', 'all', 'one', 'one', 'points', 'mixed'] as const)
    if (kind === 'all') return undefined
    if (kind === 'one') return [this.#range(bound)]
    const count = this.#magnitude(1, Math.min(bound, 600))
    const starts = [...new Set(this.#times(count, () => this.#random.below(bound)))].sort((left, right) => left - right)
    return starts.slice(0, kind === 'points' ? count : 24).map((from, at) => {
      const gap = (starts[at + 1] ?? bound) - from
      return [from, from + (kind === 'points' ? 1 : this.#pick([1, gap, 1 + this.#random.below(gap)]))]
    })
  }

  /** One query several times. Each run changes some of the front, the timestamp, the direction, the pages and the ranges. */
  #reads(): Read[] {
    let read = this.#read(this.#pick(this.#queries))
    return this.#times(this.#pick([2, 3, 4]), () => {
      const { query } = read
      const shape = this.#tables[query.table]!
      const other = this.#read(
        this.#random.chance(0.2) ? { ...query, ranges: this.#ranges(shape, query.usesIndex) } : query,
      )
      if (this.#random.chance(0.6))
        read = { ...other, descending: this.#random.chance(0.7) ? read.descending : other.descending }
      this.#spend(read.copies * this.#rowsIn(read.query))
      return read
    })
  }

  #read(query: Query): Read {
    const { usesIndex, columns, table, ranges = [] } = query
    const isCovered = columns.every(
      column => column === 'kind' || this.#tables[table]!.primaryKey.some(one => one === column),
    )
    const isUsable = (front: Front): boolean => {
      if (front.endsWith('scan')) return ranges.length <= 24
      return !usesIndex || front === 'table' || (front.startsWith('tipb') && isCovered)
    }
    const rows = this.#rowsIn(query)
    return {
      op: 'read',
      front: this.#pick(this.#fronts.filter(isUsable)),
      query,
      ago: this.#ago(),
      descending: this.#random.chance(0.4),
      page: this.#random.chance(0.4) ? this.#magnitude(Math.ceil(rows / 12), rows) : 0,
      copies: this.#random.chance(0.08) ? this.#magnitude(2, rows * this.#rowBytes() < 200 * kib ? 20 : 2) : 1,
      overlaps: this.#random.chance(0.15),
      usesChunks: this.#random.chance(0.7),
      cachesResponses: this.#random.chance(0.3),
    }
  }

  #rowsIn({ table, usesIndex, ranges }: Query): number {
    if (usesIndex || ranges === undefined) return this.#tables[table]!.rowCount
    return ranges.reduce((rows, [from, to]) => rows + to - from, 0)
  }

  #rowBytes(): number {
    return rowCost + this.#sizes.reduce((sum, size) => sum + size) / this.#sizes.length
  }

  #spend(rows: number): void {
    this.#cost += rows * this.#rowBytes()
  }

  #ago(): number {
    return this.#random.chance(0.6) ? 0 : this.#magnitude(1, 60)
  }

  #range(bound: number): Range {
    const length = this.#magnitude(1, bound)
    const from = this.#random.below(bound - length + 1)
    return [from, from + length]
  }

  /** An integer from `least` to `most`. Each order of magnitude is equally likely. */
  #magnitude(least: number, most: number): number {
    return Math.floor(least * ((most + 1) / least) ** this.#random.float())
  }

  /** Some seeds have none of a kind of step, and some have many. */
  #weight(usual: number): number {
    return usual * this.#pick([0, 1, 1, 3])
  }

  #pick<const T>(items: readonly T[]): T {
    return this.#random.pick(items)!
  }

  #times<T>(count: number, draw: () => T): T[] {
    return Array.from({ length: count }, draw)
  }
}
