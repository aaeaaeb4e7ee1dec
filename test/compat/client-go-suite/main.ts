/** `npm run compat -- client-go-suite FOLDER [REGEXP]`: client-go's own integration tests, on default clusters of real processes. */
import { spawn, spawnSync } from 'node:child_process'
import { createHash } from 'node:crypto'
import { once } from 'node:events'
import { closeSync, existsSync, mkdirSync, mkdtempSync, openSync, readFileSync, rmSync } from 'node:fs'
import { homedir, tmpdir } from 'node:os'
import { basename, join, resolve } from 'node:path'
import { connectTo } from '../../../src/verify/cluster-access.js'
import { ProcessCluster } from '../../../src/verify/process-cluster.js'
import { untilWhole } from '../../e2e/kit.js'
import { buildSuite, type TestProgram } from './build.js'

/** Tests of what karst does not have, and why each is left out. */
const excluded: Readonly<Record<string, string>> = {
  TestSharedLock: 'shared locks',
  'TestGCWithTiKVSuite/TestLoadTxnSafePointFallback': 'creates keyspaces',
}

type Verdict = 'PASS' | 'FAIL' | 'SKIP'
type Tally = Record<Verdict, number>

/** Each method of a suite counts as one test. A suite that fails as a whole, as when it leaks goroutines, counts too. */
function verdictsOf(name: string, output: string, hasPassed: boolean): (readonly [test: string, verdict: Verdict])[] {
  const all = [...output.matchAll(/^ *--- (PASS|FAIL|SKIP): (Test[^\s/]+(?:\/[^\s/]+)?) \(/gm)].map(
    ([, verdict, test]) => [test!, verdict as Verdict] as const,
  )
  const methods = all.filter(([test]) => test !== name)
  const verdicts = methods.length > 0 ? methods : all
  const isExplained = hasPassed ? verdicts.length > 0 : verdicts.some(([, verdict]) => verdict === 'FAIL')
  return isExplained ? verdicts : [...verdicts, [name, 'FAIL']]
}

/** Each top-level test has a process of its own, so that a panic does not hide the tests after it. */
async function runTest(
  { program, folder }: TestProgram,
  name: string,
  pd: string,
  logs: string,
  tally: Tally,
): Promise<void> {
  const logFile = join(logs, `${name}.log`)
  const log = openSync(logFile, 'w')
  const skip = Object.keys(excluded)
    .map(test => `^${test.replace('/', '$/^')}$`)
    .join('|')
  const args = [
    '-test.v',
    `-test.run=^${name}$`,
    `-test.skip=${skip}`,
    '-test.timeout=10m',
    '--with-tikv',
    `--pd-addrs=${pd}`,
  ]
  const [code] = (await once(spawn(program, args, { cwd: folder, stdio: ['ignore', log, log] }), 'close')) as [
    number | null,
  ]
  closeSync(log)
  const verdicts = verdictsOf(name, readFileSync(logFile, 'utf8'), code === 0)
  for (const [, verdict] of verdicts) tally[verdict]++
  const failed = verdicts.filter(([, verdict]) => verdict === 'FAIL')
  console.log(`${failed.length === 0 ? 'ok' : 'not ok'} - ${name} (${verdicts.length})`)
  for (const [test, verdict] of verdicts)
    if (verdict !== 'PASS') console.log(`#   ${verdict === 'FAIL' ? 'failed' : 'skips itself'}: ${test}`)
}

async function runOnCluster(built: TestProgram, wanted: RegExp, parent: string, tally: Tally): Promise<void> {
  const tests = built.tests.filter(name => wanted.test(name) && !(name in excluded))
  if (tests.length === 0) return
  const isRaw = basename(built.folder) === 'raw'
  const folder = join(parent, isRaw ? 'raw' : 'txn')
  mkdirSync(folder)
  // As in client-go's own CI. Some tests expect store 1 to lead every region.
  const cluster = await ProcessCluster.start({
    folder,
    stores: 1,
    ...(isRaw && { flags: ['--set', 'storage.enable-ttl=true'] }),
  })
  const connection = connectTo(cluster.pdAddresses, 30_000)
  try {
    await untilWhole(cluster, connection)
    for (const name of tests)
      await runTest(built, name, `${isRaw ? '' : 'http://'}${cluster.pdAddresses[0]}`, folder, tally)
    for (const { text } of cluster.crashes) console.log(`not ok - a node crashed: ${text}`)
    tally.FAIL += cluster.crashes.length
  } finally {
    connection.close()
    await cluster.close()
  }
}

/** @returns the exit code */
export async function runSuite([given, pattern = '']: string[]): Promise<number> {
  // npm runs scripts in the package's folder.
  const checkout = resolve(process.env['INIT_CWD'] ?? '.', given ?? '')
  if (given === undefined || !existsSync(join(checkout, 'integration_tests/go.mod'))) {
    console.error(
      'npm run compat -- client-go-suite FOLDER [REGEXP], where FOLDER is a checkout of https://github.com/tikv/client-go' +
        `${given === undefined ? '' : `; ${checkout} has no integration_tests/go.mod`}`,
    )
    return 2
  }
  if (spawnSync('go', ['version']).status !== 0) {
    console.error("client-go-suite needs Go, in the version that the checkout's go.mod names: https://go.dev/dl")
    return 3
  }
  const folder = mkdtempSync(join(tmpdir(), 'karst-client-go-'))
  // Go's build cache is by path, so each checkout is always copied to the same place.
  const copy = join(
    homedir(),
    '.cache/karst',
    `client-go-${createHash('sha256').update(checkout).digest('hex').slice(0, 16)}`,
  )
  const tally: Tally = { PASS: 0, FAIL: 0, SKIP: 0 }
  try {
    const { txn, raw } = buildSuite(checkout, copy)
    for (const built of [txn, raw]) await runOnCluster(built, new RegExp(pattern), folder, tally)
    for (const [test, reason] of Object.entries(excluded)) {
      if (txn.tests.includes(test.split('/')[0]!)) console.log(`# not run: ${test} (${reason})`)
    }
  } finally {
    const keeps = tally.FAIL > 0 || process.env['KARST_KEEP'] !== undefined
    for (const path of keeps ? [copy] : [copy, folder]) rmSync(path, { recursive: true, force: true })
    if (keeps) console.log(`# logs and data are in ${folder}`)
  }
  console.log(`${tally.PASS} passed, ${tally.FAIL} failed, ${tally.SKIP} skipped themselves`)
  return tally.FAIL === 0 && tally.PASS > 0 ? 0 : 1
}
