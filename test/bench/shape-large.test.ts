// `karst bench shape full` and `shape miniature` on their smallest stores. Rates depend on the machine, so only counts are asserted.
import { spawnSync } from 'node:child_process'
import { existsSync, readdirSync, readFileSync } from 'node:fs'
import { join } from 'node:path'
import t, { type Test } from 'tap'
import { isMet, type Measure } from '../../bench/harness/verdicts.js'
import { folder, program } from '../cli/kit.js'
import { isLong } from '../long.js'

/** Runs the command, and asserts that the measures with these names are met. */
function run(t: Test, dir: string, args: readonly string[], names: readonly RegExp[]): void {
  const json = join(folder(t), 'figures.json')
  const command = [program, 'bench', 'shape', ...args, '--dir', dir, '--json', json]
  const { stderr } = spawnSync(process.execPath, command, { encoding: 'utf8' })
  const { results } = existsSync(json)
    ? (JSON.parse(readFileSync(json, 'utf8')) as { results: Measure[] })
    : { results: [] }
  for (const name of names) {
    const found = results.filter(result => name.test(result.name))
    t.ok(found.length > 0 && found.every(isMet), String(name), { stderr })
  }
}

const passes = ['consistency check', 'backup', 'scan'].map(job => new RegExp(`^txn ${job}`))

t.test('a full store reads little more than its requests and jobs need', async t => {
  const dir = folder(t)
  run(
    t,
    dir,
    ['full', 'gc', 'jobs', 'reads', '--mib', '8'],
    [/^GC/, ...passes, /read ÷ data/, / get at/, / insert at/, /tables ÷ rows/, /event loop/],
  )
  t.same(readdirSync(dir), [])
})

if (isLong) {
  t.test('the miniature refuses no write after a drop', async t => {
    run(t, folder(t), ['miniature', '--regions', '400', '--seconds', '1'], [/^small writes/, /event loop/])
  })

  t.test('a full store sends a replica, and frees its space', async t => {
    run(t, folder(t), ['full', 'move', '--mib', '8'], [/^Raft snapshot/, /^a replica that leaves/])
  })
}
