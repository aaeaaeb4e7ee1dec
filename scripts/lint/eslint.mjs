// @ts-check
// Usage: eslint.mjs [WORDS…]    the words select the files whose path contains one of them
// Runs ESLint on the files that have not yet passed with their present contents, imports and configuration.
import { readFileSync, readdirSync } from 'node:fs'
import { join, relative } from 'node:path'
import { ESLint } from 'eslint'
import { filesBelow, hashOf } from '../install/files.mjs'
import { packageRoot } from '../install/package-root.mjs'
import { SharedCache } from '../testing/shared-cache.mjs'
import { importHashes } from './import-hashes.mjs'

/** @param {string} path */
const read = path => readFileSync(join(packageRoot, path), 'utf8')

function currentHashes() {
  const folders = ['bench', 'bin', 'entry', 'examples', 'packaging', 'scripts', 'src', 'test']
  const paths = [...readdirSync(packageRoot), ...folders.flatMap(filesBelow)]
  const { imports, exports, type } = JSON.parse(read('package.json'))
  const settings = ['eslint.config.mjs', 'package-lock.json', ...paths.filter(path => /^scripts\/lint\/|tsconfig\.json$/.test(path))]
  const sources = new Map(paths.filter(path => /\.([cm]?[jt]sx?|json)$/.test(path)).map(path => [path, read(path)]))
  return importHashes(sources, imports, hashOf(settings, JSON.stringify([imports, exports, type])))
}

// Otherwise typescript-eslint prepares for an editor's changes, which is slower.
process.env['TSESTREE_SINGLE_RUN'] = 'true'
const words = process.argv.slice(2)
const eslint = new ESLint({ cwd: packageRoot, passOnNoPatterns: true })
const cache = new SharedCache('eslint')
const hashes = currentHashes()
/** @type {string[]} */
const changed = []
let unchangedCount = 0
for (const [path, hash] of hashes) {
  if (words.length > 0 && !words.some(word => path.includes(word))) continue
  if (cache.get(hash) !== undefined) unchangedCount++
  else if (!await eslint.isPathIgnored(path)) changed.push(path)
}

const results = await eslint.lintFiles(changed)
// Somebody may have edited a file meanwhile.
const laterHashes = results.length === 0 ? hashes : currentHashes()
for (const { filePath, messages } of results) {
  const path = relative(packageRoot, filePath)
  const hash = hashes.get(path)
  if (messages.length > 0) process.exitCode = 1
  else if (hash !== undefined && hash === laterHashes.get(path)) cache.set(hash)
}
const formatter = await eslint.loadFormatter()
console.log(`${await formatter.format(results)}eslint: ${changed.length} files checked, ${unchangedCount} unchanged since they passed`)
