// @ts-check
// Groups the addon's C++ files into a few translation units (a unity build), so that the RocksDB and standard headers are parsed,
// and their templates optimised, once per unit instead of once per file.

/** @typedef {{ path: string, text: string }} Source */

/**
 * Names with internal linkage: those in anonymous namespaces, and `static` ones. Relies on the project's formatting, in which
 * namespace-level declarations start in the first column and `}  // namespace` closes an anonymous namespace.
 * @param {string} text
 * @returns {Set<string>}
 */
export function privateNames(text) {
  /** @type {Set<string>} */
  const names = new Set()
  let isAnonymous = false
  for (const line of text.split('\n')) {
    if (line === 'namespace {') isAnonymous = true
    else if (/^\} +\/\/ namespace$/.test(line)) isAnonymous = false
    else if ((isAnonymous && /^\w/.test(line)) || line.startsWith('static ')) {
      const name = /(?<!::)\b(\w+)(?: final)?\s*(?:[(=[{;]|:(?!:))/.exec(withoutTemplateArguments(line))?.[1]
      if (name !== undefined && name !== 'static_assert') names.add(name)
    }
  }
  return names
}

/** @param {string} line @returns {string} */
function withoutTemplateArguments(line) {
  const shorter = line.replace(/<[^<>]*>/g, '')
  return shorter === line ? line : withoutTemplateArguments(shorter)
}

/**
 * Spreads the files over `count` units of similar size. Two files that have a private name in common never share a unit; more units
 * are opened if that requires them.
 * @param {readonly Source[]} sources
 * @param {number} count
 * @returns {string[][]} the paths of each unit
 */
export function unityUnits(sources, count) {
  const files = sources.map(({ path, text }) => ({ path, size: text.length, names: [...privateNames(text)] }))
  /** @param {typeof files[number]} file */
  const clashes = file => files.filter(other => other !== file && other.names.some(name => file.names.includes(name))).length
  // The most constrained files are placed first, and the small ones last, to even out the sizes.
  const ordered = files.map(file => ({ ...file, clashes: clashes(file) }))
    .sort((left, right) => right.clashes - left.clashes || right.size - left.size || (left.path < right.path ? -1 : 1))
  const emptyUnit = () => ({ paths: /** @type {string[]} */ ([]), size: 0, names: /** @type {Set<string>} */ (new Set()) })
  const units = Array.from({ length: count }, emptyUnit)
  for (const file of ordered) {
    let [unit] = units.filter(({ names }) => !file.names.some(name => names.has(name))).sort((left, right) => left.size - right.size)
    if (unit === undefined) units.push(unit = emptyUnit())
    unit.paths.push(file.path)
    unit.size += file.size
    for (const name of file.names) unit.names.add(name)
  }
  return units.map(({ paths }) => paths.sort()).filter(paths => paths.length > 0)
}
