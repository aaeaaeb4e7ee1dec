#!/usr/bin/env node
// Tries the last commit on another Node, and on another Debian:
//   npm run platforms -- 26                          from `npm start` to a put, kill -9, a get, a stop
//   npm run platforms -- 26 raft store/              the same, and these subjects of the suite on each (all: the whole suite)
//   npm run platforms -- 26 --debian sid    engine   in a Debian of its own (root and debootstrap are needed)
//   npm run platforms -- bun deno                    the packed client on these runtimes, with TLS; also the default
//   --dir FOLDER    keeps Node, checkout and Debian there, so that the next time is quicker (else a temporary folder, removed)
// Node and npm come from the npm registry. Each version has a checkout of its own. The last lines are rows for docs/evaluate/testing.md.
import { spawn, spawnSync } from 'node:child_process'
import { copyFileSync, existsSync, mkdirSync, mkdtempSync, readFileSync, readdirSync, rmSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { dirname, join, resolve } from 'node:path'
import { createInterface } from 'node:readline'
import { fileURLToPath } from 'node:url'
import { parseArgs } from 'node:util'
import { checkRuntime, isRuntime } from './package/check-runtimes.mjs'

const root = join(dirname(fileURLToPath(import.meta.url)), '..')
const putMsMax = 60_000
/** In a Debian of its own. */
const trusted = '/srv/trusted.pem'

const fail = text => {
  console.error(text)
  process.exit(2)
}

// —— outside: a Node, a checkout, perhaps a Debian

function must(command, args, options = {}) {
  const { status, error } = spawnSync(command, args, { stdio: ['ignore', 'inherit', 'inherit'], ...options })
  if (status !== 0) fail(`${command} ${args.join(' ')}: ${error?.message ?? `exit ${status}`}`)
}

/** npm hands its own configuration down; what runs below is not a part of this run. */
const cleanEnv = () => Object.fromEntries(Object.entries(process.env).filter(([name]) => !name.toLowerCase().startsWith('npm_')))

/** @returns folders for PATH */
function nodeOf(version, folder) {
  const name = `node-linux-${process.arch}`
  if (!existsSync(join(folder, 'node_modules', name))) {
    mkdirSync(folder, { recursive: true })
    must('npm', ['install', '--silent', '--no-save', '--ignore-scripts', '--prefix', folder, `${name}@${version}`, 'npm@11'], { env: cleanEnv() })
  }
  return [join(folder, 'node_modules', name, 'bin'), join(folder, 'node_modules/.bin')]
}

function checkout(folder) {
  const commit = spawnSync('git', ['rev-parse', 'HEAD'], { cwd: root, encoding: 'utf8' }).stdout.trim()
  if (!existsSync(folder)) must('git', ['clone', '--quiet', '--no-checkout', root, folder])
  must('git', ['fetch', '--quiet', root, 'HEAD'], { cwd: folder })
  must('git', ['checkout', '--quiet', '--force', '--detach', commit], { cwd: folder })
}

function debian(suite, folder) {
  if (process.getuid() !== 0) fail('a Debian of its own is made and entered by root')
  if (!existsSync(join(folder, 'etc/debian_version'))) {
    must('debootstrap', ['--variant=minbase', '--include=ca-certificates,libatomic1', suite, folder])
  }
  // What this machine knows of the world outside: names, and whom a registry may be vouched for by.
  for (const path of ['etc/resolv.conf', 'etc/hosts']) copyFileSync(join('/', path), join(folder, path))
  mkdirSync(join(folder, 'srv'), { recursive: true })
  copyFileSync('/etc/ssl/certs/ca-certificates.crt', join(folder, trusted))
}

function runOn(version, { suite, dir, subjects }) {
  const top = suite === undefined ? dir : join(dir, suite)
  if (suite !== undefined) debian(suite, top)
  const base = join(top, 'srv', `node-${version}`)
  const seen = path => suite === undefined ? path : path.substring(top.length)
  const path = nodeOf(version, join(base, 'node')).map(seen)
  const karst = join(base, 'karst')
  checkout(karst)
  const words = ['node', 'scripts/platforms.mjs', '--inside', ...subjects]
  if (suite === undefined) {
    return spawnSync(words[0], words.slice(1), { cwd: karst, stdio: 'inherit', env: { ...cleanEnv(), PATH: [...path, process.env.PATH].join(':') } })
  }
  // Its mounts and processes are gone with it. The shell stays the first process: orphans come to it, and it waits for them.
  const enter = 'mount --bind /dev "$0/dev" && mount -t proc proc "$0/proc" && chroot "$0" "$@"; exit $?'
  return spawnSync('unshare', ['--mount', '--pid', '--fork', '--kill-child', 'sh', '-c', enter, top,
    'env', '-i', 'HOME=/root', 'LANG=C.UTF-8', `NODE_EXTRA_CA_CERTS=${trusted}`, `PATH=${[...path, '/usr/sbin:/usr/bin:/sbin:/bin'].join(':')}`,
    'sh', '-c', 'cd "$0" && exec "$@"', seen(karst), ...words], { stdio: 'inherit' })
}

// —— inside: what a newcomer does, then the suite

const seconds = since => `${((performance.now() - since) / 1_000).toFixed(1)} s`

function karst(...args) {
  const { status, stdout, stderr } = spawnSync(process.execPath, ['bin/karst.mjs', ...args], { encoding: 'utf8', timeout: putMsMax })
  if (status !== 0) throw new Error(`karst ${args.join(' ')}: exit ${status}\n${stdout}${stderr}`)
  return stdout.trim()
}

/** @returns how long it took until a key was put, and which sockets answered */
async function firstPut() {
  const folder = mkdtempSync(join(tmpdir(), 'karst-platform-'))
  const since = performance.now()
  const playground = spawn('npm', ['start', '--silent', '--', '--pd-port', '0', '--json', '--data-dir', folder], { stdio: ['ignore', 'pipe', 'inherit'] })
  const gone = new Promise(resolve => { playground.once('exit', resolve) })
  try {
    let ready
    for await (const line of createInterface({ input: playground.stdout })) {
      ready = JSON.parse(line)
      break
    }
    if (ready?.ready !== true) throw new Error(`the playground is not ready: ${ready?.problem ?? await gone}`)
    const pd = ['--pd', ready.endpoints.join(','), '--timeout', '60s']
    karst('kv', 'put', 'hello', 'world', ...pd)
    const took = seconds(since)
    process.kill(ready.stores[0].pid, 'SIGKILL')
    if (karst('kv', 'get', 'hello', ...pd) !== 'world') throw new Error('what was put is not there after kill -9')
    process.kill(ready.pid, 'SIGTERM')
    const code = await gone
    if (code !== 0) throw new Error(`the playground ended with ${code}`)
    const logs = readdirSync(join(folder, 'logs')).map(name => readFileSync(join(folder, 'logs', name), 'utf8')).join('')
    return { took, sockets: /uWebSockets\.js\W+(?:why|address)|sockets\W+uWebSockets/.test(logs) ? 'uWebSockets.js' : 'ws' }
  } finally {
    playground.kill()
    rmSync(folder, { recursive: true, force: true })
  }
}

/** @returns the suite's last line */
function suite(subjects) {
  return new Promise(resolve => {
    const test = spawn('npm', ['test', '--silent', '--', ...subjects.map(word => word === 'all' ? '--all' : word)], { stdio: ['ignore', 'pipe', 'inherit'] })
    let last = ''
    createInterface({ input: test.stdout }).on('line', line => console.log(last = line)).once('close', () => resolve(last))
  })
}

async function inside(subjects) {
  const since = performance.now()
  must('npm', ['run', '--silent', 'bootstrap'])
  const setUp = seconds(since)
  const { took, sockets } = await firstPut()
  const result = subjects.length === 0 ? '' : `; ${subjects.join(' ')}: ${await suite(subjects)}`
  const system = /PRETTY_NAME="([^"]*)"/.exec(readFileSync('/etc/os-release', 'utf8'))?.[1] ?? 'Linux'
  const commit = readFileSync('.git/HEAD', 'utf8').substring(0, 7)
  const at = new Date().toISOString().substring(0, 16).replace('T', ' ')
  console.log(`| ${at} | ${commit} | Node ${process.versions.node}, ${system}, ${sockets} | set up in ${setUp}, first put after ${took}${result} |`)
  return result === '' || / 0 failed$/.test(result) ? 0 : 1
}

const { values, positionals } = parseArgs({
  allowPositionals: true, options: { debian: { type: 'string' }, dir: { type: 'string' }, inside: { type: 'boolean' } },
})
if (values.inside) process.exit(await inside(positionals))
const versions = positionals.filter(word => /^\d+(\.\d+)*$/.test(word))
const runtimes = positionals.length === 0 && values.debian === undefined ? ['bun', 'deno'] : positionals.filter(isRuntime)
const subjects = positionals.filter(word => !versions.includes(word) && !isRuntime(word))
if (versions.length === 0 && (runtimes.length === 0 || subjects.length > 0)) fail('usage: npm run platforms -- VERSION|bun|deno … [SUBJECT …] [--debian SUITE] [--dir FOLDER]')
const dir = resolve(values.dir ?? mkdtempSync(join(tmpdir(), 'karst-platforms-')))
let failed = 0
try {
  for (const runtime of runtimes) await checkRuntime(runtime, dir)
  for (const version of versions) failed += runOn(version, { suite: values.debian, dir, subjects }).status === 0 ? 0 : 1
} finally {
  if (values.dir === undefined) rmSync(dir, { recursive: true, force: true })
}
process.exit(failed === 0 ? 0 : 1)
