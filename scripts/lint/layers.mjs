// @ts-check
// Checks a module's imports against the drawing under "## Layers" in its README, so that the two cannot drift apart.
//
// Each line of the drawing is a layer. It starts with its folders, such as `loop/`, and the rest of the line is a remark. `*.ts` stands for
// the files beside the README. A folder may import only from the lines below its own. Imports of types count too.
import { readFileSync } from 'node:fs'
import { join } from 'node:path'
import { moduleImports } from './module-cycles.mjs'

/** @param {string} path  relative to the module */
const partOf = path => (path.startsWith('../') ? '../' : path.includes('/') ? path.replace(/\/.*/, '/') : '*.ts')

/**
 * @param {string} folder  a module with a README
 * @returns {{ file: string, text: string }[]} the violations; none if the README draws no layers
 */
export function checkLayers(folder) {
  const drawing = /^## Layers\n[^]*?^```\n([^]*?)^```/m.exec(readFileSync(join(folder, 'README.md'), 'utf8'))?.[1]
  if (drawing === undefined) return []
  /** @type {Map<string, number>} */
  const depths = new Map()
  drawing.split('\n').forEach((line, depth) => {
    for (const [part] of line.matchAll(/\s*(?:[\w-]+\/|\*\.ts)/gy)) depths.set(part.trim(), depth)
  })
  const imports = moduleImports(folder, partOf)
  const findings = [...depths.keys()].filter(part => !imports.has(part))
    .map(part => ({ file: 'README.md', text: `the layers name ${part}, which does not exist` }))
  for (const [part, targets] of imports) {
    const depth = depths.get(part)
    if (depth === undefined) {
      findings.push({ file: 'README.md', text: `${part} is missing from the layers` })
      continue
    }
    for (const [target, file] of targets) {
      if ((depths.get(target) ?? Infinity) > depth) continue
      findings.push({ file, text: `${part} may not import from ${target}, which is not in a lower layer: see the module's README.md` })
    }
  }
  return findings
}
