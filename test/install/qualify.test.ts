/** `npm run qualify`, with small rows in a repository of their own, and the real table against the manual. */
import { execFileSync, spawn } from 'node:child_process'
import { once } from 'node:events'
import { existsSync, readFileSync, rmSync } from 'node:fs'
import { join } from 'node:path'
import { text } from 'node:stream/consumers'
import t, { type Test } from 'tap'
import { manifest, packageRoot } from '#package'
import { endMarked } from '#scripts/qualify/processes.mjs'
import {
  currentResults,
  resultsFile,
  resultsPage,
  tableOf,
  withTable,
  type Results,
} from '#scripts/qualify/results.mjs'
import { dataFolder, rows, type Row } from '#scripts/qualify/rows.mjs'
import { markOf } from '#scripts/qualify/run-row.mjs'
import { patienceMs, waitFor } from '../../src/verify/waiting.js'
import { codeSpans, exists, read } from '../docs/markdown.js'
import { temporaryFolder, writeFiles } from './kit.js'

const runner = `import { qualify } from ${JSON.stringify(join(packageRoot, 'scripts/qualify/qualify.mjs'))}
  const [checkout, args] = JSON.parse(process.argv[1])
  process.exitCode = await qualify({ ...checkout, build() {} }, args)`

/** A row that appends its name to the file `ran`. */
const row = (name: string, command = 'true', more: Partial<Row> = {}): Row => ({
  name,
  minutes: 1,
  command: `echo ${name} >>karst-data/ran; ${command}`,
  ...more,
})

/** Leaves a process in another session, and one that has no environment and ignores SIGTERM. It waits unless the file `go` exists. */
const waiting = row(
  'waiting',
  `test -e karst-data/go && exit
  (setsid sleep 600 & echo $! >>karst-data/pids)
  env -i sh -c 'trap "" TERM; echo $$ >>karst-data/pids; exec sleep 600' & wait`,
)

function isAlive(pid: string): boolean {
  try {
    return !readFileSync(`/proc/${pid}/stat`, 'utf8').includes(') Z ')
  } catch {
    return false
  }
}

class Repository {
  readonly root: string
  version = '1.0.0'
  spareMinutes: number | undefined

  constructor(
    t: Test,
    public rows: Row[],
  ) {
    this.root = temporaryFolder(t)
    t.teardown(() => endMarked(markOf(this.root)))
    writeFiles(this.root, {
      '.gitignore': 'karst-data/\nbuild/\n',
      'test/source': '',
      'build/pinned/node': '#!/bin/sh\necho pinned\n',
      [resultsPage]: read(resultsPage),
    })
    this.git('init', '--quiet')
    this.commit()
  }

  git(...args: string[]): string {
    const identity = ['-c', 'user.name=test', '-c', 'user.email=test@example.com']
    return execFileSync('git', [...identity, ...args], { cwd: this.root, encoding: 'utf8', stdio: 'pipe' }).trim()
  }

  commit(): string {
    this.git('add', '--all')
    this.git('commit', '--quiet', '--allow-empty', '--message', 'change')
    return this.git('rev-parse', 'HEAD')
  }

  read(path: string): string {
    return existsSync(join(this.root, path)) ? readFileSync(join(this.root, path), 'utf8') : ''
  }

  lines(name: string): string[] {
    return this.read(`karst-data/${name}`).split('\n').filter(Boolean)
  }

  get results(): Results {
    return JSON.parse(this.read(resultsFile) || '{}') as Results
  }

  start(args: string[] = [], env: NodeJS.ProcessEnv = {}) {
    rmSync(join(this.root, 'karst-data/ran'), { force: true })
    const words = ['--input-type=module', '-e', runner, JSON.stringify([this, args])]
    const child = spawn(process.execPath, words, { env: { ...process.env, ...env } })
    const ended = Promise.all([once(child, 'exit'), text(child.stderr), text(child.stdout)]).then(([[code], err]) => ({
      code: code as number | null,
      err,
      ran: this.lines('ran'),
    }))
    return { child, ended }
  }

  run(args?: string[], env?: NodeJS.ProcessEnv) {
    return this.start(args, env).ended
  }

  /** @returns the processes of the row `waiting` */
  untilWaiting(): Promise<string[]> {
    const poll = async () => (this.lines('pids').length === 2 ? this.lines('pids') : undefined)
    return waitFor('the processes of the row', patienceMs, poll, 20)
  }
}

t.test('each result is recorded, and a failed row runs again only by name', async t => {
  const repository = new Repository(t, [row('bad', 'echo output; test -e karst-data/go || exit 3'), row('good')])
  const first = repository.git('rev-parse', 'HEAD')
  t.match(await repository.run(), { code: 1, ran: ['bad', 'good'] })
  t.match(repository.results, {
    bad: { result: /^failed$/, reason: /^exit code 3$/, commit: first, seconds: Number },
    good: { result: /^passed$/, commit: first, seconds: Number },
  })
  t.match(repository.read(resultsPage), new RegExp(`\`good\` .* passed \\| ${first.slice(0, 8)} \\| \\d+\\.\\d \\|`))
  t.match(repository.read(resultsPage), 'Version 1.0.0: 1 passed, 1 failed, 0 not run.')

  writeFiles(repository.root, { 'karst-data/go': '' })
  t.match(await repository.run(), { code: 1, ran: { length: 0 } })
  const second = repository.commit()
  t.match(await repository.run(['bad']), { code: 0, ran: ['bad'] })
  t.match(repository.results, { bad: { result: /^passed$/, commit: second }, good: { commit: first } })
  t.equal(repository.lines('qualify/bad.log').filter(line => line === 'output').length, 2, 'the log keeps both runs')
  t.match(await repository.run(['good', 'other']), { code: 2, err: 'no row "other"', ran: { length: 0 } })
})

t.test('a result does not count for another command or version', async t => {
  const repository = new Repository(t, [row('one'), row('two')])
  await repository.run()
  repository.rows = [row('one'), row('two', 'true again')]
  t.match(await repository.run(), { code: 0, ran: ['two'] })
  repository.version = '1.1.0'
  t.match(await repository.run(['--report']), { code: 3, ran: { length: 0 } })
  t.match(repository.read(resultsPage), /1\.1\.0: 0 passed, 0 failed, 2 not run[^]*`one` .* not run yet/)
})

t.test('a row that lacks something is not run, and is tried again', async t => {
  const repository = new Repository(t, [
    row('program', 'true', { programs: ['sh', 'no-such-program'] }),
    row('disk', 'true', { gib: 2 ** 30 }),
    row('path', 'test -e "$OUTSIDE"', { paths: ['OUTSIDE'] }),
  ])
  t.match(await repository.run(), { code: 3, ran: { length: 0 } })
  t.match(repository.results, {
    program: { result: 'not run', reason: /^needs `no-such-program`$/ },
    disk: { result: 'not run', reason: 'GiB of free disk' },
    path: { result: 'not run', reason: 'OUTSIDE' },
  })
  t.match(await repository.run(['path'], { OUTSIDE: 'absent' }), { code: 3, ran: { length: 0 } })
  const env = { OUTSIDE: 'source', INIT_CWD: join(repository.root, 'test') }
  t.match(await repository.run([], env), { code: 3, ran: ['path'] })
  t.equal(repository.results['path']?.result, 'passed')
})

t.test('a folder without the program is not run, and that does not replace a failure', async t => {
  const repository = new Repository(t, [row('outside', 'false', { paths: ['OUTSIDE'], files: ['source', 'server'] })])
  const env = { OUTSIDE: join(repository.root, 'test') }
  t.match(await repository.run([], env), { code: 3, ran: { length: 0 } })
  t.match(repository.results, { outside: { result: 'not run', reason: /^needs `server` in `OUTSIDE`$/ } })
  writeFiles(repository.root, { 'test/server': '' })
  repository.commit()
  t.match(await repository.run([], env), { code: 1, ran: ['outside'] })
  t.match(await repository.run(['outside']), { code: 1, ran: { length: 0 } })
  t.equal(repository.results['outside']?.result, 'failed')
})

t.test('a row that does not fit into --minutes is left to the next run, which may be in another clone', async t => {
  const first = new Repository(t, [row('one'), row('long', 'true', { minutes: 60 }), row('two')])
  for (const args of [['--minutes', 'soon'], ['--minutes', '0'], ['--hours'], ['--report', 'one']])
    t.match(await first.run(args), { code: 2, err: 'Usage', ran: { length: 0 } })
  t.match(await first.run(['--minutes', '60']), { code: 3, ran: ['one', 'two'] })
  first.commit()
  const second = new Repository(t, first.rows)
  second.git('fetch', '--quiet', first.root, 'HEAD')
  second.git('reset', '--quiet', '--hard', 'FETCH_HEAD')
  t.match(await second.run(['--minutes', '70']), { code: 0, ran: { length: 1, 0: 'long' } })
  t.match(second.results, first.results)
})

t.test('a row gets the pinned Node, and no variable that replaces the runtime', async t => {
  const repository = new Repository(t, [row('one', 'test "$(node -v)$KARST_ADDON$KARST_NODE$NODE_OPTIONS" = pinned')])
  t.match(await repository.run([], { KARST_ADDON: 'a', KARST_NODE: 'b', NODE_OPTIONS: '--no-warnings' }), { code: 0 })
})

t.test('a checkout that differs from its commit gives no result', async t => {
  const repository = new Repository(t, [row('edits', 'echo more >>test/source')])
  for (const path of ['test/source', 'untracked']) {
    writeFiles(repository.root, { [path]: 'changed' })
    t.match(await repository.run(), { code: 2, err: `\n${path}\n`, ran: { length: 0 } })
    repository.commit()
  }
  t.match(await repository.run(), { code: 2, err: /edits \(passed\) is therefore not recorded/, ran: ['edits'] })
  t.strictSame(repository.results, {})
})

t.test('after SIGKILL the processes end, and the next run continues, also with named rows', async t => {
  const repository = new Repository(t, [row('first'), waiting, row('last')])
  writeFiles(repository.root, { 'karst-data/go': '' })
  await repository.run()
  rmSync(join(repository.root, 'karst-data/go'))
  const { child, ended } = repository.start(['first', 'waiting', 'last'])
  const pids = await repository.untilWaiting()
  t.match(await repository.run(), { code: 2, err: 'another run' })
  t.strictSame(pids.filter(isAlive), pids)
  child.kill('SIGKILL')
  await ended
  await waitFor('the end of the processes', patienceMs, async () => !pids.some(isAlive) || undefined, 50)
  t.strictSame(Object.keys(repository.results), ['first'])
  writeFiles(repository.root, { 'karst-data/go': '' })
  t.match(await repository.run(), { code: 0, ran: ['waiting', 'last'] })
})

t.test('the next run removes what is left when the guard was killed too', async t => {
  const repository = new Repository(t, [waiting])
  const { child, ended } = repository.start()
  const pids = await repository.untilWaiting()
  const children = readFileSync(`/proc/${child.pid}/task/${child.pid}/children`, 'utf8').trim().split(' ')
  const guard = children.find(pid => readFileSync(`/proc/${pid}/cmdline`, 'utf8').includes('guard.mjs'))
  for (const pid of [Number(guard), child.pid!]) process.kill(pid, 'SIGKILL')
  await ended
  writeFiles(repository.root, { [`${dataFolder}/large`]: '' })
  t.strictSame(pids.filter(isAlive), pids)
  repository.rows = [row('next', `test ! -e ${dataFolder}/large`)]
  t.match(await repository.run(), { code: 0 })
  t.strictSame(pids.filter(isAlive), [])
})

t.test('a row that hangs fails, and no row leaves a process to the next', async t => {
  const repository = new Repository(t, [
    row('hangs', 'sleep 600', { minutes: 0.001 }),
    row('leaves', 'setsid sleep 600 & echo $! >karst-data/pids'),
  ])
  repository.spareMinutes = 0
  t.match(await repository.run(), { code: 1 })
  t.match(repository.results, { hangs: { result: 'failed', reason: 'no result in' }, leaves: { result: 'passed' } })
  t.strictSame(repository.lines('pids').map(isAlive), [false])
})

t.test('the real rows name programs that exist, and the table has their recorded results', async t => {
  t.equal(new Set(rows.map(({ name }) => name)).size, rows.length)
  for (const { name, command, paths = [], isPackaged = false } of rows) {
    t.equal(command.startsWith('npm '), isPackaged, `${name}: only a packaged row goes through npm`)
    t.strictSame(command.match(/(?<=\$)\w+/g) ?? [], paths, `${name}: its variables`)
    const [, check] = /compat\.mjs tidb (\S+)/.exec(command) ?? []
    const program = check ? `test/compat/tidb/checks/${check}.ts` : command.replace(/^node /, '').split(' ')[0]!
    if (!isPackaged) t.ok(exists(program), `${name}: ${program}`)
  }
  const [page, { version }] = [read(resultsPage), manifest]
  const results = currentResults(rows, JSON.parse(read(resultsFile)) as Results, version)
  t.equal(page, withTable(page, tableOf(rows, results, version)), 'after a change, run npm run qualify -- --report')
})

t.test('the manual says what each row shows', async t => {
  const named = codeSpans(read('docs/evaluate/testing.md'))
  t.strictSame(
    rows.map(({ name }) => name).filter(name => !named.includes(name)),
    [],
  )
})
