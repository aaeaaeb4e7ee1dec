#!/usr/bin/env node
// Programs on the clients of others, against a cluster of this working tree:
//   npm run compat -- client-go [--api 1|2] [--faults] [--moves] [-run REGEXP] [-seconds N]
//   npm run compat -- client-go-suite FOLDER [REGEXP]
//   npm run compat -- client-rust [--faults] [--moves] [NAME …]
//   npm run compat -- go-ycsb [--faults] [--moves] [--workload a…f] [-p KEY=VALUE]
//   npm run compat -- java | python | etcdctl | flink-cdc
//   npm run compat -- tidb [CHECK]
// It builds the program, starts a playground on free ports, runs every case, and ends with the program's exit code.
// --faults: three members of PD; a store is killed about every 10 s, PD's leader after 5 s and then about once a minute; each is started
//   again 3 s later. The pause before the next kill begins when it is ready, so that a quorum is always left.
// --moves: four stores; regions split, merge, move and change leaders all the time. A run that has not seen each of these fails.
// Clients get PD's standard address of a default cluster. --api 2: the --grpc-addr ports. --api 1: those, with storage.api-version=1.
import { execFile, spawn } from 'node:child_process'
import { mkdtempSync, readFileSync, rmSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { dirname, join } from 'node:path'
import { createInterface } from 'node:readline'
import { setTimeout as sleep } from 'node:timers/promises'
import { fileURLToPath } from 'node:url'
import { promisify } from 'node:util'
import { fail, judges } from './compat-judges.mjs'
import { keepMoving, movingSettings } from './compat-moves.mjs'

const root = join(dirname(fileURLToPath(import.meta.url)), '..')

async function startPlayground(folder, { members, stores: storeCount, settings }) {
  const args = ['playground', '--pd', String(members), '--pd-port', '0', '--data-dir', join(folder, 'data'), '--json',
    '--stores', String(storeCount), ...settings.flatMap(one => ['--set', one])]
  const playground = spawn(process.execPath, [join(root, 'bin', 'karst.mjs'), ...args], { stdio: ['ignore', 'pipe', members > 1 ? 'ignore' : 'inherit'] })
  const gone = new Promise(resolve => { playground.once('exit', resolve) })
  process.once('exit', () => { playground.kill('SIGTERM') })
  for await (const line of createInterface({ input: playground.stdout })) {
    const { gateway, pd, stores } = JSON.parse(line)
    return { gateway: gateway.pd.join(','), standard: pd.map(one => one.address).join(','), pd, stores, stop: () => { playground.kill('SIGTERM'); return gone } }
  }
  return fail('the playground did not start', 1)
}

async function leaderOf(pd) {
  const args = [join(root, 'bin', 'karst.mjs'), 'ctl', 'member', '--json', '--pd', pd.map(({ address }) => address).join()]
  const { members } = JSON.parse((await promisify(execFile)(process.execPath, args)).stdout)
  return pd.find(({ name }) => members.some(member => member.isLeader && member.name === name))
}

const isReady = ({ statusAddress }) => fetch(`http://${statusAddress}/ready`).then(answer => answer.ok, () => false)
const restartMsMax = 180_000

/** Kills nodes in turn, and starts each again as it was. @returns what ends it and those that it has started, and says if all came back */
function killInTurn({ pd, stores }) {
  const own = new Set()
  const over = new AbortController()
  const goesOnAfter = ms => sleep(ms, true, { signal: over.signal }).catch(() => false)
  const downMs = 3_000
  let haveAllReturned = true
  const comesBack = async node => {
    const untilMs = Date.now() + restartMsMax
    while (await goesOnAfter(200) && !await isReady(node)) if (Date.now() > untilMs) return false
    return true
  }
  const strike = async (victim, firstMs, everyMs) => {
    let kills = 0
    while (await goesOnAfter(kills === 0 ? firstMs : everyMs - downMs)) {
      const node = await victim(kills)
      if (node === undefined) continue
      const [program, ...args] = readFileSync(`/proc/${node.pid}/cmdline`, 'utf8').split('\0').slice(0, -1)
      process.kill(node.pid, 'SIGKILL')
      kills++
      await sleep(downMs)
      // That flag needs the playground as the parent process.
      const again = spawn(program, args.filter(arg => arg !== '--in-playground'), { stdio: ['pipe', 'ignore', 'ignore'] })
      own.add(again)
      node.pid = again.pid
      if (await comesBack(node)) continue
      console.log(`# failed: the node at ${node.statusAddress} is not ready ${restartMsMax / 1_000} s after its restart`)
      haveAllReturned = false
      break
    }
    return kills
  }
  const strikes = [strike(kills => stores[kills % stores.length], 2_000, 10_000), strike(() => leaderOf(pd), 5_000, 60_000)]
  return async () => {
    over.abort()
    const [ofStores, ofPd] = await Promise.all(strikes)
    console.log(`# killed meanwhile: stores ${ofStores} times, PD's leader ${ofPd}`)
    await Promise.all([...own].filter(node => node.exitCode === null && node.signalCode === null).map(node => {
      node.stdin.end()
      return new Promise(resolve => { node.once('exit', resolve) })
    }))
    return haveAllReturned
  }
}

let isInterrupted = false

/** @returns what it said, and its exit code: 1 also when it says what `failure` looks for, and ends well */
function runProgram({ program, args, env = {}, failure, timeout }) {
  return new Promise(resolve => {
    const run = spawn(program, args, { stdio: ['ignore', 'pipe', 'inherit'], env: { ...process.env, ...env }, timeout, killSignal: 'SIGKILL' })
    let said = ''
    run.stdout.on('data', text => {
      process.stdout.write(text)
      said += text
    })
    const pass = signal => {
      isInterrupted = true
      run.kill(signal)
    }
    const end = () => { run.kill('SIGKILL') }
    process.once('SIGINT', pass).once('SIGTERM', pass).once('exit', end)
    run.once('close', (status, signal) => {
      process.off('SIGINT', pass).off('SIGTERM', pass).off('exit', end)
      resolve({ code: signal !== null || failure?.test(said) ? 1 : status, said: signal === 'SIGKILL' ? `${said}\nout of time` : said })
    })
  })
}

const attemptsMax = 5
const wholeMsMax = 30_000

/** The tests of client-rust begin by asking every store, and the first member of PD, once. */
async function untilWhole({ pd, stores }) {
  const untilMs = Date.now() + wholeMsMax
  while (Date.now() < untilMs && (await Promise.all([...pd, ...stores].map(isReady))).includes(false)) await sleep(200)
}

/** @returns the exit code of the last attempt */
async function runWithRetries(one, playground) {
  for (let attempt = 1; ; attempt++) {
    if (one.retryable !== undefined) await untilWhole(playground)
    const { code, said } = await runProgram(one)
    const reason = code === 0 ? undefined : one.retryable?.exec(said)?.[0]
    if (reason === undefined || attempt === attemptsMax || isInterrupted) return code
    console.log(`# again, after: ${reason}`)
  }
}

/** @returns the exit code of the first run that failed, or 0 */
async function judgeOn({ settings = [], prepare = () => {}, runs }, { withFaults, withMoves, api }) {
  const folder = mkdtempSync(join(tmpdir(), 'karst-compat-'))
  const remove = () => { rmSync(folder, { recursive: true, force: true }) }
  process.once('exit', remove)
  const playground = await startPlayground(folder, {
    members: withFaults ? 3 : 1, stores: withMoves ? 4 : 3, settings: [...settings, ...(withMoves ? movingSettings : [])],
  })
  const address = api === undefined ? playground.standard : playground.gateway
  await prepare(address)
  const endMoves = withMoves ? await keepMoving(playground) : () => true
  const endFaults = withFaults ? killInTurn(playground) : () => true
  let code = 0
  for (const one of runs(address)) {
    const own = await runWithRetries(one, playground)
    if (own !== 0) console.log(`# failed: ${one.args.join(' ')}`)
    code ||= own
    if (isInterrupted) break
  }
  if (!await endMoves()) {
    console.log('# void: the run was too short for each kind of change')
    code ||= 1
  }
  if (!await endFaults()) code ||= 1
  await playground.stop()
  remove()
  return code
}

function optionsOf(given) {
  const options = { withFaults: false, withMoves: false, api: undefined, workload: undefined, args: [] }
  for (let at = 0; at < given.length; at++) {
    if (given[at] === '--faults') options.withFaults = true
    else if (given[at] === '--moves') options.withMoves = true
    else if (given[at] === '--api') options.api = given[++at]
    else if (given[at] === '--workload') options.workload = given[++at]
    else options.args.push(given[at])
  }
  return options
}

const [name, ...given] = process.argv.slice(2)
if (name === 'tidb') process.exit(await (await import('../dist/test/compat/tidb/main.js')).runChecks(given))
if (name === 'flink-cdc') process.exit(await (await import('../dist/test/compat/flink-cdc/main.js')).runFlinkCdc())
if (name === 'client-go-suite') process.exit(await (await import('../dist/test/compat/client-go-suite/main.js')).runSuite(given))
const judge = judges[name]
if (judge === undefined) {
  fail(`npm run compat -- NAME, one of:\n${Object.entries(judges).map(([one, { about }]) => `  ${one.padEnd(16)} ${about}`).join('\n')}\n  client-go-suite  the integration tests of a checkout of tikv/client-go; add its folder\n  flink-cdc        the TiDB connector of Flink CDC (needs Maven and a JDK)\n  tidb             TiDB; add help for its checks\n  everything       all features together under faults, for an hour; add --help for its options\n  install          each way to install the package\n  programs         programs that work on a release work on this tree; add --help for its options\n  record-release   records the interfaces or the data of a release`)
}
const options = optionsOf(given)
const folder = mkdtempSync(join(tmpdir(), 'karst-compat-'))
process.once('exit', () => { rmSync(folder, { recursive: true, force: true }) })
let code = 0
for (const cluster of judge.clusters(judge.build(folder), options)) {
  code = await judgeOn(cluster, options)
  if (code !== 0) break
}
process.exit(code)
