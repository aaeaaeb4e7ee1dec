/** npm test -- --fuzz [--count 1e7] [--live 1e6] [--seed N]: frames to the decoder, then to a server that lives, half of them before Hello. */
import { parseArgs } from 'node:util'
import { besiege } from '../transport/live-fuzz.js'
import { fuzz } from './fuzz.js'

const { values } = parseArgs({
  options: {
    count: { type: 'string', default: '1e7' },
    live: { type: 'string', default: '1e6' },
    seed: { type: 'string' },
  },
})
const count = Number(values.count)
const live = Number(values.live)
const seed = values.seed === undefined ? Math.floor(Math.random() * 2 ** 32) : Number(values.seed)
if (![count, live, seed].every(Number.isSafeInteger) || count < 0 || live < 0) {
  console.error('--count, --live and --seed are whole numbers, such as --count 1e7 --seed 42')
  process.exit(2)
}
console.log(`${count} mutated frames, seed ${seed}`)
const startedAt = performance.now()
try {
  const onProgress = (done: number): void => {
    if (process.stdout.isTTY) process.stdout.write(`\r${done} `)
  }
  const outcome = fuzz({ seed, count, onProgress })
  const seconds = (performance.now() - startedAt) / 1000
  console.log(`\r${outcome.frames} frames read: ${outcome.good} good, damaged ${JSON.stringify(outcome.damaged)}`)
  console.log(`no exception, no hang; slowest input ${outcome.slowestMs.toFixed(1)} ms; ${seconds.toFixed(1)} s`)
  const { before, after, ended } = await besiege({ seed, count: live, onProgress })
  console.log(
    `\ra live server: ${before} frames before Hello, ${after} after; ${ended} connections ended, nothing left of them`,
  )
} catch (error) {
  console.error(`✗ fuzz ${(error as Error).message}`)
  console.error(`  replay   npm test -- --fuzz --count ${count} --live ${live} --seed ${seed}`)
  process.exit(1)
}
