import { setImmediate as nextIteration } from 'node:timers/promises'
import t from 'tap'
import { Tasks } from '../../src/backup/tasks.js'

t.test('adjacent regions of one store do not keep the other stores idle', async t => {
  const stores = [1, 2, 3].flatMap(store => Array<number>(6).fill(store))
  const running: number[] = []
  let mostOfOne = 0
  const done = await new Tasks({ concurrency: 3, bytesPerSecond: 0 }, stores.length).run(
    stores,
    async (store, index) => {
      running.push(store)
      if (index % 6 < 2) mostOfOne = Math.max(mostOfOne, running.filter(one => one === store).length)
      for (let left = store; left > 0; left--) await nextIteration()
      running.splice(running.indexOf(store), 1)
      return index
    },
    store => store,
  )
  t.equal(mostOfOne, 1)
  t.same(done, [...stores.keys()])
})
