/** The stored commit index while log writes wait for a raft snapshot to be installed. */
import t from 'tap'
import { regionId } from '../../../src/common/ids.js'
import { MessageType } from '../../../src/raft/types.js'
import { names, Stores } from '../situation-kit.js'
import { useDrawnKnobs } from '../../knobs.js'

useDrawnKnobs(t)

t.test(
  'a second snapshot arrives before the held entries are written: the stored commit index stays within the log',
  t => {
    const stores = new Stores(4, { logGcCountLimit: 20 })
    const { engine, env, store, log } = stores.on(4)
    const flush = engine!.flush.bind(engine)
    const flushes: (() => void)[] = []
    engine!.flush = done => {
      flushes.push(() => {
        flush(done)
      })
    }
    stores.addLearner(1, 4)
    stores.must('the first installation', () => flushes.length > 0)
    const first = stores.infoOn(4, 1)!.lastIndex
    stores.mustPut('a', 'held')
    stores.must('a held entry', () => stores.infoOn(4, 1)!.lastIndex > first)

    // The leader compacts its log and sends a second snapshot, whose last message is delayed.
    const end = store!.snapshots.end.bind(store!.snapshots)
    let endSecond: (() => void) | undefined
    store!.snapshots.end = (...args) => {
      endSecond = () => {
        end(...args)
      }
    }
    stores.keeps = ({ to, message }) => to.storeId === 4 && message.type === MessageType.Append
    for (const key of names('k', 60)) stores.mustPut(key, 'new')
    stores.must('the second snapshot', () => endSecond !== undefined, 120_000)
    store!.snapshots.end = end
    stores.keeps = undefined

    // The first installation ends, and the second snapshot arrives before the store's next turn.
    const defer = env.defer.bind(env)
    const deferred: (() => void)[] = []
    stores.world.onFailpoint = (_, name) => {
      if (name === 'store.snapshot-flushed')
        env.defer = run => {
          deferred.push(run)
        }
    }
    engine!.flush = flush
    for (const run of flushes) run()
    stores.must('the first snapshot', () => stores.infoOn(4, 1)!.applied === first)
    let isMarked = false
    stores.world.onFailpoint = (_, name) => {
      isMarked ||= name === 'store.snapshot-marked'
    }
    env.defer = defer
    endSecond!()
    stores.must('raft accepts the second snapshot', () => stores.infoOn(4, 1)!.committed > first + 20)
    for (const run of deferred) defer(run)
    t.ok(stores.world.until(() => isMarked))

    const { hardState, lastIndex } = log!.region(regionId(1))!
    t.ok(lastIndex > first, 'the held entry is written')
    t.ok(hardState!.commit <= lastIndex, `commit ${hardState!.commit}, last index ${lastIndex}`)
    stores.kill(stores.on(4), 1)
    stores.start(stores.on(4))
    stores.mustAgree(t, 120_000)
    t.end()
  },
)
