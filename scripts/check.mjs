#!/usr/bin/env node
// Usage: npm run check [-- NAME…]
// Runs the static checks, two at a time, and prints the output of each when it ends.
import { spawn } from 'node:child_process'
import { once } from 'node:events'
import { packageRoot } from './install/package-root.mjs'

/** Shell commands, the longest first. */
const checks = {
  lint: 'node --max-semi-space-size=128 node_modules/eslint/bin/eslint.js --max-warnings 0 . && node scripts/lint/native.mjs',
  types: 'node node_modules/typescript-native/bin/tsc -p . && node node_modules/typescript-native/bin/tsc -p src/dashboard/page',
  declarations: 'node scripts/package/declarations.mjs --check',
  determinism: 'node bin/karst.mjs sim --seeds 2 --twice',
  format: 'node_modules/.bin/biome format',
  schemas: 'node scripts/generate-schemas.mjs --check && node scripts/generate-protos.mjs --check',
  tidy: 'node scripts/tidy.mjs',
}

const waiting = process.argv.length > 2 ? process.argv.slice(2) : Object.keys(checks)
const unknown = waiting.find(name => !Object.hasOwn(checks, name))
if (unknown !== undefined) {
  console.error(`there is no check named "${unknown}". The checks are: ${Object.keys(checks).join(', ')}`)
  process.exit(2)
}

async function lane() {
  for (let name; (name = waiting.shift()) !== undefined;) {
    const child = spawn(checks[name], { shell: true, cwd: packageRoot, stdio: ['ignore', 'pipe', 'pipe'] })
    let output = ''
    for (const stream of [child.stdout, child.stderr]) stream.setEncoding('utf8').on('data', text => { output += text })
    const [status] = await once(child, 'close')
    console.log(`${output}${status === 0 ? '✓' : '✗'} ${name}`)
    if (status !== 0) process.exitCode = 1
  }
}
await Promise.all([lane(), lane()])
