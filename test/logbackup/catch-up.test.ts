/** The log catches up with a region whose scan takes longer than any of its leaders lasts. */
import t from 'tap'
import { drawKnobs } from '../knobs.js'
import { scenario } from '../txn/watch/importer.js'
import { SimLog } from './kit.js'

const log = new SimLog()
scenario(
  'a scan of six seconds, and a new leader every second',
  async (t, one) => {
    const { c } = one
    await log.start(c)
    const expected = Object.fromEntries(Array.from({ length: 60 }, (_, at) => [`k${10 + at}`, `${at}`]))
    for (const { changes } of c.txns.values()) changes.configure({ scanBytesPerSecond: 10_000 })
    // The rows of a store that cannot flush are read again by the next leader.
    log.bucket.downUntilMs = Infinity
    await one.transfer('k', 'store-1')
    await one.client.transact(txn => {
      for (const [name, value] of Object.entries(expected)) txn.put(name, value)
    })
    const writtenTs = await one.now()
    await c.sleep(100)
    c.kill('store-1')
    log.bucket.downUntilMs = 0
    const moves = c.load(round => one.transfer('k', `store-${2 + (round % 2)}`), 1_000)
    await c.until('the checkpoint', () => log.checkpoint!.checkpointTs >= writtenTs, 60_000)
    t.ok((await moves()).rounds > 6)
    t.same(await log.rows(), expected)
    await one.client.transact(txn => txn.put('k10', 'later'))
    await log.catchUp(c)
    t.same(await log.rows(), { ...expected, k10: 'later' })
  },
  {
    logBackup: log.host,
    knobs: drawKnobs(t, { fixed: { 'txn.stream.page-rows': 1, 'logbackup.ended-spans': 'usual' } }),
  },
)
