/** `npm run bench -- figures`: measures the figures of docs/evaluate, and writes their tables. bench/README.md describes it. */
import { execFileSync, spawn } from 'node:child_process'
import { once } from 'node:events'
import { availableParallelism, constants, cpus, totalmem } from 'node:os'
import { join, resolve } from 'node:path'
import { parseArgs } from 'node:util'
import { isCheckout, manifest, packageRoot, programPath } from '#package'
import { continueOn, pinnedNode } from '#scripts/install/pinned-node.mjs'
import { BenchError } from '../harness/figures.js'
import { machineTicks } from '../harness/machine.js'
import { pause } from '../harness/processes.js'
import { missingForTikv } from '../harness/tools.js'
import { figures, type Figure } from './list.js'
import type { Setting } from './page.js'
import { Results } from './results.js'

const usage = `Usage: npm run bench -- figures [NAME...] [--tikv-dir FOLDER]
  NAME        some of: ${figures.map(({ name }) => name).join(' ')}
  --tikv-dir  the folder of pd-server and tikv-server. Without it, the comparisons with TiKV are left as they are`

/** What a figure depends on. A change to the pages, the tests or the tables therefore keeps the results. */
const measuredPaths = ['src', 'bench', 'native', 'bin', 'package-lock.json', ':!*.md', ':!bench/figures']
/** Other programs may use this much of one core. A benchmark's processes need a moment to exit, hence the tries. */
const idle = { coresMax: 0.15, sampleMs: 3_000, tries: 10 } as const

function readOptions(args: string[]): { readonly chosen: readonly Figure[]; readonly tikvDir: string | undefined } {
  try {
    const options = { 'tikv-dir': { type: 'string' }, help: { type: 'boolean' } } as const
    const { values, positionals: names } = parseArgs({ args, options, allowPositionals: true })
    if (values.help === true) {
      console.log(usage)
      process.exit(0)
    }
    const unknown = names.find(name => !figures.some(figure => figure.name === name))
    if (unknown !== undefined) throw new Error(`there is no figure "${unknown}"`)
    const tikvDir = values['tikv-dir'] === undefined ? undefined : resolve(values['tikv-dir'])
    const missing = tikvDir === undefined ? [] : missingForTikv(tikvDir)
    if (missing.length > 0) throw new Error(`${tikvDir} has no executable ${missing.join(' or ')}`)
    const chosen = figures.filter(({ name }) => names.length === 0 || names.includes(name))
    if (names.length > 0 && tikvDir === undefined && chosen.some(figure => figure.needsTikv))
      throw new Error('a comparison with TiKV needs --tikv-dir')
    return { chosen, tikvDir }
  } catch (error) {
    console.error(`${(error as Error).message}\n${usage}`)
    return process.exit(2)
  }
}

/** @throws BenchError if that commit does not describe the files */
function measuredCommit(): string {
  const git = (...args: string[]): string =>
    execFileSync('git', ['-C', packageRoot, ...args, '--', ...measuredPaths], { encoding: 'utf8' }).trim()
  const changes = git('status', '--porcelain')
  if (changes !== '') throw new BenchError(`a figure belongs to a commit; commit these changes first:\n${changes}`)
  return git('log', '-1', '--abbrev=10', '--format=%h')
}

async function readSetting(): Promise<Setting> {
  const { addon } = await import('../../src/engine/native.js')
  return {
    version: manifest.version,
    commit: measuredCommit(),
    node: process.versions.node,
    rocksdb: addon.rocksdbVersion(),
    cores: availableParallelism(),
    cpu: cpus()[0]?.model.trim() ?? 'unknown',
    memoryGib: Math.round(totalmem() / 2 ** 30),
  }
}

async function requireIdleMachine(): Promise<void> {
  let busyCores = 0
  for (let attempt = 0; attempt < idle.tries; attempt++) {
    const before = machineTicks()
    await pause(idle.sampleMs)
    const after = machineTicks()
    busyCores = cpus().length * (1 - (after.idle - before.idle) / (after.all - before.all))
    if (busyCores <= idle.coresMax) return
  }
  throw new BenchError(
    `other programs use ${busyCores.toFixed(2)} cores, and the limit is ${idle.coresMax}; stop them and start again`,
  )
}

/** Runs `karst bench`. After a signal, this process exits as soon as the benchmark has removed its clusters. */
async function runBench(args: readonly string[]): Promise<void> {
  const child = spawn(process.execPath, [programPath, 'bench', ...args], { stdio: 'inherit' })
  let interruption: NodeJS.Signals | undefined
  const onSignal = (signal: NodeJS.Signals): void => {
    interruption = signal
    // A terminal sends Ctrl-C to the child too.
    if (signal !== 'SIGINT' || !process.stdin.isTTY) child.kill(signal)
  }
  process.on('SIGINT', onSignal).on('SIGTERM', onSignal)
  const [code, signal] = (await once(child, 'exit')) as [number | null, string | null]
  process.off('SIGINT', onSignal).off('SIGTERM', onSignal)
  if (interruption !== undefined) process.exit(128 + constants.signals[interruption])
  if (code !== 0) throw new BenchError(`karst bench ended with ${signal ?? `exit code ${code}`}`)
}

/** @returns a line about the figure */
async function renew(figure: Figure, results: Results, tikvDir: string | undefined): Promise<string> {
  const saved = results.find(figure)
  if (saved === undefined && figure.needsTikv && tikvDir === undefined) return 'left as it is, without --tikv-dir'
  const run = async (jsonPath: string): Promise<void> => {
    await requireIdleMachine()
    console.log(`${figure.name}: karst bench ${figure.args.join(' ')}`)
    const peer = figure.needsTikv ? ['--tikv-dir', tikvDir!] : []
    await runBench([...figure.args, ...peer, '--dir', join(packageRoot, 'karst-data/bench'), '--json', jsonPath])
    if (measuredCommit() !== results.setting.commit) throw new BenchError('the code has changed during the run')
  }
  results.publish(figure, saved ?? (await results.measure(figure, run)))
  return `${saved ? 'measured earlier' : 'measured'}, and written to ${figure.page}`
}

async function main(): Promise<void> {
  const { chosen, tikvDir } = readOptions(process.argv.slice(2))
  const node = isCheckout() ? pinnedNode() : undefined
  if (node === undefined) throw new BenchError('this needs a clone with the pinned runtime: npm run bench -- figures')
  if (node !== process.execPath) continueOn(node, process.argv.slice(1))
  const results = new Results(packageRoot, await readSetting())
  const lines: string[] = []
  for (const figure of chosen) {
    const outcome = await renew(figure, results, tikvDir).catch((error: unknown) => {
      if (!(error instanceof BenchError)) throw error
      process.exitCode = 1
      return `FAILED: ${error.message}`
    })
    lines.push(`${figure.name}: ${outcome}`)
    console.log(lines.at(-1))
  }
  console.log(`\n${lines.join('\n')}\nThe results are in ${results.folder}.`)
  console.log('Check that the text around the tables, and the figures in README.md, still agree with them.')
}

await main().catch((error: unknown) => {
  if (!(error instanceof BenchError)) throw error
  console.error(error.message)
  process.exitCode = 1
})
