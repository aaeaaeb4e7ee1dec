// Every seed that ever failed, for the bug it showed. A change of what seeds mean (rates, draws) makes them other stories;
// they stay, as seeds like any other.
import { readFileSync } from 'node:fs'
import { fileURLToPath } from 'node:url'
import t from 'tap'
import { isLong } from '../long.js'
import { mustPass } from './runs.js'

const path = fileURLToPath(new URL('../../../test/sim/corpus.txt', import.meta.url))

t.test('seeds that once failed pass', async t => {
  const lines = readFileSync(path, 'utf8')
    .split('\n')
    .filter(line => line !== '' && !line.startsWith('#'))
  t.ok(lines.length > 0)
  // A cluster seed takes seconds. In `npm test`, clean.test.ts runs that level, and direct tests cover these bugs.
  const skipped = isLong ? [] : lines.filter(line => !line.startsWith('raft'))
  for (const line of lines) {
    const match = /^(raft|cluster|zones) +(\d+) +\S/.exec(line)
    if (match === null) t.fail(`not a line of the corpus: ${line}`)
    else if (!skipped.includes(line))
      await mustPass(t, match[1] === 'raft' ? 'raft' : 'cluster', Number(match[2]), match[1] !== 'zones')
  }
})
