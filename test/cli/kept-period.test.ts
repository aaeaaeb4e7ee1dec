/** `prune --keep` says how it read its period, and asks before it keeps less than a day. */
import t from 'tap'
import { periodOption } from '../../src/cli/backup/kept-period.js'
import { karstProcess } from './kit.js'

const place = t.testdir()
const onTerminal = { env: { ...process.env, NODE_OPTIONS: '--import=data:text/javascript,process.stdin.isTTY=true' } }
const prune = async (...args: string[]): Promise<string> =>
  (await karstProcess(['backup', 'prune', place, '--keep', ...args], onTerminal)).err

await t.test('a period under a day needs a confirmation on a terminal', async t => {
  t.match(await prune('6m'), /6m is 6 minutes; for months, write 6mo[^]*Continue\?[^]*nothing was deleted/)
  t.notMatch(await prune('6m', '--yes'), /Continue\?/)
})

await t.test('without a terminal it needs --yes', async t => {
  const run = (...args: string[]) => karstProcess(['backup', 'prune', place, '--keep', ...args])
  for (const period of ['6m', '23h'])
    t.match(await run(period), { code: 2, err: /less than a day needs --yes. Nothing was deleted/ })
  for (const args of [['6m', '--yes'], ['6m', '--dry-run'], ['1d']]) t.notMatch((await run(...args)).err, /needs --yes/)
})

await t.test('a longer one needs none', async t => {
  const text = await prune('6mo')
  t.match(text, /6mo is 186 days/)
  t.notMatch(text, /Continue\?/)
})

await t.test('minutes directly after years are refused', t => {
  for (const text of ['1y6m', '1y6m2d']) t.throws(() => periodOption(text), /write a period such as 1y6mo/)
  t.equal(periodOption('1y6mo').ms, (366 + 6 * 31) * 86_400_000)
  t.end()
})
