// @ts-check
// Usage: native.mjs [WORDS…]    the words select the files whose path contains one of them
// Runs clang-tidy, with the checks of .clang-tidy, on the C++ files that are not exempt. They are checked together, as in the unity
// build, so that the headers of RocksDB and the standard library are parsed and searched once.
import { execFileSync, spawn } from 'node:child_process'
import { once } from 'node:events'
import { mkdtempSync, readFileSync, rmSync, writeFileSync } from 'node:fs'
import { createRequire } from 'node:module'
import { availableParallelism, tmpdir } from 'node:os'
import { basename, dirname, join } from 'node:path'
import { filesBelow } from '../install/files.mjs'
import { packageRoot } from '../install/package-root.mjs'
import { hasCommand } from '../install/system-packages.mjs'
import { unityUnits } from '../install/unity-units.mjs'
import { nativeInputsHash } from '../testing/native-inputs.mjs'
import { SharedCache } from '../testing/shared-cache.mjs'
import { exempt } from './exempt.mjs'

const program = 'clang-tidy-22'
const words = process.argv.slice(2)
const files = filesBelow('native').filter(path => /\.(cc|h)$/.test(path) && !exempt.includes(basename(path))
  && (words.length === 0 || words.some(word => path.includes(word))))
const includes = [
  dirname(createRequire(import.meta.url).resolve('node-addon-api')), join(process.execPath, '../../include/node'), '/usr/include/node',
]
const flags = ['-x', 'c++', '-std=c++23', '-DNAPI_VERSION=8', '-DNAPI_DISABLE_CPP_EXCEPTIONS',
  ...includes.flatMap(folder => ['-isystem', folder]),
  // The analyzer's budget for one function. With the default of 225,000 it takes minutes.
  '-Xclang', '-analyzer-config', '-Xclang', 'max-nodes=50000']

if (!hasCommand(program)) {
  console.error(`${program} is not installed. Run this as root: apt-get install ${program}`)
  process.exit(1)
}
const [version = ''] = /version .*/.exec(execFileSync(program, ['--version'], { encoding: 'utf8' })) ?? []
const inputsHash = () => nativeInputsHash(['.clang-tidy', 'scripts/lint/native.mjs'], version, ...files)
const cache = new SharedCache('clang-tidy')
const key = inputsHash()
if (key !== undefined && cache.get(key) !== undefined) {
  console.log(`clang-tidy: ${files.length} files, unchanged since they passed`)
  process.exit(0)
}

const folder = mkdtempSync(join(tmpdir(), 'karst-lint-'))
process.on('exit', () => { rmSync(folder, { recursive: true }) })

const sources = files.filter(path => path.endsWith('.cc')).map(path => ({ path, text: readFileSync(join(packageRoot, path), 'utf8') }))
const units = unityUnits(sources, 1).map((paths, index) => {
  // The static analyzer follows includes of .cc files only from a file with this name.
  const unit = join(folder, `UnifiedSource${index}.cc`)
  writeFileSync(unit, paths.map(path => `#include "${join(packageRoot, path)}"  // NOLINT(bugprone-suspicious-include)\n`).join(''))
  return unit
})
// The analyzer reaches a header's functions only through their callers, so a header without a .cc file is checked by itself.
const waiting = [...files.filter(path => path.endsWith('.h') && !files.includes(path.replace(/h$/, 'cc'))), ...units]
const options = ['--quiet', '--config-file=.clang-tidy', `--header-filter=/(${files.map(path => basename(path)).join('|')})$`]
let hasFailed = false
await Promise.all(Array.from({ length: availableParallelism() }, async () => {
  for (let file = waiting.pop(); file !== undefined; file = waiting.pop()) {
    const [status] = await once(spawn(program, [...options, file, '--', ...flags], { cwd: packageRoot, stdio: 'inherit' }), 'exit')
    hasFailed ||= status !== 0
  }
}))
if (hasFailed) process.exit(1)
// Somebody may have edited a source meanwhile.
if (key !== undefined && key === inputsHash()) cache.set(key)
console.log(`clang-tidy: ${files.length} files, no findings`)
