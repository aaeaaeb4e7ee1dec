// @ts-check
// Builds TiDB's programs, which packaging/tidb/go.mod pins as Go tool dependencies, and caches them.
import { spawn, spawnSync } from 'node:child_process'
import { readFileSync, renameSync, rmSync } from 'node:fs'
import { join } from 'node:path'
import { createInterface } from 'node:readline'
import { findCached, writableCache } from './cache.mjs'
import { hashOf } from './files.mjs'
import { packageRoot } from './package-root.mjs'
import { SetupError } from './setup-error.mjs'
import { say, withProgress } from './steps.mjs'
import { hasCommand } from './system-packages.mjs'

const moduleFolder = join(packageRoot, 'packaging/tidb')
const tidb = 'github.com/pingcap/tidb'
const packages = { 'tidb-server': `${tidb}/cmd/tidb-server`, dumpling: `${tidb}/dumpling/cmd/dumpling` }
/** The pinned commit is a few days younger than the branch of this release, and speaks its protocol. */
const release = 'v8.5.0'
const progressMs = 10_000
const outputLinesMax = 40

/** The abbreviated hash of the pinned TiDB commit. */
export const tidbCommit = () => /pingcap\/tidb v\S+-(\w+)/.exec(readFileSync(join(moduleFolder, 'go.mod'), 'utf8'))?.[1] ?? ''

/**
 * @param {keyof typeof packages} [program]
 * @returns {Promise<string>} its path
 * @throws SetupError
 */
export async function installTidb(program = 'tidb-server') {
  const name = `${program}-${tidbCommit()}-${hashOf(['packaging/tidb/go.mod'], process.platform, process.arch).substring(0, 8)}`
  const cached = findCached(name)
  if (cached !== undefined) return cached
  if (!hasCommand('go')) {
    throw new SetupError(`building ${program} needs Go 1.24 or later (https://go.dev/dl). To use a program that you have, pass --tidb PATH`)
  }
  const path = join(writableCache(), name)
  const unfinished = `${path}.${process.pid}.tmp`
  say(`${program} is built once from source, which takes about 10 CPU minutes and 4 GB in Go's caches`)
  try {
    await withProgress(`downloading the Go modules of ${program}`, () => go(['list', '-deps', '-tags=codes', packages[program]], () => {}))
    await compile(program, unfinished)
    renameSync(unfinished, path)
  } finally {
    rmSync(unfinished, { force: true })
  }
  return path
}

/** @param {keyof typeof packages} program @param {string} output */
async function compile(program, output) {
  const stale = spawnSync('go', ['list', '-deps', '-tags=codes', '-f', '{{if .Stale}}.{{end}}', packages[program]],
    { cwd: moduleFolder, encoding: 'utf8' }).stdout.split('.').length - 1
  const versions = {
    'pkg/parser/mysql.TiDBReleaseVersion': release, 'pkg/util/versioninfo.TiDBGitHash': tidbCommit(),
    'pkg/util/versioninfo.TiDBEdition': 'Community',
  }
  const linkerFlags = Object.entries(versions).map(([variable, value]) => `-X ${tidb}/${variable}=${value}`).join(' ')
  let compiled = 0
  const ticker = setInterval(() => { say(`compiling ${program}: ${Math.min(compiled, stale)} of ${stale} packages`) }, progressMs)
  try {
    await go(['build', '-v', '-buildvcs=false', '-tags=codes', '-ldflags', linkerFlags, '-o', output, packages[program]], () => { compiled++ })
  } finally {
    clearInterval(ticker)
  }
  say(`${program} is built`)
}

/**
 * @param {readonly string[]} args
 * @param {() => void} onLine  called for each line on standard error, where `go build -v` names the packages
 * @returns {Promise<void>}
 */
function go(args, onLine) {
  return new Promise((resolve, reject) => {
    const child = spawn('go', args, { cwd: moduleFolder, stdio: ['ignore', 'ignore', 'pipe'] })
    const stop = () => { child.kill() }
    process.on('exit', stop)
    /** @type {string[]} */
    const lines = []
    createInterface({ input: child.stderr }).on('line', line => {
      if (lines.push(line) > outputLinesMax) lines.shift()
      onLine()
    })
    child.on('error', error => { reject(new SetupError(`go cannot be started: ${error.message}`)) })
    child.on('close', (code, signal) => {
      process.off('exit', stop)
      if (code === 0) resolve()
      else reject(new SetupError(`go ${args[0]} failed in ${moduleFolder} (${signal ?? `exit ${code}`}):\n${lines.join('\n')}`))
    })
  })
}
