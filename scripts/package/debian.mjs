// @ts-check
// Usage: npm run pack:deb [-- FOLDER [REVISION]]
// Builds karst_VERSION-REVISION_ARCH.deb, which holds the compiled addon and the pinned Node and RocksDB. With KARST_NODE it holds that Node
// instead, and depends on the RocksDB of the Debian release that builds it.
import { execFileSync, spawnSync } from 'node:child_process'
import { cpSync, mkdirSync, mkdtempSync, readFileSync, readdirSync, rmSync, writeFileSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { dirname, join, relative, resolve } from 'node:path'
import { manifest, packageRoot } from '../install/package-root.mjs'
import { SetupError } from '../install/setup-error.mjs'
import { run, runScript, say, withProgress } from '../install/steps.mjs'
import { hasCommand } from '../install/system-packages.mjs'
import { neededPrograms } from './debian-contents.mjs'
import { writeProgramFolder } from './program-folder.mjs'
import { shippedRuntime } from './shipped-runtime.mjs'

/** @param {string} program @param {readonly string[]} args @param {string} [cwd] */
const output = (program, args, cwd = packageRoot) => execFileSync(program, args, { cwd, encoding: 'utf8', maxBuffer: 64 << 20 }).trim()

/** @param {string} root @returns {string[]} the configuration files */
function copySystemFiles(root) {
  const [debian, systemd] = [join(packageRoot, 'packaging/debian'), join(packageRoot, 'packaging/systemd')]
  cpSync(join(debian, 'karst'), join(root, 'usr/bin/karst'))
  cpSync(join(debian, 'logrotate'), join(root, 'etc/logrotate.d/karst'))
  cpSync(join(systemd, 'example'), join(root, 'etc/karst'), { recursive: true })
  cpSync(join(packageRoot, 'LICENSE'), join(root, 'usr/share/doc/karst/copyright'))
  for (const script of ['postinst', 'prerm', 'postrm']) cpSync(join(debian, script), join(root, 'DEBIAN', script))
  const units = join(root, 'usr/lib/systemd/system')
  mkdirSync(units, { recursive: true })
  for (const name of readdirSync(systemd).filter(file => /\.(service|target)$/.test(file))) {
    writeFileSync(join(units, name), readFileSync(join(systemd, name), 'utf8').replace('/opt/karst/bin/karst.mjs', '/usr/bin/karst'))
  }
  return ['/etc/logrotate.d/karst', ...readdirSync(join(root, 'etc/karst')).map(name => `/etc/karst/${name}`)]
}

/** @param {string} folder @param {readonly string[]} binaries @returns {string} the Debian packages that they link against */
function libraryDependencies(folder, binaries) {
  if (!hasCommand('dpkg-shlibdeps')) throw new SetupError("a package for the system's RocksDB needs dpkg-dev: apt-get install dpkg-dev")
  // dpkg-shlibdeps insists on a source package's control file.
  mkdirSync(join(folder, 'debian'))
  writeFileSync(join(folder, 'debian/control'), '')
  const paths = binaries.map(path => relative(folder, path))
  const { status, stdout, stderr } = spawnSync('dpkg-shlibdeps', ['-O', '--warnings=0', ...paths], { cwd: folder, encoding: 'utf8' })
  if (status === 0) return stdout.trim().replace('shlibs:Depends=', '')
  throw new SetupError(`${stderr.trim()}\nEvery library of this package must come from a Debian package. For one that brings its own, `
    + 'install micromamba or conda and leave KARST_NODE unset')
}

await runScript(async () => {
  if (!hasCommand('dpkg-deb')) throw new SetupError('building a Debian package needs dpkg. `npm run pack:archive` works on any Linux')
  const [destination = '.', revision = '1'] = process.argv.slice(2)
  const folder = mkdtempSync(join(tmpdir(), 'karst-deb-'))
  process.on('exit', () => { rmSync(folder, { recursive: true, force: true }) })
  const root = join(folder, 'root')
  const runtime = shippedRuntime()
  if (!runtime.isPinned) say("this package will use the system's RocksDB. For the pinned one, install micromamba or conda and leave KARST_NODE unset")
  const { binaries, glibc } = writeProgramFolder(runtime, join(root, 'opt/karst'))
  const configuration = copySystemFiles(root)
  // dpkg-shlibdeps resolves $ORIGIN only once the tree has its DEBIAN folder.
  const libraries = runtime.isPinned ? `libc6 (>= ${glibc})` : libraryDependencies(folder, binaries)
  const [version, architecture] = [`${manifest.version}-${revision}`, output('dpkg', ['--print-architecture'])]
  writeFileSync(join(root, 'DEBIAN/conffiles'), `${configuration.join('\n')}\n`)
  writeFileSync(join(root, 'DEBIAN/control'), Object.entries({
    Package: 'karst', Version: version, Architecture: architecture, Maintainer: 'The karst authors', Section: 'database', Priority: 'optional',
    'Installed-Size': parseInt(output('du', ['-sk', root])), Suggests: 'logrotate',
    Depends: [...Object.values(neededPrograms), libraries].join(', '),
    Description: `distributed transactional key-value database\n Raft-replicated regions on RocksDB, for TiDB and TiKV's clients.\n`
      + ` Includes Node.js ${runtime.version}${runtime.isPinned ? ' and RocksDB' : ''}.`,
  }).map(([field, value]) => `${field}: ${value}\n`).join(''))
  // The builder's umask must not decide who can run the program.
  await run('setting modes', 'chmod', ['-R', 'u+rwX,go+rX,go-w', root], folder)
  const path = resolve(process.env['INIT_CWD'] ?? '.', destination, `karst_${version}_${architecture}.deb`)
  mkdirSync(dirname(path), { recursive: true })
  await withProgress('compressing', () => run('dpkg-deb', 'dpkg-deb', ['--root-owner-group', '-Zzstd', '-z6', '--build', root, path], folder))
  console.log(path)
})
