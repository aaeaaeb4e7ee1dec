#!/usr/bin/env node
// Usage: npm run check [-- [--except] NAME…]
// Runs the static checks, two at a time, and prints the output and the time of each when it ends.
import { spawn } from 'node:child_process'
import { once } from 'node:events'
import { packageRoot } from './install/package-root.mjs'

/** Shell commands, the longest first. */
const checks = {
  'clang-tidy': 'node scripts/lint/native.mjs',
  eslint: 'node --max-semi-space-size=128 scripts/lint/eslint.mjs',
  types: 'node node_modules/typescript-native/bin/tsc -p . && node node_modules/typescript-native/bin/tsc -p src/dashboard/page',
  declarations: 'node scripts/package/declarations.mjs --check',
  determinism: 'node bin/karst.mjs sim --seeds 1 --twice',
  format: 'node_modules/.bin/biome format',
  schemas: 'node scripts/bootstrap.mjs --flatc && node scripts/generate-schemas.mjs --check && node scripts/generate-protos.mjs --check',
  tidy: 'node scripts/tidy.mjs',
}

const isExcept = process.argv[2] === '--except'
const named = process.argv.slice(isExcept ? 3 : 2).flatMap(name => name === 'lint' ? ['clang-tidy', 'eslint'] : [name])
const waiting = isExcept || named.length === 0 ? Object.keys(checks).filter(name => !named.includes(name)) : named
const unknown = named.find(name => !Object.hasOwn(checks, name))
if (unknown !== undefined) {
  console.error(`there is no check named "${unknown}". The checks are: ${Object.keys(checks).join(', ')}`)
  process.exit(2)
}

async function lane() {
  for (let name; (name = waiting.shift()) !== undefined;) {
    const startMs = performance.now()
    const child = spawn(checks[name], { shell: true, cwd: packageRoot, stdio: ['ignore', 'pipe', 'pipe'] })
    let output = ''
    for (const stream of [child.stdout, child.stderr]) stream.setEncoding('utf8').on('data', text => { output += text })
    const [status] = await once(child, 'close')
    console.log(`${output}${status === 0 ? '✓' : '✗'} ${name}  ${Math.round((performance.now() - startMs) / 1_000)} s`)
    if (status !== 0) process.exitCode = 1
  }
}
await Promise.all([lane(), lane()])
