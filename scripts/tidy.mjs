#!/usr/bin/env node
// The house rules that a machine can read: who may import whom, and never in a circle, what pure rooms never
// touch, how long a file and a function may be. The import table is read from ARCHITECTURE.md, so that page and code cannot drift apart.
import { existsSync, readdirSync, readFileSync } from 'node:fs'
import { dirname, join, relative, resolve } from 'node:path'
import { fileURLToPath } from 'node:url'
import ts from 'typescript'
import { checkLayers } from './lint/layers.mjs'
import { findCycles, moduleImports } from './lint/module-cycles.mjs'
import { ownPlants, readPlants } from './plants.mjs'

/** The checkout to check: this one, unless an argument names another. */
const root = resolve(process.argv[2] ?? join(dirname(fileURLToPath(import.meta.url)), '..'))
const fileLinesMax = 750
const nativeLinesMax = 500
/** The formatter wraps code at 120 columns. These limits are for comments and strings, which it leaves alone. */
const lineCharsMax = 140
const lineCharsMaxOutside = 160
const functionLinesMax = 105
const findings = []
const find = (path, line, text) => findings.push(`${relative(root, path)}:${line}  ${text}`)

/** Modules that are words rather than rooms: importable from everywhere. */
const words = ['common/']
/** Rooms that decide and never act: no clock, dice, timer, promise or node module. */
const pure = ['common/', 'meta/', 'raft/', 'mvcc/', 'txn/actions/', 'pd/core/', 'rawkv/codec', 'rawkv/evaluator', 'rawkv/limits', 'client/routing/region-cache', 'store/',
  'client/routing/route.', ...['types', 'expr', 'functions', 'plan', 'executors'].map(folder => `coprocessor/${folder}/`)]
/** The only places that may touch the real world. Everything else gets it through Env. */
const worldly = ['common/real-time.ts', 'engine/rocks-ingest-files.ts', 'engine/key-ring.ts', 'engine/disk-probe.ts',
  'gateway/grpc/', 'coprocessor/pool/', 'coprocessor/libraries', 'coprocessor/types/time-zone',
  'runtime/', 'client/connect/', 'metrics/', 'config/', 'security/', 'datadir/', 'tenancy/', 'recovery/', 'health/', 'http/',
  'api/', 'server/', 'supervisor/', 'deploy/', 'cli/', 'backup/', 'verify/', 'transport/sockets/', 'transport/tls/',
  'engine/native', 'engine/log-codec', 'engine/rocks-engine', 'engine/native-raft-log', 'dashboard/page/',
]
const world = [
  [/\bDate\b(?!:)/, 'Date'], [/\bperformance\b/, 'performance'], [/\bMath\.random\b/, 'Math.random'],
  [/\bset(Timeout|Interval|Immediate)\b/, 'a timer'], [/\bprocess\.(hrtime|nextTick|env|pid|exit)\b/, 'process'],
  [/\bqueueMicrotask\b/, 'queueMicrotask'], [/\bcrypto\b/, 'crypto'], [/\bWeakRef\b|\bFinalizationRegistry\b/, 'weak references'],
  [/\blocaleCompare\b|\bIntl\b/, 'locale'],
]

/** The timestamp column's values are Dates. These files may name the class, and still may not read the clock. */
const datesAsValues = { files: ['client/table/values.ts', 'client/table/text-forms.ts'], clock: /\bDate\.now\b|\bDate\(\)|\bnew Date\b(?!\()/ }

function importTable() {
  const table = new Map()
  for (const line of readFileSync(join(root, 'ARCHITECTURE.md'), 'utf8').split('\n')) {
    const match = /^\| ([a-z, ]+) \| ([^|]+) \|$/.exec(line)
    if (!match || match[1].trim() === 'module') continue
    for (const room of match[1].split(',').map(text => text.trim())) table.set(room, rule(match[2].trim()))
  }
  if (table.size < 8) throw new Error('no import table found in ARCHITECTURE.md')
  return table
}

function rule(text) {
  if (text.startsWith('anything but')) {
    const barred = text.slice('anything but'.length).split(',').map(word => word.trim())
    return target => !barred.includes(target)
  }
  if (text === 'anything') return () => true
  const allowed = text.replace(/\([^)]*\)/g, '').split(',').map(word => word.trim())
  // Without a path, the result says whether any file of the target may be imported.
  const covers = (word, target, path) => path === undefined ? word.startsWith(`${target}/`) : word.includes('/') && path.startsWith(word)
  return (target, path) => allowed.some(word => word === target || covers(word, target, path) || word === `types of ${target}`)
}

function tsFiles(folder) {
  if (!existsSync(folder)) return []
  return readdirSync(folder, { withFileTypes: true }).flatMap(entry => {
    const path = join(folder, entry.name)
    if (entry.isDirectory()) return entry.name === 'generated' || entry.name === 'node_modules' ? [] : tsFiles(path)
    return /\.tsx?$/.test(entry.name) ? [path] : []
  })
}

const startsWithAny = (path, list) => list.some(prefix => path.startsWith(prefix))

function checkImports(path, inRoom, source, table) {
  const room = inRoom.split('/')[0]
  const allowed = table.get(room)
  const imported = []
  for (const statement of source.statements) {
    if (!ts.isImportDeclaration(statement) && !ts.isExportDeclaration(statement)) continue
    if (!statement.moduleSpecifier) continue
    const specifier = statement.moduleSpecifier.text
    const line = source.getLineAndCharacterOfPosition(statement.getStart()).line + 1
    if (!specifier.startsWith('.')) {
      checkPackage(path, inRoom, specifier, line)
      continue
    }
    if (!specifier.endsWith('.js') && !specifier.endsWith('.cjs') && !specifier.endsWith('.json')) find(path, line, `import without .js: ${specifier}`)
    const target = relative(join(root, 'src'), join(dirname(path), specifier))
    if (target.startsWith('..')) {
      if (room !== 'cli') find(path, line, `${inRoom} reaches outside src: ${specifier}`)
      continue
    }
    imported.push(join(root, 'src', target).replace(/\.js$/, target.startsWith('dashboard/page/') ? '.tsx' : '.ts'))
    const targetRoom = target.split('/')[0]
    if ((targetRoom === 'runtime' || target === 'common/real-time.js') && !startsWithAny(inRoom, [...worldly, 'sim/', 'index.ts'])) find(path, line, `${target} outside Env`)
    if (targetRoom === room || startsWithAny(target, words) || inRoom === 'index.ts') continue
    if (!allowed) find(path, line, `room ${room} is not in the import table`)
    else if (!allowed(targetRoom, target)) find(path, line, `${room} may not import ${target}`)
  }
  return imported
}

function benchImports(path, text) {
  const targets = [...text.matchAll(/(?:from |import\()'(\.[^']+)\.js'/g)].map(([, target]) => join(dirname(path), `${target}.ts`))
  for (const target of targets) if (target.startsWith(join(root, 'test/'))) find(path, 1, `bench may not import ${relative(root, target)}`)
  return targets
}

function checkPackage(path, inRoom, specifier, line) {
  const isNode = specifier.startsWith('node:')
  if (isNode && startsWithAny(inRoom, pure) && !startsWithAny(inRoom, worldly)) find(path, line, `pure room imports ${specifier}`)
  if (isNode && !startsWithAny(inRoom, worldly) && !inRoom.startsWith('sim/') && !inRoom.endsWith('-main.ts') && !startsWithAny(inRoom, pure) && specifier !== 'node:buffer') {
    find(path, line, `${specifier} outside the rooms that may touch the world`)
  }
}

/** Files that need each other are one file, or lack a third that both stand on. Who only names a type stands on it as well. */
function checkCircles(imports) {
  const order = new Map() // file → its place on the way here; Infinity: it is in no circle that was not told
  const visit = (file, way) => {
    const place = order.get(file)
    if (place !== undefined) {
      if (place < way.length) find(file, 1, `a circle of files: ${[...way.slice(place), file].map(one => relative(join(root, 'src'), one)).join(' → ')}`)
      return
    }
    order.set(file, way.length)
    for (const next of imports.get(file) ?? []) visit(next, [...way, file])
    order.set(file, Infinity)
  }
  for (const file of imports.keys()) visit(file, [])
}

/** The table is checked too, so that a row which would allow a cycle fails before the first import uses it. */
function checkModuleCycles(table) {
  const modules = [...table.keys()]
  const allowed = new Map(modules.map(name => [name, modules.filter(other => other !== name && (other === 'common' || table.get(name)(other)))]))
  for (const cycle of findCycles(allowed)) find(join(root, 'ARCHITECTURE.md'), 1, `the import table allows a cycle of modules: ${cycle.join(' → ')}`)
  checkFolderCycles(join(root, 'src'), 'modules')
  for (const name of ['backup', 'client', 'pd', 'server', 'store', 'txn']) {
    if (existsSync(join(root, 'src', name))) checkFolderCycles(join(root, 'src', name), `${name}'s folders`)
  }
}

/** @param {string} parent @param {string} kind  what its folders are called in a finding */
function checkFolderCycles(parent, kind) {
  const actual = moduleImports(parent)
  for (const cycle of findCycles(new Map([...actual].map(([name, targets]) => [name, [...targets.keys()]])))) {
    const files = cycle.slice(1).map((target, at) => actual.get(cycle[at]).get(target))
    find(join(parent, files[0]), 1, `a cycle of ${kind}: ${cycle.join(' → ')}, through the imports of ${files.join(', ')}`)
  }
}

/** Words are looked for in code only: comments and strings may speak of clocks. */
function checkWords(path, inRoom, text, source) {
  if (startsWithAny(inRoom, worldly) || inRoom.startsWith('sim/')) return
  const scanner = ts.createScanner(ts.ScriptTarget.ES2022, false, ts.LanguageVariant.Standard, text)
  const code = []
  for (let token = scanner.scan(); token !== ts.SyntaxKind.EndOfFileToken; token = scanner.scan()) {
    const isText = token === ts.SyntaxKind.StringLiteral || token === ts.SyntaxKind.NoSubstitutionTemplateLiteral ||
      token === ts.SyntaxKind.SingleLineCommentTrivia || token === ts.SyntaxKind.MultiLineCommentTrivia ||
      token === ts.SyntaxKind.TemplateHead || token === ts.SyntaxKind.TemplateMiddle || token === ts.SyntaxKind.TemplateTail
    const tokenText = scanner.getTokenText()
    code.push(isText ? tokenText.replace(/[^\n]/g, ' ') : tokenText)
  }
  const forbidden = startsWithAny(inRoom, pure) ? [...world, [/\bPromise\b|\basync\b|\bawait\b/, 'a promise']] : world
  const allowPromise = inRoom.endsWith('api.ts') || inRoom === 'common/env.ts'
  code.join('').split('\n').forEach((line, at) => {
    for (const [pattern, name] of forbidden) {
      if (name === 'a promise' && allowPromise) continue
      if (name === 'Date' && datesAsValues.files.includes(inRoom) && !datesAsValues.clock.test(line)) continue
      if (pattern.test(line)) find(path, at + 1, `${name} outside Env`)
    }
  })
  void source
}

function checkSizes(path, text, source, isSource) {
  const lines = text.split('\n')
  if (isSource && lines.length - 1 > fileLinesMax) find(path, 1, `${lines.length - 1} lines; a file is one idea, at most ${fileLinesMax} lines`)
  lines.forEach((line, at) => { if (line.length > (isSource ? lineCharsMax : lineCharsMaxOutside)) find(path, at + 1, `${line.length} characters`) })
  if (!isSource) return
  const visit = node => {
    if (ts.isFunctionLike(node) && node.body) {
      const from = source.getLineAndCharacterOfPosition(node.getStart()).line
      const to = source.getLineAndCharacterOfPosition(node.end).line
      if (to - from + 1 > functionLinesMax) find(path, from + 1, `function of ${to - from + 1} lines; the wall is ${functionLinesMax}`)
    }
    ts.forEachChild(node, visit)
  }
  visit(source)
}

function checkReadmes() {
  for (const room of readdirSync(join(root, 'src'), { withFileTypes: true })) {
    if (!room.isDirectory()) continue
    const readme = join(root, 'src', room.name, 'README.md')
    const files = tsFiles(join(root, 'src', room.name)).map(path => relative(join(root, 'src', room.name), path))
    if (files.every(path => path === 'api.ts')) continue // a room of which only the door stands
    if (!existsSync(readme)) find(join(root, 'src', room.name), 0, 'the room has no README.md')
    else if (readFileSync(readme, 'utf8').split('\n').length > 80) find(readme, 0, 'a room README is at most 80 lines')
  }
}

function checkModuleLayers() {
  for (const name of readdirSync(join(root, 'src'))) {
    const folder = join(root, 'src', name)
    if (existsSync(join(folder, 'README.md'))) for (const { file, text } of checkLayers(folder)) find(join(folder, file), 1, text)
  }
}

function checkNative() {
  if (!existsSync(join(root, 'native'))) return
  for (const name of readdirSync(join(root, 'native'), { recursive: true })) {
    if (!/\.(cc|h)$/.test(name)) continue
    const text = readFileSync(join(root, 'native', name), 'utf8').split('\n')
    const lines = text.length
    const unchecked = name === 'engine/checked_iterator.cc' ? -1 : text.findIndex(line => line.includes('->NewIterator('))
    if (unchecked >= 0) find(join(root, 'native', name), unchecked + 1, 'iterators of the DB come from NewCheckedIterator')
    if (lines - 1 > nativeLinesMax) find(join(root, 'native', name), 1, `${lines - 1} lines, at most ${nativeLinesMax}`)
  }
}

const table = importTable()
const imports = new Map()
for (const folder of ['src', 'test', 'bench']) {
  for (const path of tsFiles(join(root, folder))) {
    const text = readFileSync(path, 'utf8')
    const source = ts.createSourceFile(path, text, ts.ScriptTarget.ES2022, true)
    const inRoom = relative(join(root, 'src'), path)
    checkSizes(path, text, source, folder === 'src')
    if (folder === 'bench') imports.set(path, benchImports(path, text))
    if (folder !== 'src') continue
    text.split('\n').forEach((line, at) => {
      if (inRoom !== 'sim/injected-bugs.ts' && /plant(s|ed)?\b/i.test(line)) find(path, at + 1, 'bugs on purpose stay outside: test/plants')
    })
    imports.set(path, checkImports(path, inRoom, source, table))
    checkWords(path, inRoom, text, source)
  }
}
checkCircles(imports)
checkModuleCycles(table)
checkModuleLayers()
checkReadmes()
checkNative()
// Whoever changes a line that a plant replaces gives the plant its new text.
for (const { path, mistakes } of readPlants(ownPlants)) for (const text of mistakes) find(path, 1, text)
for (const text of findings) console.log(text)
console.log(findings.length === 0 ? 'tidy: no findings' : `tidy: ${findings.length} findings`)
process.exit(findings.length === 0 ? 0 : 1)
