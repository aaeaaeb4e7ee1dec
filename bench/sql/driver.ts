import { BenchError } from '../harness/figures.js'
import type { Cell, Driver } from '../harness/subject.js'
import { openSql } from '../systems/sql-query.js'
import { runLoad } from '../workloads/load.js'
import { Rng } from '../workloads/rng.js'
import { findStatement, type Case, type Session } from './statements.js'

export const statementClient = 'mysql2'
export const baselineClient = 'baseline'

/** Runs a statement or its baseline in a closed loop. The connections and their prepared statements last for all rounds. */
export function statementDriver(port: number, client: typeof statementClient | typeof baselineClient): Driver {
  const idle: Session[] = []
  const caseOf = ({ work }: Cell): Case | undefined =>
    client === baselineClient ? findStatement(work.name)?.baseline : findStatement(work.name)
  return {
    client,
    runs: cell => caseOf(cell) !== undefined,
    prepare: async (cell, { signal, seed, records }) => {
      try {
        while (idle.length < cell.inFlight) idle.push(await openSession(port, signal))
        await caseOf(cell)!.reset?.(idle[0]!, { rng: new Rng(seed), records })
      } catch (error) {
        throw new BenchError((error as Error).message)
      }
    },
    run: (cell, { seconds, signal, seed, records }) => {
      const context = { rng: new Rng(seed), records }
      const run = async (): Promise<void> => {
        const session = idle.pop()!
        await caseOf(cell)!
          .run(session, context)
          .finally(() => idle.push(session))
      }
      return runLoad(run, { seconds, inFlight: cell.inFlight, signal })
    },
  }
}

/** The connection closes when TiDB exits. */
async function openSession(port: number, signal: AbortSignal): Promise<Session> {
  const sql = await openSql(port, signal, 'test')
  // mysql2 sends a plain number as a double, for which TiDB does not cache the plan.
  const { TypedParameter } = await import('mysql2/promise')
  return {
    run: async (statement, ...values) => {
      const [result] = await sql.execute(
        statement,
        values.map(value => TypedParameter.BIGINT(value)),
      )
      return Array.isArray(result) ? result.length : result.affectedRows
    },
  }
}
