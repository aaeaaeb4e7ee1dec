/** A commit whose response is lost, and all of whose keys are destroyed before the client repeats it. */
import { TxnWorld } from './txn-kit.js'

const world = await TxnWorld.start()
const { test, pause } = world.cluster
const other = world.client()

for (const pessimistic of [false, true])
  for (const isDestroyed of [true, false])
    test(`the key is written again: pessimistic ${pessimistic}, destroyed ${isDestroyed}`, async t => {
      const key = `key/${pessimistic}/${isDestroyed}`
      let disturbed: Promise<void> | undefined
      const unlucky = world.client(name => {
        if (name !== 'KvPrewrite' || disturbed !== undefined) return 'served'
        disturbed = pause(50).then(async () => {
          if (isDestroyed) await other.destroyKeys({ prefix: key })
          await other.transact(txn => txn.put(key, 'new'))
        })
        return 'mute'
      })
      let runs = 0
      const outcome = unlucky.transact(
        async txn => {
          runs++
          await txn.getForUpdate(key)
          txn.put(key, 'mine')
        },
        { pessimistic },
      )
      await (isDestroyed ? t.rejects(outcome, { name: 'CommitUndeterminedError' }) : t.resolves(outcome))
      t.equal(runs, 1)
    })
