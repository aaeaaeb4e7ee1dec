// @ts-check
// Checks the rules of .dependency-cruiser.mjs.
import { cruise } from 'dependency-cruiser'
import config, { acyclicModules } from '../../.dependency-cruiser.mjs'

/** @import { ICruiseResult, IModule } from 'dependency-cruiser' */

/**
 * dependency-cruiser's own rule for folders misses a cycle that passes through a nested folder, or through a file beside the folders.
 * @param {readonly IModule[]} files @param {string} parent
 */
function folderCycles(files, parent) {
  /** @param {string} path */
  const partOf = path => (path.startsWith(parent) ? path.slice(parent.length).replace(/\/.*|\.tsx?$/, '') : undefined)
  const imports = files.flatMap(({ source, dependencies }) =>
    dependencies.map(({ resolved }) => ({ source, from: partOf(source), to: partOf(resolved) })))
  const unvisited = Map.groupBy(imports.filter(({ from, to }) => from !== undefined && to !== undefined && from !== to), ({ from }) => from)
  /** @param {string | undefined} part @param {typeof imports} path @returns {string[]} */
  function visit(part, path) {
    const start = path.findIndex(({ from }) => from === part)
    if (start >= 0) return [`folder-cycle: ${path.slice(start).map(({ source, to }) => `${source} imports ${to}`).join(', ')}`]
    const next = new Map(unvisited.get(part)?.map(edge => [edge.to, edge]))
    unvisited.delete(part)
    return [...next].flatMap(([to, edge]) => visit(to, [...path, edge]))
  }
  return [...unvisited.keys()].flatMap(part => visit(part, []))
}

/** @param {string} root  of a checkout @returns {Promise<string[]>} the violations */
export async function checkImports(root) {
  const options = { ...config.options, baseDir: root, validate: true, ruleSet: { forbidden: config.forbidden ?? [] } }
  // Only the API takes `extensionAlias`. Without it, every import is first looked up as a JavaScript file, which is slow.
  const { output } = await cruise(['src', 'bench'], options, { extensions: [], extensionAlias: { '.js': ['.ts', '.tsx', '.js'] } })
  const { modules, summary } = /** @type {ICruiseResult} */ (output)
  return [
    ...summary.violations.map(({ rule, from, to, cycle }) => `${rule.name}: ${[from, ...cycle?.map(({ name }) => name) ?? [to]].join(' → ')}`),
    ...acyclicModules.flatMap(name => folderCycles(modules, `src/${name}/`)),
  ]
}
