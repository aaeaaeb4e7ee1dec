// @ts-check
// Finding the system packages that the addon is compiled with.
import { existsSync, readdirSync, realpathSync } from 'node:fs'
import { dirname, join } from 'node:path'

/** @param {string} variable */
const foldersIn = variable => (process.env[variable] ?? '').split(':').filter(folder => folder !== '')

/** @param {string} name */
export const hasCommand = name => foldersIn('PATH').some(folder => existsSync(join(folder, name)))

/** @param {string} name */
const findHeader = name => [...foldersIn('CPATH'), ...foldersIn('CPLUS_INCLUDE_PATH'), '/usr/local/include', '/usr/include']
  .map(folder => join(folder, name)).find(existsSync)

/** The path of RocksDB's version.h, if the headers are installed. */
export const rocksdbHeader = () => findHeader('rocksdb/version.h')

/** Real paths of the installed RocksDB shared libraries. They stay the same when only the development package is removed. */
export function rocksdbLibraries() {
  const folders = ['/usr/local/lib', '/usr/lib', `/usr/lib/${process.arch === 'arm64' ? 'aarch64' : 'x86_64'}-linux-gnu`, '/usr/lib64']
  const paths = folders.filter(existsSync)
    .flatMap(folder => readdirSync(folder).filter(name => name.startsWith('librocksdb.so')).map(name => join(folder, name)))
  return [...new Set(paths.filter(existsSync).map(path => realpathSync(path)))].sort()
}

/** Node's own headers, if they are installed. Without them node-gyp downloads a copy. */
export function nodeHeaders() {
  const prefixes = [process.env['npm_config_nodedir'], dirname(dirname(process.execPath)), '/usr']
  return prefixes.find(prefix => prefix !== undefined && existsSync(join(prefix, 'include/node/node_api.h')))
}

/** Node's headers include OpenSSL's, unless that Node uses a shared OpenSSL. */
function hasOpensslHeaders() {
  const prefix = nodeHeaders()
  return prefix === undefined || existsSync(join(prefix, 'include/node/openssl/evp.h')) || findHeader('openssl/evp.h') !== undefined
}

/** Debian names of the packages that are required and not installed. */
export function missingBuildPackages() {
  const isPresent = {
    'librocksdb-dev': rocksdbHeader() !== undefined, 'libnghttp2-dev': findHeader('nghttp2/nghttp2.h') !== undefined,
    'libzstd-dev': findHeader('zstd.h') !== undefined, 'libssl-dev': hasOpensslHeaders(),
    'g++': Boolean(process.env['CXX']) || hasCommand('g++'), make: hasCommand('make'), python3: hasCommand('python3'),
  }
  return Object.entries(isPresent).filter(([, present]) => !present).map(([name]) => name)
}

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
