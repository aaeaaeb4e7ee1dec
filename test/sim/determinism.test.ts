import t from 'tap'
import type { Level } from '../../src/sim/outcome.js'
import { GlobalsGuard } from '../../src/sim/guard.js'
import { runSeed, runTwice } from '../../src/sim/run.js'
import { isLong, rounds } from '../long.js'
import { run } from './runs.js'

for (const [level, seeds] of [
  ['raft', rounds(3, 8)],
  ['cluster', rounds(2, 3)],
] as [Level, number][]) {
  const hashes = new Map<number, string>()
  // `npm run check` compares whole runs at both levels.
  const untilMs = isLong || level === 'raft' ? undefined : 4_000
  t.test(`${level} level: the same seed gives the same trace, byte for byte`, async t => {
    for (let seed = 2; seed <= seeds; seed++) {
      const { outcome, otherHash } = await runTwice(level, { seed, untilMs, print: undefined })
      hashes.set(seed, outcome.hash)
      t.equal(otherHash, undefined, `seed ${seed}: ${outcome.events} events, hash ${outcome.hash}`)
    }
  })

  t.test(`${level} level: another seed gives another trace; logging changes nothing`, async t => {
    let lines = 0
    const { outcome, otherHash } = await runTwice(level, {
      seed: 1,
      untilMs,
      print: () => {
        lines++
      },
    })
    t.equal(new Set([outcome.hash, ...hashes.values()]).size, seeds)
    t.equal(otherHash, undefined)
    t.ok(lines > 100, `${lines} lines`)
  })
}

t.test('--until also ends a run that is waiting for the cluster to converge', async t => {
  const faultsEndMs = Number(/machines, (\d+) ms;/.exec((await run('raft', 1)).plan)![1])
  const outcome = await runSeed('raft', { seed: 1, untilMs: faultsEndMs + 0.001, print: undefined })
  t.match(outcome, { phase: 'done', simulatedMs: faultsEndMs + 0.001 })
})

t.test('the real world is shut out while simulated code runs, and back afterwards', async t => {
  const guard = new GlobalsGuard()
  guard.up()
  const caught: string[] = []
  for (const [name, reach] of [
    ['Math.random', () => Math.random()],
    ['Date.now', () => Date.now()],
    ['setTimeout', () => setTimeout(() => {}, 0)],
    ['performance.now', () => performance.now()],
    ['process.hrtime', () => process.hrtime()],
  ] as const) {
    try {
      reach()
    } catch {
      caught.push(name)
    }
  }
  guard.down()
  t.same(caught, ['Math.random', 'Date.now', 'setTimeout', 'performance.now', 'process.hrtime'])
  t.ok(Date.now() > 0)
})
