/** The table and the queries of `karst bench coprocessor`, for karst and in SQL. */
import { count, type Query, type QueryRows, type RowOf } from '../../src/client/table/index.js'

export const definition = {
  name: 'sales',
  columns: {
    id: 'integer',
    shop: 'integer',
    customer: 'integer',
    day: 'integer',
    quantity: 'integer',
    amount: 'double',
    note: 'text',
  },
  primaryKey: ['id'],
  indexes: { byDay: { columns: ['day', 'amount'] } },
} as const
export type Sale = RowOf<typeof definition.columns>

const days = 1_000

/** Amounts are multiples of a quarter, so their sums are exact in any order and the systems' results can be compared. */
export const saleOf = (id: number): Sale => ({
  id,
  shop: ((id * 7_919) % 10_007) % 10,
  customer: (id * 7_919) % 100_000,
  day: ((id * 104_729) % 1_000_003) % days,
  quantity: ((id * 31_337) % 99_991) % 100,
  amount: (((id * 48_271) % 2_147_483_647) % 1_000_003) / 4,
  note: `note ${id}`,
})

export const loadSql = (rows: number): string => `
  create table sales (id bigint primary key, shop bigint not null, customer bigint not null, day bigint not null, quantity bigint not null,
    amount float8 not null, note text not null);
  insert into sales select id, id * 7919 % 10007 % 10, id * 7919 % 100000, id * 104729 % 1000003 % ${days}, id * 31337 % 99991 % 100,
    (id * 48271 % 2147483647 % 1000003)::float8 / 4, 'note ' || id from generate_series(0::bigint, ${rows - 1}) id;
  create index by_day on sales (day, amount);
  vacuum (freeze, analyze) sales;
  checkpoint;`

/** Each takes the number of the run, from which it derives its constants. */
export interface Work {
  readonly name: string
  readonly query: (sales: Query<Sale>, run: number) => QueryRows<Readonly<Record<string, number | null>>>
  readonly sql: (run: number) => string
}

/** The filter keeps about half of the rows. */
const quantityOf = (run: number): number => 40 + (run % 20)
const firstDayOf = (run: number): number => (run * 37) % (days - 100)

export const filterSum: Work = {
  name: 'filter + sum',
  query: (sales, run) =>
    sales.where(row => row.quantity.lt(quantityOf(run))).aggregate(row => ({ total: row.amount.sum() })),
  sql: run => `select sum(amount) from sales where quantity < ${quantityOf(run)}`,
}

const grouped = (name: string, key: 'shop' | 'customer'): Work => ({
  name,
  query: sales => sales.groupBy(key).aggregate(row => ({ sales: count(), total: row.amount.sum() })),
  sql: () => `select ${key}, count(*), sum(amount) from sales group by ${key}`,
})

export const works: readonly Work[] = [
  filterSum,
  {
    name: 'count',
    query: sales => sales.aggregate(() => ({ sales: count() })),
    sql: () => 'select count(*) from sales',
  },
  grouped('group by 10', 'shop'),
  grouped('group by 100,000', 'customer'),
  {
    name: 'top-n',
    query: sales => sales.select('id', 'amount').orderBy('amount', 'desc').orderBy('id').limit(100),
    sql: () => 'select id, amount from sales order by amount desc, id limit 100',
  },
  {
    name: 'index range',
    query: (sales, run) =>
      sales
        .where(row => row.day.between(firstDayOf(run), firstDayOf(run) + 99))
        .aggregate(row => ({ sales: count(), total: row.amount.sum() })),
    sql: run =>
      `select count(*), sum(amount) from sales where day between ${firstDayOf(run)} and ${firstDayOf(run) + 99}`,
  },
]
