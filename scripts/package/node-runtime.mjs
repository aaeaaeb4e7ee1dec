// @ts-check
// The Node release that the Debian package, and so the container image, ships.
import { execFileSync } from 'node:child_process'
import { cpSync, existsSync, readdirSync, readFileSync, realpathSync, writeFileSync } from 'node:fs'
import { basename, dirname, join } from 'node:path'
import { packageRoot } from '../install/package-root.mjs'
import { SetupError } from '../install/setup-error.mjs'
import { run, withProgress } from '../install/steps.mjs'
import { hasCommand } from '../install/system-packages.mjs'

export const shippedMajor = 24

/** @typedef {{ path: string, version: string, abi: string }} Runtime */

/** @param {string} path @returns {Runtime} */
export function nodeAt(path) {
  if (!existsSync(path)) throw new SetupError(`there is no Node at ${path}`)
  const [version = '', abi = ''] = execFileSync(path, ['-p', 'process.versions.node + " " + process.versions.modules'], { encoding: 'utf8' })
    .trim().split(' ')
  return { path: realpathSync(path), version, abi }
}

/** KARST_NODE, or else the Node that runs this script, or else conda-forge's. The addon uses only Node-API, so any Node can compile it. */
export async function findRuntime() {
  const given = process.env['KARST_NODE']
  const runtime = nodeAt(given || process.execPath)
  if (parseInt(runtime.version) === shippedMajor) return runtime
  if (given || !hasCommand('micromamba')) {
    throw new SetupError(`the package ships Node ${shippedMajor}, and ${runtime.path} is ${runtime.version}. Run this with Node ${shippedMajor}, `
      + 'set KARST_NODE to its executable, or install micromamba')
  }
  const prefix = join(packageRoot, `dist/tools/node-${shippedMajor}`)
  if (!existsSync(join(prefix, 'bin/node'))) {
    await withProgress(`installing Node ${shippedMajor} from conda-forge`,
      () => run('micromamba', 'micromamba', ['create', '-y', '-p', prefix, '-c', 'conda-forge', `nodejs=${shippedMajor}`], packageRoot))
  }
  return nodeAt(join(prefix, 'bin/node'))
}

/**
 * conda writes its install folder into libcrypto, which then reads PREFIX/ssl/openssl.cnf on every host. Node exits if it
 * may not read that path, as under /root or /home in the units' sandbox. This moves such paths to /etc/ssl, where Node's
 * official builds look. Like conda, it pads each string with zeros, so that no offset changes.
 * @param {Buffer} library @param {string} prefix
 */
export function relocateOpenssl(library, prefix) {
  for (let at = library.indexOf(`${prefix}/`); at >= 0; at = library.indexOf(`${prefix}/`, at + 1)) {
    const end = library.indexOf(0, at)
    const moved = `/etc${library.toString('latin1', at + Buffer.byteLength(prefix), end)}`
    library.fill(0, at, end).write(moved, at, end - at, 'latin1')
  }
  return library
}

/**
 * Copies the executable to `folder`/node. A build that has libraries of its own finds them in `folder`/lib.
 * @param {Runtime} runtime @param {string} folder
 * @returns {string[]} the binaries
 */
export function copyRuntime({ path }, folder) {
  const prefix = dirname(dirname(path))
  const libraries = [...execFileSync('ldd', [path], { encoding: 'utf8' }).matchAll(/=> (\S+)/g)].map(([, library = '']) => library)
    .filter(library => library.startsWith(`${dirname(path)}/../lib/`))
  const copies = new Map([[join(folder, 'node'), path]])
  for (const library of libraries) copies.set(join(folder, 'lib', basename(library)), library)
  // With `dereference`, Node 24 takes a link to a file for a directory.
  for (const [target, source] of copies) cpSync(realpathSync(source), target)
  for (const target of [...copies.keys()].filter(one => basename(one).startsWith('libcrypto.'))) {
    writeFileSync(target, relocateOpenssl(readFileSync(target), prefix))
  }
  const license = ['LICENSE', 'share/doc/nodejs/copyright', 'share/doc/nodejs/LICENSE'].map(name => join(prefix, name)).find(existsSync)
  if (license !== undefined) cpSync(license, join(folder, 'LICENSE'))
  for (const name of existsSync(join(prefix, 'conda-meta')) ? readdirSync(join(prefix, 'conda-meta')) : []) {
    const meta = name.endsWith('.json') ? JSON.parse(readFileSync(join(prefix, 'conda-meta', name), 'utf8')) : {}
    const licenses = join(meta.extracted_package_dir ?? prefix, 'info/licenses')
    if (existsSync(licenses)) cpSync(licenses, join(folder, 'licenses', meta.name), { recursive: true })
  }
  return [...copies.keys()]
}
