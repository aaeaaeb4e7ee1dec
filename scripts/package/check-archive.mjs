// @ts-check
// Usage, as root: npm run compat -- archive [ARCHIVE] [--dir FOLDER]
// Unpacks the archive as an ordinary user in minimal Debian 12 and 13 trees, and follows what its playground prints, without and with TLS.
// Then it runs `karst api` for two tenants. Without ARCHIVE, it packs the working tree. FOLDER keeps the trees for the next run.
import assert from 'node:assert/strict'
import { copyFileSync, chmodSync, mkdtempSync, rmSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { basename, join, resolve } from 'node:path'
import { parseArgs } from 'node:util'
import { packageRoot } from '../install/package-root.mjs'
import { SetupError } from '../install/setup-error.mjs'
import { run, runScript } from '../install/steps.mjs'
import { hasCommand } from '../install/system-packages.mjs'
import { debianTree, followPlayground, inTree } from './debian-tree.mjs'

const releases = ['bookworm', 'trixie']
const scriptSecondsMax = 300

/** @param {string} tree @param {string} archive */
async function check(tree, archive) {
  const home = mkdtempSync(join(tree, 'tmp/home-'))
  process.on('exit', () => { rmSync(home, { recursive: true, force: true }) })
  copyFileSync(archive, join(home, 'karst.tar.gz'))
  chmodSync(join(home, 'karst.tar.gz'), 0o644)
  chmodSync(home, 0o777)
  const cwd = home.substring(tree.length)
  const shell = (/** @type {string} */ script) => run('a command in the tree', 'timeout', ['--signal=KILL', String(scriptSecondsMax),
    ...inTree(tree, { user: '65534:65534', env: ['PATH=/usr/bin:/bin', `HOME=${cwd}`], cwd }, ['sh', '-ec', script])], tree)

  assert.equal(await shell('for name in node openssl cc make python3; do command -v $name || true; done'), '')
  await shell('mkdir "a folder"; tar -xf karst.tar.gz -C "a folder"; ln -s "a folder"/karst-*/bin/karst karst')
  for (const flags of ['--data-dir plain', '--data-dir secure --tls']) {
    const output = await shell(followPlayground(`./karst playground ${flags}`))
    assert.match(output, /^ok\nworld$/m)
    assert.match(output, /\/a folder\/.*\/librocksdb\.so/)
    assert.doesNotMatch(output, /^\/(usr|lib).*\/lib(?!(c|m|dl|rt|pthread|resolv|util)\.so)[^/]*$/m, 'only glibc comes from the system')
    console.log(`ok - ${basename(tree)}: karst playground ${flags} serves a put and a get, and stops cleanly`)
  }
  copyFileSync(join(packageRoot, 'scripts/package/two-tenants.mjs'), join(home, 'two-tenants.mjs'))
  chmodSync(join(home, 'two-tenants.mjs'), 0o644)
  await shell('"a folder"/karst-*/node/node two-tenants.mjs "$PWD/karst"')
  console.log(`ok - ${basename(tree)}: karst api serves two tenants, and neither can read or write the other's row`)
}

await runScript(async () => {
  if (process.getuid?.() !== 0 || !hasCommand('debootstrap')) throw new SetupError('this check needs root and debootstrap')
  const { values, positionals: [given] } = parseArgs({ options: { dir: { type: 'string' } }, allowPositionals: true })
  const typed = (/** @type {string} */ path) => resolve(process.env['INIT_CWD'] ?? '.', path)
  const temporary = mkdtempSync(join(tmpdir(), 'karst-check-archive-'))
  process.on('exit', () => { rmSync(temporary, { recursive: true, force: true }) })
  const archive = given !== undefined ? typed(given)
    : /^\/.*\.tar\.gz$/m.exec(await run('packing', process.execPath, ['scripts/package/archive.mjs', temporary], packageRoot))?.[0] ?? ''
  for (const release of releases) await check(await debianTree(release, typed(values.dir ?? temporary)), archive)
})
