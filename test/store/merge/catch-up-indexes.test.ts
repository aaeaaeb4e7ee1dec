/** The indexes that a source replica reports while a merge catches it up without raft. */
import t from 'tap'
import { MessageType } from '../../../src/raft/types.js'
import { Stores } from '../situation-kit.js'

for (const hasPrepare of [true, false]) {
  t.test(`applied <= committed <= last in a source that ${hasPrepare ? 'has' : 'lacks'} the PrepareMerge entry`, t => {
    const stores = new Stores(3)
    const source = stores.splitOff('m')
    stores.lead(source, 1)
    stores.mustPut('a', 'value')
    stores.world.runFor(1_000)
    const prepareIndex = stores.infoOn(3, source)!.lastIndex + 1
    stores.keeps = ({ regionId, to, message }) =>
      regionId === source &&
      to.storeId === 3 &&
      (message.commit >= prepareIndex || (!hasPrepare && message.type === MessageType.Append))
    const seen: number[][] = []
    stores.world.onFailpoint = () => {
      const info = stores.infoOn(3, source)
      if (info?.applied === prepareIndex) seen.push([info.committed, info.lastIndex])
    }
    stores.merge(source, 1)
    stores.mustAgree(t)
    t.same(seen[0], [prepareIndex, prepareIndex])
    t.end()
  })
}
