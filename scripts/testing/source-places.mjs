// @ts-check
// Test processes run without --enable-source-maps, which costs each of them most of a second. The runner maps a failure's places instead.
import { existsSync, readFileSync } from 'node:fs'
import { SourceMap } from 'node:module'
import { join } from 'node:path'

/**
 * Replaces each `dist/….js:line:column` with its place in the TypeScript source.
 * @param {string} root  of the checkout
 * @param {string} text
 */
export function toSourcePlaces(root, text) {
  return text.replace(/\bdist\/([\w./-]+)\.js:(\d+):(\d+)/g, (place, name, line, column) => {
    const path = join(root, `dist/${name}.js.map`)
    if (!existsSync(path) || !existsSync(join(root, `${name}.ts`))) return place
    /** @type {Partial<import('node:module').SourceMapping>} */
    const { originalLine, originalColumn = 0 } = new SourceMap(JSON.parse(readFileSync(path, 'utf8'))).findEntry(line - 1, column - 1)
    return originalLine === undefined ? place : `${name}.ts:${originalLine + 1}:${originalColumn + 1}`
  })
}
