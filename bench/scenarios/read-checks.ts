/**
 * node dist/bench/scenarios/read-checks.js [--rounds 9] [--items 150000]
 *
 * The CPU time of serializable commits on a busy or old store, against a quiet or new one, in interleaved rounds. It counts the whole
 * process: the client, PD and the store with its threads.
 */
import { parseArgs } from 'node:util'
import { sleep } from '../../src/verify/waiting.js'
import { idQueries, openSite, queue, type Measure } from './read-check-loads.js'

const { values } = parseArgs({
  options: { rounds: { type: 'string', default: '9' }, items: { type: 'string', default: '150000' } },
})
const rounds = Number(values.rounds)
const items = Number(values.items)
if (!Number.isInteger(items) || items < 0) throw new Error('--items takes a whole number')
if (!Number.isInteger(rounds) || rounds < 1) throw new Error('--rounds takes a whole number above 0')

const cpuMs: Measure = async work => {
  // The commits of earlier secondary keys end meanwhile.
  await sleep(300)
  const before = process.cpuUsage()
  await work()
  const { user, system } = process.cpuUsage(before)
  return (user + system) / 1_000
}
const median = (all: readonly number[]): number => all.toSorted((left, right) => left - right)[all.length >> 1]!

async function compare(name: string, plain: () => Promise<number>, burdened: () => Promise<number>): Promise<void> {
  const [plainMs, burdenedMs]: [number[], number[]] = [[], []]
  // The first round warms up the code.
  for (let round = 0; round <= rounds; round++) {
    const one = await plain()
    const other = await burdened()
    if (round === 0) continue
    plainMs.push(one)
    burdenedMs.push(other)
  }
  const ratios = burdenedMs.map((ms, at) => ms / plainMs[at]!)
  const [low, middle, high] = [Math.min(...ratios), median(ratios), Math.max(...ratios)].map(ratio => ratio.toFixed(2))
  const times = `${median(burdenedMs).toFixed(0)} ms against ${median(plainMs).toFixed(0)} ms`
  process.stdout.write(`${name}: ${times}, median ratio ${middle} (${low} to ${high})\n`)
}

const fresh = await openSite()
const used = await openSite()
try {
  const young = await queue(fresh.client, 0)
  const old = await queue(used.client, items)
  await compare(
    `200 takes from a queue after ${items} items`,
    () => young(200, cpuMs),
    () => old(200, cpuMs),
  )
  const quiet = await idQueries(fresh.client, 2_000)
  const busy = await idQueries(used.client, 2_000)
  await compare(
    'a commit after 2,000 ids, beside 50,000 unrelated writes',
    () => quiet(0, cpuMs),
    () => busy(50_000, cpuMs),
  )
} finally {
  await Promise.all([fresh.close(), used.close()])
}
