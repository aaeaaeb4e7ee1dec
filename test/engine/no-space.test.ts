/** RocksDB on a file system that is really full: it never aborts, wherever the space ends, and it loses nothing. */
import { spawnSync } from 'node:child_process'
import { fileURLToPath } from 'node:url'
import t from 'tap'
import { rounds } from '../long.js'
import { needsMounts, SmallDisk } from '../small-disk.js'

const child = fileURLToPath(new URL('./no-space-child.js', import.meta.url))
const upTo = (last: number, step: number): number[] =>
  Array.from({ length: Math.floor(last / step) + 1 }, (_, at) => at * step)

const cases = [
  { what: 'bytes', when: 'start', spares: upTo(192 << 10, rounds(12, 4) << 10), refusal: 'noSpace' },
  { what: 'inodes', when: 'start', spares: upTo(8, 1), refusal: 'noSpace' },
  { what: 'bytes', when: 'run', spares: upTo(32 << 10, rounds(8, 4) << 10), refusal: 'waits' },
  { what: 'inodes', when: 'run', spares: upTo(3, 1), refusal: 'waits' },
]

for (const { what, when, spares, refusal } of cases) {
  t.test(`few or no ${what} are free ${when === 'start' ? 'at the start' : 'for a flush'}`, needsMounts, async t => {
    const disk = await SmallDisk.mount(t, 4, 200)
    const words = [process.execPath, child, disk.path, what, when, ...spares.map(String)]
    const { status, stdout, stderr } = spawnSync(...disk.command(...words), { encoding: 'utf8', timeout: 200_000 })
    t.equal(status, 0, stderr)
    const { outcomes, lost } = JSON.parse(stdout) as { outcomes: string[]; lost: string[] }
    t.equal(outcomes[0], refusal, outcomes.join())
    t.ok(outcomes.includes('flushed'))
    t.same(lost, [])
  })
}
