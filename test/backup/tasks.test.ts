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

t.test('batches share the lanes, and only a few are loaded at a time', async t => {
  const tasks = new Tasks({ concurrency: 4, bytesPerSecond: 0 }, 100 * 8)
  const now = { batches: 0, tasks: 0 }
  const most = { ...now }
  let done = 0
  const counted = async (kind: keyof typeof now, run: () => Promise<unknown>): Promise<void> => {
    most[kind] = Math.max(most[kind], ++now[kind])
    await run()
    now[kind]--
  }
  await tasks.inBatches(Array.from({ length: 100 }), () =>
    counted('batches', () => tasks.run(Array.from({ length: 8 }), () => counted('tasks', () => nextIteration(done++)))),
  )
  t.strictSame({ ...most, done }, { batches: 2, tasks: 4, done: 800 })
})

t.test('a batch that cannot be loaded stops the others, and is reported when none is running', async t => {
  const tasks = new Tasks({ concurrency: 2, bytesPerSecond: 0 }, 3 * 100)
  let started = 0
  let ended = 0
  const working = tasks.inBatches([0, 1, 2], async batch => {
    if (batch === 1) throw await nextIteration(new Error('unreadable'))
    await tasks.run(Array.from({ length: 100 }), async () => {
      started++
      await nextIteration()
      await nextIteration()
      ended++
    })
  })
  await t.rejects(working, { message: /^unreadable$/ })
  t.strictSame([started, ended], [2, 2])
})
