/** A store crashes after it has written a replica's tombstone, while the engine has flushed neither that replica's creation nor its splits. */
import t from 'tap'
import { Stores } from '../situation-kit.js'
import { useDrawnKnobs } from '../../knobs.js'

useDrawnKnobs(t)

/** The regions are `a` | `g` | `p` | `x`. Each was split from its right neighbour, and region 1 has `x`. */
const keys = ['a', 'g', 'p', 'x']

for (const removed of [['p'], ['g'], ['g', 'p'], ['a']]) {
  t.test(`the other regions keep their rows when the replicas of ${removed.join(' and ')} are destroyed`, t => {
    const stores = new Stores(3)
    for (const key of keys) stores.mustPut(key, key)
    stores.mustAgree(t)
    const machine = stores.on(3)
    machine.engine!.flush(() => {})
    stores.world.runFor(1_000)
    machine.engine!.flush = () => {}
    for (const key of ['t', 'm', 'd']) stores.lead(stores.splitOff(key), 1)
    stores.mustPut('a', 'after the splits')
    stores.mustAgree(t)
    const ids = removed.map(key => stores.at(key))
    for (const id of ids) stores.remove(id, 3)
    stores.must('the replicas are destroyed', () => ids.every(id => stores.infoOn(3, id) === undefined))
    stores.world.runFor(100)
    delete (machine.engine as unknown as Record<string, unknown>)['flush']
    stores.restart(3)
    t.same(
      keys.filter(key => stores.infoOn(3, stores.at(key)) === undefined),
      removed,
    )
    stores.world.runFor(100)
    t.same(
      keys.filter(key => stores.row(machine, key) === undefined),
      removed,
    )
    stores.mustAgree(t)
    stores.restart(3)
    stores.mustAgree(t)
    t.same(stores.fatal, [])
    t.end()
  })
}
