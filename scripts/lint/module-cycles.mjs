// @ts-check
// Finds import cycles between the modules of src/, which are its top-level folders.
//
// Two modules can import each other although no file is part of a cycle. Neither can then be understood or changed without the other, so
// every kind of import counts here: types, `import()` and the imports of generated files.
import { readdirSync, readFileSync } from 'node:fs'
import { dirname, join } from 'node:path'
import ts from 'typescript'

/**
 * @param {string} folder  src/
 * @param {(path: string) => string} nameOf  the module that a file belongs to
 * @returns {Map<string, Map<string, string>>} for each module, the modules that it imports, each with a file that does so
 */
export function moduleImports(folder, nameOf = moduleOf) {
  /** @type {Map<string, Map<string, string>>} */
  const modules = new Map()
  for (const file of readdirSync(folder, { recursive: true, encoding: 'utf8' }).sort()) {
    if (!/\.tsx?$/.test(file)) continue
    const name = nameOf(file)
    const targets = modules.get(name) ?? /** @type {Map<string, string>} */ (new Map())
    modules.set(name, targets)
    for (const { fileName } of ts.preProcessFile(readFileSync(join(folder, file), 'utf8')).importedFiles) {
      if (!fileName.startsWith('.')) continue
      const target = nameOf(join(dirname(file), fileName))
      if (target !== name && !targets.has(target)) targets.set(target, file)
    }
  }
  return modules
}

/** @param {string} path  relative to src/ */
const moduleOf = path => path.replace(/\/.*|\.(js|tsx?)$/, '')

/**
 * @param {ReadonlyMap<string, readonly string[]>} graph  the successors of each node
 * @returns {string[][]} at least one cycle if the graph has any, each with its first node repeated at the end
 */
export function findCycles(graph) {
  /** @type {string[][]} */
  const cycles = []
  /** @type {Set<string>} */
  const visited = new Set()
  /** @param {string} node @param {readonly string[]} path */
  const visit = (node, path) => {
    if (path.includes(node)) cycles.push([...path.slice(path.indexOf(node)), node])
    if (visited.has(node)) return
    visited.add(node)
    for (const next of graph.get(node) ?? []) visit(next, [...path, node])
  }
  for (const node of graph.keys()) visit(node, [])
  return cycles
}
