// A file that S3 refuses to read does not show that the location is lost.
import t from 'tap'
import { ExternalStorageError } from '../../src/meta/files/external-storage.js'
import { play } from '../pd/cluster-kit.js'
import { SimLog } from './kit.js'
import { put } from './mounts.js'

const refusals = {
  denied: new ExternalStorageError('denied', 'HTTP 403 AccessDenied', true),
  archived: new ExternalStorageError('denied', 'it is archived', false, true),
}

for (const isWriteOnce of [true, false])
  t.test(`a log that ${isWriteOnce ? 'is' : 'is not'} write-once reports a refused read, and goes on`, t => {
    const log = Object.assign(new SimLog(), { isWriteOnce })
    let refusal: ExternalStorageError | undefined
    const logBackup: SimLog['host'] = (env, c) => {
      const host = log.host(env, c)
      const openStorage: typeof host.openStorage = async (...args) => {
        const storage = await host.openStorage(...args)
        // A missing file is reported as such, as it is to a client that may list the bucket.
        const read: typeof storage.read = (...request) =>
          storage.read(...request).then(bytes => (refusal === undefined ? bytes : Promise.reject(refusal)))
        return { ...storage, read }
      }
      return { ...host, openStorage }
    }
    return play(t, { members: 1, stores: 1, pd: { maxReplicas: 1 }, logBackup }, async c => {
      await log.start(c, { s3: { bucket: 'backups' } })
      for (const [key, error] of Object.entries(refusals)) {
        refusal = error
        await put(c, key)
        await c.sleep(15_000)
        const problems = (await c.pd.controlLogBackup({})).problems.join()
        t.match(problems, error.message)
        t.notMatch(problems, /stop the task/)
        t.equal(problems.includes('with new credentials'), key === 'denied')
        refusal = undefined
        await log.catchUp(c)
      }
      t.same(Object.keys(await log.rows()).sort(), ['archived', 'denied'])
    })
  })
