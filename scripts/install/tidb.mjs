// @ts-check
// Builds TiDB's programs, which packaging/tidb/go.mod pins as Go tool dependencies, and caches them.
import { readFileSync, renameSync, rmSync } from 'node:fs'
import { join } from 'node:path'
import { findCached, writableCache } from './cache.mjs'
import { hashOf } from './files.mjs'
import { packageRoot } from './package-root.mjs'
import { SetupError } from './setup-error.mjs'
import { run, say, withProgress } from './steps.mjs'
import { hasCommand } from './system-packages.mjs'

const moduleFolder = join(packageRoot, 'packaging/tidb')
const tidb = 'github.com/pingcap/tidb'
const packages = {
  'tidb-server': `${tidb}/cmd/tidb-server`, dumpling: `${tidb}/dumpling/cmd/dumpling`, br: `${tidb}/br/cmd/br`,
  'tidb-lightning': `${tidb}/lightning/cmd/tidb-lightning`,
}
/** The pinned commit is a few days younger than the branch of this release, and speaks its protocol. */
const release = 'v8.5.0'
const staleMark = '<stale>'
const progressMs = 10_000

/** The abbreviated hash of the pinned TiDB commit. */
export const tidbCommit = () => /pingcap\/tidb v\S+-(\w+)/.exec(readFileSync(join(moduleFolder, 'go.mod'), 'utf8'))?.[1] ?? ''

/** They give a program its version. The Dockerfile has the same. */
export function tidbLinkerFlags() {
  const versions = {
    'pkg/parser/mysql.TiDBReleaseVersion': release, 'pkg/util/versioninfo.TiDBGitHash': tidbCommit(),
    'pkg/util/versioninfo.TiDBEdition': 'Community',
  }
  return Object.entries(versions).map(([variable, value]) => `-X ${tidb}/${variable}=${value}`).join(' ')
}

/** @param {keyof typeof packages} program */
const cacheName = program =>
  `${program}-${tidbCommit()}-${hashOf(['packaging/tidb/go.mod'], process.platform, process.arch).substring(0, 8)}`

export const tidbCacheName = () => cacheName('tidb-server')

/** The path of the pinned tidb-server, if it has been built. */
export const cachedTidb = () => findCached(tidbCacheName())

export const isTidbBuildable = () => cachedTidb() !== undefined || hasCommand('go')

/**
 * @param {keyof typeof packages} [program]
 * @returns {Promise<string>} its path
 * @throws SetupError
 */
export async function installTidb(program = 'tidb-server') {
  const name = cacheName(program)
  const cached = findCached(name)
  if (cached !== undefined) return cached
  if (!hasCommand('go')) {
    throw new SetupError(`building ${program} needs Go 1.27 or later (https://go.dev/dl). To use a program that you have, pass --tidb PATH`)
  }
  const path = join(writableCache(), name)
  const unfinished = `${path}.${process.pid}.tmp`
  say(`${program} is built once from source, which takes about 10 CPU minutes and 4 GB in Go's caches`)
  try {
    const title = `downloading the Go modules of ${program}`
    const list = ['list', '-deps', '-tags=codes', '-f', `{{if .Stale}}${staleMark}{{end}}`, packages[program]]
    const listed = await withProgress(title, () => run(title, 'go', list, moduleFolder))
    await compile(program, unfinished, listed.split(staleMark).length - 1)
    renameSync(unfinished, path)
  } finally {
    rmSync(unfinished, { force: true })
  }
  return path
}

/** @param {keyof typeof packages} program @param {string} output @param {number} stale  how many packages have to be compiled */
async function compile(program, output, stale) {
  let compiled = 0
  const ticker = setInterval(() => { say(`compiling ${program}: ${Math.min(compiled, stale)} of ${stale} packages`) }, progressMs)
  try {
    const build = ['build', '-v', '-buildvcs=false', '-tags=codes', '-ldflags', tidbLinkerFlags(), '-o', output, packages[program]]
    // With -v, Go prints a line for each package.
    await run(`compiling ${program}`, 'go', build, moduleFolder, text => { compiled += text.split('\n').length - 1 })
  } finally {
    clearInterval(ticker)
  }
  say(`${program} is built`)
}
