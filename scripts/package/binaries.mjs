// @ts-check
// What a set of shipped executables and libraries needs from the host.
import { execFileSync } from 'node:child_process'
import { basename } from 'node:path'
import { SetupError } from '../install/setup-error.mjs'

const partOfGlibc = /^(ld-linux-[\w-]+|lib(c|m|dl|rt|pthread|resolv|util))\.so\.\d+$/

/** @param {string} path @returns {{ libraries: string[], searchPaths: string[], glibcMinor: number }} */
function needsOf(path) {
  const headers = execFileSync('objdump', ['--private-headers', path], { encoding: 'utf8', env: { ...process.env, LC_ALL: 'C' } })
  const all = (/** @type {RegExp} */ pattern) => [...headers.matchAll(pattern)].map(([, text = '']) => text)
  return {
    libraries: all(/^ +NEEDED +(.+)/gm),
    searchPaths: all(/^ +R(?:UN)?PATH +(.+)/gm).flatMap(list => list.split(':')),
    glibcMinor: Math.max(0, ...all(/ GLIBC_2\.(\d+)/g).map(Number)),
  }
}

/** @param {readonly string[]} binaries @returns {string} the oldest glibc that has every symbol version that they use */
export const oldestGlibc = binaries => `2.${Math.max(...binaries.map(path => needsOf(path).glibcMinor))}`

/**
 * Refuses binaries that need a library which is neither among them nor part of glibc. It also refuses a search path that is not relative
 * to its binary: on a host, any user might be able to create that folder, and put a library into it.
 * @param {readonly string[]} binaries
 * @throws SetupError
 */
export function checkSelfContained(binaries) {
  const names = binaries.map(path => basename(path))
  for (const path of binaries) {
    const { libraries, searchPaths } = needsOf(path)
    const library = libraries.find(name => !names.includes(name) && !partOfGlibc.test(name))
    if (library !== undefined) throw new SetupError(`${basename(path)} needs ${library}, which the pinned runtime lacks. Add it to packaging/runtime.txt`)
    const folder = searchPaths.find(one => !one.startsWith('$ORIGIN'))
    if (folder !== undefined) {
      throw new SetupError(`${basename(path)} would search "${folder}" for libraries on every host. `
        + "Check LDFLAGS, LD_RUN_PATH and the compiler's specs files")
    }
  }
}
