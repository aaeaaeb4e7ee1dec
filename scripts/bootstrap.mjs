#!/usr/bin/env node
// Makes a bare clone runnable, and is a no-op when it already is. Node built-ins only: nothing is installed yet.
// The addon is compiled against the system's RocksDB. If that cannot be had, it is compiled against the pinned runtime.
//   (no flag)     everything, including the development packages
//   --browser     also the browser that tests the dashboard
//   --flatc       also the FlatBuffers compiler, which reads schemas/ for the codec's generator and its tests
//   --runtime     only what running karst needs (`npm start`)
//   --pinned      the addon for the pinned runtime, whatever the system has; one for the system's RocksDB is left as it is
//   --addon       the addon alone, without dist/
//   --dist        dist/ alone, without the addon; a failure is reported on standard output
import { spawnSync } from 'node:child_process'
import { existsSync, mkdirSync, rmSync, symlinkSync, writeFileSync } from 'node:fs'
import { dirname, join } from 'node:path'
import { compileAddon } from './install/compile.mjs'
import { withLock } from './install/lock.mjs'
import { packageRoot as root } from './install/package-root.mjs'
import { isPinnedOnly, pinnedAddon, pinnedNodeLink, systemAddon } from './install/pinned-node.mjs'
import { canHaveRuntime, installRuntime, isRuntimeReady } from './install/pinned-runtime.mjs'
import { SetupError } from './install/setup-error.mjs'
import { stamps, systemRocksdb } from './install/stamps.mjs'
import { run, runScript, say, withProgress } from './install/steps.mjs'
import { hasCommand, installCommand, missingLibraries, missingTools, requireLinux, rocksdbRefusal } from './install/system-packages.mjs'
import { copyOrCompileAddon, pinnedAddonBytes } from './testing/shared-addon.mjs'

const lockPath = join(root, '.karst-bootstrap.lock')
const has = flag => process.argv.includes(flag)
const isRuntimeOnly = has('--runtime') || has('--dist') || has('--addon')
const isRoot = process.getuid?.() === 0
const usePinnedAdvice = 'install micromamba or conda and start again: karst then uses its pinned RocksDB, which needs no root'

function fail(text) {
  throw new SetupError(text)
}

/** @returns why this process cannot install Debian packages, if it cannot */
function aptObstacle() {
  if (!hasCommand('apt-get')) return 'this system has no apt-get'
  if (isRoot) return undefined
  if (!hasCommand('sudo')) return 'you are not root and there is no sudo'
  return spawnSync('sudo', ['-n', 'true']).status === 0 ? undefined : 'sudo asks for a password here'
}

/** Missing libraries are installed if that is possible, unless the clone already runs without them. */
function usesPinned() {
  if (has('--pinned')) return true
  if (rocksdbRefusal() !== undefined) return canHaveRuntime()
  return missingLibraries().length > 0 && canHaveRuntime() && (isPinnedOnly() || aptObstacle() !== undefined)
}

function refuseUnsuitableRocksdb() {
  const refusal = usesPinned() ? undefined : rocksdbRefusal()
  if (refusal === undefined) return
  fail(`${refusal}. Do one of these:\n  - ${usePinnedAdvice}\n  - install a suitable RocksDB with its headers in /usr/local\n`
    + '  - run the archive or the container image, which have their own (docs/install.md)')
}

/** Debian packages the addon is compiled with; with --browser or --flatc, also that tool of the tests. Other systems: by hand. */
const missingPackages = () => [...(usesPinned() ? [] : missingLibraries()), ...missingTools(),
  ...(has('--browser') && !hasCommand('chromium') ? ['chromium'] : []), ...(has('--flatc') && !hasCommand('flatc') ? ['flatbuffers-compiler'] : [])]

async function systemPackages() {
  const missing = missingPackages()
  if (missing.length === 0) return
  const obstacle = aptObstacle()
  if (obstacle !== undefined) {
    const byHand = hasCommand('apt-get') ? `: please run this as root, then start again:\n  ${installCommand(missing)}`
      : `, please install them${hasCommand('dnf') ? ` as root:\n  ${installCommand(missing)}` : ''}`
    const wouldPinnedHelp = missingLibraries().some(name => missing.includes(name))
    fail(`needed and not found: ${missing.join(', ')}; ${obstacle}${byHand}${wouldPinnedHelp ? `\nFor the libraries, you can instead ${usePinnedAdvice}` : ''}`)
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

const hasPackages = () => stamps.allPackages.isCurrent() || (isRuntimeOnly && stamps.runtimePackages.isCurrent())

async function nodePackages() {
  if (hasPackages()) return
  // `npm ci` starts by deleting node_modules, which a playground in another shell may be running from.
  const command = stamps.runtimePackages.isCurrent() ? ['install', '--no-save'] : ['ci']
  // A checkout that already has the development packages keeps them.
  const omitsDev = isRuntimeOnly && !existsSync(join(root, 'node_modules/tap'))
  // TypeScript is an optional peer of valibot, so --omit=dev alone would install it.
  const selection = omitsDev ? ['--omit=dev', '--legacy-peer-deps'] : ['--include=dev']
  const flags = [...selection, '--ignore-scripts', '--no-audit', '--no-fund', '--loglevel=error']
  await withProgress('installing node packages from the lock file', () => run('npm', 'npm', [...command, ...flags], root))
  stamps[omitsDev ? 'runtimePackages' : 'allPackages'].write()
}

async function buildSystemAddon() {
  if (stamps.addon.isCurrent()) return
  const [wanted, setting] = [stamps.addon.wanted(), stamps.addonSetting.wanted()]
  if (stamps.addonSetting.isCurrent()) await compileAddon(root, { isIncremental: true })
  else await copyOrCompileAddon(systemRocksdb())
  stamps.addonSetting.write(setting)
  stamps.addon.write(wanted)
}

/** An addon for a RocksDB that the system no longer has would be preferred to the pinned one. */
const hasOutdatedAddon = () => !has('--pinned') && existsSync(systemAddon)

const hasPinnedAddon = () => isRuntimeReady() && stamps.pinnedAddon.isCurrent() && !hasOutdatedAddon()

async function buildPinnedAddon() {
  if (hasPinnedAddon()) return
  if (!has('--pinned')) say(`${rocksdbRefusal() ?? `this system lacks ${missingLibraries().join(', ')}`}; using the pinned Node and RocksDB instead`)
  if (hasOutdatedAddon()) rmSync(join(root, 'build'), { recursive: true })
  const prefix = await installRuntime()
  const wanted = stamps.pinnedAddon.wanted()
  const bytes = await pinnedAddonBytes(prefix)
  // A running node has mapped the old file, so that must not be overwritten.
  rmSync(dirname(pinnedAddon), { recursive: true, force: true })
  mkdirSync(dirname(pinnedAddon), { recursive: true })
  writeFileSync(pinnedAddon, bytes, { mode: 0o755 })
  symlinkSync(join(prefix, 'bin/node'), pinnedNodeLink)
  stamps.pinnedAddon.write(wanted)
}

const hasDist = () => has('--addon') || stamps.typescript.isCurrent()

async function buildDist() {
  if (hasDist()) return
  const wanted = stamps.typescript.wanted()
  const { buildAll } = await import('./build.mjs')
  await buildAll()
  await (await import('./install/bundle-cli.mjs')).bundleCli()
  stamps.typescript.write(wanted)
}

/** Nothing to do, so nothing to write: a checkout on a read-only disk runs as well. */
const isSetUp = () => missingPackages().length === 0 && hasPackages()
  && (usesPinned() ? hasPinnedAddon() : stamps.addon.isCurrent()) && hasDist()

async function setUp() {
  refuseUnsuitableRocksdb()
  await systemPackages()
  // That may have installed a RocksDB.
  refuseUnsuitableRocksdb()
  await nodePackages()
  await Promise.all([usesPinned() ? buildPinnedAddon() : buildSystemAddon(), buildDist()])
}

async function setUpDist() {
  await nodePackages()
  await buildDist()
}

await runScript(async () => {
  if (Number(process.versions.node.split('.')[0]) < 26) fail(`Node 26 or newer is needed, this is ${process.version}`)
  if (!has('--dist')) {
    requireLinux()
    if (!isSetUp()) await withLock(lockPath, setUp)
  } else if (!hasPackages() || !hasDist()) await withLock(lockPath, setUpDist)
}, has('--dist') ? console.log : say)
