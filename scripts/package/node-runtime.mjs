// @ts-check
// Copies a Node into a package, with its libraries and their licences.
import { execFileSync } from 'node:child_process'
import { cpSync, existsSync, mkdirSync, readdirSync, readFileSync, realpathSync, writeFileSync } from 'node:fs'
import { basename, dirname, join, relative } from 'node:path'
import { SetupError } from '../install/setup-error.mjs'

export const shippedMajor = 26
/** conda's builds of GCC's libraries have only the text of the exception to this licence. */
const gplText = '/usr/share/common-licenses/GPL-3'

/** @typedef {{ path: string, version: string, abi: string }} Runtime */

/** @param {string} path @returns {Runtime} */
export function nodeAt(path) {
  if (!existsSync(path)) throw new SetupError(`there is no Node at ${path}`)
  const [version = '', abi = ''] = execFileSync(path, ['-p', 'process.versions.node + " " + process.versions.modules'], { encoding: 'utf8' })
    .trim().split(' ')
  return { path: realpathSync(path), version, abi }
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
 * @param {string} node
 * @param {string} [addon]  linked against the libraries beside that Node
 * @returns {string[]} those of the libraries beside that Node which the two load, directly or not
 */
function ownLibraries(node, addon) {
  // This is the executable's RPATH, which also applies to an addon.
  const folder = `${dirname(node)}/../lib/`
  const listing = execFileSync('ldd', [node], { encoding: 'utf8' })
    + (addon === undefined ? '' : execFileSync('ldd', [addon], { encoding: 'utf8', env: { ...process.env, LD_LIBRARY_PATH: folder } }))
  return [...listing.matchAll(/=> (.+) \(0x/g)].map(([, path = '']) => path).filter(path => path.startsWith(folder))
}

/**
 * Copies the licences of the conda packages that the files come from, and lists those packages in `folder`/README.
 * @param {string} prefix @param {readonly string[]} files @param {string} folder
 * @returns {string[]} the packages whose licence texts are gone, because conda's package cache has been cleaned
 */
function copyCondaLicenses(prefix, files, folder) {
  const lines = []
  const missing = []
  for (const file of readdirSync(join(prefix, 'conda-meta')).filter(name => name.endsWith('.json')).sort()) {
    /** @type {{ name: string, version: string, build: string, license: string, files: string[], extracted_package_dir?: string }} */
    const meta = JSON.parse(readFileSync(join(prefix, 'conda-meta', file), 'utf8'))
    if (!files.some(path => meta.files.includes(relative(prefix, realpathSync(path))))) continue
    const info = join(meta.extracted_package_dir ?? prefix, 'info')
    if (!existsSync(info)) missing.push(meta.name)
    if (existsSync(join(info, 'licenses'))) cpSync(join(info, 'licenses'), join(folder, meta.name), { recursive: true })
    for (const path of meta.files.filter(one => one.startsWith('share/licenses/'))) cpSync(join(prefix, path), join(folder, meta.name, basename(path)))
    if (meta.license.startsWith('GPL-3.0') && existsSync(gplText)) cpSync(gplText, join(folder, meta.name, 'COPYING3'))
    lines.push(`${meta.name}=${meta.version}=${meta.build}  ${meta.license}\n`)
  }
  mkdirSync(folder, { recursive: true })
  writeFileSync(join(folder, 'README'), `These builds come from conda-forge, whose recipes name their sources.\n\n${lines.join('')}`)
  return missing
}

/**
 * Copies the executable to `folder`/node. A conda build finds its libraries in `folder`/lib.
 * @param {{ path: string, addon: string, isPinned: boolean }} runtime
 * @param {string} folder
 * @returns {string[]} the binaries
 */
export function copyRuntime({ path: node, addon, isPinned }, folder) {
  const prefix = dirname(dirname(node))
  const isConda = existsSync(join(prefix, 'conda-meta'))
  const copies = new Map([[join(folder, 'node'), node]])
  for (const library of ownLibraries(node, isPinned ? addon : undefined)) copies.set(join(folder, 'lib', basename(library)), library)
  // With `dereference`, Node 24 takes a link to a file for a directory.
  for (const [target, source] of copies) cpSync(realpathSync(source), target)
  for (const target of [...copies.keys()].filter(one => basename(one).startsWith('libcrypto.'))) {
    writeFileSync(target, relocateOpenssl(readFileSync(target), prefix))
  }
  const license = ['LICENSE', 'share/doc/nodejs/copyright', 'share/doc/nodejs/LICENSE'].map(name => join(prefix, name)).find(existsSync)
  if (license !== undefined) cpSync(license, join(folder, 'LICENSE'))
  const unlicensed = isConda ? copyCondaLicenses(prefix, [...copies.values()], join(folder, 'licenses')) : []
  if (isPinned && unlicensed.length > 0) {
    throw new SetupError(`the licences of ${unlicensed.join(', ')} are no longer in conda's package cache. Remove ${prefix}, and start again`)
  }
  return [...copies.keys()]
}
