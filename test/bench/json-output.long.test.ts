import t from 'tap'
import { karstProcess } from '../cli/kit.js'

t.setTimeout(300_000)

await t.test('--json without a file prints the figures as one object, and the tables on standard error', async t => {
  const flags = ['--seconds', '1', '--warm-up', '1', '--rounds', '1', '--in-flight', '1', '--records', '100']
  const { code, out, err } = await karstProcess(['bench', 'put', ...flags, '--json'])
  t.equal(code, 0, err)
  t.equal(out.trimEnd().split('\n').length, 1)
  t.match(JSON.parse(out), { command: /bench put/, error: undefined })
  t.match(err, /ops\/s/)
})

await t.test('a failure is one object too', async t => {
  const { code, out } = await karstProcess(['bench', 'scale-out', 'put', '--charges', 'absent.json', '--json'])
  t.equal(code, 1)
  t.match(JSON.parse(out), { error: { code: 'BenchFailed', message: /absent\.json/ } })
})
