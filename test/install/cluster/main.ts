/**
 * Usage, as root: npm run check:cluster [-- FOLDER [TIDB-SERVER] [--from STEP] [--to STEP] [--without STEP,…]]
 *
 * Prepares a Debian system, TiDB and the packages of 0.5.0, of the previous release and of this tree, then runs scenario.ts in namespaces of its own.
 * FOLDER keeps the system and the packages for the next run: delete its new.deb after a change. It also keeps the machines of a
 * run that fails or stops after the step `--to`, which `--from` boots to continue. TIDB-SERVER stands in for the pinned one.
 */
import { spawnSync } from 'node:child_process'
import { existsSync, mkdirSync, mkdtempSync, readFileSync, renameSync, rmSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { join, resolve } from 'node:path'
import { fileURLToPath } from 'node:url'
import { parseArgs } from 'node:util'
import { packageRoot } from '#package'
import { hasCommand } from '#scripts/install/system-packages.mjs'
import { tidbProgram } from '../../../src/supervisor/tidb-process.js'
import { buildRelease, floorCommit } from '../../releases/releases.js'
import { run } from './machines.js'

function buildPackage(target: string, root: () => string): void {
  if (existsSync(target)) return
  console.log(`building ${target}`)
  const built = run(process.execPath, join(root(), 'scripts/package/debian.mjs'), join(target, '..'))
  renameSync(built.split('\n').at(-1)!, target)
}

/**
 * The machines have no route to a mirror, so the system gets the libraries of all packages now, but not karst. Prometheus and the
 * node exporter are only downloaded, so that `deploy` really installs them.
 */
function bootstrap(base: string, packages: readonly string[]): void {
  if (existsSync(base)) return
  const release = /^VERSION_CODENAME=(\w+)/m.exec(readFileSync('/etc/os-release', 'utf8'))?.[1] ?? 'stable'
  const part = `${base}.part`
  console.log(`bootstrapping ${release}`)
  if (!existsSync(part)) run('debootstrap', '--variant=minbase', '--include=systemd,systemd-sysv,dbus', release, part)
  const needed = [
    'openssh-server, openssh-client, openssl, sudo, curl, iproute2, mariadb-client-core',
    ...packages.map(path => run('dpkg-deb', '--field', path, 'Depends')),
  ]
  const script = `export DEBIAN_FRONTEND=noninteractive; apt-get update; apt-get satisfy -y --no-install-recommends "$0"
    apt-get install -y --download-only --no-install-recommends prometheus prometheus-node-exporter
    systemctl mask apt-daily.timer apt-daily-upgrade.timer; echo force-unsafe-io > /etc/dpkg/dpkg.cfg.d/check; rm /etc/ssh/ssh_host_*
    : > /etc/resolv.conf`
  run('chroot', part, 'sh', '-ec', script, needed.join(', '))
  renameSync(part, base)
}

if (process.getuid?.() !== 0 || !['debootstrap', 'systemd-nspawn', 'ip'].every(hasCommand)) {
  console.error('this check needs root, debootstrap, systemd-container and iproute2')
  process.exit(1)
}
const { positionals, values } = parseArgs({
  allowPositionals: true,
  options: { from: { type: 'string' }, to: { type: 'string' }, without: { type: 'string' } },
})
const [kept, tidb] = positionals.map(path => resolve(process.env['INIT_CWD'] ?? '.', path))
const temporary = mkdtempSync(join(tmpdir(), 'karst-check-cluster-'))
try {
  const folder = kept ?? temporary
  mkdirSync(folder, { recursive: true })
  buildPackage(join(folder, 'new.deb'), () => packageRoot)
  buildPackage(join(folder, 'old.deb'), () => buildRelease(floorCommit))
  buildPackage(join(folder, 'oldest.deb'), () => {
    // 0.5.0 has no pinned runtime, and needs the Node that 0.8.0 has just installed.
    process.env['KARST_NODE'] = join(buildRelease(floorCommit), 'build/pinned/node')
    const root = buildRelease('30611a33')
    // Its packaging looks up the Debian package of each library, and the compiler's own libstdc++ may belong to none.
    process.env['LD_LIBRARY_PATH'] = `/usr/lib/${run('dpkg-architecture', '-qDEB_HOST_MULTIARCH')}`
    return root
  })
  delete process.env['LD_LIBRARY_PATH']
  bootstrap(
    join(folder, 'base'),
    ['oldest.deb', 'old.deb', 'new.deb'].map(name => join(folder, name)),
  )
  const removeMachines = (): void => rmSync(join(folder, 'machines'), { recursive: true, force: true })
  if (values.from === undefined) removeMachines()
  const scenario = [
    fileURLToPath(new URL('scenario.js', import.meta.url)),
    folder,
    await tidbProgram(tidb),
    values.from ?? '',
    values.to ?? '',
    values.without ?? '',
  ]
  process.exitCode =
    spawnSync('unshare', ['--net', '--mount', process.execPath, ...scenario], { stdio: 'inherit' }).status ?? 1
  if (process.exitCode === 0 && values.to === undefined && values.without === undefined) removeMachines()
} finally {
  rmSync(temporary, { recursive: true, force: true })
}
