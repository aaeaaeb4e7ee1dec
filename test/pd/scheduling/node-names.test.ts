import t from 'tap'
import { defaultHostLabel } from '../../../src/meta/nodes.js'
import { Nodes, noNodeText } from '../../../src/pd/core/stores/nodes.js'
import { store } from '../samples.js'

const on = (id: number, address: string, host: string, nodeId: string): ReturnType<typeof store> =>
  store(id, { address, labels: { host, 'karst-node': nodeId } })

t.test(
  'a node is found by the name or address of its host, unless that is ambiguous or the name of another',
  async t => {
    const nodes = new Nodes([
      on(1, '10.0.0.1:20160', defaultHostLabel('Db-1.example.com', 'abcdef01'), 'abcdef01'),
      on(2, 'db-2.example.com:20160', 'rack-b', 'b'),
      on(3, '[fd00::3]:20160', 'db-2', 'c'),
      on(4, 'vm.example.com:20160', 'left', 'd'),
      on(5, 'vm.example.com:20161', 'right-abcdef', 'e'),
    ])
    const found = { 'db-1': 1, 'DB-1.example.com': 1, '10.0.0.1': 1, 'db-2.example.com': 2, 'db-2': 3, 'fd00:0::3': 3 }
    for (const [name, id] of Object.entries(found)) t.equal(nodes.named(name)?.stores[0]!.storeId, id, name)
    for (const name of ['', '10', 'db', 'right', '10.0.0.1:20160', 'x@10.0.0.1', 'db-1/x', 'vm'])
      t.equal(nodes.named(name), undefined, name)
    t.equal(noNodeText('vm', nodes), '2 nodes have the host name "vm": use one of left, right-abcdef')
    t.equal(new Nodes([store(7), store(8)]).named('s8')?.name, 'store-8', 'a plain store too')
  },
)
