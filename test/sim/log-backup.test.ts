import t from 'tap'
import { runLogBackupDrill } from '../../src/sim/log-backup/run.js'

t.test('restores of a continuous backup equal the history', async t => {
  const options = { seed: 3, untilMs: undefined, print: undefined, wallMs: () => 0 }
  const { failure, operations } = await runLogBackupDrill(options)
  t.equal(failure, undefined)
  t.ok(operations.ok > 0)
})
