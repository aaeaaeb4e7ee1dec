// @ts-check
// A typed lint rule can fail a file that has not changed, for example once a function that it calls returns a promise. ESLint's own cache
// misses that. These hashes cover a file and everything that it imports, directly or not.
import { createHash } from 'node:crypto'
import { dirname, join } from 'node:path'

/** @param {string} text */
const hash = text => createHash('sha256').update(text).digest('hex')

/** Such a file changes types in files that do not import it. @param {string} path @param {string} text */
const isAmbient = (path, text) => /\.d\.[cm]?ts$/.test(path) || /^\s*(declare (global|module)\b|\/\/\/ <reference)/m.test(text)

/**
 * @param {ReadonlyMap<string, string>} sources  the text of every source file, by its path in the checkout
 * @param {Readonly<Record<string, string>>} aliases  the `imports` of package.json
 * @param {string} common  identifies the inputs of all files, such as the configuration
 * @returns {Map<string, string>} a hash for each path
 */
export function importHashes(sources, aliases, common) {
  /** @param {string} importer @param {string} specifier */
  function targetsOf(importer, specifier) {
    const [, prefix, rest = ''] = /^(#[^/]+\/)(.*)/.exec(specifier) ?? []
    const alias = aliases[specifier] ?? aliases[`${prefix}*`]?.replace('*', rest)
    const path = alias === undefined ? join(dirname(importer), specifier) : join(alias)
    return [path, path.replace(/js$/, 'ts'), path.replace(/js$/, 'tsx')].filter(one => sources.has(one))
  }
  // The pattern also matches in comments, where JSDoc has its imports. A false match only causes a needless check.
  const imports = new Map([...sources].map(([path, text]) =>
    [path, [...text.matchAll(/\b(?:from|import|require)[\s(]*['"`]([.#][^'"`\n]*)/g)].flatMap(([, name = '']) => targetsOf(path, name))]))
  const ownHashes = new Map([...sources].map(([path, text]) => [path, hash(`${path}\0${text}`)]))

  /** @param {readonly string[]} roots */
  function closureHash(roots) {
    const reached = new Set(roots)
    for (const path of reached) for (const target of imports.get(path) ?? []) reached.add(target)
    return hash([...reached].map(path => ownHashes.get(path)).join(''))
  }
  const ambient = closureHash([...sources].filter(([path, text]) => isAmbient(path, text)).map(([path]) => path))
  return new Map([...sources.keys()].map(path => [path, hash(common + ambient + closureHash([path]))]))
}
