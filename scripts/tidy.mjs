#!/usr/bin/env node
// @ts-check
// Usage: tidy.mjs [CHECKOUT]
// Checks the import rules of .dependency-cruiser.mjs, and the rules for files that ESLint does not read: READMEs, C++ and injected bugs.
import { existsSync, globSync, readFileSync } from 'node:fs'
import { join, relative, resolve } from 'node:path'
import { packageRoot } from './install/package-root.mjs'
import { checkImports } from './lint/imports.mjs'
import { ownPlants, readPlants } from './plants.mjs'

const root = resolve(process.argv[2] ?? packageRoot)
const readmeLinesMax = 79
const nativeLinesMax = 500
const findings = await checkImports(root)
if (findings.length > 0) findings.push('These rules are in .dependency-cruiser.mjs.')

/** @param {string} pattern */
const files = pattern => globSync(pattern, { cwd: root }).sort()
/** @param {string} path */
const linesOf = path => readFileSync(join(root, path), 'utf8').split('\n')

/** @param {string} pattern @param {number} linesMax */
function limitLines(pattern, linesMax) {
  for (const path of files(pattern)) {
    const count = linesOf(path).length - 1
    if (count > linesMax) findings.push(`${path}: ${count} lines, but the limit is ${linesMax}`)
  }
}

/** @param {string} pattern @param {RegExp} text @param {string} exception  the one file that may have the text @param {string} advice */
function forbidText(pattern, text, exception, advice) {
  for (const path of files(pattern).filter(one => one !== exception)) {
    for (const [at, line] of linesOf(path).entries()) if (text.test(line)) findings.push(`${path}:${at + 1}: ${advice}`)
  }
}

for (const folder of files('src/*/')) if (!existsSync(join(root, folder, 'README.md'))) findings.push(`${folder}: a module needs a README.md`)
limitLines('src/*/README.md', readmeLinesMax)
limitLines('native/**/*.{cc,h}', nativeLinesMax)
forbidText('native/**/*.{cc,h}', /->NewIterator\(/, 'native/engine/checked_iterator.cc', 'use NewCheckedIterator')
forbidText('src/**/*.{ts,tsx}', /injected_?bug|plant(s|ed)?\b/i, 'src/sim/injected-bugs.ts', 'injected bugs belong in test/injected-bugs')
// A change to a line that an injected bug replaces must update that bug's file.
for (const { path, mistakes } of readPlants(ownPlants)) for (const text of mistakes) findings.push(`${relative(root, path)}: ${text}`)

console.log(findings.length === 0 ? 'tidy: no findings' : findings.join('\n'))
process.exitCode = findings.length === 0 ? 0 : 1
