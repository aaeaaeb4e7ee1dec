// @ts-check
// Runs clang-tidy, with the checks of .clang-tidy, on each C++ file that is not exempt.
import { spawn } from 'node:child_process'
import { once } from 'node:events'
import { createRequire } from 'node:module'
import { availableParallelism } from 'node:os'
import { basename, dirname, join } from 'node:path'
import { filesBelow } from '../install/files.mjs'
import { packageRoot } from '../install/package-root.mjs'
import { hasCommand } from '../install/system-packages.mjs'
import { exempt } from './exempt.mjs'

const files = filesBelow('native').filter(path => /\.(cc|h)$/.test(path) && !exempt.includes(basename(path)))
const includes = [
  dirname(createRequire(import.meta.url).resolve('node-addon-api')), join(process.execPath, '../../include/node'), '/usr/include/node',
]
const flags = ['-x', 'c++', '-std=c++17', '-Wno-pragma-once-outside-header', '-DNAPI_VERSION=8', '-DNAPI_DISABLE_CPP_EXCEPTIONS',
  ...includes.flatMap(folder => ['-isystem', folder])]

if (!hasCommand('clang-tidy')) {
  console.error('clang-tidy is not installed. Run this as root: apt-get install clang-tidy')
  process.exit(1)
}
const waiting = [...files]
let hasFailed = false
await Promise.all(Array.from({ length: availableParallelism() }, async () => {
  for (let file = waiting.pop(); file !== undefined; file = waiting.pop()) {
    const [status] = await once(spawn('clang-tidy', ['--quiet', file, '--', ...flags], { cwd: packageRoot, stdio: 'inherit' }), 'exit')
    hasFailed ||= status !== 0
  }
}))
if (hasFailed) process.exit(1)
console.log(`clang-tidy: ${files.length} files, no findings`)
