/** The rota of `npm run compat -- everything` finds write skew, in virtual time. */
import { TxnWorld } from '../client/txn-kit.js'
import { Rota } from './rota.js'

const world = await TxnWorld.start()

world.cluster.test('serializable transactions keep the rota, and snapshot isolation breaks it at once', async t => {
  const client = world.client()
  const rota = await Rota.create(client)
  for (let turn = 0; turn < 8; turn++) await rota.turn()
  t.equal(rota.preventedSkews, 8)
  const skewed = await Rota.create(client, 'snapshot')
  await t.rejects(skewed.turn(), /write skew has left [03] doctors on duty/)
})
