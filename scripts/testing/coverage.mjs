// @ts-check
// Runs `npm run test:all` with V8's block coverage, and prints the share of src/ lines that ran. A killed process reports nothing.
//   node scripts/testing/coverage.mjs [WORDS…]         the words select files, as for `npm test`
//   node scripts/testing/coverage.mjs --from=FOLDER    reports what coverage-hook.cjs wrote there, perhaps for another checkout
//   --lines=FILE                                       also writes the lines that did not run, one `path:line` each
import { spawnSync } from 'node:child_process'
import { existsSync, mkdtempSync, readFileSync, readdirSync, rmSync, writeFileSync } from 'node:fs'
import { SourceMap } from 'node:module'
import { tmpdir } from 'node:os'
import { dirname, join, relative, resolve } from 'node:path'
import { fileURLToPath } from 'node:url'
import { parseArgs } from 'node:util'

const { values, positionals } = parseArgs({ allowPositionals: true, options: { from: { type: 'string' }, lines: { type: 'string' } } })
const root = process.cwd()
const folder = values.from ?? mkdtempSync(join(tmpdir(), 'karst-coverage-'))
if (values.from === undefined) {
  const env = { ...process.env, KARST_COVERAGE: folder, NODE_OPTIONS: `--require "${fileURLToPath(new URL('coverage-hook.cjs', import.meta.url))}"` }
  process.exitCode = spawnSync('npm', ['run', 'test:all', '--', ...positionals], { env, stdio: 'inherit' }).status ?? 1
}

/** For each built script, its lines as `[source line, offset of the first token]`, and the source lines that ran. */
const scripts = new Map(readdirSync(join(root, 'dist/src'), { recursive: true, encoding: 'utf8' })
  .map(name => join(root, 'dist/src', name)).filter(path => existsSync(`${path}.map`)).map(path => [path, linesOf(path)]))

/** @param {string} path */
function linesOf(path) {
  const map = new SourceMap(JSON.parse(readFileSync(`${path}.map`, 'utf8')))
  /** @type {{ line: string, offset: number }[]} */
  const lines = []
  let length = 0
  for (const [at, text] of readFileSync(path, 'utf8').split('\n').entries()) {
    const column = text.search(/\S/)
    /** @type {Partial<import('node:module').SourceMapping>} */
    const entry = column < 0 || /^\s*(\/[/*]|\*|[\])}]+[;,]?$|import )/.test(text) ? {} : map.findEntry(at, column)
    if (entry.originalSource !== undefined && entry.originalLine !== undefined && entry.generatedLine === at) {
      lines.push({ line: `${relative(root, resolve(dirname(path), entry.originalSource))}:${entry.originalLine + 1}`, offset: length + column })
    }
    length += text.length + 1
  }
  return { lines, length }
}

/** @type {Set<string>} */
const ran = new Set()
for (const name of readdirSync(folder)) {
  /** @type {[url: string, ranges: [start: number, end: number, count: number][]][]} */
  const reports = JSON.parse(readFileSync(join(folder, name), 'utf8') || '[]')
  for (const [url, ranges] of reports) {
    const script = scripts.get(url.startsWith('file:') ? fileURLToPath(url) : url)
    if (script === undefined) continue
    const hit = new Uint8Array(script.length)
    // An inner range overrides the one around it.
    for (const [start, end, count] of ranges.sort((left, right) => left[0] - right[0] || right[1] - left[1])) hit.fill(Math.min(count, 1), start, end)
    for (const { line, offset } of script.lines) if (hit[offset] === 1) ran.add(line)
  }
}
if (values.from === undefined) rmSync(folder, { recursive: true })

const all = new Set([...scripts].flatMap(([path, { lines }]) => path.includes('/bundle/') ? [] : lines.map(({ line }) => line)))
const missed = [...all].filter(line => !ran.has(line))
if (values.lines !== undefined) writeFileSync(values.lines, missed.map(line => `${line}\n`).join(''))
console.log(`${(100 - 100 * missed.length / all.size).toFixed(2)} % of ${all.size} lines of src/ ran`)
