// @ts-check
// Finding the system packages that the addon is compiled with.
import { existsSync, readFileSync, readdirSync, realpathSync } from 'node:fs'
import { dirname, join } from 'node:path'
import { SetupError } from './setup-error.mjs'

/** The addon writes RocksDB's MANIFEST and parses its tables, so a later major version is refused until it has been tested. */
const rocksdbMin = { major: 7, minor: 8 }
const rocksdbMajorMax = 11

/** @throws SetupError */
export function requireLinux() {
  if (process.platform === 'linux') return
  const system = { darwin: 'macOS', win32: 'Windows' }[/** @type {string} */ (process.platform)] ?? process.platform
  throw new SetupError(`karst's servers need Linux, and this is ${system}. Run them in a container or a virtual machine `
    + '(docs/deploy/containers.md). The client library, `karst kv` and `karst ctl` need only Node')
}

/** @param {string} variable */
const foldersIn = variable => (process.env[variable] ?? '').split(':').filter(folder => folder !== '')

/** @param {string} name */
export const hasCommand = name => foldersIn('PATH').some(folder => existsSync(join(folder, name)))

/** @param {string} name */
const findHeader = name => [...foldersIn('CPATH'), ...foldersIn('CPLUS_INCLUDE_PATH'), '/usr/local/include', '/usr/include']
  .map(folder => join(folder, name)).find(existsSync)

/** The path of RocksDB's version.h, if the headers are installed. */
export const rocksdbHeader = () => findHeader('rocksdb/version.h')

/** @returns {string | undefined} why the addon cannot be compiled against the installed RocksDB; undefined also if there is none */
export function rocksdbRefusal() {
  const header = rocksdbHeader()
  if (header === undefined) return undefined
  const text = readFileSync(header, 'utf8')
  const part = (/** @type {string} */ name) => Number(new RegExp(`^#define ROCKSDB_${name} +(\\d+)`, 'm').exec(text)?.[1])
  const [major, minor] = [part('MAJOR'), part('MINOR')]
  if (major <= rocksdbMajorMax && (major > rocksdbMin.major || (major === rocksdbMin.major && minor >= rocksdbMin.minor))) return undefined
  const found = Number.isNaN(major) ? 'a RocksDB of unknown version' : `RocksDB ${major}.${minor}.${part('PATCH')}`
  return `this system has ${found} in ${dirname(header)}, and karst needs a version from ${rocksdbMin.major}.${rocksdbMin.minor} to ${rocksdbMajorMax}`
}

/** Real paths of the installed RocksDB shared libraries. They stay the same when only the development package is removed. */
export function rocksdbLibraries() {
  const folders = ['/usr/local/lib', '/usr/lib', `/usr/lib/${process.arch === 'arm64' ? 'aarch64' : 'x86_64'}-linux-gnu`, '/usr/lib64']
  const paths = folders.filter(existsSync)
    .flatMap(folder => readdirSync(folder).filter(name => name.startsWith('librocksdb.so')).map(name => join(folder, name)))
  return [...new Set(paths.filter(existsSync).map(path => realpathSync(path)))].sort()
}

/** Node's own headers, if they are installed. Otherwise node-gyp downloads a copy. Those of a Node with a shared libuv lack uv.h. */
export function nodeHeaders() {
  const prefixes = [process.env['npm_config_nodedir'], dirname(dirname(process.execPath)), '/usr']
  return prefixes.find(prefix => prefix !== undefined && existsSync(join(prefix, 'include/node/node_api.h'))
    && (existsSync(join(prefix, 'include/node/uv.h')) || findHeader('uv.h') !== undefined))
}

/** Node's headers include OpenSSL's, unless that Node uses a shared OpenSSL. */
function hasOpensslHeaders() {
  const prefix = nodeHeaders()
  return prefix === undefined || existsSync(join(prefix, 'include/node/openssl/evp.h')) || findHeader('openssl/evp.h') !== undefined
}

/** @param {Record<string, boolean>} isPresent */
const absent = isPresent => Object.keys(isPresent).filter(name => !isPresent[name])

/** Debian names of the libraries that are required and not installed. The pinned runtime has its own. */
export const missingLibraries = () => absent({
  'librocksdb-dev': rocksdbHeader() !== undefined, 'libnghttp2-dev': findHeader('nghttp2/nghttp2.h') !== undefined,
  'libzstd-dev': findHeader('zstd.h') !== undefined, 'libssl-dev': hasOpensslHeaders(),
})

export const missingTools = () =>
  absent({ 'g++': Boolean(process.env['CXX']) || hasCommand('g++'), make: hasCommand('make'), python3: hasCommand('python3') })

export const missingBuildPackages = () => [...missingLibraries(), ...missingTools()]

/** @param {readonly string[]} missing  Debian names */
export function installCommand(missing) {
  /** @type {Record<string, string>} */
  const fedoraNames = {
    'librocksdb-dev': 'rocksdb-devel', 'libnghttp2-dev': 'libnghttp2-devel', 'libzstd-dev': 'libzstd-devel', 'g++': 'gcc-c++',
    'libssl-dev': 'openssl-devel',
  }
  return !hasCommand('apt-get') && hasCommand('dnf') ? `dnf install -y ${missing.map(name => fedoraNames[name] ?? name).join(' ')}`
    : `apt-get update && apt-get install -y ${missing.join(' ')}`
}
