import { execFileSync } from 'node:child_process'
import t from 'tap'
import { InFlightSet } from '../../src/common/flow/in-flight.js'

void t.test('an iteration skips deleted items, also after they were moved to a new table', t => {
  const items = new InFlightSet<number>()
  for (let item = 0; item < 1_000; item++) items.add(item)
  const visited: number[] = []
  for (const item of items) {
    visited.push(item)
    for (let later = item; later < item + 100; later++) items.delete(later)
  }
  t.same(visited, [0, 100, 200, 300, 400, 500, 600, 700, 800, 900])
  t.equal(items.size, 0)
  t.end()
})

void t.test('finished requests do not reach the old generation', t => {
  const program = `
    import { getHeapSpaceStatistics } from 'node:v8'
    import { InFlightSet } from ${JSON.stringify(import.meta.resolve('../../src/common/flow/in-flight.js'))}
    const oldBytes = () => getHeapSpaceStatistics().find(space => space.space_name === 'old_space').space_used_size
    const running = new InFlightSet()
    gc(); gc()
    const before = oldBytes()
    let grown = 0
    for (let round = 0; round < 10_000; round++) {
      const requests = Array.from({ length: 12 }, () => new Array(100).fill(round))
      for (const request of requests) running.add(request)
      for (const request of requests) running.delete(request)
      if (round % 100 === 0) grown = Math.max(grown, oldBytes() - before)
    }
    console.log(grown)`
  const grown = Number(
    execFileSync(process.execPath, ['--expose-gc', '--input-type=module', '--eval', program], { encoding: 'utf8' }),
  )
  t.ok(grown < 4 << 20, `${grown} of about 100 MB`)
  t.end()
})
