// @ts-check
// Usage, as root: npm run compat -- image [--dir FOLDER] [--no-build] [--tidb]
// Builds the Dockerfile with buildah, which needs no container engine, and runs the `docker run` of docs/deploy/containers.md on the result.
// The base images are made from debootstrap and from this machine's micromamba and Go. test/MANUAL.md says what that leaves out.
// FOLDER keeps the Debian tree and the images, and --no-build checks those again. --tidb also builds the TiDB stages, which takes long.
import assert from 'node:assert/strict'
import { execFileSync, spawn } from 'node:child_process'
import { once } from 'node:events'
import { existsSync, mkdtempSync, readFileSync, rmSync, writeFileSync } from 'node:fs'
import { hostname, tmpdir } from 'node:os'
import { join, resolve } from 'node:path'
import { createInterface } from 'node:readline'
import { parseArgs } from 'node:util'
import { packageRoot, programPath } from '../install/package-root.mjs'
import { SetupError } from '../install/setup-error.mjs'
import { run, runScript, withProgress } from '../install/steps.mjs'
import { hasCommand } from '../install/system-packages.mjs'
import { tidbCommit } from '../install/tidb.mjs'
import { debianTree, followPlayground, inTree } from './debian-tree.mjs'

const { values } = parseArgs({ options: { dir: { type: 'string' }, 'no-build': { type: 'boolean' }, tidb: { type: 'boolean' } } })
const folder = values.dir === undefined ? mkdtempSync(join(tmpdir(), 'karst-check-image-')) : resolve(process.env['INIT_CWD'] ?? '.', values.dir)
const storage = ['--root', join(folder, 'storage'), '--runroot', join(folder, 'run'), '--storage-driver', 'vfs']
const [hostAddress, containerAddress] = ['172.29.79.1', '172.29.79.2']
const commandMsMax = 300_000

/** @param {readonly string[]} words */
const output = ([program = '', ...args]) =>
  execFileSync(program, args, { encoding: 'utf8', stdio: 'pipe', timeout: commandMsMax, killSignal: 'SIGKILL' }).trim()

/** @param {...string} args */
const buildah = (...args) => output(['buildah', ...storage, ...args])

/** @param {string} name  the start of a base image's name in the Dockerfile @param {string} parent @param {(container: string) => void} fill */
function makeBase(name, parent, fill) {
  const tag = new RegExp(`^FROM (${name}\\S+)`, 'm').exec(readFileSync(join(packageRoot, 'Dockerfile'), 'utf8'))?.[1] ?? name
  const container = buildah('from', '--pull-never', parent)
  fill(container)
  buildah('commit', '--quiet', '--rm', container, tag)
  return tag
}

async function makeBases() {
  const tree = await debianTree('bookworm', folder)
  const debian = makeBase('debian', 'scratch', container => {
    const root = buildah('mount', container)
    output(['cp', '--archive', `${tree}/.`, root])
    output(['sh', '-c', 'rm -f "$0"/var/cache/apt/archives/*.deb', root])
    // The build reaches the registries as this machine does, so it has to trust the same CAs.
    const trusted = '/usr/local/share/ca-certificates/host.crt'
    buildah('copy', container, '/etc/ssl/certs/ca-certificates.crt', trusted)
    buildah('config', '--env', `NODE_EXTRA_CA_CERTS=${trusted}`, '--env', 'PATH=/usr/local/sbin:/usr/local/bin:/usr/sbin:/usr/bin:/sbin:/bin', container)
  })
  makeBase('mambaorg/micromamba', 'scratch', container => {
    buildah('copy', container, output(['sh', '-c', 'readlink -f "$(command -v micromamba)"']), '/bin/micromamba')
  })
  if (!values.tidb) return
  makeBase('golang', debian, container => {
    buildah('run', '--isolation', 'chroot', container, 'sh', '-ec', 'apt-get update; apt-get install -y --no-install-recommends ca-certificates gcc libc6-dev')
    buildah('copy', container, output(['go', 'env', 'GOROOT']), '/usr/local/go')
    buildah('config', '--env', 'PATH=/usr/local/go/bin:/usr/bin:/bin', container)
  })
}

/** @param {string} stage  also the image's tag @returns {Promise<string>} the log */
const build = stage => withProgress(`building the image ${stage}`, () => run('buildah', 'buildah',
  [...storage, 'build', '--isolation', 'chroot', '--pull-never', '--format', 'docker', '--target', stage, '--tag', stage, '.'], packageRoot))

/** A fresh copy of an image's files, and the command lines that run in it as its configuration says. @param {string} image */
function createContainer(image) {
  /** @type {{ User: string, Env: string[], WorkingDir: string, Entrypoint: string[], Healthcheck?: { Test: string[] } }} */
  const config = JSON.parse(buildah('inspect', '--type', 'image', image)).Docker.config
  const container = buildah('from', '--pull-never', image)
  process.prependListener('exit', () => { buildah('rm', container) })
  const root = buildah('mount', container)
  writeFileSync(join(root, 'etc/hosts'), `127.0.0.1 localhost\n${containerAddress} ${hostname()}\n`)
  const command = (/** @type {string[]} */ ...words) => inTree(root, { user: config.User, env: config.Env, cwd: config.WorkingDir }, words)
  return { root, config, command }
}

/** Two network namespaces with one link, like a Docker host and its container. @returns the words that run a command in each */
function createNetwork() {
  const [host, container] = [`karst-host-${process.pid}`, `karst-container-${process.pid}`]
  for (const name of [host, container]) {
    output(['ip', 'netns', 'add', name])
    process.on('exit', () => { output(['ip', 'netns', 'delete', name]) })
  }
  output(['ip', '-n', host, 'link', 'add', 'eth0', 'type', 'veth', 'peer', 'name', 'eth0', 'netns', container])
  for (const [name, address] of /** @type {const} */ ([[host, hostAddress], [container, containerAddress]])) {
    output(['ip', '-n', name, 'address', 'add', `${address}/24`, 'dev', 'eth0'])
    for (const link of ['lo', 'eth0']) output(['ip', '-n', name, 'link', 'set', link, 'up'])
  }
  // The kernel may take a second to report the link as running, and until then Node does not list it.
  output(['sh', '-c', 'until ip -n "$0" link show eth0 | grep -q "state UP"; do sleep 0.1; done', container])
  return { onHost: ['ip', 'netns', 'exec', host], inContainer: ['ip', 'netns', 'exec', container] }
}

/** Starts a program, which ends with this process, and waits for a line of its output. @param {readonly string[]} words @param {string} line */
async function start([program = '', ...args], line) {
  const child = spawn(program, args, { stdio: ['ignore', 'pipe', 'inherit'] })
  process.prependListener('exit', () => { child.kill('SIGKILL') })
  child.unref()
  for await (const text of createInterface({ input: child.stdout })) if (text.startsWith(line)) return child
  throw new Error(`${program} ${args.join(' ')} ended before it printed "${line}"`)
}

/** Like Docker's proxy, it forwards ports of the host's loopback to the container. */
const proxyScript = `const net = require('node:net')
  const listening = process.argv.slice(1).map(port => new Promise(done => net.createServer(caller => {
    require('node:stream').pipeline(caller, net.connect(port, '${containerAddress}'), caller, () => {})
  }).listen(port, '127.0.0.1', done)))
  Promise.all(listening).then(() => console.log('ready'))`

async function checkKarst() {
  const { root, config, command } = createContainer('karst')
  const { onHost, inContainer } = createNetwork()
  assert.equal(output(command('sh', '-c', 'id -u; command -v g++; ls /etc/karst | grep secret || true')), '10001')
  assert.ok(existsSync(join(root, 'etc/ssl/certs/ca-certificates.crt')))

  const guide = readFileSync(join(packageRoot, 'docs/deploy/containers.md'), 'utf8').replaceAll('\\\n', '')
  const [, flags = '', words = ''] = /^docker run (.*) karst (playground.*)/m.exec(guide) ?? []
  const ports = [...flags.matchAll(/-p 127\.0\.0\.1:((\d+)-(\d+)):\1/g)]
    .flatMap(([, , first, last]) => Array.from({ length: Number(last) - Number(first) + 1 }, (_, at) => String(Number(first) + at)))
  const proxy = await start([...onHost, process.execPath, '-e', proxyScript, ...ports], 'ready')
  const playground = await start([...inContainer, ...command(...config.Entrypoint, ...words.split(' '))], 'karst is ready')
  const karst = (/** @type {string} */ line) => output([...onHost, process.execPath, programPath, ...line.split(' ')])
  assert.equal(`${karst('kv put hello world')} ${karst('kv get hello')}`, 'ok world')
  karst('ctl status')
  assert.match(output([...onHost, 'curl', '-fsS', 'http://127.0.0.1:2380/dashboard/api/overview']), /"stores"/)
  output([...inContainer, ...command('sh', '-c', config.Healthcheck?.Test[1] ?? 'false')])
  playground.ref()
  process.kill(Number(readFileSync(`/proc/${playground.pid}/task/${playground.pid}/children`, 'utf8')), 'SIGTERM')
  assert.deepEqual(await once(playground, 'exit'), [0, null])
  proxy.kill()
  console.log("ok - the host uses a container's playground and its dashboard; it passes the health check, and stops cleanly as process 1")

  const secure = output([...inContainer, ...command('sh', '-ec', followPlayground('karst playground --tls --data-dir secure'))])
  assert.match(secure, /^ok\nworld$[^]*^\/opt\/karst\/node\/lib\/librocksdb\.so/m)
  console.log('ok - the playground serves a put with TLS, on the pinned RocksDB')
}

await runScript(async () => {
  if (values.dir === undefined) process.on('exit', () => { rmSync(folder, { recursive: true, force: true }) })
  const tools = ['buildah', 'curl', 'debootstrap', 'ip', 'micromamba', ...(values.tidb ? ['go'] : [])]
  if (process.getuid?.() !== 0 || !tools.every(hasCommand)) throw new SetupError(`this check needs root and the programs ${tools.join(', ')}`)
  if (!values['no-build']) {
    await makeBases()
    const [beforeSources = '', afterSources = ''] = (await build('karst')).split(/STEP .*: COPY \. \.\n/)
    assert.match(beforeSources, /compiling the storage addon: done/)
    assert.doesNotMatch(afterSources, /compiling the storage addon|installing node packages/)
    console.log('ok - the image builds, and the addon is compiled before the other sources are copied')
    if (values.tidb) await build('tidb')
  }
  await checkKarst()
  if (!values.tidb) return
  const { config, command } = createContainer('tidb')
  assert.match(output(command(...config.Entrypoint, '-V')), new RegExp(`Release Version: v\\d[^]*Git Commit Hash: ${tidbCommit()}`))
  console.log("ok - the image's TiDB reports its version")
})
