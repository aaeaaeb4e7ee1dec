/** The folder that the archive and the Debian package hold. `npm run compat -- archive` runs it in a bare Debian. */
import { execFileSync, spawnSync } from 'node:child_process'
import { readFileSync, renameSync, symlinkSync } from 'node:fs'
import { join } from 'node:path'
import t from 'tap'
import { addonPath } from '#first-use'
import { pinnedNode } from '#scripts/install/pinned-node.mjs'
import { checkSelfContained, oldestGlibc } from '#scripts/package/binaries.mjs'
import { nodeAt } from '#scripts/package/node-runtime.mjs'
import { launcher, writeProgramFolder } from '#scripts/package/program-folder.mjs'
import { runNode, temporaryFolder, writeFiles } from './kit.js'

t.test('the folder runs after a move, on its own Node', async t => {
  const top = temporaryFolder(t)
  const folder = join(top, 'another place')
  const isPinned = pinnedNode() === process.execPath
  writeProgramFolder({ ...nodeAt(process.execPath), addon: addonPath(), isPinned }, join(top, 'karst'))
  renameSync(join(top, 'karst'), folder)
  symlinkSync(join(folder, 'bin/karst'), join(top, 'link'))
  const said = execFileSync(join(top, 'link'), ['setup', '--json'], {
    encoding: 'utf8',
    env: { PATH: '/usr/bin:/bin' },
  })
  t.has(JSON.parse(said), { addon: join(folder, 'build/Release/karst.node') })
  // CI's second tier runs on the pinned runtime.
  if (!isPinned) return

  const program = `require('./build/Release/karst.node')
    import('./dist/src/security/test-authority.js').then(async ({ testCertificate }) => {
      await testCertificate('../tls', 'node')
      console.log(require('node:fs').readFileSync('/proc/self/maps', 'utf8'))
    })`
  const options = { cwd: folder, encoding: 'utf8', env: { PATH: '/nowhere' } } as const
  const mapped = execFileSync(join(folder, 'node/node'), ['-e', program], options)
  for (const name of ['rocksdb', 'stdc++', 'zstd', 'crypto']) t.match(mapped, `${folder}/node/lib/lib${name}.so`)
  t.match(readFileSync(join(top, 'tls/node.pem'), 'utf8'), /BEGIN CERTIFICATE/, "it has the CA's libraries")
  t.match(readFileSync(join(folder, 'node/licenses/README'), 'utf8'), /^nodejs=[^]*^rocksdb=/m)
  t.match(readFileSync(join(folder, 'node/licenses/nodejs/LICENSE'), 'utf8'), /Node\.js/)
  t.match(readFileSync(join(folder, 'node/licenses/libstdcxx/COPYING3'), 'utf8'), /GENERAL PUBLIC LICENSE\s+Version 3/)
})

t.test('a binary may need only glibc and the other binaries, and search only beside itself', async t => {
  const cwd = temporaryFolder(t)
  writeFiles(cwd, { 'a.c': '#include <sys/random.h>\nlong draw(char *to) { return getrandom(to, 1, 0); }' })
  const link = (name: string, ...flags: string[]): string => {
    execFileSync('cc', ['-shared', '-fPIC', '-o', name, 'a.c', '-Wl,--no-as-needed', '-L.', ...flags], { cwd })
    return join(cwd, name)
  }
  const base = link('libbase.so')
  const user = link('user.so', '-lbase', '-Wl,-rpath,$ORIGIN')
  t.equal(oldestGlibc([base, user]), '2.25', 'the version that added getrandom')
  t.doesNotThrow(() => checkSelfContained([base, user]))
  t.throws(() => checkSelfContained([user]), /user\.so needs libbase\.so/)
  t.throws(() => checkSelfContained([link('other.so', '-Wl,-rpath,$ORIGIN:/tmp/build')]), /would search "\/tmp\/build"/)
})

t.test('the launcher names a C library that is too old', async t => {
  const folder = temporaryFolder(t)
  writeFiles(folder, { 'bin/karst': launcher('2.34'), 'node/node': '#!/bin/sh\necho started' })
  const startWith = (getconf: string): string => {
    writeFiles(folder, { getconf: `#!/bin/sh\n${getconf}` })
    const env = { PATH: `${folder}:/usr/bin:/bin` }
    const { stdout, stderr } = spawnSync(join(folder, 'bin/karst'), { env, encoding: 'utf8' })
    return stdout + stderr
  }
  for (const version of ['2.34', '2.41.9000']) t.equal(startWith(`echo glibc ${version}`), 'started\n')
  t.match(startWith('echo glibc 2.31'), /^karst: this build needs glibc 2\.34 or newer, .* has glibc 2\.31\./)
  t.match(startWith('exit 1'), /this system has another C library/)
})

t.test('a Node that cannot hand over to the required one stops', async t => {
  const script = `import { continueOn } from '#scripts/install/pinned-node.mjs'
    process.execve = undefined
    continueOn('/opt/node', [])
    console.log('went on')`
  const { status, stdout, stderr } = runNode(['--input-type=module', '-e', script], {})
  t.match({ status, stdout, stderr }, { status: 1, stdout: /^$/, stderr: 'Run it with /opt/node' })
})
