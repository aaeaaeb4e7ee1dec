import assert from 'node:assert/strict'
import { readFileSync } from 'node:fs'
import { setTimeout as sleep } from 'node:timers/promises'
import { parseArgs } from 'node:util'
import { connectSql, scalar, Testbed } from '../kit.js'
import type { Check } from '../main.js'

/** @returns how often each message was logged at one of the levels */
function countMessages(log: string, levels: string): Map<string, number> {
  const counts = new Map<string, number>()
  for (const [, message = ''] of log.matchAll(
    new RegExp(`^\\[[^\\]]+\\] (\\[(?:${levels})\\] \\[[^\\]]+\\] \\[[^\\]]{0,120})`, 'gm'),
  )) {
    counts.set(message, (counts.get(message) ?? 0) + 1)
  }
  return counts
}

export const check: Check = {
  about: 'TiDB boots on a default cluster and repeats no error while idle [--idle-seconds 300]',
  isDefault: true,
  run: args =>
    Testbed.run(async testbed => {
      const idleSeconds = Number(
        parseArgs({ args, options: { 'idle-seconds': { type: 'string' } } }).values['idle-seconds'] ?? 300,
      )
      await testbed.startCluster()
      const startedMs = performance.now()
      const tidb = await testbed.startTidb()
      const sql = await connectSql(tidb)
      assert.equal(await scalar(sql, 'select count(*) from mysql.user where user = "root"'), '1')
      console.log(
        `# TiDB answered its first query ${((performance.now() - startedMs) / 1_000).toFixed(1)} s after its start`,
      )
      await sleep(idleSeconds * 1_000)
      const log = readFileSync(tidb.logFile, 'utf8')
      for (const [message, count] of countMessages(log, 'WARN|ERROR|FATAL')) console.log(`# ${count} × ${message}`)
      assert.deepEqual(
        [...countMessages(log, 'ERROR|FATAL')].filter(([, count]) => count > 1),
        [],
      )
      await sql.end()
    }),
}
