// @ts-check
// Runs the tests of real sockets on uWebSockets.js. Its build in the npm registry has no binary for a Node after 20, so these tests
// use `ws` everywhere else, and this script installs Node 20 for them.
import { spawnSync } from 'node:child_process'
import { existsSync, readFileSync, readdirSync } from 'node:fs'
import { join } from 'node:path'
import { packageRoot } from '../install/package-root.mjs'
import { installFromConda } from '../install/pinned-runtime.mjs'

const prefix = join(packageRoot, 'dist/tools/node-20')
const node = join(prefix, 'bin/node')
if (!existsSync(node)) await installFromConda('Node 20', prefix, ['nodejs=20'])

/** Prints the output of a run that fails. @param {string} name @param {string[]} args @param {NodeJS.ProcessEnv} [env] */
function check(name, args, env) {
  const { status, stdout, stderr } = spawnSync(node, args,
    { cwd: packageRoot, encoding: 'utf8', maxBuffer: Infinity, env: { ...process.env, TAP_TIMEOUT: '600', ...env } })
  console.log(status === 0 ? `✓ ${name}` : `${stdout}${stderr}✗ ${name}`)
  if (status !== 0) process.exitCode = 1
}

check('uWebSockets.js loads', ['--input-type=module', '--eval', `import assert from 'node:assert'
  import { socketLibrary } from './dist/src/transport/sockets/server-library.js'
  assert.equal(socketLibrary('auto').library, 'uWebSockets.js')`])
check('install/socket-library', ['dist/test/install/socket-library.test.js'], { TAP_GREP: '/comes first|symbolic link/' })
const folder = join(packageRoot, 'dist/test/transport')
for (const file of readdirSync(folder).filter(name => name.endsWith('.test.js') && name !== 'over-ws.test.js')) {
  if (readFileSync(join(folder, file), 'utf8').includes('./real.js')) check(`transport/${file}`, [join(folder, file)])
}
