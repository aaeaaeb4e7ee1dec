/** A restore without a time and a name takes the newest point, or fails. */
import t from 'tap'
import { nameOf } from '../../src/backup/catalog.js'
import { isNewestInLog } from '../../src/backup/points/default-point.js'
import { utf8 } from '../../src/common/encoding/bytes.js'
import { LogMaker } from './log-kit.js'
import { at, backUp, MemoryStorage } from './memory-location.js'

/** A log from second 1 to 20, with a base at 10. */
async function location() {
  const storage = new MemoryStorage()
  const log = new LogMaker('', '1', at(1), storage.objects)
  await backUp(storage, 10, log.name)
  return { storage, log, checkpoint: log.checkpoint(at(20)) }
}

t.test('the log has it, unless a backup is newer', async t => {
  const { storage } = await location()
  t.equal(await isNewestInLog(storage), true)
  storage.objects.set(`${nameOf(at(10))}/manifest.json`, utf8('damaged'))
  t.equal(await isNewestInLog(storage), true, 'an earlier base may serve')
  await backUp(storage, 30, null)
  t.equal(await isNewestInLog(storage), false)
  t.equal(await isNewestInLog(storage.without(/^log-/)), false)
  t.equal(await isNewestInLog(new MemoryStorage()), false)
})

t.test('a log that is lost or damaged is no reason to restore less', async t => {
  const { storage, log, checkpoint } = await location()
  const refusal = { code: 'FileMissing', message: /taken beside the log .* giving the backup's name/ }
  await t.rejects(isNewestInLog(storage.without(/^log-/)), refusal)
  storage.objects.set(checkpoint, utf8('damaged'))
  await t.rejects(isNewestInLog(storage), refusal)
  log.checkpoint(at(5), 2)
  t.equal(await isNewestInLog(storage), true, 'the damaged checkpoint may be the newest')
  await backUp(storage, 30, null)
  t.equal(await isNewestInLog(storage), false, 'that log had ended before the backup')
  storage.objects.set(new LogMaker('', '1', at(40), storage.objects).checkpoint(at(50)), utf8('damaged'))
  t.equal(await isNewestInLog(storage), true, 'a later log')
})
