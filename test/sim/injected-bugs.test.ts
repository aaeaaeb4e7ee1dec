// Injected bugs are found, by the rule that forbids them. `npm test -- --injected-bugs` searches for all of them.
import { spawnSync } from 'node:child_process'
import { mkdtempSync, readFileSync, rmSync, writeFileSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { fileURLToPath } from 'node:url'
import t from 'tap'
import { isLong, longOnly } from '../long.js'
import { seed } from '../seed.js'

const searchScript = fileURLToPath(new URL('../../../scripts/hunt-plants.mjs', import.meta.url))
const ownBugs = fileURLToPath(new URL('../../../test/injected-bugs', import.meta.url))
const throwingChange = `[[change]]
file = "src/raft/raft-log.ts"
find = "return term > ours ||"
put = "return renamedSince ||"
`

interface SearchResult {
  readonly name: string
  readonly what: string
  readonly oracle?: string
  readonly status: string
  readonly seed?: number
  readonly rule?: string
  readonly cleanRule?: string
  readonly mistakes?: readonly string[]
}

function search(...words: readonly string[]): readonly SearchResult[] {
  // The simulations get the V8 flags of the test processes.
  const { stdout, stderr } = spawnSync(process.execPath, [...process.execArgv, searchScript, '--json', ...words], {
    encoding: 'utf8',
  })
  const lines = stdout.split('\n').filter(line => line !== '')
  if (lines.length === 0 && stderr !== '') throw new Error(stderr)
  return lines.map(line => JSON.parse(line) as SearchResult)
}

t.test('raft level: each is found by the rule that its file names, and its seed passes without it', async t => {
  const names = ['P5', ...longOnly('P1', 'P2', 'P4', 'P8', 'P9', 'P48', 'forgetful')]
  const all = search(...names, '--level', 'raft', '--seeds', '60')
  t.equal(all.length, names.length)
  for (const { name, what, oracle, rule, cleanRule } of all) {
    t.equal(rule, oracle, `${name}: ${what}`)
    t.equal(cleanRule, undefined)
  }
})

t.test("the seed in a bug's file is tried first, unless --from is given", async t => {
  const folder = mkdtempSync(join(tmpdir(), 'injected-bugs-'))
  t.teardown(() => {
    rmSync(folder, { recursive: true })
  })
  writeFileSync(
    join(folder, 'known.toml'),
    readFileSync(join(ownBugs, 'P1.toml'), 'utf8').replace(/^seed = \d+$/m, 'seed = 7'),
  )
  t.match(search('--dir', folder, '--level', 'raft', '--seeds', '60'), [{ status: 'found', seed: 7 }])
  t.match(search('--dir', folder, '--level', 'raft', '--seeds', '60', '--from', '1'), [{ status: 'found', seed: 1 }])
})

t.test(
  'a search continues from its progress file, and writes the seed that it finds into the file of the bug',
  async t => {
    const folder = mkdtempSync(join(tmpdir(), 'injected-bugs-'))
    t.teardown(() => {
      rmSync(folder, { recursive: true })
    })
    const file = join(folder, 'stale.toml')
    const progress = join(folder, 'progress.json')
    const text = readFileSync(join(ownBugs, 'P1.toml'), 'utf8')
    writeFileSync(file, text)
    const resume = (...words: string[]) => search('--dir', folder, '--record', '--progress', progress, ...words)
    const saved = () => (JSON.parse(readFileSync(progress, 'utf8')) as { P1: object }).P1
    t.match(resume('--level', 'raft', '--seeds', '0'), [{ status: 'found', seed: 1 }])
    writeFileSync(
      progress,
      JSON.stringify({ P1: { ...saved(), status: 'unfinished', tried: { recorded: 1, raft: 6 } } }),
    )
    t.match(resume('--level', 'raft'), [{ status: 'found', seed: 7 }])
    const recorded = text.replace(/^seed = \d+$/m, 'seed = 7')
    t.equal(readFileSync(file, 'utf8'), recorded)
    t.match(saved(), { status: 'found', seed: 7 })
    t.same(resume('--level', 'raft'), [], 'recording the seed keeps the result')
    writeFileSync(file, `${recorded}\n${throwingChange}`)
    t.match(
      resume('--level', 'raft'),
      [{ status: 'stale', mistakes: [/renamedSince is not defined/] }],
      'another patch runs again, and one that uses a missing symbol is no find',
    )
  },
)

t.test('cluster level: freezes find each removed fix in seeds from any start', { skip: !isLong }, async t => {
  const all = search(
    'lease-outlives-timestamp',
    'pd-timestamps-from-lease',
    '--from',
    String(1_000 * seed),
    '--seeds',
    '20',
  )
  t.equal(all.length, 2)
  for (const { name, status, cleanRule } of all) t.same([status, cleanRule], ['found', undefined], name)
})

t.test('cluster level: those of the drill of resumptions', { skip: !isLong }, async t => {
  const names = [
    'barriers-forgotten',
    'barriers-of-a-leader',
    'watch-start-off-by-one',
    'quiet-region-never-wakes',
    'batch-without-ttl',
    'expired-value-read',
  ]
  const all = search(...names, '--seeds', '0')
  t.equal(all.length, names.length)
  for (const { name, oracle, rule, cleanRule } of all) t.same([rule, cleanRule], [oracle, undefined], name)
})

t.test('cluster level: some that are found soon', async t => {
  // A drill finds P21, so a change of timing does not make its seed stale.
  for (const { name, what, status, cleanRule } of search('P21', ...longOnly('P27', 'P10'), '--seeds', '20')) {
    t.equal(status, 'found', `${name}: ${what}`)
    t.equal(cleanRule, undefined)
  }
})

t.test('cluster level: those of ingest', { skip: !isLong }, async t => {
  // These seeds ingest often, and their faults are mild enough for most ingests to succeed. The first one usually suffices.
  const seeds = {
    'ingest-no-flush': [183, 9],
    'ingest-missing-file': [2_000_000_183, 9, 365, 46],
    'ingest-skipped': [12, 365, 9, 46, 183],
  }
  for (const [name, candidates] of Object.entries(seeds)) {
    let found: SearchResult | undefined
    for (const seed of candidates)
      found ??= search(name, '--from', String(seed), '--seeds', '1').find(({ status }) => status === 'found')
    t.ok(found, name)
    t.equal(found?.cleanRule, undefined)
  }
})

t.test('external injected bugs: one is caught, and each invalid file is explained', async t => {
  const folder = mkdtempSync(join(tmpdir(), 'injected-bugs-'))
  const writeBug = (name: string, text: string): void => {
    writeFileSync(join(folder, `${name}.toml`), text)
  }
  const change = (file: string, find: string): string =>
    `[[change]]\nfile = "${file}"\nfind = '''${find}'''\nput = '''return true'''\n`
  writeBug(
    'found',
    change('src/raft/raft-log.ts', 'return term > ours || (term === ours && index >= this.lastIndex())'),
  )
  writeBug('moved', change('src/raft/raft-log.ts', 'what nobody wrote'))
  writeBug('nowhere', change('src/raft/no-such-file.ts', 'x'))
  writeBug('native', change('native/common/modules.h', '#pragma once'))
  writeBug('broken', 'what = ')
  writeBug('empty', 'what = "nothing"')
  writeBug('seedless', `seed = "one"\n${change('src/raft/raft-log.ts', 'x')}`)
  const all = new Map(search('--dir', folder, '--level', 'raft', '--seeds', '40').map(one => [one.name, one]))
  t.equal(all.size, 7)
  t.match(all.get('seedless')?.mistakes, [/seed must be a whole number/])
  t.match(all.get('moved')?.mistakes, [/has this text 0 times, not once: what nobody wrote/])
  t.match(all.get('nowhere')?.mistakes, [/there is no src\/raft\/no-such-file.ts/])
  t.match(all.get('broken')?.mistakes, [/line 1/])
  t.match(all.get('empty')?.mistakes, [/there is no \[\[change\]\]/])
  t.equal(all.get('native')?.status, 'elsewhere')
  t.equal(all.get('found')?.status, 'found')
})
