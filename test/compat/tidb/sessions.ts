import { connectSql, type Sql } from './kit.js'

const sessionCount = 8

/**
 * Shares the items out among several sessions, because a single one spends most of its time waiting.
 * @param prepare  runs once for each session, and returns what handles an item
 */
export async function inSessions<Item>(
  tidb: { port: number },
  items: readonly Item[],
  prepare: (sql: Sql, session: number) => Promise<(item: Item, at: number) => Promise<void>>,
): Promise<void> {
  const queue = items.entries()
  await Promise.all(
    Array.from({ length: sessionCount }, async (_, session) => {
      const sql = await connectSql(tidb)
      try {
        const handle = await prepare(sql, session)
        for (const [at, item] of queue) await handle(item, at)
      } finally {
        sql.destroy()
      }
    }),
  )
}
