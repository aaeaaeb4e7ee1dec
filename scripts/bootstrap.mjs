#!/usr/bin/env node
// Makes a bare clone runnable, and is a no-op when it already is. Node built-ins only: nothing is installed yet.
// Each step keeps a stamp: the hash of what it was made from. Contents count, not times.
//   (no flag)     everything, including the development packages
//   --browser     also the browser that tests the dashboard
//   --flatc       also the FlatBuffers compiler, whose code the wire codec is tested against
//   --runtime     only what running karst needs (`npm start`)
//   --dist        dist/ alone, without the addon; a failure is reported on standard output
import { spawnSync } from 'node:child_process'
import { existsSync, mkdirSync, readFileSync, statSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { compileAddon } from './install/compile.mjs'
import { addonSources, filesBelow, hashOf } from './install/files.mjs'
import { withLock } from './install/lock.mjs'
import { packageRoot as root } from './install/package-root.mjs'
import { SetupError } from './install/setup-error.mjs'
import { run, runScript, say, withProgress } from './install/steps.mjs'
import { hasCommand, installCommand, missingBuildPackages, rocksdbHeader, rocksdbLibraries } from './install/system-packages.mjs'
import { copyOrCompileAddon } from './testing/shared-addon.mjs'

const lockPath = join(root, '.karst-bootstrap.lock')
const has = flag => process.argv.includes(flag)
const isRuntimeOnly = has('--runtime') || has('--dist')

function fail(text) {
  throw new SetupError(text)
}

function stampIs(path, value) {
  return existsSync(join(root, path)) && readFileSync(join(root, path), 'utf8') === value
}

/** Debian packages the addon is compiled against; with --browser or --flatc, also that tool of the tests. Other systems: by hand. */
const missingPackages = () => [...missingBuildPackages(), ...(has('--browser') && !hasCommand('chromium') ? ['chromium'] : []),
  ...(has('--flatc') && !hasCommand('flatc') ? ['flatbuffers-compiler'] : [])]

async function systemPackages() {
  const missing = missingPackages()
  if (missing.length === 0) return
  const isRoot = process.getuid() === 0
  if (!hasCommand('apt-get')) {
    fail(`needed and not found: ${missing.join(', ')}; this system has no apt-get, please install them`
      + (hasCommand('dnf') ? ` as root:\n  ${installCommand(missing)}` : ''))
  }
  const byHand = `please run this as root, then start again:\n  ${installCommand(missing)}`
  if (!isRoot && !hasCommand('sudo')) fail(`needed and not found: ${missing.join(', ')}; you are not root and there is no sudo: ${byHand}`)
  if (!isRoot && spawnSync('sudo', ['-n', 'true']).status !== 0) {
    fail(`needed and not found: ${missing.join(', ')}; sudo asks for a password here: ${byHand}`)
  }
  const apt = (...args) => {
    const words = ['DEBIAN_FRONTEND=noninteractive', 'apt-get', '-qq', ...args]
    return isRoot ? run('apt-get', 'env', words, root) : run('apt-get', 'sudo', ['-n', 'env', ...words], root)
  }
  await withProgress(`installing ${missing.join(', ')} with apt-get`, async () => {
    await apt('update')
    await apt('install', '-y', '--no-install-recommends', ...missing)
  })
}

const stamps = {
  packages: 'node_modules/.karst-stamp', addon: 'build/.karst-stamp', setting: 'build/.karst-setting', typescript: 'dist/.karst-stamp',
}

function packagesHash() {
  // Scripts and names may change without another install.
  const { dependencies, devDependencies } = JSON.parse(readFileSync(join(root, 'package.json'), 'utf8'))
  return hashOf(['package-lock.json'], JSON.stringify([dependencies, devDependencies]), process.version)
}

const runtimeStamp = () => `${packagesHash()} runtime`
const hasPackages = () => stampIs(stamps.packages, packagesHash()) || (isRuntimeOnly && stampIs(stamps.packages, runtimeStamp()))

async function nodePackages() {
  if (hasPackages()) return
  // `npm ci` starts by deleting node_modules, which a playground in another shell may be running from.
  const command = stampIs(stamps.packages, runtimeStamp()) ? ['install', '--no-save'] : ['ci']
  // A checkout that already has the development packages keeps them.
  const omitsDev = isRuntimeOnly && !existsSync(join(root, 'node_modules/tap'))
  const flags = [omitsDev ? '--omit=dev' : '--include=dev', '--ignore-scripts', '--no-audit', '--no-fund', '--loglevel=error']
  await withProgress('installing node packages from the lock file', () => run('npm', 'npm', [...command, ...flags], root))
  writeFileSync(join(root, stamps.packages), omitsDev ? runtimeStamp() : packagesHash())
}

/** What the addon was compiled against: another library of the same name may have other bytes in its structures. */
function rocksdb() {
  const headers = rocksdbHeader()
  const libraries = rocksdbLibraries().map(path => `${path} ${statSync(path).size}`)
  return [headers === undefined ? '' : readFileSync(headers, 'utf8'), ...libraries].join('\n')
}

/** All but our own sources: when this is as it was, only what changed is compiled again. */
const settingHash = () => hashOf(['binding.gyp'], root, process.versions.modules, process.arch, rocksdb())
const addonHash = () => hashOf(addonSources(), process.versions.modules, process.arch, rocksdb())

async function addon() {
  const wanted = addonHash()
  if (stampIs(stamps.addon, wanted)) return
  const setting = settingHash()
  if (stampIs(stamps.setting, setting)) await compileAddon(root, { isIncremental: true })
  else await copyOrCompileAddon(rocksdb())
  writeFileSync(join(root, stamps.setting), setting)
  writeFileSync(join(root, stamps.addon), wanted)
}

const typescriptHash = () =>
  hashOf([...['src', 'test', 'bench'].flatMap(filesBelow).filter(path => /\.(tsx?|css|html|svg)$/.test(path)), 'scripts/build.mjs',
    'scripts/install/bundle-cli.mjs'])

async function typescript() {
  const wanted = typescriptHash()
  if (stampIs(stamps.typescript, wanted)) return
  const { buildAll } = await import('./build.mjs')
  await buildAll()
  await (await import('./install/bundle-cli.mjs')).bundleCli()
  mkdirSync(join(root, 'dist'), { recursive: true })
  writeFileSync(join(root, stamps.typescript), wanted)
}

/** Nothing to do, so nothing to write: a checkout on a read-only disk runs as well. */
const isSetUp = () => missingPackages().length === 0 && hasPackages()
  && stampIs(stamps.addon, addonHash()) && stampIs(stamps.typescript, typescriptHash())

async function setUp() {
  await systemPackages()
  await nodePackages()
  await Promise.all([addon(), typescript()])
}

async function setUpDist() {
  await nodePackages()
  await typescript()
}

await runScript(async () => {
  if (Number(process.versions.node.split('.')[0]) < 20) fail(`Node 20 or newer is needed, this is ${process.version}`)
  if (!has('--dist')) {
    if (!isSetUp()) await withLock(lockPath, setUp)
  } else if (!hasPackages() || !stampIs(stamps.typescript, typescriptHash())) await withLock(lockPath, setUpDist)
}, has('--dist') ? console.log : say)
