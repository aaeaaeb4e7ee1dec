/** The rota of `npm run compat -- everything` finds write skew, in virtual time. */
import { WriteConflictError } from '../../src/client/txn/errors.js'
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

world.cluster.test('a commit that is acknowledged and lost is found', async t => {
  const client = world.client()
  await client.transact(async txn => {
    for (const { key } of await txn.scan({ prefix: '' }).toArray()) txn.delete(key)
  })
  const rota = await Rota.create(client)
  const begin = client.begin.bind(client)
  let count = 0
  t.capture(client, 'begin', (options: Parameters<typeof begin>[0]) => {
    const txn = begin(options)
    const isWinner = count++ === 0
    txn.commit = async () => {
      await txn.rollback()
      if (isWinner) return 1n
      throw new WriteConflictError(Uint8Array.of(1), 1n, 2n)
    }
    return txn
  })
  await t.rejects(rota.turn(), /an acknowledged commit was lost/)
})
