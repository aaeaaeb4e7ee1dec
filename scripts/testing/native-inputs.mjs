// @ts-check
// The hash of everything that a compiler or a linter reads when it processes the addon.
import { spawnSync } from 'node:child_process'
import { createHash } from 'node:crypto'
import { readFileSync } from 'node:fs'
import { resolve } from 'node:path'
import { addonSources, hashOf } from '../install/files.mjs'
import { packageRoot } from '../install/package-root.mjs'
import { nodeHeaders } from '../install/system-packages.mjs'

const compiler = process.env['CXX'] || 'g++'

/** @param {string} command @param {string} [input] */
const shell = (command, input = '') => spawnSync(command, { shell: true, cwd: packageRoot, input, encoding: 'utf8' })

/** @param {readonly string[]} files @param {...string} extra */
export const nativeInputsHash = (files, ...extra) => nativeInputsHashIn(undefined, files, ...extra)

/**
 * The preprocessor lists the headers, so those of RocksDB, Node and the standard library count by their contents.
 * @param {string | undefined} prefix  has the headers of Node and the libraries; undefined: the system's
 * @param {readonly string[]} files  more inputs, relative to the checkout
 * @param {...string} extra
 * @returns {string | undefined} undefined if the headers cannot be listed; the result must not be cached then
 */
export function nativeInputsHashIn(prefix, files, ...extra) {
  const unit = addonSources().filter(path => /\.(cc|h|c)$/.test(path)).map(path => `#include "${path}"\n`).join('')
  const includes = `-Inode_modules/node-addon-api -I'${prefix ?? nodeHeaders() ?? '/usr'}/include/node'${prefix ? ` -isystem '${prefix}/include'` : ''}`
  const { status, stdout } = shell(`${compiler} $CPPFLAGS $CXXFLAGS -M -x c++ -std=c++23 -DNAPI_DISABLE_CPP_EXCEPTIONS ${includes} -`, unit)
  if (status !== 0) return undefined
  const headers = createHash('sha256')
  for (const path of stdout.replaceAll('\\\n', '').trim().split(/(?<!\\)\s+/).slice(1)) {
    headers.update(readFileSync(resolve(packageRoot, path.replaceAll('\\ ', ' ')))).update('\0')
  }
  const variables = ['CXX', 'CPPFLAGS', 'CXXFLAGS', 'LDFLAGS', 'LIBRARY_PATH', 'GYP_DEFINES'].map(name => process.env[name])
  return hashOf([...addonSources(), 'scripts/install/unity-units.mjs', ...files], headers.digest('hex'),
    JSON.stringify([process.arch, shell(`${compiler} --version`).stdout, variables, extra]))
}
