// @ts-check
// Usage: npm run pack:deb [-- FOLDER [REVISION]]
// Builds karst_VERSION-REVISION_ARCH.deb for the Debian release that it runs on. The package holds the compiled addon and a Node (node-runtime.mjs).
import { execFileSync } from 'node:child_process'
import { cpSync, existsSync, mkdirSync, mkdtempSync, readFileSync, readdirSync, rmSync, writeFileSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { dirname, join, relative, resolve } from 'node:path'
import { manifest, packageRoot } from '../install/package-root.mjs'
import { SetupError } from '../install/setup-error.mjs'
import { run, runScript, withProgress } from '../install/steps.mjs'
import { hasCommand } from '../install/system-packages.mjs'
import { neededPrograms, programFiles } from './debian-contents.mjs'
import { copyRuntime, findRuntime } from './node-runtime.mjs'

/** They build the program, and the package is already built. */
const buildTools = ['esbuild', 'node-gyp', 'node-addon-api']

/** @param {string} program @param {readonly string[]} args @param {string} [cwd] */
const output = (program, args, cwd = packageRoot) => execFileSync(program, args, { cwd, encoding: 'utf8', maxBuffer: 64 << 20 }).trim()

/** @returns {string[]} the folders of the packages that a node needs, relative to the package root */
function runtimeDependencies() {
  /** @type {Record<string, { dependencies?: object, optionalDependencies?: object }>} */
  const locked = JSON.parse(readFileSync(join(packageRoot, 'package-lock.json'), 'utf8')).packages
  const folders = new Set(Object.keys(manifest.dependencies).filter(name => !buildTools.includes(name)).map(name => `node_modules/${name}`))
  for (const folder of folders) {
    for (const name of Object.keys({ ...locked[folder]?.dependencies, ...locked[folder]?.optionalDependencies })) {
      // The nearest installed copy, as Node resolves it. Optional packages for other platforms have none.
      let parent = folder
      while (parent !== '.' && !existsSync(join(packageRoot, parent, 'node_modules', name))) parent = dirname(parent)
      if (existsSync(join(packageRoot, parent, 'node_modules', name))) folders.add(join(parent, 'node_modules', name))
    }
  }
  return [...folders]
}

/** @param {string} folder  becomes /opt/karst @param {string} abi  of the shipped Node */
function copyProgram(folder, abi) {
  const ownBinary = `uws_${process.platform}_${process.arch}_${abi}.node`
  const isNeeded = (/** @type {string} */ path) => !/\/uws_\w+\.node$/.test(path) || path.endsWith(ownBinary)
  for (const path of [...programFiles(), ...runtimeDependencies()]) {
    cpSync(join(packageRoot, path), join(folder, path), { recursive: true, verbatimSymlinks: true, filter: isNeeded })
  }
}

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
  // dpkg-shlibdeps insists on a source package's control file.
  mkdirSync(join(folder, 'debian'))
  writeFileSync(join(folder, 'debian/control'), '')
  return output('dpkg-shlibdeps', ['-O', '--warnings=0', ...binaries.map(path => relative(folder, path))], folder).replace('shlibs:Depends=', '')
}

await runScript(async () => {
  if (!hasCommand('dpkg-shlibdeps')) throw new SetupError('building a Debian package needs dpkg-dev: apt-get install dpkg-dev')
  const [destination = '.', revision = '1'] = process.argv.slice(2)
  const folder = mkdtempSync(join(tmpdir(), 'karst-deb-'))
  process.on('exit', () => { rmSync(folder, { recursive: true, force: true }) })
  const root = join(folder, 'root')
  const runtime = await findRuntime()
  copyProgram(join(root, 'opt/karst'), runtime.abi)
  const binaries = [...copyRuntime(runtime, join(root, 'opt/karst/node')), join(root, 'opt/karst/build/Release/karst.node')]
  const configuration = copySystemFiles(root)
  const [version, architecture] = [`${manifest.version}-${revision}`, output('dpkg', ['--print-architecture'])]
  writeFileSync(join(root, 'DEBIAN/conffiles'), `${configuration.join('\n')}\n`)
  writeFileSync(join(root, 'DEBIAN/control'), Object.entries({
    Package: 'karst', Version: version, Architecture: architecture, Maintainer: 'The karst authors', Section: 'database', Priority: 'optional',
    'Installed-Size': parseInt(output('du', ['-sk', root])), Suggests: 'logrotate',
    Depends: [...Object.values(neededPrograms), libraryDependencies(folder, binaries)].join(', '),
    Description: `distributed transactional key-value database\n Raft-replicated regions on RocksDB, for TiDB and TiKV's clients.\n`
      + ` Includes Node.js ${runtime.version}.`,
  }).map(([field, value]) => `${field}: ${value}\n`).join(''))
  // The builder's umask must not decide who can run the program.
  await run('setting modes', 'chmod', ['-R', 'u+rwX,go+rX,go-w', root], folder)
  const path = resolve(process.env['INIT_CWD'] ?? '.', destination, `karst_${version}_${architecture}.deb`)
  mkdirSync(dirname(path), { recursive: true })
  await withProgress('compressing', () => run('dpkg-deb', 'dpkg-deb', ['--root-owner-group', '-Zzstd', '-z6', '--build', root, path], folder))
  console.log(path)
})
